"""Envelope v0 (KIP-590): a client's request that a broker has forwarded to the active controller.

The envelope wraps a complete request, including its header, along with the client's principal and address. The response
is wrapped likewise.
"""

from __future__ import annotations

import ipaddress

from klamm.kproto import apis, errors
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.formats.state_files import DefaultPrincipalData
from klamm.kproto.frame import read_request_header
from klamm.kproto.messages.describe_quorum import DescribeQuorumResponse
from klamm.kproto.messages.envelope import EnvelopeRequest, EnvelopeResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.steps import Work
from klamm.server.broker import Broker
from klamm.server.network.call import RequestCall, counted_header
from klamm.server.network.policies import NO_POLICIES
from klamm.server.network.routes import find_route


def handle(broker: Broker, context: RequestContext, request: EnvelopeRequest) -> Work[EnvelopeResponse]:
    principal = _principal(request.request_principal)
    frame = memoryview(bytes(request.request_data))
    try:
        header = read_request_header(frame)
    except ProtocolError as error:
        raise KafkaError(errors.UNSUPPORTED_VERSION, str(error)) from None
    if header.api_key not in apis.APIS:
        raise KafkaError(errors.UNSUPPORTED_VERSION, f"there is no API {header.api_key}")
    route = find_route(header.api_key, apis.CONTROLLER)
    if route is None or not route.api.forwardable or not route.api.low <= header.api_version <= route.api.high:
        raise KafkaError(errors.INVALID_REQUEST, "requests of this API or version are not forwarded")
    client = RequestContext(
        header.api_key,
        header.api_version,
        header.client_id,
        _host(bytes(request.client_host_address)),
        context.listener_name,
        context.connection_id,
        f"{principal.type}:{principal.name}",
        is_token=principal.token_authenticated,
        is_forwarded=True,
    )
    policies = (broker.policies or NO_POLICIES)._replace(faults=None, observers=()).of(client)
    request_header = counted_header(broker, client, apis.CONTROLLER, header.body)
    call = RequestCall(broker, request_header, policies, len(frame), header.correlation_id, is_forwarded=True)
    response = yield from call.respond(call.handle(frame))
    if _is_from_no_leader(response):
        raise KafkaError(errors.NOT_CONTROLLER)
    chunks = yield from call.encode(response)
    return EnvelopeResponse(response_data=b"".join(chunks)[4:], error_code=errors.NONE)


def _is_from_no_leader(response: object) -> bool:
    """Return whether this is a DescribeQuorum response from a node that is not the quorum leader.

    Kafka reports such a response as NOT_CONTROLLER in the Envelope.
    """
    return isinstance(response, DescribeQuorumResponse) and any(
        partition.error_code == errors.NOT_LEADER_OR_FOLLOWER
        for topic in response.topics
        for partition in topic.partitions
    )


def _principal(data: bytes | None) -> DefaultPrincipalData:
    """Decode an int16 version followed by DefaultPrincipalData.

    Raises KafkaError (PRINCIPAL_DESERIALIZATION_FAILURE).
    """
    raw = bytes(data or b"")
    try:
        if len(raw) < 2 or (version := int.from_bytes(raw[:2], "big", signed=True)) != 0:
            raise ProtocolError("the principal has no known version")
        return DefaultPrincipalData.decode(raw[2:], version)
    except ProtocolError as error:
        raise KafkaError(errors.PRINCIPAL_DESERIALIZATION_FAILURE, str(error)) from None


def _host(address: bytes) -> str:
    try:
        return str(ipaddress.ip_address(address))
    except ValueError:
        raise KafkaError(errors.INVALID_REQUEST, f"the client address has {len(address)} bytes, not 4 or 16") from None
