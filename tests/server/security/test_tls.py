"""Listeners with TLS: key stores in every form, clients with certificates, and certificates that are replaced."""

from __future__ import annotations

import asyncio
import shutil
import ssl
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509

from klamm.client.channel import Channel, Channels
from klamm.client.wire_client import WireClient
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.create_delegation_token import CreateDelegationTokenRequest
from klamm.presets.certificates import STORE_PASSWORD, CertificateFiles, certificates
from klamm.runtime.clock import SystemClock
from klamm.runtime.network import TcpNetwork, TlsClientNetwork
from klamm.runtime.runtime import Runtime
from klamm.server.config.values import ConfigError
from klamm.server.node import Node
from klamm.server.security.outgoing import channels_to_brokers
from klamm.server.security.tls import stores as stores_module
from klamm.server.security.tls.algorithms import JavaContext
from klamm.server.security.tls.context import client_context
from klamm.server.security.tls.jks import JksEntry, read_jks
from klamm.server.security.tls.principals import parse_rules, subject_text
from klamm.server.security.tls.stores import settings_of_client
from tests.clock import frozen
from tests.server.security.sasl_clients import broker, trusting

JKS = Path(__file__).parent / "data" / "broker.jks"
"""A store from Java's keytool, with a certificate for localhost that expires in 2126."""
CUT_OFF = "-----BEGIN PRIVATE KEY-----\nMIGHAgEA"


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> CertificateFiles:
    return certificates(tmp_path_factory.mktemp("tls"), "127.0.0.1", "alice")


def settings(**ssl_settings: str) -> dict[str, str]:
    """`keystore_location` stands for ssl.keystore.location."""
    named = {f"ssl.{name.replace('_', '.')}": value for name, value in ssl_settings.items()}
    return {"listeners": "SSL://127.0.0.1:0", "delegation.token.secret.key": "k", **named}


async def user_of(node: Node, context: ssl.SSLContext) -> str:
    """Return the principal name of a new client, or "" without a certificate. Raises KafkaError."""
    host, _, port = node.bootstrap_servers.rpartition(":")
    channels = Channels(TlsClientNetwork(context), SystemClock(asyncio.get_running_loop()))
    channel = Channel(channels, host, int(port), client_id="test", request_timeout_ms=5000)
    response: Any = await channel.send(CreateDelegationTokenRequest(renewers=[], max_lifetime_ms=-1)).future()
    if response.error_code == errors.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED:
        return ""
    assert response.error_code == 0
    return str(response.principal_name)


def stores(files: CertificateFiles, folder: Path) -> dict[str, dict[str, str]]:
    """Return settings for the same key in each format that Kafka reads."""
    pem = files.server.read_text()
    key, chain = pem[: pem.index("-----BEGIN CERT")], pem[pem.index("-----BEGIN CERT") :]
    return {
        "file": {"keystore_type": "PEM", "keystore_location": str(files.server)},
        "text": {"keystore_type": "PEM", "keystore_key": key, "keystore_certificate_chain": chain},
        "PKCS12": {
            "keystore_type": "PKCS12",
            "keystore_location": str(files.client_store),
            "keystore_password": STORE_PASSWORD,
        },
        "JKS": {"keystore_location": str(JKS), "keystore_password": "store-pw", "key_password": "key-pw"},
    }


@pytest.mark.settings("ssl.key.password", "ssl.keystore.certificate.chain")
@pytest.mark.settings("ssl.keystore.key", "ssl.keystore.password", "ssl.keystore.type")
@pytest.mark.parametrize("form", ["file", "text", "PKCS12", "JKS"])
async def test_key_stores(files: CertificateFiles, tmp_path: Path, form: str) -> None:
    """Settings: "ssl.keystore.type", "ssl.keystore.location", "ssl.keystore.password", "ssl.key.password",
    "ssl.keystore.key", "ssl.keystore.certificate.chain"."""
    authority = files.authority
    if form == "JKS":
        authority = tmp_path / "ca.pem"
        (entry,) = read_jks(JKS.read_bytes(), "store-pw")
        authority.write_text(ssl.DER_cert_to_PEM_cert(entry.chain[0]))
    context = trusting(authority)
    context.check_hostname = form != "PKCS12"  # the certificate there is that of a client
    async with broker(**settings(**stores(files, tmp_path)[form])) as node:
        assert await user_of(node, context) == ""
        with pytest.raises(KafkaError):
            await user_of(node, ssl.create_default_context())


@pytest.mark.parametrize(
    ("wrong", "reason"),
    [
        ({"keystore_location": "/nowhere.jks"}, "ssl.keystore.location.*readable"),
        ({"keystore_location": str(JKS), "keystore_password": "wrong"}, "ssl.keystore.location.*key store"),
        ({"keystore_type": "PEM", "keystore_key": "text", "keystore_certificate_chain": "text"}, "private key"),
        ({"keystore_type": "PEM", "keystore_key": CUT_OFF, "keystore_certificate_chain": "text"}, "private key"),
        ({"principal_mapping_rules": "RULE:^CN=(.*?)$/$1/U DEFAULT"}, "ssl.principal.mapping.rules"),
        ({}, "ssl.keystore.location"),
    ],
)
async def test_invalid_settings_are_refused(files: CertificateFiles, wrong: dict[str, str], reason: str) -> None:
    if "principal_mapping_rules" in wrong:
        wrong = {**wrong, "keystore_type": "PEM", "keystore_location": str(files.server)}
    with pytest.raises(ConfigError, match=reason):
        async with broker(**settings(**wrong)):
            pass


