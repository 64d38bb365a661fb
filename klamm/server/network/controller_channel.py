"""Sends requests to the active controller: by a direct call if it is in this process, otherwise over a connection.

Both paths use the same handler and timeout. Until the timeout, a request is retried if there is no active controller,
or if the contacted controller is no longer active. When another controller becomes active, pending requests are resent
to it immediately, because the old controller may never respond.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Final, Protocol

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.schema import Message
from klamm.runtime.reply import Reply
from klamm.system.collector import without_frames

if TYPE_CHECKING:
    from klamm.client.channel import Channel, Channels
    from klamm.metadata.node_metadata import MetadataNode
    from klamm.metadata.raft.voters import VoterEndpoint
    from klamm.runtime.clock import Timer

_RETRY_MS: Final = 50.0
_RETRIED: Final = frozenset(
    {errors.NOT_CONTROLLER, errors.NETWORK_EXCEPTION, errors.REQUEST_TIMED_OUT, errors.BROKER_NOT_AVAILABLE}
)
"""The errors after which a request is retried, because they concern the connection or controller, not the request."""


class ControllerClient(Protocol):
    """Sends requests to the active controller."""

    def send(self, request: Message, *, timeout_ms: float | None = None) -> Reply[Message]:
        """Send a request. The reply resolves with the response, or with a KafkaError after the timeout."""
        ...


class ControllerChannel:
    """Sends a node's requests to the active controller. It implements `ControllerClient`.

    `timeout_ms` is the default timeout of a request, including its retries. The callback `serve_here(request, version)`
    serves a request while this node is the active controller.
    """

    def __init__(
        self,
        metadata: MetadataNode,
        serve_here: Callable[[Message, int | None], Message | Reply[Message]],
        channels: Channels,
        client_id: str,
        timeout_ms: float,
        connect_timeout_ms: float | None = None,
    ) -> None:
        self._metadata = metadata
        self._serve_here = serve_here
        self._channels = channels
        self._client_id = client_id
        self._timeout_ms = timeout_ms
        self._connect_timeout_ms = timeout_ms if connect_timeout_ms is None else connect_timeout_ms
        self._channel: Channel | None = None
        self._pending: dict[_PendingRequest, None] = {}
        """The pending requests in the order in which they were sent, which is also the retry order."""
        self._is_closed = False
        metadata.on_leader(self._leader_changed)

    def send(self, request: Message, *, timeout_ms: float | None = None, version: int | None = None) -> Reply[Message]:
        """Send a request to the active controller.

        Pass `version` if the request cannot be expressed in the newest version of its API.
        """
        return self.call(lambda: self._serve_here(request, version), request, timeout_ms, version)

    def call(
        self, here: Callable[[], Any], request: Message, timeout_ms: float | None = None, version: int | None = None
    ) -> Reply[Any]:
        """Call `here()` if the active controller is in this process, and send `request` to the controller if not.

        `here` returns a response or a Reply.
        """
        pending = _PendingRequest(self, here, request, self._timeout_ms if timeout_ms is None else timeout_ms)
        pending.version = version
        if self._is_closed:
            pending.give_up(_stopping())
        else:
            self._pending[pending] = None
            pending.attempt()
        return pending.reply

    def close(self) -> None:
        """Fail all pending requests, and send no more."""
        self._is_closed = True
        if self._channel is not None:
            self._channel.close()
        for pending in list(self._pending):
            pending.give_up(_stopping())

    def _leader_changed(self) -> None:
        """Resend pending requests when another controller has become active.

        Nothing is resent while the new controller is unknown, because the old controller may still respond.
        """
        metadata = self._metadata
        if self._is_closed or metadata.controller_id < 0:
            return
        is_here = metadata.controller_id == metadata.storage.node_id
        endpoint, channel = metadata.controller_endpoint, self._channel
        if channel is not None and (is_here or endpoint is None or not _leads_to(channel, endpoint)):
            self._channel = None
            channel.close()
        if not is_here:
            for pending in list(self._pending):
                pending.retry_now()

    @property
    def versions(self) -> Mapping[int, tuple[int, int]] | None:
        """The active controller's version ranges by API key.

        This is None if the ranges are unknown, or if the active controller is in this process.
        """
        return None if self._channel is None or self._metadata.is_active else self._channel.versions

    @property
    def pending_apis(self) -> list[int]:
        """The API keys of the requests that have no final response yet. An Envelope counts as the request inside it."""
        return [pending.api_key for pending in self._pending]

    def on_response(self, pending: _PendingRequest) -> None:
        self._pending.pop(pending, None)

    @property
    def metadata(self) -> MetadataNode:
        return self._metadata

    @property
    def channels(self) -> Channels:
        return self._channels

    def channel(self, endpoint: VoterEndpoint) -> Channel:
        """Return the channel to `endpoint`, replacing the current one if the address has changed."""
        current = self._channel
        if current is not None and _leads_to(current, endpoint):
            return current
        from klamm.client.channel import Channel  # a single node never needs it

        if current is not None:
            current.close()
        self._channel = Channel(
            self._channels,
            endpoint.host,
            endpoint.port,
            client_id=self._client_id,
            request_timeout_ms=self._connect_timeout_ms,
        )
        return self._channel


def _stopping() -> KafkaError:
    return KafkaError(errors.NETWORK_EXCEPTION, "this node is stopping")


def _leads_to(channel: Channel, endpoint: VoterEndpoint) -> bool:
    return (channel.host, channel.port) == (endpoint.host, endpoint.port)


class _PendingRequest:
    """A request to the controller that is retried until it has a final response or times out."""

    def __init__(self, owner: ControllerChannel, here: Callable[[], Any], request: Message, timeout_ms: float) -> None:
        self.reply: Reply[Any] = Reply()
        self._owner = owner
        self._here = here
        self._request = request
        self.version: int | None = None
        self._deadline_ms = owner.channels.clock.monotonic_ms() + timeout_ms
        self._timer: Timer | None = None

    @property
    def api_key(self) -> int:
        frame = getattr(self._request, "request_data", None)
        return self._request.__schema__.key if frame is None else int.from_bytes(frame[:2])

    def attempt(self) -> None:
        self._timer = None
        metadata = self._owner.metadata
        if metadata.is_active:
            self._attempt_here()
            return
        endpoint = metadata.controller_endpoint
        if endpoint is None or metadata.controller_id == metadata.storage.node_id:
            self._retry(KafkaError(errors.NOT_CONTROLLER, "there is no active controller"))
            return
        self._owner.channel(endpoint).send(self._request, self.version, timeout_ms=self._left_ms).then(self._received)

    def _attempt_here(self) -> None:
        try:
            response = self._here()
        except Exception as error:  # a retry runs in a timer, where an exception would not reach the caller
            response = without_frames(error)
        if isinstance(response, Reply):
            timed_out = KafkaError(errors.REQUEST_TIMED_OUT, "the controller in this process has not responded in time")
            response.with_timeout(self._owner.channels.clock, self._left_ms, timed_out).then(self._received)
        else:
            self._received(response)

    @property
    def _left_ms(self) -> float:
        return max(self._deadline_ms - self._owner.channels.clock.monotonic_ms(), 1)

    def _received(self, response: Any) -> None:
        if isinstance(response, KafkaError):
            code = response.code
        else:
            code = getattr(response, "error_code", errors.NONE)
        if code in _RETRIED:
            self._retry(response)
        else:
            self._resolve(response)

    def _retry(self, response: Any) -> None:
        """Schedule a retry. If the timeout would come first, resolve with `response` instead."""
        clock = self._owner.channels.clock
        if self.reply.is_resolved:
            return
        if clock.monotonic_ms() + _RETRY_MS >= self._deadline_ms:
            self._resolve(response)
        else:
            self._timer = clock.call_later(_RETRY_MS, self.attempt)

    def retry_now(self) -> None:
        """Run a scheduled retry immediately, if there is one."""
        if self._timer is not None:
            self._timer.cancel()
            self.attempt()

    def give_up(self, error: KafkaError) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._resolve(error)

    def _resolve(self, response: Any) -> None:
        self._owner.on_response(self)
        self.reply.resolve(response)
