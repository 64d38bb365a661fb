"""Forwards client requests from a broker to the active controller in an Envelope (KIP-590)."""

from __future__ import annotations

import ipaddress
import struct
from typing import TYPE_CHECKING, Any, Final

from klamm.client.channel import response_class
from klamm.kproto import apis, errors
from klamm.kproto.codec import decode_in_steps, encode_in_steps
from klamm.kproto.errors import KafkaError, ProtocolError, info
from klamm.kproto.formats.state_files import DefaultPrincipalData
from klamm.kproto.messages.envelope import EnvelopeRequest, EnvelopeResponse
from klamm.kproto.messages.header import RequestHeader
from klamm.server.network.call import serve_on_controller
from klamm.system.collector import without_frames

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.kproto.request import RequestContext
    from klamm.kproto.schema import Message
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker

_INT16: Final = struct.Struct(">h")
_PRINCIPAL_VERSION: Final = 0


def forward_frame(
    broker: Broker, context: RequestContext, frame: bytes, serve_here: Callable[[], Work[Any]]
) -> Work[Any]:
    """Forward a raw request, and return the controller's response or its encoded body. Raises KafkaError.

    `serve_here` is called instead if the active controller is in this process.
    """

    def served() -> Work[list[Any] | ProtocolError]:
        try:
            return [(yield from serve_here())]  # wrapped in a list, so that its error code does not trigger a retry
        except ProtocolError as error:
            return without_frames(error)

    try:
        result = yield broker.controller.call(lambda: broker.runtime.steps.begin(served()), _envelope(context, frame))
        if isinstance(result, EnvelopeResponse):
            response = _body(context, result)
        else:
            (response,) = result
    except KafkaError as error:
        if error.code == errors.NOT_CONTROLLER:  # the retries have timed out
            raise KafkaError(errors.REQUEST_TIMED_OUT, info(errors.REQUEST_TIMED_OUT).message) from None
        raise
    if broker.is_lenient and context.api_key in (apis.CREATE_TOPICS, apis.CREATE_PARTITIONS):
        from klamm.server.new_topics import after_creation

        yield from after_creation(broker, context, frame, response)
    return response


def forward(broker: Broker, context: RequestContext, request: Message) -> Work[Any]:
    """Forward `request` to the controller, and return the controller's response. Raises KafkaError.

    `request` is the part of a client's request that this broker has validated.
    """
    api, version = apis.APIS[context.api_key], context.api_version
    header = RequestHeader(
        request_api_key=api.key, request_api_version=version, correlation_id=0, client_id=context.client_id
    )
    parts: list[Any] = [header.encode(api.request_header_version(version))]
    yield from encode_in_steps(request, parts, version)
    response = yield broker.controller.call(
        lambda: serve_on_controller(broker, request, version, is_forwarded=True), _envelope(context, b"".join(parts))
    )
    if not isinstance(response, EnvelopeResponse):
        return response
    decoded, _ = yield from decode_in_steps(response_class(api.key), _body(context, response), 0, version)
    return decoded


def _body(context: RequestContext, envelope: EnvelopeResponse) -> bytes:
    """Return the body of the response inside an Envelope response, without its header. Raises KafkaError."""
    if envelope.error_code:
        raise KafkaError(envelope.error_code)
    body_at = 4 + apis.APIS[context.api_key].response_header_version(context.api_version)
    return bytes(envelope.response_data or b"")[body_at:]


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
