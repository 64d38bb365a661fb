"""Manages user credentials: SCRAM passwords and delegation tokens."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm.client.operation import ANY_BROKER, Offload, Operation, Send, check
from klamm.client.routing import send_to_controller
from klamm.kproto import errors
from klamm.kproto.messages.alter_user_scram_credentials import AlterUserScramCredentialsRequest
from klamm.kproto.messages.create_delegation_token import CreateDelegationTokenRequest
from klamm.kproto.messages.describe_delegation_token import DescribeDelegationTokenRequest
from klamm.kproto.messages.describe_user_scram_credentials import DescribeUserScramCredentialsRequest
from klamm.kproto.messages.expire_delegation_token import ExpireDelegationTokenRequest
from klamm.kproto.messages.renew_delegation_token import RenewDelegationTokenRequest
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.schema import Message

MECHANISMS: Final = {"SCRAM-SHA-256": 1, "SCRAM-SHA-512": 2}
"""The protocol code of each SCRAM mechanism."""
ITERATIONS_MIN, ITERATIONS_MAX = 4096, 16384
"""The range of iteration counts that brokers accept."""


class Token(NamedTuple):
    """A delegation token. Principals have the form `User:alice`, and times are in ms."""

    token_id: str
    hmac: bytes
    owner: str
    requester: str
    renewers: list[str]
    issued_ms: int
    expiry_ms: int
    max_ms: int


def list_users(names: Iterable[str] = ()) -> Operation[dict[str, dict[str, int]]]:
    """Return the SCRAM iteration counts by user and mechanism.

    If `names` is empty, all users are listed. Names of unknown users are skipped.
    """
    rows = [DescribeUserScramCredentialsRequest.UserName(name=name) for name in dict.fromkeys(names)]
    # Null also means all users, but Kafka 4.4 never responds to it if the request is denied.
    response = yield Send(ANY_BROKER, DescribeUserScramCredentialsRequest(users=rows))
    results = [result for result in response.results if result.error_code != errors.RESOURCE_NOT_FOUND]
    check(response, *results)
    mechanisms = {code: name for name, code in MECHANISMS.items()}
    return {
        result.user: dict(
            sorted((mechanisms.get(one.mechanism, "UNKNOWN"), one.iterations) for one in result.credential_infos)
        )
        for result in sorted(results, key=lambda result: result.user)
    }


def set_password(user: str, mechanism: str, password: bytes, salt: bytes, iterations: int) -> Operation[None]:
    """Create or replace a credential. The broker gets only the salted password."""
    hash_name = mechanism.removeprefix("SCRAM-").replace("-", "").lower()
    salted = yield Offload(partial(hashlib.pbkdf2_hmac, hash_name, password, salt, iterations))
    row = AlterUserScramCredentialsRequest.ScramCredentialUpsertion(
        name=user, mechanism=MECHANISMS[mechanism], iterations=iterations, salt=salt, salted_password=salted
    )
    yield from _alter(AlterUserScramCredentialsRequest(deletions=[], upsertions=[row]))


def delete_password(user: str, mechanism: str) -> Operation[None]:
    row = AlterUserScramCredentialsRequest.ScramCredentialDeletion(name=user, mechanism=MECHANISMS[mechanism])
    yield from _alter(AlterUserScramCredentialsRequest(deletions=[row], upsertions=[]))


def _alter(request: Message) -> Operation[None]:
    """Send an AlterUserScramCredentials request, and raise KafkaError if it fails.

    The request should have a single change, because KRaft controllers reject two changes for the same user.
    """
    results = yield from send_to_controller(request, lambda response: response.results)
    check(*results)


def create_token(owner: str | None, renewers: list[str], max_lifetime_ms: int) -> Operation[Token]:
    """Create a delegation token.

    The owner defaults to this client's user. If `max_lifetime_ms` is -1, the broker's maximum lifetime applies.
    """
    rows = [CreateDelegationTokenRequest.CreatableRenewers(**_principal(name)) for name in renewers]
    request = CreateDelegationTokenRequest(renewers=rows, max_lifetime_ms=max_lifetime_ms)
    if owner is not None:
        principal = _principal(owner)
        request.owner_principal_type = principal["principal_type"]
        request.owner_principal_name = principal["principal_name"]
    response = yield from _send(request)
    times = response.issue_timestamp_ms, response.expiry_timestamp_ms, response.max_timestamp_ms
    return _token(response, renewers, times)


def list_tokens(owners: Iterable[str]) -> Operation[list[Token]]:
    """Return the tokens of the given owners. If `owners` is empty, return all tokens that this client may see."""
    rows = [DescribeDelegationTokenRequest.DescribeDelegationTokenOwner(**_principal(name)) for name in owners]
    return [
        _token(row, list(map(_name, row.renewers)), (row.issue_timestamp, row.expiry_timestamp, row.max_timestamp))
        for row in (yield from _send(DescribeDelegationTokenRequest(owners=rows or None))).tokens
    ]


def renew_token(hmac: bytes, period_ms: int) -> Operation[int]:
    """Renew a token and return its new expiry time. A period of -1 selects the broker's default."""
    response = yield from _send(RenewDelegationTokenRequest(hmac=hmac, renew_period_ms=period_ms))
    return int(response.expiry_timestamp_ms)


def expire_token(hmac: bytes, period_ms: int) -> Operation[int]:
    """Let a token expire after `period_ms`, or immediately for -1. Returns the new expiry time."""
    response = yield from _send(ExpireDelegationTokenRequest(hmac=hmac, expiry_time_period_ms=period_ms))
    return int(response.expiry_timestamp_ms)


def _send(request: Message) -> Operation[Any]:
    response = yield Send(ANY_BROKER, request)
    check(response)
    return response


def _token(row: Any, renewers: list[str], times: tuple[int, int, int]) -> Token:
    requester = f"{row.token_requester_principal_type}:{row.token_requester_principal_name}"
    return Token(row.token_id, bytes(row.hmac), _name(row), requester, renewers, *times)


def _principal(name: str) -> dict[str, Any]:
    principal_type, _, principal_name = name.partition(":")
    return {"principal_type": principal_type, "principal_name": principal_name}


def _name(row: Any) -> str:
    return f"{row.principal_type}:{row.principal_name}"
