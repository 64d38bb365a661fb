"""Nodes that are configured by the variables of Bitnami's image serve its users, and no others."""

from __future__ import annotations

import asyncio
import shutil
from itertools import product
from pathlib import Path
from types import SimpleNamespace

import pytest

from compat.harness.ports import free_port
from compat.harness.waiting import wait_until
from klamm.cli.client_access import access_from
from klamm.client.sasl_login import SaslLogin
from klamm.client.wire_client import WireClient
from klamm.findings import Refusal
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.alter_user_scram_credentials import (
    AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse,
)
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.launch.plan import plan_cluster
from klamm.launch.spec import ClusterSpec
from klamm.metadata.scram_keys import keys_of, salted_password
from klamm.presets.certificates import certificates
from klamm.presets.users import replace_bitnami_password, set_passwords
from klamm.runtime.entropy import SystemEntropy
from klamm.runtime.reply import Reply
from tests.cli.commands import run, started
from tests.served_node import started_node

USERS = {
    "KAFKA_CFG_LISTENERS": "SASL_PLAINTEXT://127.0.0.1:0",
    "KAFKA_CLIENT_USERS": "one,two",
    "KAFKA_CLIENT_PASSWORDS": "first-word,second-word",
}


def is_served(address: str, mechanism: str, user: str, password: str) -> bool:
    with WireClient(address) as client:
        try:
            client.authenticate(SaslLogin(mechanism, user, password))
        except KafkaError:
            return False
    return True


def test_users(tmp_path: Path) -> None:
    with started(tmp_path, **USERS) as (process, ready):
        for mechanism in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"):
            assert is_served(ready["bootstrap_servers"], mechanism, "two", "second-word")
        assert not is_served(ready["bootstrap_servers"], "PLAIN", "two", "first-word")
        assert not is_served(ready["bootstrap_servers"], "SCRAM-SHA-512", "user", "bitnami")
        process.terminate()
        assert "-word" not in process.stderr.read()
    assert not [path for path in tmp_path.rglob("*") if path.is_file() and b"-word" in path.read_bytes()]


EXPOSED = {"KAFKA_CFG_LISTENERS": "SASL_PLAINTEXT://0.0.0.0:0"}
ADVERTISED = {"KAFKA_CFG_ADVERTISED_LISTENERS": "SASL_PLAINTEXT://127.0.0.1:9092"}
WITH_CONTROLLER = USERS | {
    "KAFKA_CFG_LISTENERS": "SASL_PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
    "KAFKA_CFG_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
    "KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL": "PLAIN",
}


@pytest.mark.parametrize(
    "environ",
    [
        EXPOSED | ADVERTISED | {"KAFKA_CFG_SASL_ENABLED_MECHANISMS": "PLAIN"},
        EXPOSED | ADVERTISED | {"KAFKA_CFG_SASL_ENABLED_MECHANISMS": "SCRAM-SHA-256"},
        WITH_CONTROLLER | {"KAFKA_CFG_LISTENERS": "SASL_PLAINTEXT://127.0.0.1:0,CONTROLLER://:0"},
    ],
)
def test_the_default_password_is_refused_off_loopback(tmp_path, environ):
    done = run("start", "--data-dir", str(tmp_path / "data"), **environ)
    assert done.returncode == 1
    assert "accepts the default password of Bitnami's image" in done.stderr
    assert "--allow public-passwords" in done.stderr
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("environ", "allow"),
    [
        ({"KAFKA_CFG_LISTENERS": "SASL_PLAINTEXT://127.0.0.1:0"}, []),
        ({"KAFKA_CFG_LISTENERS": "PLAINTEXT://:0"}, []),
        (USERS | EXPOSED | ADVERTISED, []),
        (WITH_CONTROLLER | {"KAFKA_CFG_LISTENERS": "SASL_PLAINTEXT://:0,CONTROLLER://127.0.0.1:0"}, []),
        (EXPOSED | ADVERTISED | {"KLAMM_IN_CONTAINER": "1"}, []),
        (EXPOSED | ADVERTISED, ["public-passwords"]),
    ],
)
def test_other_nodes_are_planned(environ, allow):
    assert len(plan_cluster(ClusterSpec(memory=True, allow=allow), environ).nodes) == 1


def test_the_default_password_is_refused_for_a_cluster(tmp_path):
    environ = {
        "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "PLAIN",
    }
    with pytest.raises(Refusal, match="default password of Bitnami's image"):
        plan_cluster(ClusterSpec(brokers=2, host="0.0.0.0", port=0, data_dir=str(tmp_path)), environ)


