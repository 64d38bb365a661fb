"""RenewDelegationToken v1-2: extend a token's expiry time."""

from __future__ import annotations

from klamm.kproto.messages.renew_delegation_token import RenewDelegationTokenRequest, RenewDelegationTokenResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.steps import Work
from klamm.server.broker import Broker
from klamm.server.security.token_requests import change_expiry


def handle(
    broker: Broker, context: RequestContext, request: RenewDelegationTokenRequest
) -> Work[RenewDelegationTokenResponse]:
    token_hmac, period_ms, tokens = bytes(request.hmac), request.renew_period_ms, broker.metadata.tokens
    code, expiry_ms = yield from change_expiry(
        broker, context, lambda now_ms: tokens.renew(token_hmac, context.principal, period_ms, now_ms)
    )
    return RenewDelegationTokenResponse(error_code=code, expiry_timestamp_ms=expiry_ms)
