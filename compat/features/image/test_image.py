"""Tests that the settings of the Apache, Confluent and Bitnami images work on klamm's image, and how its container
behaves.
"""

from __future__ import annotations

import json
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest

from compat.clients.scenario import free_name
from compat.features.image.engine import IMAGE, Engine
from compat.harness.waiting import wait_until

pytestmark = pytest.mark.not_in_ci("needs a container engine")

_TOPICS = "kafka-topics --bootstrap-server localhost:9092"
_BROKER = "kafka-configs --bootstrap-server localhost:9092 --describe --all --entity-type brokers --entity-name"


@contextmanager
def running(engine: Engine, *options: str, command: Sequence[str] = ()) -> Iterator[str]:
    """A container that is healthy."""
    container = engine.run("run", "--detach", *options, IMAGE, *command).strip()
    try:
        wait_until(
            lambda: engine.succeeds("exec", container, "klamm-health"),
            lambda: engine.logs(container),
        )
        yield container
    finally:
        engine.run("rm", "--force", "--volumes", "--time", "3", container)


def settings(engine: Engine, container: str, node_id: int) -> dict[str, str]:
    lines = engine.run("exec", container, *_BROKER.split(), str(node_id)).splitlines()
    pairs = (line.split()[0].partition("=") for line in lines if "=" in line)
    return {name: value for name, _, value in pairs}


def test_variables_arguments_and_a_mounted_file(engine: Engine, tmp_path: Path) -> None:
    tmp_path.chmod(0o755)
    file = tmp_path / "server.properties"
    file.write_text("node.id=7\nnum.partitions=2\nlog.retention.hours=5\n")
    file.chmod(0o644)
    options = ["--volume", f"{tmp_path}:/mnt/shared/config:ro", "--env", "KAFKA_NUM_PARTITIONS=3"]
    command = ["/etc/kafka/docker/run", "KAFKA_DEFAULT_REPLICATION_FACTOR=1", "KAFKA_MESSAGE_MAX_BYTES=5000"]
    with running(engine, *options, command=command) as container:
        found = settings(engine, container, 7)
    wanted = {"num.partitions": "3", "log.retention.hours": "5", "message.max.bytes": "5000"}
    assert wanted.items() <= found.items()


@pytest.mark.parametrize(
    ("volume", "directory"),
    [("/var/lib/kafka/data", "/var/lib/kafka/data"), ("/bitnami/kafka", "/bitnami/kafka/data")],
)
def test_data_stay_in_a_volume(engine: Engine, volume: str, directory: str) -> None:
    name = free_name("klamm-test")
    option = f"{name}:{volume}"
    try:
        with running(engine, "--volume", option) as container:
            engine.run("exec", container, *_TOPICS.split(), "--create", "--topic", "kept")
            assert engine.succeeds("exec", container, "test", "-d", f"{directory}/kept-0")
        with running(engine, "--volume", option, "--env", "CLUSTER_ID=") as container:
            assert engine.run("exec", container, *_TOPICS.split(), "--list").split() == ["kept"]
    finally:
        engine.run("volume", "rm", name)


def test_declared_topics_and_init_scripts(engine: Engine, tmp_path: Path) -> None:
    """They are there when the container is healthy, and a restart adds nothing."""
    tmp_path.chmod(0o755)
    (tmp_path / "topics.sh").write_text(f"({_TOPICS} --create --topic scripted && echo a | klamm produce declared) &\n")
    name = free_name("klamm-test")
    options = "--volume", f"{name}:/bitnami", "--volume", f"{tmp_path}:/docker-entrypoint-initdb.d:ro"
    try:
        for _ in range(2):
            with running(engine, *options, "--env", "KAFKA_CREATE_TOPICS=declared:1:1") as container:
                assert engine.run("exec", container, *_TOPICS.split(), "--list").split() == ["declared", "scripted"]
                assert engine.run("exec", container, "klamm", "consume", "declared", "--exit").split() == ["a"]
    finally:
        engine.run("volume", "rm", name)


