"""ExpireDelegationToken v1-2: make a token expire earlier, or immediately."""

from __future__ import annotations

from klamm.kproto.messages.expire_delegation_token import ExpireDelegationTokenRequest, ExpireDelegationTokenResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.steps import Work
from klamm.server.broker import Broker
from klamm.server.security.token_requests import change_expiry


def handle(
    broker: Broker, context: RequestContext, request: ExpireDelegationTokenRequest
) -> Work[ExpireDelegationTokenResponse]:
    token_hmac, period_ms, tokens = bytes(request.hmac), request.expiry_time_period_ms, broker.metadata.tokens
    code, expiry_ms = yield from change_expiry(
        broker, context, lambda now_ms: tokens.expire(token_hmac, context.principal, period_ms, now_ms)
    )
    return ExpireDelegationTokenResponse(error_code=code, expiry_timestamp_ms=expiry_ms)
