"""Requests that the active controller responds to: brokers send them on in an envelope (KIP-590)."""

from __future__ import annotations

import ipaddress
import struct
from typing import TYPE_CHECKING, Any, Final

from klamm.client.channel import response_class
from klamm.kproto import apis, errors
from klamm.kproto.codec import decode_in_steps, encode_in_steps
from klamm.kproto.errors import KafkaError, ProtocolError, info
from klamm.kproto.messages.envelope import EnvelopeRequest, EnvelopeResponse
from klamm.kproto.messages.header import RequestHeader
from klamm.kproto.state_files import DefaultPrincipalData
from klamm.runtime.reply import Reply
from klamm.server.network.call import Call
from klamm.server.network.routes import KnownHeader

if TYPE_CHECKING:
    from klamm.kproto.request import RequestContext
    from klamm.kproto.schema import Message
    from klamm.runtime.steps import Scope, Work
    from klamm.server.broker import Broker
    from klamm.server.network.connection import Connection
    from klamm.server.network.responses import Encoded
    from klamm.server.network.routes import HandlerResult

_SIZE: Final = struct.Struct(">i")
_INT16: Final = struct.Struct(">h")
_PRINCIPAL_VERSION: Final = 0


class ForwardedCall:
    """A request from a client of this broker for the active controller, wherever that is."""

    def __init__(
        self,
        broker: Broker,
        steps: Scope,
        header: KnownHeader,
        frame: bytes,
        correlation_id: int,
        connection: Connection,
    ) -> None:
        self._broker, self._steps, self._header, self._frame = broker, steps, header, frame
        self._correlation_id, self._connection = correlation_id, connection
        self._has_quotas = broker.policies is not None and broker.policies.quotas is not None
        self.reply: Reply[Encoded] = Reply()

    def send(self) -> Reply[Encoded]:
        envelope = _envelope(self._header.context, self._frame)
        self._broker.controller.call(self._serve_here, envelope).then(self._responded)
        return self.reply

    def _new_call(self, *, is_forwarded: bool = False) -> Call:
        size = len(self._frame)
        return Call(self._broker, self._header, self._correlation_id, size, is_forwarded=is_forwarded)

    def _serve_here(self) -> Any:
        """The response of the controller in this process."""
        return self._steps.begin(self._serve())

    def _serve(self) -> Work[Encoded | ProtocolError]:
        """Raises NOT_CONTROLLER, after which the request is sent to another controller."""
        call = self._new_call(is_forwarded=True)
        try:
            response = yield from call.respond(call.handle(self._frame))
            return (yield from call.encode(call.throttle(response, None)))
        except ProtocolError as error:
            return error

    def _responded(self, result: Any) -> None:
        if isinstance(result, EnvelopeResponse):
            if result.error_code == errors.NONE:
                data = bytes(result.response_data or b"")
                result = [_SIZE.pack(len(data)) + data]
            else:
                result = KafkaError(result.error_code)
        if isinstance(result, KafkaError):
            result = self._steps.begin(self._fail(result))
        elif self._has_quotas and isinstance(result, list):
            result = self._steps.begin(self._throttle(result))
        if isinstance(result, Reply):
            result.then(self.reply.resolve)
        else:
            self.reply.resolve(result)

    def _fail(self, error: KafkaError) -> Work[Encoded | ProtocolError]:
        """The response if there is none from a controller."""
        if error.code == errors.NOT_CONTROLLER:  # the time of the request is over
            error = KafkaError(errors.REQUEST_TIMED_OUT, info(errors.REQUEST_TIMED_OUT).message)
        call = self._new_call()
        try:
            response = yield from call.respond(_failed(call, self._frame, error))
            return (yield from call.encode(response))
        except ProtocolError as malformed:
            return malformed

    def _throttle(self, encoded: Encoded) -> Work[Encoded]:
        """The controller has counted what the request changes."""
        call, route, version = self._new_call(), self._header.route, self._header.version
        body_at = 8 + (version >= route.tagged_from)
        response, _ = yield from decode_in_steps(route.response, b"".join(encoded), body_at, version)
        return (yield from call.encode(call.throttle(response, self._connection)))


def forward(broker: Broker, context: RequestContext, request: Message) -> Work[Any]:
    """The controller's response to a part of a client's request, which this broker has checked. Raises KafkaError."""
    api, version = apis.APIS[context.api_key], context.api_version
    header = RequestHeader(
        request_api_key=api.key, request_api_version=version, correlation_id=0, client_id=context.client_id
    )
    parts: list[Any] = [header.encode(api.request_header_version(version))]
    yield from encode_in_steps(request, parts, version)
    response = yield broker.controller.call(
        lambda: broker.metadata.submit(request), _envelope(context, b"".join(parts))
    )
    if not isinstance(response, EnvelopeResponse):
        return response
    if response.error_code:
        raise KafkaError(response.error_code)
    body_at = 4 + api.response_header_version(version)
    decoded, _ = yield from decode_in_steps(
        response_class(api.key), bytes(response.response_data or b""), body_at, version
    )
    return decoded


def _failed(call: Call, frame: bytes, error: KafkaError) -> Work[HandlerResult]:
    yield from call.decode(frame)
    raise error


def _envelope(context: RequestContext, frame: bytes) -> EnvelopeRequest:
    kind, _, name = context.principal.partition(":")
    principal = DefaultPrincipalData(type=kind, name=name, token_authenticated=context.is_token)
    return EnvelopeRequest(
        request_data=frame,
        request_principal=_INT16.pack(_PRINCIPAL_VERSION) + principal.encode(_PRINCIPAL_VERSION),
        client_host_address=_address(context.client_host),
    )


def _address(host: str) -> bytes:
    try:
        return ipaddress.ip_address(host).packed
    except ValueError:
        return bytes(4)
