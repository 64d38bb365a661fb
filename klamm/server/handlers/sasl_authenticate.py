"""SaslAuthenticate v0-2 on a listener without SASL. As in Kafka, the response is always ILLEGAL_SASL_STATE."""

from __future__ import annotations

from klamm.kproto import errors
from klamm.kproto.messages.sasl_authenticate import SaslAuthenticateRequest, SaslAuthenticateResponse
from klamm.kproto.request import RequestContext
from klamm.server.broker import Broker

_MESSAGE = "SaslAuthenticate request received after successful authentication"


def handle(broker: Broker, context: RequestContext, request: SaslAuthenticateRequest) -> SaslAuthenticateResponse:
    return SaslAuthenticateResponse(error_code=errors.ILLEGAL_SASL_STATE, error_message=_MESSAGE, auth_bytes=b"")