@pytest.mark.settings("ssl.truststore.certificates", "ssl.truststore.password")
@pytest.mark.settings("ssl.truststore.type", "ssl.client.auth", "ssl.principal.mapping.rules")
async def test_certificates_of_clients(files: CertificateFiles) -> None:
    server = {"keystore_type": "PEM", "keystore_location": str(files.server)}
    trusted = {
        "ssl.truststore.type": "PKCS12",
        "ssl.truststore.location": str(files.trust_store),
        "ssl.truststore.password": STORE_PASSWORD,
    }
    alice = trusting(files.authority, files.client, files.client_key)
    async with broker(**settings(**server), **trusted, **{"ssl.client.auth": "requested"}) as node:
        assert [await user_of(node, context) for context in (alice, trusting(files.authority))] == ["CN=alice", ""]
    rules = {"ssl.principal.mapping.rules": "RULE:^CN=(.*?)$/$1/U,DEFAULT", "ssl.client.auth": "required"}
    inline = {"ssl.truststore.type": "PEM", "ssl.truststore.certificates": files.authority.read_text()}
    async with broker(**settings(**server), **inline, **rules) as node:
        assert await user_of(node, alice) == "ALICE"
        with pytest.raises(KafkaError):
            await user_of(node, trusting(files.authority))


@pytest.mark.settings("ssl.cipher.suites", "ssl.enabled.protocols")
async def test_versions_and_cipher_suites(files: CertificateFiles) -> None:
    only = {"ssl.enabled.protocols": "TLSv1.2", "ssl.cipher.suites": "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"}
    server = settings(keystore_type="PEM", keystore_location=str(files.server))
    async with broker(**server, **only) as node:
        context = trusting(files.authority)
        assert await user_of(node, context) == ""
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        with pytest.raises(KafkaError):
            await user_of(node, context)
        other = trusting(files.authority)
        other.maximum_version = ssl.TLSVersion.TLSv1_2
        other.set_ciphers("ECDHE-ECDSA-AES128-GCM-SHA256")
        with pytest.raises(KafkaError):
            await user_of(node, other)
    for wrong in ("TLS_WITH_MAGIC", "TLS_AES_128_GCM_SHA256"):
        with pytest.raises(ConfigError, match=r"ssl\.cipher\.suites"):
            async with broker(**server, **{**only, "ssl.cipher.suites": wrong}):
                pass


@pytest.mark.parametrize(
    ("suite", "version"),
    [
        ("TLS_AES_256_GCM_SHA384", ssl.TLSVersion.TLSv1_3),
        ("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", ssl.TLSVersion.TLSv1_2),
    ],
)
async def test_suites_choose_the_version(files: CertificateFiles, suite: str, version: ssl.TLSVersion) -> None:
    server = settings(keystore_type="PEM", keystore_location=str(files.server))
    async with broker(**server, **{"ssl.cipher.suites": suite}) as node:
        for offered in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
            context = trusting(files.authority)
            context.minimum_version = context.maximum_version = offered
            if offered is version:
                assert await user_of(node, context) == ""
            else:
                with pytest.raises(KafkaError):
                    await user_of(node, context)


@pytest.mark.settings("ssl.protocol")
def test_the_protocol_only_limits_clients() -> None:
    """The expected versions are the defaults of Java's SSLContext."""
    for enabled, newest in (("", ssl.TLSVersion.TLSv1_2), ("TLSv1.1,TLSv1.2,TLSv1.3", ssl.TLSVersion.TLSv1_3)):
        context = client_context(settings_of_client({"ssl.protocol": "TLSv1.2", "ssl.enabled.protocols": enabled}))
        assert (context.minimum_version, context.maximum_version) == (ssl.TLSVersion.TLSv1_2, newest)


