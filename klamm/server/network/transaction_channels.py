"""Channels between transaction coordinators and the leaders of partitions: a call if both are this broker."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from klamm.kproto import apis
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Scope
from klamm.server.network.broker_channels import BrokerChannel, BrokerChannels
from klamm.server.network.routes import find_route

if TYPE_CHECKING:
    from klamm.client.channel import Channels
    from klamm.kproto.schema import Message
    from klamm.server.broker import Broker


class TransactionChannels:
    """The same as `BrokerChannels`, with this broker among the others."""

    def __init__(self, broker: Broker, channels: Channels) -> None:
        self._broker = broker
        self._others = BrokerChannels(channels, broker.replicas.endpoint)
        self.clock, self.endpoint = channels.clock, broker.replicas.endpoint

    def open(self, broker_id: int, client_id: str, request_timeout_ms: float) -> BrokerChannel | LocalChannel:
        if broker_id == self._broker.node_id:
            return LocalChannel(self._broker)
        return self._others.open(broker_id, client_id, request_timeout_ms)


class LocalChannel:
    """Has this broker handle requests, without a connection to itself."""

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self._steps = Scope(broker.runtime.steps)
        self._is_closed = False

    def send(self, request: Message) -> Reply[Message]:
        """Resolves with the response, or with the error of the handler."""
        reply: Reply[Message] = Reply()
        # In a turn of its own: the caller may be in the middle of an append.
        self._broker.clock.call_soon(lambda: self._handle(request, reply))
        return reply

    def _handle(self, request: Message, reply: Reply[Message]) -> None:
        if self._is_closed:
            return
        key = request.__schema__.key
        route = find_route(key, apis.BROKER)
        assert route is not None
        context = RequestContext(key, route.api.high, None, "", "", connection_id=-1)
        try:
            result: Any = route.handle(self._broker, context, request)
            response = self._steps.begin(result) if hasattr(result, "send") else result
        except Exception as error:
            response = error
        if isinstance(response, Reply):
            response.then(reply.resolve)
        else:
            reply.resolve(response)

    def close(self) -> None:
        """Handle nothing more."""
        self._is_closed = True
        self._steps.close()
