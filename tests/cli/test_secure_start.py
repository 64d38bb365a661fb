"""`klamm start --secure`: what it prints and writes is all that a client needs."""

from __future__ import annotations

import asyncio
import os
import re
import ssl
import urllib.error
import urllib.request
from pathlib import Path
from types import SimpleNamespace

import javaproperties
import pytest
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, NewTopic
from cryptography import x509

from klamm.cli.start import describe_clients
from klamm.client.sasl_login import SaslLogin
from klamm.client.wire_client import WireClient
from klamm.control.http_api import ControlPort
from klamm.kproto.messages.alter_user_scram_credentials import (
    AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse,
)
from klamm.kproto.messages.describe_user_scram_credentials import (
    DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
)
from klamm.launch.plan import plan_cluster
from klamm.launch.ports import Ports
from klamm.launch.spec import ClusterSpec
from klamm.metadata.scram_keys import salted_password
from klamm.presets.certificates import CertificateFiles, certificates
from klamm.presets.preset import parse_kinds, preset
from klamm.presets.snippets import snippets
from klamm.runtime.clock import SystemClock
from klamm.runtime.network import TcpNetwork
from klamm.server.config.values import ConfigError
from klamm.system.addresses import Address
from klamm.testing import Cluster
from tests.cli.commands import run_here, started


def properties(file: Path) -> dict[str, str]:
    return dict(line.split("=", 1) for line in file.read_text().splitlines())


def test_a_client_with_the_printed_settings(tmp_path: Path) -> None:
    options = ["--secure", "tls,scram,acl", "--secure-dir", str(tmp_path / "secure"), "--memory"]
    with started(tmp_path, *options) as (_, ready):
        written = properties(tmp_path / "secure" / "client.properties")
        assert written["bootstrap.servers"] == ready["bootstrap_servers"]
        client = {
            "bootstrap.servers": written["bootstrap.servers"],
            "security.protocol": written["security.protocol"],
            "ssl.ca.location": str(tmp_path / "secure" / "ca.pem"),
            "sasl.mechanism": written["sasl.mechanism"],
            "log_level": 0,
        }
        admin = AdminClient({**client, "sasl.username": "admin", "sasl.password": "admin-secret"})
        (created,) = admin.create_topics([NewTopic("t", 1)]).values()
        created.result(20)
        alice = AdminClient({**client, "sasl.username": "alice", "sasl.password": "alice-secret"})
        (refused,) = alice.create_topics([NewTopic("u", 1)]).values()
        with pytest.raises(KafkaException) as caught:
            refused.result(20)
        assert caught.value.args[0].code() == KafkaError.TOPIC_AUTHORIZATION_FAILED


@pytest.mark.parametrize("kinds", ["", "ssl", "plain,scram", "oauth,plain"])
def test_kinds_that_are_refused(tmp_path: Path, kinds: str) -> None:
    refused = run_here("start", "--secure", kinds, "--secure-dir", str(tmp_path), "--memory")
    assert refused.returncode == 1
    assert refused.stderr.startswith("klamm: --secure:")


def test_snippets_name_each_broker(tmp_path: Path) -> None:
    text = snippets(preset(["plain"], tmp_path, "127.0.0.1", 9092), "127.0.0.1:9092,127.0.0.1:9093")
    assert 'brokers: ["127.0.0.1:9092", "127.0.0.1:9093"]' in text
    assert 'kgo.SeedBrokers("127.0.0.1:9092", "127.0.0.1:9093")' in text


def test_certificates_are_renewed_only_if_they_do_not_fit(tmp_path: Path) -> None:
    files = certificates(tmp_path, "127.0.0.1", "admin")
    before = files.server.read_bytes()
    assert certificates(tmp_path, "127.0.0.1", "admin").server.read_bytes() == before
    certificates(tmp_path, "broker.example", "admin")
    assert files.server.read_bytes() != before, "the certificate is not for that host"
    authority = files.authority.read_bytes()
    for path in files:
        path.unlink()
        certificates(tmp_path, "broker.example", "admin")
        assert path.exists() and files.authority.read_bytes() == authority, f"{path.name} was missing"


