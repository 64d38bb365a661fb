"""Clients of a listener with SASL."""

from __future__ import annotations

import asyncio
import json
import time
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from klamm.client.sasl_login import SaslLogin
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.alter_user_scram_credentials import AlterUserScramCredentialsRequest
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.messages.sasl_authenticate import SaslAuthenticateRequest, SaslAuthenticateResponse
from klamm.kproto.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse
from klamm.launch.spec import ClusterSpec
from klamm.metadata.scram_keys import salted_password
from klamm.server.config.values import ConfigError
from klamm.server.node import Node
from klamm.server.security.sasl.key_set import for_pyjwt
from tests.clock import frozen
from tests.served_node import started_node
from tests.server.security.sasl_clients import PLAIN, Client, broker


@pytest.mark.settings("sasl.enabled.mechanisms")
async def test_clients_with_a_password_are_served() -> None:
    async with broker() as node:
        admin = Client(node, SaslLogin("PLAIN", "admin", "secret"))
        assert (await admin.ask(MetadataRequest(topics=[]))).cluster_id
        for login in (None, SaslLogin("PLAIN", "admin", "wrong"), SaslLogin("SCRAM-SHA-512", "admin", "secret")):
            with pytest.raises(KafkaError) as caught:
                await Client(node, login).ask(MetadataRequest(topics=[]))
            assert caught.value.code == errors.NETWORK_EXCEPTION


async def test_scram_credentials_are_created_and_used() -> None:
    async with broker() as node:
        admin, bob = (
            Client(node, SaslLogin(*who)) for who in (("PLAIN", "admin", "secret"), ("SCRAM-SHA-256", "b", "p"))
        )
        row = AlterUserScramCredentialsRequest.ScramCredentialUpsertion
        salted = salted_password(1, "p", b"salt", 4096)
        request = AlterUserScramCredentialsRequest(
            deletions=[], upsertions=[row(name="b", mechanism=1, iterations=4096, salt=b"salt", salted_password=salted)]
        )
        with pytest.raises(KafkaError):
            await bob.ask(MetadataRequest(topics=[]))
        assert [result.error_code for result in (await admin.ask(request)).results] == [0]
        assert (await bob.ask(MetadataRequest(topics=[]))).cluster_id


async def test_users_in_the_jaas_file_of_a_container(tmp_path: Path) -> None:
    file = tmp_path / "jaas.conf"
    file.write_text(f'KafkaServer {{\n  {PLAIN} user_carol="pw";\n}};\n')
    environ = {"KAFKA_OPTS": f"-Xmx1g -Djava.security.auth.login.config={file} -Da=b"}
    settings = {"listeners": "SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms": "PLAIN"}
    async with started_node(ClusterSpec(settings=settings), **environ) as started:
        assert started.node.config.warnings == ()
        assert (
            await Client(started.node, SaslLogin("PLAIN", "carol", "pw")).ask(MetadataRequest(topics=[]))
        ).cluster_id


async def test_rules_know_the_user() -> None:
    authorizer = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:admin",
    }
    async with broker(**authorizer) as node:
        row = CreateTopicsRequest.CreatableTopic(
            name="t", num_partitions=1, replication_factor=1, assignments=[], configs=[]
        )
        for name, password, code in (("alice", "pw", errors.TOPIC_AUTHORIZATION_FAILED), ("admin", "secret", 0)):
            client = Client(node, SaslLogin("PLAIN", name, password))
            response = await client.ask(CreateTopicsRequest(topics=[row], timeout_ms=5000))
            assert response.topics[0].error_code == code


@pytest.mark.settings("connections.max.reauth.ms")
@pytest.mark.parametrize("session_ms", [60_000, 900])
async def test_a_client_logs_in_again_before_its_session_ends(session_ms: int) -> None:
    """With the short session, the client re-authenticates within a second of its first login."""
    async with broker(**{"connections.max.reauth.ms": str(session_ms)}) as node:
        login = Mock(wraps=SaslLogin("PLAIN", "admin", "secret"))
        with frozen(node.clock) as clock:
            client = Client(node, login, clock)
            await client.ask(MetadataRequest(topics=[]))
            (listener,) = (each for each in node.broker.listeners.all if each.name == "SASL_PLAINTEXT")
            accepted = listener.accepted_count
            clock.advance(0.9 * session_ms)
            await client.ask(MetadataRequest(topics=[]))
            clock.advance(0.2 * session_ms)
            await client.ask(MetadataRequest(topics=[]))
            assert listener.accepted_count == accepted
            assert login.authenticate.call_count == 2


@pytest.mark.settings("connection.failed.authentication.delay.ms", "sasl.server.max.receive.size")
async def test_limits_for_clients_that_are_not_authenticated() -> None:
    async with broker(
        **{"connection.failed.authentication.delay.ms": "300", "sasl.server.max.receive.size": "64"}
    ) as node:
        begun_ms = node.clock.monotonic_ms()
        with pytest.raises(KafkaError):
            await Client(node, SaslLogin("PLAIN", "admin", "wrong")).ask(MetadataRequest(topics=[]))
        assert node.clock.monotonic_ms() - begun_ms >= 300
        host, _, port = node.bootstrap_servers.rpartition(":")
        reader, writer = await asyncio.open_connection(host, int(port))
        writer.write((65).to_bytes(4, "big") + bytes(65))
        assert await reader.read() == b""
        writer.close()


