"""Connections to brokers by id, over the inter-broker listener."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from klamm.kproto import errors
from klamm.kproto.apis import APIS
from klamm.kproto.errors import KafkaError
from klamm.runtime.reply import Reply
from klamm.server.network.call import serve_own
from klamm.server.service import Service

if TYPE_CHECKING:
    from klamm.client.channel import Channel, Channels
    from klamm.kproto.schema import Message
    from klamm.metadata.image.cluster import Endpoint
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.runtime.clock import Clock
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker


class BrokerChannels:
    """Opens connections to brokers by id.

    `endpoint(broker_id)` returns a broker's current address from the metadata, or None if it is unknown. Requests to
    `local`, the broker in this process, are served without a socket.
    """

    def __init__(
        self, channels: Channels, endpoint: Callable[[int], Endpoint | None], local: Broker | None = None
    ) -> None:
        self.channels = channels
        self.endpoint = endpoint
        self._local = local

    @property
    def clock(self) -> Clock:
        return self.channels.clock

    def local(self, broker_id: int) -> Broker | None:
        """Return the broker in this process if it has this id, or None."""
        return self._local if self._local is not None and self._local.node_id == broker_id else None

    def open(
        self, broker_id: int, client_id: str, request_timeout_ms: float, *, is_negotiating: bool = True
    ) -> BrokerChannel:
        """Return a new channel to a broker. It connects when the first request is sent."""
        return BrokerChannel(self, broker_id, client_id, request_timeout_ms, is_negotiating)


class BrokerChannel:
    """A connection to one broker. It reconnects when the broker's address changes."""

    def __init__(
        self, brokers: BrokerChannels, broker_id: int, client_id: str, request_timeout_ms: float, is_negotiating: bool
    ) -> None:
        self._brokers, self._broker_id, self._client_id = brokers, broker_id, client_id
        self._request_timeout_ms, self._is_negotiating = request_timeout_ms, is_negotiating
        self._channel: Channel | None = None
        self._pending_here: dict[Reply[Message], None] = {}
        """The pending requests that were passed directly to the broker in this process, instead of over a socket."""
        self._is_closed = False
        brokers.channels.on_restart[self] = self._restarted

    def send(self, request: Message, version: int | None = None) -> Reply[Message]:
        """Send a request. The reply resolves with the response, a `Channel` error, or BROKER_NOT_AVAILABLE."""
        endpoint, channel = self._brokers.endpoint(self._broker_id), self._channel
        if self._is_closed:
            return _failed(errors.NETWORK_EXCEPTION, "the connection is closed")
        if (local := self._brokers.local(self._broker_id)) is not None:
            return self._send_here(local, request, version)
        if endpoint is None:
            return _failed(errors.BROKER_NOT_AVAILABLE, f"broker {self._broker_id} is unknown")
        if channel is None or (channel.host, channel.port) != (endpoint.host, endpoint.port):
            from klamm.client.channel import Channel  # a single node never needs it

            if channel is not None:
                channel.close()
            channel = self._channel = Channel(
                self._brokers.channels,
                endpoint.host,
                endpoint.port,
                client_id=self._client_id,
                request_timeout_ms=self._request_timeout_ms,
                is_negotiating=self._is_negotiating,
            )
        return channel.send(request, version)

    def _send_here(self, broker: Broker, request: Message, version: int | None) -> Reply[Message]:
        def serve() -> Work[Message]:
            yield  # defer, because the caller may be in the middle of an append
            if self._is_closed:
                raise KafkaError(errors.NETWORK_EXCEPTION, "the connection is closed")
            return (yield from serve_own(broker, self._client_id, request, version))

        reply = broker.runtime.steps.begin(serve())
        assert isinstance(reply, Reply)
        limited = with_request_timeout(reply, broker.clock, self._request_timeout_ms, request)
        self._pending_here[limited] = None
        limited.then(lambda _: self._pending_here.pop(limited))
        return limited

    def close(self) -> None:
        """Close the channel permanently. Pending requests fail."""
        self._is_closed = True
        self._brokers.channels.on_restart.pop(self, None)
        if self._channel is not None:
            self._channel.close()
        for reply in list(self._pending_here):
            reply.resolve(KafkaError(errors.NETWORK_EXCEPTION, "the connection is closed"))

    def _restarted(self, broker_id: int) -> None:
        """Handle the restart of broker `broker_id`.

        If this channel leads to that broker, the connection is closed and its pending requests fail.
        """
        if broker_id == self._broker_id and self._channel is not None:
            channel, self._channel = self._channel, None
            channel.close()


class RestartedBrokers(Service):
    """Closes the connections to brokers that have restarted.

    This is needed because a broker that lost power never closed its connections. Unanswered requests on such a
    connection would block later requests until they time out.
    """

    def __init__(self, channels: Channels) -> None:
        self._channels = channels

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        before = delta.image.cluster.brokers
        for broker_id, registration in (delta.brokers or {}).items():
            known = before.get(broker_id)
            if registration is None or known is None or known.broker_epoch == registration.broker_epoch:
                continue
            for restarted in list(self._channels.on_restart.values()):
                restarted(broker_id)


def with_request_timeout(reply: Reply[Message], clock: Clock, timeout_ms: float, request: Message) -> Reply[Message]:
    """Apply a timeout to a request to the broker in this process, as a `Channel` does for remote requests."""
    error = KafkaError(errors.REQUEST_TIMED_OUT, f"no response to {APIS[request.__schema__.key].name} in time")
    return reply.with_timeout(clock, timeout_ms, error)


def _failed(code: int, message: str) -> Reply[Message]:
    reply: Reply[Message] = Reply()
    reply.resolve(KafkaError(code, message))
    return reply
