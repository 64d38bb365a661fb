"""CreateDelegationToken v1-3: create a delegation token.

v2 is the first flexible version. v3 can create tokens for other users (KIP-373).
"""

from __future__ import annotations

from typing import Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.create_delegation_token import CreateDelegationTokenRequest, CreateDelegationTokenResponse
from klamm.kproto.request import ANONYMOUS, RequestContext
from klamm.metadata.controller.delegation_tokens import hmac_of
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Work
from klamm.server.broker import Broker
from klamm.server.security.permissions import Operation, Resource, ResourceType, log_denial
from klamm.server.security.token_requests import NO_TIME, is_allowed, may_use_tokens, split_principal

_USER: Final = "User"
_REQUESTERS_SINCE: Final = 3


def handle(
    broker: Broker, context: RequestContext, request: CreateDelegationTokenRequest
) -> Work[CreateDelegationTokenResponse]:
    requester = context.principal
    name = request.owner_principal_name
    if name and request.owner_principal_type is None:
        response = _response(context.api_version, ANONYMOUS, ANONYMOUS)
        response.error_code = errors.UNKNOWN_SERVER_ERROR  # as in Kafka
        return response
    owner = f"{request.owner_principal_type}:{name}" if name else requester
    code = errors.NONE
    if not may_use_tokens(context):
        code = errors.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED
    elif owner != requester and not is_allowed(broker, context, Operation.CREATE_TOKENS, ResourceType.USER, owner):
        log_denial(context, Operation.CREATE_TOKENS, Resource(ResourceType.USER, owner))
        code = errors.DELEGATION_TOKEN_AUTHORIZATION_FAILED
    elif any(renewer.principal_type != _USER for renewer in request.renewers):
        code = errors.INVALID_PRINCIPAL_TYPE
    response = _response(context.api_version, owner, requester)
    if code:
        response.error_code = code
        response.issue_timestamp_ms = response.expiry_timestamp_ms = response.max_timestamp_ms = NO_TIME
        return response
    tokens, secret_key = broker.metadata.tokens, broker.config.get("delegation.token.secret.key")
    renewers = [f"{renewer.principal_type}:{renewer.principal_name}" for renewer in request.renewers]
    now_ms = broker.clock.time_ms()
    try:
        created = broker.metadata.execute(
            lambda: tokens.create(owner, requester, renewers, request.max_lifetime_ms, now_ms)
        )
        token = (yield created) if isinstance(created, Reply) else created
    except KafkaError as error:
        if error.code == errors.NOT_CONTROLLER:
            raise
        response.error_code = error.code
        return response
    response.issue_timestamp_ms, response.max_timestamp_ms = token.issue_timestamp, token.max_timestamp
    response.expiry_timestamp_ms, response.token_id = token.expiration_timestamp, token.token_id
    response.hmac = hmac_of(str(secret_key), token.token_id)
    return response


def _response(version: int, owner: str, requester: str) -> CreateDelegationTokenResponse:
    """Return a response with the principals filled in, but no token yet."""
    owner_type, owner_name = split_principal(owner)
    response = CreateDelegationTokenResponse(
        error_code=errors.NONE,
        principal_type=owner_type,
        principal_name=owner_name,
        issue_timestamp_ms=0,
        expiry_timestamp_ms=0,
        max_timestamp_ms=0,
        token_id="",
        hmac=b"",
    )
    if version >= _REQUESTERS_SINCE:
        kind, name = split_principal(requester)
        response.token_requester_principal_type, response.token_requester_principal_name = kind, name
    return response