@pytest.mark.parametrize(
    ("variables", "source"),
    [
        ({"KAFKA_CLIENT_PASSWORDS": "own", "KAFKA_BROKER_PASSWORD": "bitnami"}, "KAFKA_BROKER_PASSWORD"),
        ({"KAFKA_MOUNTED_CONF_DIR": ".", "KAFKA_CFG_SASL_ENABLED_MECHANISMS": "PLAIN"}, "its JAAS configuration"),
    ],
)
def test_the_refusal_names_the_source_of_the_password(tmp_path, monkeypatch, variables, source):
    monkeypatch.chdir(tmp_path)
    module = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_user="bitnami";'
    Path("kafka_jaas.conf").write_text(f"KafkaServer {{ {module} }};")
    with pytest.raises(Refusal, match=rf"Choose your own in {source}\."):
        plan_cluster(ClusterSpec(memory=True), EXPOSED | ADVERTISED | variables)


def test_kafka_server_start_passes_allow_on(tmp_path):
    (tmp_path / "server.properties").touch()
    done = run("kafka-server-start", str(tmp_path / "server.properties"), "--allow", "mistyped")
    assert "'mistyped' is not a kind of finding" in done.stderr


@pytest.mark.parametrize("user", ["user", "ann"])
def test_an_own_password_replaces_the_stored_default(tmp_path, user):
    listener = {"KAFKA_CFG_LISTENERS": USERS["KAFKA_CFG_LISTENERS"]}
    with started(tmp_path, **listener) as (_, ready):
        assert is_served(ready["bootstrap_servers"], "SCRAM-SHA-256", "user", "bitnami")
    with started(tmp_path, **listener, KAFKA_CLIENT_USERS=user, KAFKA_CLIENT_PASSWORDS="own") as (_, ready):
        for mechanism in ("SCRAM-SHA-256", "SCRAM-SHA-512"):
            assert is_served(ready["bootstrap_servers"], mechanism, user, "own")
            assert not is_served(ready["bootstrap_servers"], mechanism, "user", "bitnami")


def test_only_an_own_password_changes_the_stored_users(tmp_path):
    listener = {"KAFKA_CFG_LISTENERS": USERS["KAFKA_CFG_LISTENERS"]}
    for users, passwords, expected in [
        ("user", "bitnami", {("user", "bitnami")}),
        ("ann", "bitnami", {("user", "bitnami")}),
        ("user,ann", "own,own", {("user", "own")}),  # ann is missing, as if someone had deleted her
    ]:
        with started(tmp_path, **listener, KAFKA_CLIENT_USERS=users, KAFKA_CLIENT_PASSWORDS=passwords) as (_, ready):
            logins = product(("user", "ann"), ("bitnami", "own"))
            address = ready["bootstrap_servers"]
            assert {each for each in logins if is_served(address, "SCRAM-SHA-256", *each)} == expected


def test_the_stored_default_is_replaced_under_secure_too(tmp_path):
    for variables, password in [
        ({"KAFKA_CLIENT_USERS": "user"}, "bitnami"),
        ({"KAFKA_CFG_NUM_PARTITIONS": "2"}, "bitnami"),
        ({"KAFKA_CLIENT_PASSWORDS": "own"}, "own"),
    ]:
        with started(tmp_path, "--secure", "scram", **variables) as (_, ready):
            assert is_served(ready["bootstrap_servers"], "SCRAM-SHA-512", "user", password)


def test_scram_between_new_controllers_is_refused_but_one_controller_starts(tmp_path):
    variables = with_controller_listener("SASL_PLAINTEXT", "SCRAM-SHA-256")
    with pytest.raises(ValueError, match="no SCRAM users before they have a leader"):
        plan_cluster(ClusterSpec(brokers=2, port=0, memory=True), variables)
    with started(tmp_path, "--brokers", "1", "--controllers", "1", **variables) as (_, ready):
        assert is_served(ready["bootstrap_servers"], "SCRAM-SHA-256", "user", "bitnami")


def test_all_new_users_take_the_place_of_the_default_one(tmp_path):
    with started(tmp_path, KAFKA_CFG_LISTENERS=USERS["KAFKA_CFG_LISTENERS"]):
        pass
    with started(tmp_path, **USERS | {"KAFKA_CLIENT_PASSWORDS": "bitnami,own"}) as (_, ready):
        logins = [("user", "bitnami"), ("one", "bitnami"), ("two", "own")]
        assert [is_served(ready["bootstrap_servers"], "SCRAM-SHA-512", *each) for each in logins] == [False, True, True]


