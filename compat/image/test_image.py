"""What people set on the images of Apache, Confluent and Bitnami has its effect, and the container behaves well."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest

from compat.image.engine import IMAGE, Engine
from compat.scenario import free_name
from compat.waiting import wait_until

_TOPICS = "kafka-topics --bootstrap-server localhost:9092"
_BROKER = "kafka-configs --bootstrap-server localhost:9092 --describe --all --entity-type brokers --entity-name"


@contextmanager
def running(engine: Engine, *options: str, command: Sequence[str] = ()) -> Iterator[str]:
    """A container with a broker that is ready."""
    container = engine.run("run", "--detach", *options, IMAGE, *command).strip()
    try:
        wait_until(
            lambda: engine.succeeds("exec", container, "test", "-s", "/tmp/klamm-ready.json"),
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


def test_the_container(engine: Engine) -> None:
    """A user without rights, a health check without a port, and a stop in time."""
    with running(engine, "--cap-drop", "ALL", "--env", "KAFKA_LISTENERS=PLAINTEXT://:9999") as container:
        assert engine.run("exec", container, "id", "-un").strip() == "appuser"
        check = engine.run("image", "inspect", "--format", "{{json .Config.Healthcheck.Test}}", IMAGE)
        assert "klamm-ready.json" in check
        assert engine.succeeds("exec", container, "python", "-c", "import klamm.kproto._record_walk")
        start = time.monotonic()
        engine.run("stop", "--time", "20", container)
        assert time.monotonic() - start < 10, "the broker did not stop on SIGTERM"
        assert engine.run("inspect", "--format", "{{.State.ExitCode}}", container).strip() == "0"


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
