"""Logical and well-known types between klamm's REST API and the serializers of Java, Go and JavaScript."""

from __future__ import annotations

import json
import urllib.request
from collections.abc import Callable
from typing import Any

import pytest

from compat.clients.drive.build import go_program, node_package
from compat.clients.java.jvm import compiled
from compat.features.registry.test_serializers import HERE, output
from compat.harness import kafka_jars
from klamm.schemas.exact_json import read_exact, write_exact
from klamm.testing import Cluster

TYPED = HERE / "typed"
JARS = "value-formats"
SCHEMAS = {
    "avro": ("AVRO", "payment.avsc"),
    "protobuf": ("PROTOBUF", "payment.proto"),
    "json": ("JSONSCHEMA", "payment.schema.json"),
}


def java() -> list[str]:
    classpath = kafka_jars.classpath(JARS, compiled("Payments", JARS, TYPED / "src"))
    return [kafka_jars.program("java"), "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", classpath, "Payments"]


def go() -> list[str]:
    return [str(go_program(TYPED, has_cgo=True))]


def javascript() -> list[str]:
    return [kafka_jars.program("node"), str(node_package(TYPED) / "main.js")]


def ask(url: str, body: Any = None) -> list[Any]:
    """The lines of the response."""
    data = None if body is None else write_exact(body).encode()
    with urllib.request.urlopen(urllib.request.Request(url, data, {"Content-Type": "application/json"})) as response:
        return [read_exact(line.decode()) for line in response]


@pytest.mark.soak("builds further serializers in three languages")
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    "command",
    [
        pytest.param(java, marks=pytest.mark.needs("java", "mvn")),
        pytest.param(go, marks=pytest.mark.needs("go", "gcc")),
        pytest.param(javascript, marks=pytest.mark.needs("node", "npm")),
    ],
)
def test_each_reads_what_the_other_has_written(command: Callable[[], list[str]]) -> None:
    values = read_exact((TYPED / "values.json").read_text(encoding="utf-8"))
    with Cluster(http=True, topics=list(SCHEMAS)) as cluster:
        url = cluster.rest_url
        root = ask(f"{url}/v3/clusters")[0]["data"][0]["metadata"]["self"]

        def append(topic: str, value: dict[str, Any]) -> None:
            (result,) = ask(f"{root}/topics/{topic}/records", {"value": value})
            assert result["error_code"] == 200, result

        for topic, (kind, file) in SCHEMAS.items():
            append(topic, {"type": kind, "schema": (TYPED / file).read_text(), "data": values[topic]})
        records = [ask(f"{url}/topics/{topic}/records?format=binary")[0]["value"] for topic in SCHEMAS]
        written = output([*command(), url, str(TYPED), *records]).split()
        for topic, data in zip(SCHEMAS, written, strict=True):
            append(topic, {"type": "BINARY", "data": data})
            ours, theirs = (row["value"] for row in ask(f"{url}/topics/{topic}/records"))
            assert isinstance(ours, dict) and "base64" not in ours
            assert json.dumps(theirs, sort_keys=True) == json.dumps(ours, sort_keys=True)
