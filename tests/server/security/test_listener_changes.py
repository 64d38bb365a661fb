"""Changes of the TLS and SASL settings of a running broker."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager

import pytest

from compat.features.security.credentials import REFUSED, Client
from compat.features.security.restricted import alter
from compat.features.security.restrictions import PLAIN_MODULE
from compat.harness.ports import free_port
from compat.harness.waiting import eventually
from klamm.client.channel import Channel
from klamm.client.wire_client import WireClient
from klamm.kproto.errors import INVALID_REQUEST
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.launch.spec import ClusterSpec
from klamm.log.disk.memory_disk import MemoryDisk
from klamm.server.config.listener_settings import jaas_config
from tests.served_node import started_node

KEY_STORE, TRUST_STORE = "listener.name.t.ssl.keystore.location", "listener.name.t.ssl.truststore.location"
APP, STRANGER = Client(), Client("stranger.pem")


class Running:
    def __init__(self, node, credentials, port):
        self.node, self.credentials, self.port = node, credentials, port

    async def alter(self, changes):
        """Change settings, and return the error code and message once the broker has applied the change."""
        texts = {name: None if value is None else str(value) for name, value in changes.items()}

        def send():
            with WireClient(self.node.bootstrap_servers) as wire:
                return alter(wire, texts)

        code, message = await asyncio.to_thread(send)
        if not code:
            static = self.node.config.static
            expected = {name: static.get(name) if text is None else text for name, text in texts.items()}
            await eventually(lambda: {name: self.node.broker.setting_texts().get(name) for name in texts} == expected)
        return code, message or ""

    async def names(self, *clients, port=None):
        return [await asyncio.to_thread(self.credentials.name_of, each, port or self.port, "SSL") for each in clients]


@asynccontextmanager
async def running(credentials, more=(), disk=None):
    port = free_port()
    settings = {
        "listeners": f"PLAINTEXT://127.0.0.1:0,T://127.0.0.1:{port}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,T:SSL,NEW:PLAINTEXT",
        "delegation.token.secret.key": "key",
        "ssl.client.auth": "required",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(credentials.folder / "broker.pem"),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(credentials.folder / "ca.crt"),
        **dict(more),
    }
    async with started_node(ClusterSpec(settings=settings), disk) as started:
        yield Running(started.node, credentials, port)


@pytest.mark.settings("ssl.keystore.location", "ssl.truststore.location")
async def test_new_connections_use_changed_stores(credentials, tmp_path, caplog):
    disk, trusted = MemoryDisk(), tmp_path / "trusted.crt"
    trusted.write_text((credentials.folder / "other-ca.crt").read_text())
    only_other = STRANGER._replace(tls={"ssl.truststore.location": "@DIR@/other-ca.crt"})
    async with running(credentials, disk=disk) as broker:
        assert await broker.names(APP, STRANGER) == ["CN=app,O=Good", REFUSED]
        assert await broker.alter({TRUST_STORE: trusted}) == (0, "")
        assert await broker.names(APP, STRANGER, only_other) == [REFUSED, "CN=stranger,O=Good", REFUSED]
        assert await broker.alter({KEY_STORE: credentials.certificate("renewed", "CN=BROKER", "other-ca")}) == (0, "")
        assert await broker.names(only_other) == ["CN=stranger,O=Good"]
    assert "no effect" not in caplog.text
    async with running(credentials, disk=disk) as broker:
        assert await broker.names(APP, only_other) == [REFUSED, "CN=stranger,O=Good"]
    trusted.unlink()
    async with running(credentials, disk=disk) as broker:  # otherwise the setting could never be deleted
        assert "the dynamic ones are not valid" in caplog.text
        assert await broker.alter({TRUST_STORE: None, KEY_STORE: None}) == (0, "")
        assert await broker.names(APP, STRANGER) == ["CN=app,O=Good", REFUSED]


async def test_changes_that_cannot_be_applied_are_refused(credentials):
    folder = credentials.folder
    async with running(credentials) as broker:
        for changes, reason in (
            ({TRUST_STORE: folder / "missing.crt"}, f"{TRUST_STORE}: "),
            ({TRUST_STORE: folder / "all.json"}, "no line BEGIN CERTIFICATE"),
            ({KEY_STORE: folder / "ca.crt"}, "no line BEGIN PRIVATE KEY"),
            ({KEY_STORE: ""}, "a key store"),
            ({"listener.name.t.ssl.truststore.type": "JKS"}, "ssl.truststore.type=PEM"),
            ({"listener.name.t.ssl.truststore.certificates": (folder / "ca.crt").read_text()}, "is set"),
            ({"listener.name.t.ssl.client.auth": "none"}, "open listener T"),
            ({"ssl.enabled.protocols": "TLSv1.3"}, "open listener T"),
            ({"listener.name.t.ssl.principal.mapping.rules": "RULE:a/b/"}, "open listener T"),
            ({"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,T:PLAINTEXT,CONTROLLER:PLAINTEXT"}, "SSL for"),
        ):
            code, message = await broker.alter(changes)
            assert (code, reason in message) == (INVALID_REQUEST, True), message
        assert await broker.alter({"listener.name.t.ssl.client.auth": "required"}) == (0, "")
        assert await broker.names(APP, STRANGER) == ["CN=app,O=Good", REFUSED]
    async with running(credentials, {"ssl.truststore.location": ""}) as broker:
        assert "opened without one" in (await broker.alter({TRUST_STORE: folder / "ca.crt"}))[1]


async def test_settings_without_effect_can_change_on_an_open_listener(credentials):
    settings = {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,T:SASL_SSL",
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.t.plain.sasl.jaas.config": jaas_config("PLAIN", {"user_a": "b"}),
    }
    async with running(credentials, settings) as broker:
        for name, value in {
            "sasl.kerberos.min.time.before.relogin": "58000",
            "listener.name.t.sasl.login.refresh.window.factor": "0.7",
            "ssl.secure.random.implementation": "SHA1PRNG",
        }.items():
            assert await broker.alter({name: value}) == (0, "")
        assert (await broker.alter({"sasl.enabled.mechanisms": "SCRAM-SHA-256"}))[0] == INVALID_REQUEST


async def test_a_change_in_a_form_that_kafka_ignores_has_a_warning(credentials, caplog):
    async with running(credentials) as broker:
        assert await broker.alter({TRUST_STORE.replace(".t.", ".T."): credentials.folder / "all.crt"}) == (0, "")
        assert await broker.names(STRANGER) == [REFUSED]
    assert f"this node reads only {TRUST_STORE}" in caplog.text


async def test_users_of_an_open_listener_cannot_change(credentials):
    jaas = "listener.name.t.plain.sasl.jaas.config"
    settings = {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,T:SASL_PLAINTEXT"}
    settings |= {"sasl.enabled.mechanisms": "PLAIN", jaas: f'{PLAIN_MODULE} user_app="old";'}
    async with running(credentials, settings) as broker:
        code, message = await broker.alter({jaas: f'{PLAIN_MODULE} user_app="hunter2";'})
        assert (code, message.startswith(jaas), "hunter2" in message) == (INVALID_REQUEST, True, False)


@pytest.mark.settings("ssl.allow.dn.changes", "ssl.allow.san.changes")
@pytest.mark.parametrize(
    ("setting", "subject", "host"),
    [("ssl.allow.dn.changes", "CN=another", "127.0.0.1"), ("ssl.allow.san.changes", "CN=broker", "127.0.0.2")],
)
async def test_names_of_a_new_certificate(credentials, setting, subject, host):
    change = {KEY_STORE: credentials.certificate("next", subject, host=host)}
    async with running(credentials) as broker:
        code, message = await broker.alter(change)
        assert (code, setting in message) == (INVALID_REQUEST, True)
    async with running(credentials, {setting: "true"}) as broker:
        assert await broker.alter(change) == (0, "")


async def test_brokers_stay_able_to_connect_to_each_other(credentials):
    folder, renewed = credentials.folder, credentials.certificate("renewed", "CN=broker", "other-ca")
    async with running(credentials, {"inter.broker.listener.name": "T"}) as broker:
        for change in ({KEY_STORE: renewed}, {TRUST_STORE: folder / "other-ca.crt"}):
            code, message = await broker.alter(change)
            assert (code, "brokers can connect" in message) == (INVALID_REQUEST, True)
        for change in ({TRUST_STORE: folder / "all.crt"}, {KEY_STORE: renewed}, {TRUST_STORE: folder / "other-ca.crt"}):
            assert await broker.alter(change) == (0, "")
        # With its first stores, the broker would neither trust this listener nor be trusted by it.
        channel = Channel(broker.node.broker.channels, "127.0.0.1", broker.port, client_id="", request_timeout_ms=9000)
        assert (await channel.send(MetadataRequest(topics=[])).future()).cluster_id


async def test_a_new_listener_has_its_dynamic_protocol(credentials):
    port = free_port()
    async with running(credentials) as broker:
        static = broker.node.config.static
        change = {
            "listeners": f"{static['listeners']},NEW://127.0.0.1:{port}",
            "listener.security.protocol.map": static["listener.security.protocol.map"].replace(
                "NEW:PLAINTEXT", "NEW:SSL"
            ),
        }
        code, message = await broker.alter({**change, "listener.name.new.ssl.keystore.location": "/nowhere"})
        assert (code, "readable file" in message) == (INVALID_REQUEST, True)
        assert await broker.alter(change) == (0, "")
        await eventually(lambda: "NEW" in broker.node.broker.listeners.guards)
        assert await broker.names(APP, STRANGER, port=port) == ["CN=app,O=Good", REFUSED]
