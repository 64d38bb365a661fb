"""Every snippet of docs/guides/containers.md runs: here, or in a tested program or compose file."""

from __future__ import annotations

import re
import socket
from pathlib import Path
from typing import Any

import pytest
from kafka import KafkaConsumer, KafkaProducer

from compat.clients.scenario import free_name
from compat.features.image.engine import IMAGE, Engine
from compat.features.image.test_image import running
from compat.harness.ports import free_port

HERE = Path(__file__).resolve().parent
PAGE = (HERE.parents[2] / "docs" / "guides" / "containers.md").read_text()
SNIPPETS = re.findall(r"^```(\w+)\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)
COMMANDS = [text.strip() for language, text in SNIPPETS if language == "sh"]
TESTED = ["modules.py", "java/*.java", "go/*.go", "node/*.js", "rust/src/*.rs", "compose/*.yaml", "ci/*.yaml"]


def needs(port: int) -> None:
    """Skip the test if another program uses the port: clients get the port of the listener, so it cannot be mapped."""
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("", port))
        except OSError:
            pytest.skip(f"port {port} is in use")


def round_trip(port: int, **access: Any) -> None:
    servers = f"localhost:{port}"
    with KafkaProducer(bootstrap_servers=servers, **access) as producer:
        producer.send("orders", b"a record").get(30)
    consumer = KafkaConsumer("orders", bootstrap_servers=servers, auto_offset_reset="earliest", **access)
    assert next(consumer).value == b"a record"
    consumer.close()


def test_snippets_are_lines_of_tested_files() -> None:
    sources = [path.read_text() for pattern in TESTED for path in HERE.glob(pattern)]
    code = [text for language, text in SNIPPETS if language not in ("sh", "mermaid")]
    missing = [text for text in code if not any(text in source for source in sources)]
    assert len(SNIPPETS) > len(COMMANDS) > 0
    assert missing == []


@pytest.mark.not_in_ci("needs a container engine")
@pytest.mark.parametrize("command", COMMANDS)
def test_command(engine: Engine, command: str, tmp_path: Path) -> None:
    name = free_name("kafka")  # the user may have a container with the name of the page
    first, *following = (
        command.replace("--name kafka", f"--name {name}").replace("cp kafka:", f"cp {name}:").splitlines()
    )
    found = re.fullmatch(rf"docker run (.*--publish 127.0.0.1:(\d+):\d+.*) {re.escape(IMAGE)}", first)
    assert found is not None
    port = free_port() if "ADVERTISED" in command else int(found[2])
    needs(port)
    access = {}
    with running(engine, *found[1].replace(found[2], str(port)).split()):
        for line in following:
            copy, source, folder = line.removeprefix("docker ").split("#")[0].split()
            assert (copy, folder) == ("cp", ".")
            engine.run("cp", source, str(tmp_path))
            access = {
                "security_protocol": "SASL_SSL", "ssl_cafile": str(tmp_path / "klamm-secure" / "ca.pem"),
                "sasl_mechanism": "SCRAM-SHA-512", "sasl_plain_username": "alice",
                "sasl_plain_password": "alice-secret",
            }  # fmt: skip
        round_trip(port, **access)


@pytest.mark.not_in_ci("needs a container engine")
def test_service_of_a_github_job(engine: Engine) -> None:
    """As the runner starts it, for steps on the runner."""
    ports = re.findall(r"- ([\d.]+:\d+:\d+)", (HERE / "ci" / "github.yaml").read_text())
    assert ports == ["127.0.0.1:9092:9092"]
    needs(9092)
    with running(engine, "--publish", ports[0]):
        round_trip(9092)


@pytest.mark.not_in_ci("needs a container engine")
def test_service_of_a_gitlab_job(engine: Engine) -> None:
    """The job runs in a container beside the service, which has an alias."""
    (alias,) = re.findall(r"alias: (\w+)", (HERE / "ci" / "gitlab.yaml").read_text())
    network = free_name("klamm-test-gitlab")
    engine.run("network", "create", network)
    try:
        with running(engine, "--network", network, "--network-alias", alias):
            at = f"--bootstrap-server {alias}:9092 --topic orders"
            job = f"echo a record | kafka-console-producer {at} && "
            job += f"kafka-console-consumer {at} --from-beginning --max-messages 1"
            assert "a record" in engine.run("run", "--rm", "--network", network, IMAGE, "sh", "-c", job)
    finally:
        engine.run("network", "rm", network)
