"""Clients with a Kerberos ticket, in a realm of MIT Kerberos."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from typing import Any

import pytest

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.create_delegation_token import CreateDelegationTokenRequest
from klamm.kproto.messages.sasl_authenticate import SaslAuthenticateRequest
from klamm.kproto.messages.sasl_handshake import SaslHandshakeRequest
from tests.server.security.sasl_clients import Client, broker

gssapi = pytest.importorskip("gssapi")
k5test = pytest.importorskip("k5test")
if shutil.which("krb5kdc", path=f"{os.environ['PATH']}:/usr/sbin") is None:
    pytest.skip("needs krb5kdc", allow_module_level=True)
SERVICE = "kafka/localhost"


@pytest.fixture(scope="module")
def realm() -> Iterator[Any]:
    """A realm with the user `user`, and the keytab of a broker."""
    found = k5test.K5Realm()
    found.addprinc(SERVICE)
    found.extract_keytab(SERVICE, found.keytab)
    with pytest.MonkeyPatch.context() as patch:
        for name, value in found.env.items():
            patch.setenv(name, value)
        yield found
    found.stop()


class Ticket:
    """A client's Kerberos login, the counterpart of SaslLogin for passwords."""

    def __init__(self, service: str = "kafka@localhost", layer: int = 1) -> None:
        self._service, self._layer = service, layer

    async def authenticate(self, ask: Any) -> int:
        assert (await ask(SaslHandshakeRequest(mechanism="GSSAPI"), 1)).error_code == 0
        name = gssapi.Name(self._service, gssapi.NameType.hostbased_service)
        context = gssapi.SecurityContext(name=name, usage="initiate")
        token = context.step()
        while not context.complete:
            token = context.step(await self._send(ask, token)) or b""
        offer = context.unwrap(await self._send(ask, token)).message
        assert offer == b"\x01\x00\x00\x00"
        await self._send(ask, context.wrap(bytes((self._layer, 0, 0, 0)), False).message)
        return 0

    async def _send(self, ask: Any, data: bytes) -> bytes:
        response = await ask(SaslAuthenticateRequest(auth_bytes=data), 2)
        if response.error_code:
            raise KafkaError(response.error_code, response.error_message)
        return bytes(response.auth_bytes)


def settings(realm: Any, principal: str = SERVICE, **more: str) -> dict[str, str]:
    module = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true"
    return {
        "sasl.enabled.mechanisms": "GSSAPI",
        "listener.name.sasl_plaintext.gssapi.sasl.jaas.config": (
            f'{module} keyTab="{realm.keytab}" principal="{principal}@{realm.realm}";'
        ),
        "delegation.token.secret.key": "k",
        **more,
    }


async def user_of(client: Client) -> str:
    """Return the principal that the broker assigns to a client."""
    response = await client.ask(CreateDelegationTokenRequest(renewers=[], max_lifetime_ms=-1))
    assert response.error_code == 0
    return str(response.principal_name)


async def test_a_ticket_is_enough(realm: Any) -> None:
    async with broker(**settings(realm)) as node:
        assert await user_of(Client(node, Ticket())) == "user"  # type: ignore[arg-type]
        with pytest.raises(KafkaError) as caught:
            await user_of(Client(node, Ticket(layer=2)))  # type: ignore[arg-type]
        assert caught.value.code == errors.NETWORK_EXCEPTION


@pytest.mark.settings("sasl.kerberos.principal.to.local.rules")
async def test_rules_change_the_name(realm: Any) -> None:
    rules = {"sasl.kerberos.principal.to.local.rules": "RULE:[1:$1]s/us/Ev/g/U,DEFAULT"}
    async with broker(**settings(realm, **rules)) as node:
        assert await user_of(Client(node, Ticket())) == "EVER"  # type: ignore[arg-type]


async def test_a_principal_without_a_key_is_refused_at_the_start(realm: Any) -> None:
    with pytest.raises(Exception, match="other/localhost"):
        async with broker(**settings(realm, "other/localhost")):
            pass
