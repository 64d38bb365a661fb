"""DescribeDelegationToken v1-3: list the delegation tokens that the client is authorized to see.

v2 is the first flexible version. v3 reports who requested each token (KIP-373).
"""

from __future__ import annotations

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.metadata_records import DelegationTokenRecord
from klamm.kproto.messages.describe_delegation_token import (
    DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse,
)
from klamm.kproto.request import RequestContext
from klamm.metadata.controller.delegation_tokens import hmac_of
from klamm.runtime.steps import Pace, Work
from klamm.server.broker import Broker
from klamm.server.security.permissions import Operation, ResourceType
from klamm.server.security.token_requests import is_allowed, may_use_tokens, split_principal

_TOKENS_PER_STEP = 64
Row = DescribeDelegationTokenResponse.DescribedDelegationToken


def handle(
    broker: Broker, context: RequestContext, request: DescribeDelegationTokenRequest
) -> Work[DescribeDelegationTokenResponse]:
    if context.listener_name in broker.config.listeners.controller_names:
        raise KafkaError(errors.UNKNOWN_SERVER_ERROR)  # Kafka's controllers advertise this API but do not serve it
    if not may_use_tokens(context):
        return DescribeDelegationTokenResponse(error_code=errors.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED, tokens=[])
    secret_key = broker.config.get("delegation.token.secret.key")
    if not secret_key:
        return DescribeDelegationTokenResponse(error_code=errors.DELEGATION_TOKEN_AUTH_DISABLED, tokens=[])
    owners = None
    if request.owners is not None:
        owners = {f"{owner.principal_type}:{owner.principal_name}" for owner in request.owners}
    rows, pace = [], Pace(_TOKENS_PER_STEP)
    for token in broker.metadata.image.delegation_tokens.values():
        if pace.is_over():
            yield
        principals = {token.owner, token.requester, *token.renewers}
        if (owners is None or not owners.isdisjoint(principals)) and (
            context.principal in principals
            or is_allowed(broker, context, Operation.DESCRIBE, ResourceType.DELEGATION_TOKEN, token.token_id)
            or is_allowed(broker, context, Operation.DESCRIBE_TOKENS, ResourceType.USER, token.owner)
        ):
            rows.append(_row(token, str(secret_key), has_requester=context.api_version >= 3))
    return DescribeDelegationTokenResponse(error_code=errors.NONE, tokens=rows)


def _row(token: DelegationTokenRecord, secret_key: str, *, has_requester: bool) -> Row:
    kind, name = split_principal(token.owner)
    requester_kind, requester_name = split_principal(token.requester) if has_requester else ("", "")
    return Row(
        principal_type=kind,
        principal_name=name,
        token_requester_principal_type=requester_kind,
        token_requester_principal_name=requester_name,
        issue_timestamp=token.issue_timestamp,
        expiry_timestamp=token.expiration_timestamp,
        max_timestamp=token.max_timestamp,
        token_id=token.token_id,
        hmac=hmac_of(secret_key, token.token_id),
        renewers=[
            Row.DescribedDelegationTokenRenewer(principal_type=renewer_kind, principal_name=renewer_name)
            for renewer_kind, renewer_name in map(split_principal, token.renewers)
        ],
    )