def test_the_container(engine: Engine) -> None:
    """A user without rights, a health check without a port, and a stop in time."""
    with running(engine, "--cap-drop", "ALL", "--env", "KAFKA_LISTENERS=PLAINTEXT://:9999") as container:
        assert engine.run("exec", container, "id", "-un").strip() == "appuser"
        (image,) = json.loads(engine.run("image", "inspect", IMAGE))
        assert image["Config"]["User"] == "1000"
        check = image.get("Healthcheck") or image["Config"]["Healthcheck"]
        assert (check["Test"], check.get("StartPeriod")) == (["CMD", "klamm-health"], None)
        assert engine.succeeds("exec", container, "sh", "-c", "nc -z localhost 9999 && pgrep -f kafka")
        assert not engine.succeeds("exec", container, "nc", "-z", "localhost", "9092")
        assert engine.succeeds("exec", container, "python", "-c", "import klamm.native._native")
        start = time.monotonic()
        engine.run("stop", "--time", "20", container)
        assert time.monotonic() - start < 10, "the broker did not stop on SIGTERM"
        assert engine.run("inspect", "--format", "{{.State.ExitCode}}", container).strip() == "0"


@pytest.mark.parametrize(
    ("options", "script", "is_healthy"),
    [
        (["--env", "KAFKA_BROKER_ID=ignored"], "sleep 100", True),
        ([], "sleep 100; /etc/kafka/docker/run", False),
        (["--env", "KAFKA_LISTENERS=PLAINTEXT://:9092"], "sleep 100", False),
    ],
)
def test_health_without_a_broker(engine: Engine, options: list[str], script: str, is_healthy: bool) -> None:
    """A container for tools is healthy; one that will start a broker is not yet."""
    container = engine.run("run", "--detach", *options, IMAGE, "sh", "-c", script).strip()
    try:
        assert engine.succeeds("exec", container, "klamm-health") == is_healthy
    finally:
        engine.run("kill", container)
        engine.run("rm", "--force", "--volumes", container)


def test_a_read_only_tmp(engine: Engine, tmp_path: Path) -> None:
    with running(engine, "--volume", f"{tmp_path}:/tmp:ro") as container:
        wait_until(lambda: "Kafka Server started" in engine.logs(container), lambda: engine.logs(container))
        assert "cannot write /tmp/klamm-ready.json" in engine.logs(container)


def test_any_user_of_group_0(engine: Engine) -> None:
    with running(engine, "--user", "123456:0", "--env", "KLAMM_SECURE=tls") as container:
        assert engine.succeeds("exec", container, "test", "-s", "klamm-secure/ca.pem")


def test_the_cluster_id_is_only_for_new_data(engine: Engine) -> None:
    name, first = free_name("klamm-test"), "q1Sh-9_ISia_zwGINzRvyQ"
    try:
        for variable in (f"KAFKA_CLUSTER_ID={first}", "CLUSTER_ID=other"):
            with running(engine, "--volume", f"{name}:/var/lib/kafka/data", "--env", variable) as container:
                assert json.loads(engine.run("exec", container, "cat", "/tmp/klamm-ready.json"))["cluster_id"] == first
                assert ("is not used" in engine.logs(container)) == (first not in variable)
    finally:
        engine.run("volume", "rm", name)


def test_bitnamis_mounted_directory_and_files_for_clients(engine: Engine, tmp_path: Path) -> None:
    tmp_path.chmod(0o755)
    (tmp_path / "passwords").write_bytes(b"\xef\xbb\xbfhunter2\r\n")
    (tmp_path / "producer.properties").write_text("mine")
    variables = ["CFG_LISTENERS=SASL_PLAINTEXT://:9092", "CLIENT_LISTENER_NAME=SASL_PLAINTEXT"]
    variables += ["CLIENT_PASSWORDS_FILE=/bitnami/kafka/config/passwords"]
    options = ["--volume", f"{tmp_path}:/bitnami/kafka/config", *(f"--env=KAFKA_{each}" for each in variables)]
    folder = "/opt/bitnami/kafka/config"
    with running(engine, *options) as container:
        engine.run("exec", container, *_TOPICS.split(), "--command-config", f"{folder}/consumer.properties", "--list")
        assert engine.run("exec", container, "stat", "-c", "%a", f"{folder}/consumer.properties").strip() == "600"
        assert engine.run("exec", container, "cat", f"{folder}/producer.properties") == "mine"
        assert "hunter2" not in engine.logs(container)


