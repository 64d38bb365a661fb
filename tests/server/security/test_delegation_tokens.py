"""Delegation tokens: created by a user, and used instead of a password."""

from __future__ import annotations

import asyncio
from base64 import b64encode
from typing import Any

import pytest

from klamm.client.sasl_login import SaslLogin
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.create_delegation_token import CreateDelegationTokenRequest
from klamm.kproto.messages.describe_delegation_token import DescribeDelegationTokenRequest
from klamm.kproto.messages.expire_delegation_token import ExpireDelegationTokenRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.messages.renew_delegation_token import RenewDelegationTokenRequest
from tests.server.security.sasl_clients import Client, broker

KEY = {"delegation.token.secret.key": "key of all nodes"}
ADMIN = SaslLogin("PLAIN", "admin", "secret")
ALICE = SaslLogin("PLAIN", "alice", "pw")
Renewer = CreateDelegationTokenRequest.CreatableRenewers
HOUR = 3_600_000


def create(**fields: Any) -> CreateDelegationTokenRequest:
    return CreateDelegationTokenRequest(**{"renewers": [], "max_lifetime_ms": -1, **fields})


def login(token: Any) -> SaslLogin:
    return SaslLogin("SCRAM-SHA-256", token.token_id, b64encode(bytes(token.hmac)).decode(), is_token=True)


async def described(client: Client, owners: Any = None) -> dict[str, Any]:
    response = await client.ask(DescribeDelegationTokenRequest(owners=owners))
    assert response.error_code == 0
    return {token.token_id: token for token in response.tokens}


async def test_a_token_replaces_the_password_until_it_expires() -> None:
    async with broker(**KEY) as node:
        alice = Client(node, ALICE)
        token = await alice.ask(create(renewers=[Renewer(principal_type="User", principal_name="admin")]))
        assert (token.error_code, token.principal_name, len(token.hmac)) == (0, "alice", 64)
        assert token.expiry_timestamp_ms - token.issue_timestamp_ms == 24 * HOUR
        assert token.max_timestamp_ms - token.issue_timestamp_ms == 7 * 24 * HOUR
        holder = Client(node, login(token))
        assert (await holder.ask(MetadataRequest(topics=[]))).cluster_id
        # A token cannot be used to extend its own lifetime.
        for request in (
            create(),
            RenewDelegationTokenRequest(hmac=token.hmac, renew_period_ms=-1),
            ExpireDelegationTokenRequest(hmac=token.hmac, expiry_time_period_ms=-1),
            DescribeDelegationTokenRequest(owners=None),
        ):
            assert (await holder.ask(request)).error_code == errors.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED
        (row,) = (await described(Client(node, ADMIN))).values()
        assert (row.hmac, row.expiry_timestamp) == (token.hmac, token.expiry_timestamp_ms)
        expired = await alice.ask(ExpireDelegationTokenRequest(hmac=token.hmac, expiry_time_period_ms=-1))
        assert expired.error_code == 0
        assert await described(alice) == {}
        with pytest.raises(KafkaError):
            await Client(node, login(token)).ask(MetadataRequest(topics=[]))


async def test_who_may_renew_and_expire() -> None:
    async with broker(**KEY) as node:
        alice, admin = Client(node, ALICE), Client(node, ADMIN)
        token = await alice.ask(create(max_lifetime_ms=2 * HOUR))
        assert token.expiry_timestamp_ms == token.max_timestamp_ms == token.issue_timestamp_ms + 2 * HOUR
        renewal = RenewDelegationTokenRequest(hmac=token.hmac, renew_period_ms=HOUR)
        assert (await admin.ask(renewal)).error_code == errors.DELEGATION_TOKEN_OWNER_MISMATCH
        renewed = await alice.ask(renewal)
        assert renewed.error_code == 0 and renewed.expiry_timestamp_ms < token.expiry_timestamp_ms
        unknown = RenewDelegationTokenRequest(hmac=b"x" * 64, renew_period_ms=HOUR)
        assert (await alice.ask(unknown)).error_code == errors.DELEGATION_TOKEN_NOT_FOUND
        later = ExpireDelegationTokenRequest(hmac=token.hmac, expiry_time_period_ms=100 * HOUR)
        assert (await alice.ask(later)).expiry_timestamp_ms == token.max_timestamp_ms


async def test_rules_for_tokens_of_others() -> None:
    authorizer = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:admin",
    }
    async with broker(**KEY, **authorizer) as node:
        alice, admin = Client(node, ALICE), Client(node, ADMIN)
        of_bob = create(owner_principal_type="User", owner_principal_name="bob")
        refused = await alice.ask(of_bob)
        assert (refused.error_code, refused.issue_timestamp_ms, refused.principal_name) == (
            errors.DELEGATION_TOKEN_AUTHORIZATION_FAILED,
            -1,
            "bob",
        )
        token = await admin.ask(of_bob)
        assert (token.error_code, token.token_requester_principal_name) == (0, "admin")
        assert await described(alice) == {}
        owner = DescribeDelegationTokenRequest.DescribeDelegationTokenOwner
        bob, carol = (owner(principal_type="User", principal_name=name) for name in ("bob", "carol"))
        assert [len(await described(admin, owners)) for owners in (None, [], [bob], [carol])] == [1, 0, 1, 0]
        groups = create(renewers=[Renewer(principal_type="Group", principal_name="g")])
        assert (await alice.ask(groups)).error_code == errors.INVALID_PRINCIPAL_TYPE


@pytest.mark.parametrize("settings", [{}, {"delegation.token.secret.key": ""}])
async def test_without_a_secret_key_there_are_no_tokens(settings: dict[str, str]) -> None:
    async with broker(**settings) as node:
        alice = Client(node, ALICE)
        for request in (create(), DescribeDelegationTokenRequest(owners=None)):
            assert (await alice.ask(request)).error_code == errors.DELEGATION_TOKEN_AUTH_DISABLED


@pytest.mark.settings("delegation.token.expiry.check.interval.ms", "delegation.token.expiry.time.ms")
@pytest.mark.settings("delegation.token.max.lifetime.ms", "delegation.token.secret.key")
async def test_settings_of_tokens() -> None:
    times = {"delegation.token.max.lifetime.ms": "5000", "delegation.token.expiry.time.ms": "100"}
    async with broker(
        **{"delegation.token.secret.key": "k", "delegation.token.expiry.check.interval.ms": "50"}, **times
    ) as node:
        alice = Client(node, ALICE)
        token = await alice.ask(create())
        assert token.max_timestamp_ms - token.issue_timestamp_ms == 5000
        assert token.expiry_timestamp_ms - token.issue_timestamp_ms == 100
        async with asyncio.timeout(10):
            while await described(alice):  # the controller removes expired tokens
                await asyncio.sleep(0.02)
