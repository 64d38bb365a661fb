"""SaslHandshake v0-1 on a listener without SASL. As in Kafka, the response is always ILLEGAL_SASL_STATE."""

from __future__ import annotations

from klamm.kproto import errors
from klamm.kproto.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse
from klamm.kproto.request import RequestContext
from klamm.server.broker import Broker


def handle(broker: Broker, context: RequestContext, request: SaslHandshakeRequest) -> SaslHandshakeResponse:
    return SaslHandshakeResponse(error_code=errors.ILLEGAL_SASL_STATE, mechanisms=[])