def contents(folder: Path) -> dict[str, bytes]:
    return {str(path): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.mark.parametrize("name", [*(path.name for path in CertificateFiles.of(Path())), "issuer.key", "issuer.json"])
@pytest.mark.parametrize("is_beside_klamms", [False, True])
def test_keys_of_the_user_are_not_replaced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, is_beside_klamms: bool
) -> None:
    with monkeypatch.context() as patched:
        patched.setattr("klamm.presets.certificates._AUTHORITY", "Example Inc")
        patched.setattr("klamm.presets.token_issuer._KEY_ID", "example")
        preset(["tls", "oauth"], tmp_path / "own", "127.0.0.1", 0)
    folder = tmp_path / "secure"
    folder.mkdir()
    if is_beside_klamms:
        certificates(folder, "127.0.0.1", "admin")
    next((tmp_path / "own").rglob(name)).replace(folder / name)
    before = contents(folder)
    with pytest.raises(ConfigError, match=f"--secure-dir.*without {name}: klamm replaces only"):
        preset(["oauth" if name.startswith("issuer") else "tls"], folder, "another.example", 0)
    assert contents(folder) == before


@pytest.mark.parametrize("kinds", ["acl", "tls", "mtls", "plain", "tls,scram", "mtls,oauth"])
def test_client_properties_are_replaced_unless_they_are_the_users(tmp_path: Path, kinds: str) -> None:
    spec = ClusterSpec(secure_dir=str(tmp_path))
    chosen = preset(kinds.split(","), tmp_path, "127.0.0.1", 0)._replace(token_url="http://a" * ("oauth" in kinds))
    file = tmp_path / "client.properties"
    for port in (1, 2):
        describe_clients(chosen, f"127.0.0.1:{port}", spec)
        assert properties(file)["bootstrap.servers"] == f"127.0.0.1:{port}"
    written = file.read_text()
    own = [
        f"bootstrap.servers=example.org:9092\nsecurity.protocol={name}\n" for name in ("PLAINTEXT", "SSL", "SASL_SSL")
    ]
    edited = {f"{written}client.id=mine\n", f"# mine\n{written}", re.sub("admin-secret|changeit", "mine", written)}
    for text in (*own, *edited - {written}):
        file.write_text(text)
        assert "also in" not in describe_clients(chosen, "127.0.0.1:3", spec)
        assert file.read_text() == text


@pytest.mark.posix("a name has no backslash")
def test_java_finds_the_stores_in_any_folder(tmp_path: Path) -> None:
    folder = tmp_path / "Bücher \\ 𝄞"
    describe_clients(preset(["tls"], folder, "127.0.0.1", 0), "a:1", ClusterSpec(secure_dir=str(folder)))
    with open(folder / "client.properties", "rb") as file:
        assert javaproperties.load(file)["ssl.truststore.location"] == str(folder / "truststore.p12")


@pytest.mark.parametrize("brokers", [1, 2])
def test_users_keep_their_passwords(tmp_path: Path, brokers: int) -> None:
    row = AlterUserScramCredentialsRequest.ScramCredentialUpsertion
    own = [
        row(name=name, mechanism=mechanism, iterations=5000, salt=b"salt", salted_password=b"own")
        for name, mechanism in (("alice", 2), ("bob", 1))
    ]
    with (
        Cluster(data_dir=tmp_path, brokers=brokers) as cluster,
        WireClient(cluster.nodes[1].bootstrap_servers) as client,
    ):
        client.ask(AlterUserScramCredentialsRequest(upsertions=own), 0, AlterUserScramCredentialsResponse)
    with Cluster(data_dir=tmp_path, brokers=brokers, secure="scram") as cluster:
        users = (admin := AdminClient(cluster.client_config)).describe_user_scram_credentials().result(20)
        del admin
    iterations = {name: [info.iterations for info in user.scram_credential_infos] for name, user in users.items()}
    assert iterations == {"admin": [4096], "alice": [5000], "bob": [5000]}


def change_users(cluster, deleted=(), changed=()):
    """Delete users and change passwords as `admin`, and return the names of all users."""
    request = AlterUserScramCredentialsRequest
    with WireClient(cluster.nodes[1].bootstrap_servers) as client:
        client.authenticate(SaslLogin("SCRAM-SHA-512", "admin", "own" if not deleted else "admin-secret"))
        salted = salted_password(2, "own", b"salt", 4096)
        changes = request(
            deletions=[request.ScramCredentialDeletion(name=name, mechanism=2) for name in deleted],
            upsertions=[
                request.ScramCredentialUpsertion(
                    name=name, mechanism=2, iterations=4096, salt=b"salt", salted_password=salted
                )
                for name in changed
            ],
        )
        client.ask(changes, 0, AlterUserScramCredentialsResponse)
        users = client.ask(DescribeUserScramCredentialsRequest(users=None), 0, DescribeUserScramCredentialsResponse)
    return sorted(row.user for row in users.results)


