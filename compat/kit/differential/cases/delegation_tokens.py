"""Cases for the delegation token APIs, on listeners that do not allow them and for users with different permissions.

Only errors, principals and lifetimes are compared, because ids, HMACs and timestamps differ between brokers.
"""

from __future__ import annotations

import time
from typing import Any

from compat.kit.differential.cases import case, guarded_case
from compat.kit.differential.run import Peer, Run
from klamm.kproto.messages.create_acls import CreateAclsRequest
from klamm.kproto.messages.create_delegation_token import CreateDelegationTokenRequest
from klamm.kproto.messages.describe_delegation_token import DescribeDelegationTokenRequest
from klamm.kproto.messages.expire_delegation_token import ExpireDelegationTokenRequest
from klamm.kproto.messages.renew_delegation_token import RenewDelegationTokenRequest
from klamm.proxy.normalize import Json

OWNER, RENEWER, STRANGER = "nobody", "topic-read", "topic-write"
"""The names of the three test users in these cases. `compat.kit.users` defines them and their permissions."""
HOUR_MS, DAY_MS = 3_600_000, 86_400_000
TOKEN, USER = 6, 7
DESCRIBE, CREATE_TOKENS, DESCRIBE_TOKENS = 8, 13, 14
LITERAL, ALLOW = 3, 3


def _principal(name: str, kind: str = "User") -> dict[str, str]:
    return {"principal_type": kind, "principal_name": name}


def _names(row: Any) -> list[str]:
    requester = f"{row.token_requester_principal_type}:{row.token_requester_principal_name}"
    return [f"{row.principal_type}:{row.principal_name}", requester]


def _created(token: Any) -> Json:
    issued = token.issue_timestamp_ms
    lifetimes = [token.expiry_timestamp_ms - issued, token.max_timestamp_ms - issued]
    return [token.error_code, issued > 0, *_names(token), *lifetimes, bool(token.token_id), len(token.hmac)]


def _described(response: Any) -> Json:
    tokens = [
        [
            *_names(token),
            [f"{renewer.principal_type}:{renewer.principal_name}" for renewer in token.renewers],
            token.max_timestamp - token.issue_timestamp,
            len(token.hmac),
        ]
        for token in response.tokens
    ]
    return [response.error_code, sorted(tokens)]


def _expiring(response: Any) -> Json:
    """Return a token response's error code, and its expiry time in whole hours from now.

    The time is rounded because the two compared brokers get the request seconds apart.
    """
    at_ms = response.expiry_timestamp_ms
    return [response.error_code, round((at_ms / 1000 - time.time()) * 1000 / HOUR_MS) if at_ms > 0 else at_ms]


def _create(peer: Peer, version: int, note: str, **values: Any) -> Any:
    usual = {"owner_principal_type": "", "owner_principal_name": "", "renewers": [], "max_lifetime_ms": -1}
    return peer.ask(CreateDelegationTokenRequest, version, note, _created, **{**usual, **values})


def _describe(peer: Peer, note: str, owners: list[dict[str, str]] | None = None) -> None:
    for version in peer.versions(DescribeDelegationTokenRequest):
        peer.ask(DescribeDelegationTokenRequest, version, note, _described, owners=owners)


@case
def without_authentication(run: Run) -> None:
    for peer in (run.client, run.controller()):
        for version in peer.versions(CreateDelegationTokenRequest):
            _create(peer, version, "create")
        for version in peer.versions(RenewDelegationTokenRequest):
            peer.ask(RenewDelegationTokenRequest, version, hmac=b"x", renew_period_ms=-1)
        for version in peer.versions(ExpireDelegationTokenRequest):
            peer.ask(ExpireDelegationTokenRequest, version, hmac=b"x", expiry_time_period_ms=-1)
        for version in peer.versions(DescribeDelegationTokenRequest):
            for note, owners in (("all", None), ("none", []), ("one", [_principal("a")])):
                peer.ask(DescribeDelegationTokenRequest, version, note, owners=owners)