def with_controller_listener(protocol, mechanism):
    return {
        "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": f"PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:{protocol}",
        "KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "PLAIN",
        "KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL": mechanism,
    }


@pytest.mark.parametrize("protocol", ["PLAINTEXT", "SASL_PLAINTEXT"])
def test_a_dedicated_controller_creates_the_scram_users_of_clients(tmp_path, protocol):
    variables = with_controller_listener(protocol, "PLAIN") | {"KAFKA_CLIENT_PASSWORDS": "own"}
    with started(tmp_path, "--brokers", "1", "--controllers", "1", **variables) as (_, ready):
        assert is_served(ready["bootstrap_servers"], "SCRAM-SHA-256", "user", "own")
        assert not is_served(ready["bootstrap_servers"], "SCRAM-SHA-256", "user", "bitnami")


@pytest.mark.parametrize("user", ["controller_user", "renamed"])
@pytest.mark.parametrize("layout", [("--brokers", "1"), ("--brokers", "1", "--controllers", "1")])
def test_the_scram_login_of_the_nodes_can_leave_the_default_password(tmp_path, layout, user):
    variables = with_controller_listener("SASL_PLAINTEXT", "SCRAM-SHA-512")
    default, own = ("controller_user", "bitnami"), (user, "own")
    for login, more in (default, {}), (own, {"KAFKA_CONTROLLER_USER": user, "KAFKA_CONTROLLER_PASSWORD": "own"}):
        with started(tmp_path, *layout, **variables, **more) as (process, ready):
            assert [
                each for each in (default, own) if is_served(ready["bootstrap_servers"], "SCRAM-SHA-512", *each)
            ] == [login]
            assert is_served(ready["bootstrap_servers"], "SCRAM-SHA-512", "user", "bitnami")
            process.terminate()
            process.wait()


def test_a_controller_without_its_quorum_starts_and_changes_no_password(tmp_path):
    addresses = {node: f"127.0.0.1:{free_port()}" for node in ("1", "2")}
    variables = with_controller_listener("SASL_PLAINTEXT", "PLAIN") | {
        "KAFKA_KRAFT_CLUSTER_ID": "abcdefghijklmnopqrstuv",
        "KAFKA_CFG_PROCESS_ROLES": "controller",
        "KAFKA_CFG_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS": ",".join(map("@".join, addresses.items())),
        "KAFKA_CFG_LISTENER_NAME_CONTROLLER_SASL_ENABLED_MECHANISMS": "PLAIN,SCRAM-SHA-512",
        "KAFKA_CFG_METADATA_LOG_MAX_RECORD_BYTES_BETWEEN_SNAPSHOTS": "100",
    }

    def controller(node, **more):
        (tmp_path / node).mkdir(exist_ok=True)
        own = {"KAFKA_CFG_NODE_ID": node, "KAFKA_CFG_LISTENERS": f"CONTROLLER://{addresses[node]}"}
        return started(tmp_path / node, "--port", addresses[node].partition(":")[2], **variables, **own, **more)

    with controller("1"), controller("2"):
        snapshots = "1/**/*[1-9]*.checkpoint"  # not the one at offset 0, which has the bootstrap records
        wait_until(lambda: any(b"user" in each.read_bytes() for each in tmp_path.glob(snapshots)))
    with controller("1", KAFKA_CLIENT_PASSWORDS="own") as (process, _):
        process.terminate()
        assert "the default password of" not in process.stderr.read()


def controller_that_responds(*codes):
    """Return a stand-in for a broker whose controller gives each user the next of these error codes."""
    left, result = list(codes), AlterUserScramCredentialsResponse.AlterUserScramCredentialsResult

    def send(request):
        code, reply = left.pop(0), Reply()
        rows = [result(user=row.name, error_code=code, error_message=None) for row in request.upsertions]
        reply.resolve(AlterUserScramCredentialsResponse(results=rows))
        return reply

    metadata = SimpleNamespace(image=SimpleNamespace(scram_credentials={}))
    return SimpleNamespace(metadata=metadata, entropy=SystemEntropy(), controller=SimpleNamespace(send=send)), left