@pytest.mark.parametrize(
    ("brokers", "deleted", "is_from_earlier_version"),
    [(1, ["alice", "bob"], False), (2, ["alice", "bob"], False), (1, ["bob"], True)],
)
def test_deleted_users_stay_deleted(tmp_path, brokers, deleted, is_from_earlier_version):
    with Cluster(data_dir=tmp_path, brokers=brokers, secure="scram") as cluster:
        change_users(cluster, deleted, ["admin"])
    if is_from_earlier_version:
        (tmp_path / "klamm.users").unlink()
    with Cluster(data_dir=tmp_path, brokers=brokers, secure="scram") as cluster:
        assert change_users(cluster) == sorted({"admin", "alice", "bob"} - set(deleted))


def test_each_user_has_a_certificate(tmp_path):
    (tmp_path / "bob.pem").write_text("mine")
    preset(["mtls", "acl"], tmp_path, "127.0.0.1", 0)
    assert (tmp_path / "bob.pem").read_text() == "mine"
    ssl.create_default_context().load_cert_chain(tmp_path / "alice.pem")
    alice, authority = (
        x509.load_pem_x509_certificate((tmp_path / name).read_bytes()) for name in ("alice.pem", "ca.pem")
    )
    alice.verify_directly_issued_by(authority)
    assert alice.subject.rfc4514_string() == "CN=alice"
    if os.name == "posix":
        assert [(tmp_path / name).stat().st_mode & 0o777 for name in ("alice.pem", "ca.pem")] == [0o600, 0o644]


@pytest.mark.parametrize(
    ("kinds", "is_warned"), [("acl", True), ("tls,acl", True), ("mtls,acl", False), ("tls", False)]
)
def test_acls_without_users_cause_a_warning(caplog, tmp_path, kinds, is_warned):
    preset(parse_kinds(kinds), tmp_path, "127.0.0.1", 0)
    assert ("acl refuses nothing" in caplog.text) is is_warned


def test_a_directory_without_kinds_is_refused():
    assert "add --secure" in run_here("start", "--secure-dir", "certs", "--port", "-1").stderr


@pytest.mark.parametrize("brokers", [None, 2])
@pytest.mark.parametrize(
    ("kinds", "listener", "applied", "is_warned"),
    [
        ("tls", "SSL", "required", False),
        ("tls,plain", "SASL_SSL", "none", True),
        ("mtls,plain", "SASL_SSL", "required", False),
    ],
)
def test_required_certificates_are_not_dropped_silently(tmp_path, brokers, kinds, listener, applied, is_warned):
    spec = ClusterSpec(brokers, memory=True, port=0, secure=kinds, secure_dir=str(tmp_path))
    ports = Ports()
    config = plan_cluster(spec, {"KAFKA_SSL_CLIENT_AUTH": "required"}, ports).nodes[0].config()
    ports.release()
    assert config.of_listener(listener).get("ssl.client.auth") == applied
    assert any("ssl.client.auth does not apply" in warning for warning in config.warnings) is is_warned


@pytest.mark.parametrize(("kinds", "is_warned"), [("acl", True), ("tls,acl", True), ("plain,acl", False)])
async def test_a_control_port_that_anyone_can_use_causes_a_warning(tmp_path, caplog, kinds, is_warned):
    class Unbound(TcpNetwork):
        async def listen(self, factory, host, *more, **named):
            return await super().listen(factory, "127.0.0.1", *more, **named)

    spec = ClusterSpec(memory=True, port=0, secure=kinds, secure_dir=str(tmp_path))
    cluster = SimpleNamespace(clock=SystemClock(asyncio.get_running_loop()))
    port = ControlPort(cluster, Unbound(), plan_cluster(spec, {}).nodes[0].config())
    await port.open(Address("0.0.0.0", 0))
    await port.close()
    assert ("anyone who reaches port" in caplog.text) is is_warned


@pytest.mark.parametrize(("settings", "is_warned"), [({}, True), ({"sasl.enabled.mechanisms": "PLAIN"}, False)])
def test_a_setting_that_the_preset_replaces_causes_a_warning(tmp_path, caplog, settings, is_warned):
    spec = ClusterSpec(memory=True, secure="plain,acl", secure_dir=str(tmp_path), settings=settings)
    plan_cluster(spec, {"KAFKA_SASL_ENABLED_MECHANISMS": "SCRAM-SHA-256"})
    assert ("--secure replaces sasl.enabled.mechanisms from" in caplog.text) is is_warned


@pytest.mark.parametrize("authorization", ["Basic !", "Basic é"])
def test_the_token_issuer_rejects_malformed_credentials(authorization: str) -> None:
    with Cluster(secure="oauth") as cluster:
        url = cluster.client_config["sasl.oauthbearer.token.endpoint.url"]
        request = urllib.request.Request(url, b"grant_type=client_credentials", {"Authorization": authorization})
        with pytest.raises(urllib.error.HTTPError, match="401") as raised:
            urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=10)
        raised.value.close()
