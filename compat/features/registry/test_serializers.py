"""The serializers of four languages with klamm's Schema Registry: each reads what all have written."""

from __future__ import annotations

import json
import subprocess
import sys
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from compat.apps.frameworks.environment import python_of
from compat.clients.drive.build import go_program, node_package
from compat.clients.java.jvm import compiled
from compat.harness import kafka_jars
from compat.harness.waiting import wait_until_ready

HERE = Path(__file__).resolve().parent
JARS = "confluent-avro-7.9.5"
TIMEOUT_S = 120


def java() -> list[str]:
    classpath = kafka_jars.classpath(JARS, compiled("Serializers", JARS, HERE / "src"))
    options = ("-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")
    return [kafka_jars.program("java"), *options, "-cp", classpath, "Serializers"]


COMMANDS: dict[str, Callable[[], list[str]]] = {
    "python": lambda: [str(python_of("registry", HERE)), str(HERE / "client.py")],
    "javascript": lambda: [kafka_jars.program("node"), str(node_package(HERE) / "main.js")],
    "go": lambda: [str(go_program(HERE))],
    "java": java,
}
FILES = {"avro": "order.avsc", "json": "order.schema.json", "protobuf": "order.proto"}
WRITERS = {
    "avro": {*COMMANDS, "rest"},
    "json": {"python", "javascript", "go", "rest"},
    "protobuf": {"python", "go", "rest"},
}
"""By topic. Java's serializers for the other formats are not in Maven Central. The JavaScript library omits the
index of a Protobuf message, which the others need."""


@contextmanager
def broker(directory: Path) -> Iterator[tuple[str, str]]:
    """The addresses of the broker and of its HTTP services."""
    ready = directory / "ready.json"
    command = [sys.executable, "-m", "klamm", "start", "--memory", "--port", "0", "--http", "0"]
    with subprocess.Popen([*command, "--ready-file", str(ready)], stderr=subprocess.PIPE, text=True) as process:
        try:
            found = wait_until_ready(process, ready)
            yield found["bootstrap_servers"], found["registry"]
        finally:
            process.terminate()
            process.communicate()


def output(command: list[str]) -> str:
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT_S)
    assert done.returncode == 0, f"{command}:\n{done.stdout}{done.stderr}"
    return done.stdout


@pytest.mark.needs("java", "mvn", "node", "npm", "go")
@pytest.mark.timeout(900)
def test_each_reads_what_all_have_written(tmp_path: Path) -> None:
    commands = {name: command() for name, command in COMMANDS.items()}
    with broker(tmp_path) as (bootstrap, url):
        for command in commands.values():
            output([*command, bootstrap, url, str(HERE), "write"])
        for topic, file in FILES.items():
            body = {"value_schema": (HERE / file).read_text(), "records": [{"value": {"name": "rest", "count": 1}}]}
            headers = {"Content-Type": f"application/vnd.kafka.{topic.replace('json', 'jsonschema')}.v2+json"}
            request = urllib.request.Request(f"{url}/topics/{topic}", json.dumps(body).encode(), headers)
            urllib.request.urlopen(request).close()
            with urllib.request.urlopen(f"{url}/topics/{topic}/records") as response:
                values = sorted((row["value"] for row in map(json.loads, response)), key=lambda value: value["name"])
            assert values == [{"name": writer, "count": 1} for writer in sorted(WRITERS[topic])]
        for name, command in commands.items():
            expected = {topic: writers for topic, writers in WRITERS.items() if name in writers}
            counts = json.dumps({topic: len(writers) for topic, writers in expected.items()})
            rows = output([*command, bootstrap, url, str(HERE), "read", counts]).splitlines()
            assert sorted(map(json.loads, rows)) == sorted(
                [topic, writer, 1] for topic, writers in expected.items() for writer in writers
            )
        for topic in WRITERS:
            with urllib.request.urlopen(f"{url}/subjects/{topic}-value/versions") as response:
                assert json.load(response) == [1], topic