@guarded_case
def life(run: Run) -> None:
    owner, renewer, stranger = (run.user(name) for name in (OWNER, RENEWER, STRANGER))
    for version in owner.versions(CreateDelegationTokenRequest):
        token = _create(owner, version, "with a renewer", renewers=[_principal(RENEWER)])
        run.settle()
        for peer in (owner, renewer, stranger):
            _describe(peer, f"{peer.client_id} sees all")
        for name in (OWNER, RENEWER, STRANGER):
            _describe(owner, f"those of {name}", [_principal(name)])
        _describe(owner, "of nobody", [])
        for peer in (stranger, renewer, owner):
            for renewing in peer.versions(RenewDelegationTokenRequest):
                for period_ms in (-1, 0, HOUR_MS * 5, DAY_MS * 3, 1 << 62):
                    note = f"{peer.client_id} renews for {period_ms}"
                    values = {"hmac": token.hmac, "renew_period_ms": period_ms}
                    peer.ask(RenewDelegationTokenRequest, renewing, note, _expiring, **values)
            for expiring in peer.versions(ExpireDelegationTokenRequest):
                note = f"{peer.client_id} lets it expire in 2 hours"
                values = {"hmac": token.hmac, "expiry_time_period_ms": HOUR_MS * 2}
                peer.ask(ExpireDelegationTokenRequest, expiring, note, _expiring, **values)
        for note in ("now", "again"):
            values = {"hmac": token.hmac, "expiry_time_period_ms": -1}
            renewer.ask(ExpireDelegationTokenRequest, 2, note, _expiring, **values)
            run.settle()
        owner.ask(RenewDelegationTokenRequest, 2, "expired", _expiring, hmac=token.hmac, renew_period_ms=-1)
        _describe(owner, "expired")


@guarded_case
def odd_requests(run: Run) -> None:
    owner = run.user(OWNER)
    for version in owner.versions(CreateDelegationTokenRequest):
        for lifetime_ms in (0, -2, 1, HOUR_MS, DAY_MS * 7, DAY_MS * 8, (1 << 63) - 1):
            _create(owner, version, f"lifetime {lifetime_ms}", max_lifetime_ms=lifetime_ms)
        for kind in ("Group", "user", ""):
            _create(owner, version, f"renewer of type '{kind}'", renewers=[_principal(RENEWER, kind)])
        twice = [_principal(RENEWER), _principal(RENEWER), _principal("")]
        _create(owner, version, "the same renewer twice, and one without name", renewers=twice)
    for hmac in (b"", b"x" * 64):
        owner.ask(RenewDelegationTokenRequest, 2, f"{len(hmac)} bytes", _expiring, hmac=hmac, renew_period_ms=-1)
        owner.ask(ExpireDelegationTokenRequest, 2, f"{len(hmac)} bytes", _expiring, hmac=hmac, expiry_time_period_ms=1)


@guarded_case
def tokens_of_others(run: Run) -> None:
    """With the permissions from KIP-373, a user can create tokens for other users and describe theirs."""
    owner, requester, stranger = (run.user(name) for name in ("group-read", "group-all", "group-delete"))

    def allow(kind: int, name: str, operation: int, user: str) -> None:
        rule = {"resource_type": kind, "resource_name": name, "resource_pattern_type": LITERAL, "host": "*",
                "principal": f"User:{user}", "operation": operation, "permission_type": ALLOW}  # fmt: skip
        run.quiet(CreateAclsRequest, 3, creations=[rule])
        run.settle()

    of_owner = {"owner_principal_type": "User", "owner_principal_name": "group-read"}
    _create(requester, 3, "for another user, without a right", **of_owner)
    allow(USER, "User:group-read", CREATE_TOKENS, "group-all")
    token = _create(requester, 3, "for another user", **of_owner)
    _create(owner, 3, "for oneself, by name", **of_owner)
    _create(requester, 3, "for a user without type", owner_principal_type="", owner_principal_name="group-read")
    _create(requester, 3, "for a group", owner_principal_type="Group", owner_principal_name="group-read")
    _create(requester, 3, "for a user of type null", owner_principal_type=None, owner_principal_name="group-read")
    _create(requester, 3, "for a user of name null", owner_principal_type="User", owner_principal_name=None)
    run.settle()
    for peer in (owner, requester, stranger):
        _describe(peer, f"{peer.client_id} sees")
        values = {"hmac": token.hmac, "renew_period_ms": -1}
        peer.ask(RenewDelegationTokenRequest, 2, f"{peer.client_id} renews", _expiring, **values)
    allow(TOKEN, token.token_id, DESCRIBE, "group-delete")
    _describe(stranger, "with the right to one token")
    allow(USER, "User:group-read", DESCRIBE_TOKENS, "group-delete")
    _describe(stranger, "with the right to the tokens of a user")