@pytest.mark.parametrize(
    "challenge", ["e=other-error", "r={nonce}1,s=c2FsdA==,i=1", "r=1,s=c2FsdA==,i=4096", "r=1,s=,i="]
)
async def test_a_false_server_is_refused(challenge: str) -> None:
    """An exception of another type would leave the channel without a connection for ever."""

    async def ask(request: Any, version: int) -> Any:
        if isinstance(request, SaslHandshakeRequest):
            return SaslHandshakeResponse(error_code=0, mechanisms=["SCRAM-SHA-256"])
        nonce = bytes(request.auth_bytes).decode().partition("r=")[2]
        return SaslAuthenticateResponse(
            error_code=0, error_message=None, auth_bytes=challenge.replace("{nonce}", nonce).encode()
        )

    with pytest.raises(KafkaError) as caught:
        await SaslLogin("SCRAM-SHA-256", "alice", "pw").authenticate(ask)
    assert caught.value.code == errors.SASL_AUTHENTICATION_FAILED


class Bearer:
    """The login of a client with a token of OAUTHBEARER."""

    def __init__(self, token: str) -> None:
        self._token = token

    async def authenticate(self, ask: Any) -> int:
        assert (await ask(SaslHandshakeRequest(mechanism="OAUTHBEARER"), 1)).error_code == 0
        message = f"n,,\x01auth=Bearer {self._token}\x01\x01".encode()
        response = await ask(SaslAuthenticateRequest(auth_bytes=message), 2)
        if response.error_code or response.auth_bytes:
            raise KafkaError(errors.SASL_AUTHENTICATION_FAILED, str(response))
        return int(response.session_lifetime_ms)


@pytest.mark.settings("sasl.oauthbearer.allow.unverified.audience", "sasl.oauthbearer.allow.unverified.issuer")
@pytest.mark.settings("sasl.oauthbearer.clock.skew.seconds")
@pytest.mark.settings("sasl.oauthbearer.scope.claim.name", "sasl.oauthbearer.expected.audience")
@pytest.mark.settings("sasl.oauthbearer.expected.issuer")
@pytest.mark.settings("sasl.oauthbearer.jwks.endpoint.refresh.ms", "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms")
@pytest.mark.settings("sasl.oauthbearer.jwks.endpoint.url")
@pytest.mark.settings("sasl.oauthbearer.sub.claim.name", "sasl.server.callback.handler.class")
async def test_signed_tokens_of_an_issuer(tmp_path: Path) -> None:
    key, file = ec.generate_private_key(ec.SECP256R1()), tmp_path / "keys.json"
    public = json.loads(jwt.algorithms.ECAlgorithm.to_jwk(key.public_key()))
    file.write_text(json.dumps({"keys": [{**public, "kid": "1", "alg": "ES256"}]}))
    handler = "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler"
    module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;"
    settings = {
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config": module,
        "sasl.server.callback.handler.class": handler,
        "sasl.oauthbearer.jwks.endpoint.url": file.as_uri(),
        "sasl.oauthbearer.jwks.endpoint.refresh.ms": "60000",
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms": "10",
        "sasl.oauthbearer.expected.audience": "kafka",
        "sasl.oauthbearer.expected.issuer": "issuer",
        "sasl.oauthbearer.clock.skew.seconds": "1000",
        "sasl.oauthbearer.sub.claim.name": "email",
        "sasl.oauthbearer.scope.claim.name": "roles",
    }

    def token(**claims: Any) -> Bearer:
        now_s = int(time.time())
        usual = {"email": "a@b", "iat": now_s + 500, "exp": now_s + 900, "aud": "kafka", "iss": "issuer"}
        return Bearer(jwt.encode({**usual, **claims}, for_pyjwt(key, "ES256"), "ES256", {"kid": "1"}))

    async def is_served(node: Node, login: Bearer) -> bool:
        try:
            return bool((await Client(node, login).ask(MetadataRequest(topics=[]))).cluster_id)  # type: ignore[arg-type]
        except KafkaError:
            return False

    async with broker(**settings) as node:
        logins = token(), token(aud="other"), token(iss="other"), token(email=""), token(exp=1), token(roles="")
        assert [await is_served(node, login) for login in logins] == [True, False, False, False, False, False]
        expired = token(iat=int(time.time()) - 60, exp=int(time.time()) - 30)
        assert not await is_served(node, expired)
    # A token that is valid only because clocks may differ does not get the time of `connections.max.reauth.ms`.
    async with broker(**settings, **{"connections.max.reauth.ms": "60000"}) as node:
        assert not await is_served(node, expired)
    async with broker(**settings, **{"sasl.oauthbearer.allow.unverified.audience": "true"}) as node:
        assert not await is_served(node, token(aud="other"))
    for claim, allowing in (
        ("audience", "sasl.oauthbearer.allow.unverified.audience"),
        ("issuer", "sasl.oauthbearer.allow.unverified.issuer"),
    ):
        without = {**settings, f"sasl.oauthbearer.expected.{claim}": ""}
        with pytest.raises(ConfigError, match=allowing):
            async with broker(**without):
                pass
        async with broker(**without, **{allowing: "true"}) as node:
            assert await is_served(node, token(**{claim[:3]: "other"}))


@pytest.mark.parametrize(
    ("settings", "names"),
    [
        ({}, ["SASL_PLAINTEXT"]),
        ({"listener.security.protocol.map": "SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"}, ["SASL_PLAINTEXT"]),
        ({"listeners": "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0"}, ["PLAINTEXT", "SASL_PLAINTEXT"]),
        ({"listeners": "SASL_PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"}, ["CONTROLLER", "SASL_PLAINTEXT"]),
        ({"listeners": "PLAINTEXT://127.0.0.1:0"}, ["CONTROLLER", "PLAINTEXT"]),
    ],
)
async def test_beside_a_protected_listener_are_only_those_that_the_user_has_named(settings, names):
    async with broker(**settings) as node:
        assert [listener.name for listener in node.broker.listeners.all] == names