async def test_other_suites_are_refused_where_they_must_be_offered(
    files: CertificateFiles, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(JavaContext, "_offer", lambda *_: None)
    server = settings(keystore_type="PEM", keystore_location=str(files.server), cipher_suites="TLS_AES_128_GCM_SHA256")
    async with broker(**server) as node:
        with pytest.raises(KafkaError):
            await user_of(node, trusting(files.authority))  # OpenSSL prefers 256 bits


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
async def test_a_refused_client_gets_an_alert(files: CertificateFiles, version: ssl.TLSVersion) -> None:
    context = trusting(files.authority)
    context.maximum_version = version

    def ask(address: str) -> None:
        with WireClient(address, tls=context) as wire:
            wire.versions()

    server = settings(keystore_type="PEM", keystore_location=str(files.server), client_auth="required")
    async with broker(**server) as node:
        with pytest.raises(ssl.SSLError, match="ALERT"):
            await asyncio.to_thread(ask, node.bootstrap_servers)


async def test_a_new_certificate_is_used_without_a_restart(files: CertificateFiles, tmp_path: Path) -> None:
    place = tmp_path / "server.pem"
    shutil.copy(files.server, place)
    again = certificates(tmp_path / "again", "127.0.0.1", "alice")
    async with broker(**settings(keystore_type="PEM", keystore_location=str(place))) as node:
        assert await user_of(node, trusting(files.authority)) == ""
        again.server.replace(place)
        with frozen(node.clock) as clock:
            clock.advance(1100)  # the files are checked once a second
            assert await user_of(node, trusting(again.authority)) == ""


async def test_connections_to_other_nodes_use_new_certificates(files: CertificateFiles, tmp_path: Path) -> None:
    place = tmp_path / "ca.pem"
    shutil.copy(certificates(tmp_path / "other", "127.0.0.1", "alice").authority, place)
    trusted = {"ssl.truststore.type": "PEM", "ssl.truststore.location": str(place)}
    async with broker(**settings(keystore_type="PEM", keystore_location=str(files.server)), **trusted) as node:
        host, _, port = node.bootstrap_servers.rpartition(":")
        channels = channels_to_brokers(node.broker.config, TcpNetwork(), Runtime(node.clock))

        async def connect() -> None:
            channel = Channel(channels, host, int(port), client_id="test", request_timeout_ms=5000)
            await channel.send(CreateDelegationTokenRequest(renewers=[], max_lifetime_ms=-1)).future()

        with pytest.raises(KafkaError):
            await connect()
        shutil.copy(files.authority, place)
        with frozen(node.clock) as clock:
            clock.advance(1100)  # the files are checked once a second
            await connect()


async def test_strict_clients_accept_the_certificates(files: CertificateFiles) -> None:
    """`ssl.create_default_context` is strict since Python 3.13."""
    async with broker(**settings(keystore_type="PEM", keystore_location=str(files.server))) as node:
        context = trusting(files.authority)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        assert await user_of(node, context) == ""


async def test_an_intermediate_authority_suffices(files: CertificateFiles) -> None:
    """As in Java, everything in a trust store is trusted, not only root certificates."""
    server = settings(keystore_type="PEM", keystore_location=str(files.server))
    trusted = {"ssl.truststore.type": "PEM", "ssl.truststore.certificates": files.client.read_text()}
    alice = trusting(files.authority, files.client, files.client_key)
    async with broker(**server, **trusted, **{"ssl.client.auth": "required"}) as node:
        assert await user_of(node, alice) == "CN=alice"


def test_a_private_key_does_not_make_its_authority_trusted(monkeypatch: pytest.MonkeyPatch) -> None:
    own, authority, other = b"own", b"authority", b"other"
    entries = [JksEntry("key", b"k", [own, authority]), JksEntry("ca", None, [other])]
    monkeypatch.setattr(stores_module, "read_jks", lambda data, password: entries)
    named = {"ssl.truststore.location": str(JKS)}
    assert stores_module.read_trusted(stores_module.StoreSettings(named.get)) == [own, other]


@pytest.mark.parametrize(
    ("rules", "name"),
    [
        ("RULE:^CN=(.*)$/$1/U,DEFAULT", "AB"),
        ("RULE:^CN=(?<name>.*)$/$1/L", "ab"),
        ("RULE:^CN=(.*)$/$2/", "$2"),
        (r"RULE:^CN=(.*)$/\$1x\/$1/", "$1x/Ab"),
        ("RULE:^OU=(.*)$/$1/, DEFAULT", "CN=Ab"),
        ("RULE:^OU=(.*)$/$1/", None),
    ],
)
def test_mapping_rules(rules: str, name: str | None) -> None:
    """The expected names come from Kafka 4.0's SslPrincipalMapper."""
    names = (rule.apply("CN=Ab") for rule in parse_rules(rules))
    assert next((found for found in names if found is not None), None) == name


def test_subjects_are_written_as_by_java() -> None:
    """The expected strings come from X500Principal.getName() in OpenJDK 17."""
    kind = x509.NameOID
    pairs = [
        (kind.COUNTRY_NAME, "DE"),
        (kind.ORGANIZATION_NAME, 'A=B, #1 "x" <y>;\\'),
        (kind.COMMON_NAME, "  M\u00fcller "),
        (kind.SURNAME, "Li"),
        (kind.EMAIL_ADDRESS, "alice@example.com"),
    ]
    assert subject_text(x509.Name([x509.NameAttribute(*pair) for pair in pairs])) == (
        "1.2.840.113549.1.9.1=#1611616c696365406578616d706c652e636f6d,2.5.4.4=#0c024c69,CN=\\ \\ M\u00fcller\\ ,"
        'O=A\\=B\\, \\#1 \\"x\\" \\<y\\>\\;\\\\,C=DE'
    )