def test_the_variables_of_aspire(engine: Engine) -> None:
    """They rely on the defaults of confluent-local: no roles, and no name of the controller listener."""
    ports = {"PLAINTEXT": 29092, "PLAINTEXT_HOST": 9092, "PLAINTEXT_INTERNAL": 9093}
    advertised = ",".join(f"{name}://localhost:{port}" for name, port in ports.items())
    variables = {
        "LISTENERS": f"{advertised},CONTROLLER://localhost:29093",
        "ADVERTISED_LISTENERS": advertised,
        "LISTENER_SECURITY_PROTOCOL_MAP": ",".join(f"{name}:PLAINTEXT" for name in (*ports, "CONTROLLER")),
    }
    with running(engine, *(f"--env=KAFKA_{name}={value}" for name, value in variables.items())) as container:
        assert "Created" in engine.run("exec", container, *_TOPICS.split(), "--create", "--topic", "t")


def test_a_protected_container(engine: Engine) -> None:
    """The files for clients are in the container, and its tools can use them."""
    with running(engine, "--env", "KLAMM_SECURE=tls,scram,acl") as container:
        assert not engine.succeeds("exec", container, "klamm", "ready", "--timeout", "0")
        options = ["--command-config", "klamm-secure/client.properties"]
        engine.run("exec", container, *_TOPICS.split(), *options, "--create", "--topic", "t")
        assert engine.run("exec", container, *_TOPICS.split(), *options, "--list").split() == ["t"]
        assert "security.protocol=SASL_SSL" in engine.logs(container)


def test_a_wrong_argument_and_a_wrong_setting(engine: Engine) -> None:
    """The container ends, and its log names the cause."""
    for option, word in (("KAFKA_NUM_PARTITIONS", "NAME=VALUE"), ("KAFKA_NUM_PARTITIONS=many", "num.partitions")):
        container = engine.run("run", "--detach", IMAGE, "/etc/kafka/docker/run", option).strip()
        try:
            assert engine.run("wait", container).strip() != "0"
            assert word in engine.logs(container)
        finally:
            engine.run("rm", "--force", "--volumes", container)


def test_a_ready_file_of_the_user(engine: Engine) -> None:
    with running(engine, command=["/etc/kafka/docker/run", "--ready-file=/tmp/mine.json"]) as container:
        wait_until(lambda: engine.succeeds("exec", container, "grep", "-q", "cluster_id", "/tmp/mine.json"), "the file")


def test_the_paths_of_bitnami_and_debezium_and_curl(engine: Engine) -> None:
    with running(engine, "--entrypoint", "/entrypoint.sh", command=["/run.sh", "--registry"]) as container:
        listed = engine.run("exec", container, "/kafka/bin/kafka-topics.sh", *_TOPICS.split()[1:], "--list")
        subjects = engine.run("exec", container, "curl", "-sf", "--noproxy", "*", "localhost:8081/subjects")
        assert (set(listed.split()) - {"_schemas"}, json.loads(subjects)) == (set(), [])


@pytest.mark.parametrize("path", ["/entrypoint.sh", "/run.sh"])
def test_a_script_of_the_user_can_be_mounted_at_bitnamis_paths(engine: Engine, tmp_path: Path, path: str) -> None:
    (script := tmp_path / "script").write_text(
        "#!/usr/bin/env bash\nexec /etc/kafka/docker/run KAFKA_NUM_PARTITIONS=7\n"
    )
    script.chmod(0o755)
    with running(engine, "--volume", f"{script}:{path}", command=[path]) as container:
        assert settings(engine, container, 1)["num.partitions"] == "7"