def test_a_password_is_stored_by_the_next_controller_or_the_startup_fails():
    broker, left = controller_that_responds(errors.NOT_CONTROLLER, errors.NONE, errors.CLUSTER_AUTHORIZATION_FAILED)
    asyncio.run(set_passwords(broker, {"ann": "own"}))
    assert len(left) == 1
    with pytest.raises(KafkaError, match="ann cannot be changed: CLUSTER_AUTHORIZATION_FAILED"):
        asyncio.run(set_passwords(broker, {"ann": "own"}))


def test_a_node_that_may_not_replace_the_default_password_names_the_way_out():
    broker, _ = controller_that_responds(errors.CLUSTER_AUTHORIZATION_FAILED)
    salted = salted_password(1, "bitnami", b"salt", 4096)
    stored = SimpleNamespace(mechanism=1, iterations=4096, salt=b"salt", stored_key=keys_of(1, salted)[0])
    broker.metadata.image.scram_credentials[1, "user"], broker.config = stored, SimpleNamespace(is_broker=True)
    with pytest.raises(KafkaError, match=r"still has the default password.*AUTHORIZATION_FAILED.*Alter on the cluster"):
        asyncio.run(replace_bitnami_password(broker, {("SCRAM-SHA-256", "user"): "own"}))


def test_formatting_does_not_judge_the_listeners(tmp_path):
    done = run("format", "--data-dir", str(tmp_path), **EXPOSED, **ADVERTISED)
    assert (done.returncode, (tmp_path / "meta.properties").exists()) == (0, True)


async def test_users_in_memory() -> None:
    async with started_node(ClusterSpec(), **USERS) as node:
        for mechanism in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"):
            assert await asyncio.to_thread(is_served, node.serving.address, mechanism, "two", "second-word")
            assert not await asyncio.to_thread(is_served, node.serving.address, mechanism, "two", "first-word")


async def test_a_restart_keeps_a_deleted_user_deleted(tmp_path: Path) -> None:
    def delete(address: str) -> None:
        deletion = AlterUserScramCredentialsRequest.ScramCredentialDeletion(name="one", mechanism=1)
        request = AlterUserScramCredentialsRequest(deletions=[deletion], upsertions=[])
        with WireClient(address) as client:
            client.authenticate(SaslLogin("SCRAM-SHA-256", "one", "first-word"))
            assert client.ask(request, 0, AlterUserScramCredentialsResponse).results[0].error_code == 0

    async with started_node(ClusterSpec(data_dir=str(tmp_path)), **USERS) as node:
        await asyncio.to_thread(delete, node.serving.address)
        await node.kill()
        await node.start()
        assert not await asyncio.to_thread(is_served, node.serving.address, "SCRAM-SHA-256", "one", "first-word")
        assert await asyncio.to_thread(is_served, node.serving.address, "SCRAM-SHA-256", "two", "second-word")


async def test_certificates_in_pem(tmp_path: Path) -> None:
    files, certs = certificates(tmp_path / "made", "localhost", "client"), tmp_path / "certs"
    certs.mkdir()
    key, mark, chain = files.server.read_text().partition("-----BEGIN CERTIFICATE")
    (certs / "kafka.keystore.key").write_text(key, "utf-8-sig", newline="\r\n")
    (certs / "kafka.keystore.pem").write_text(mark + chain, "utf-8-sig", newline="\r\n")
    shutil.copy(files.authority, certs / "kafka.truststore.pem")
    variables = {"KAFKA_CFG_LISTENERS": "SSL://127.0.0.1:0", "KAFKA_TLS_TYPE": "PEM"}
    trusting = {
        "security.protocol": "SSL",
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(files.authority),
    }
    own = {"ssl.keystore.key": files.client_key.read_text(), "ssl.keystore.certificate.chain": files.client.read_text()}

    def brokers(address: str, settings: dict[str, str]) -> int:
        with WireClient(address, tls=access_from(settings).tls) as client:
            return len(client.ask(MetadataRequest(topics=[]), 12, MetadataResponse).brokers)

    async with started_node(ClusterSpec(), KAFKA_MOUNTED_CONF_DIR=str(tmp_path), **variables) as node:
        assert await asyncio.to_thread(brokers, node.serving.address, trusting | own) == 1
        with pytest.raises(OSError):
            await asyncio.to_thread(brokers, node.serving.address, trusting)


def test_users_of_a_cluster(tmp_path):
    variables = {
        "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "PLAIN",
        **{name: value for name, value in USERS.items() if name.startswith("KAFKA_CLIENT")},
    }
    with started(tmp_path, "--brokers", "1", **variables) as (_, ready):
        assert is_served(ready["bootstrap_servers"], "SCRAM-SHA-512", "two", "second-word")
