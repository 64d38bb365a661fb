"""The Kafka modules of testcontainers, unmodified, with the image of klamm.

Each program produces a record, restarts the container, produces another one, and prints both.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

import pytest

from compat.clients.drive.build import go_program, node_package
from compat.clients.java.jvm import compiled
from compat.harness import kafka_jars

pytestmark = pytest.mark.not_in_ci("needs a container engine")

HERE = Path(__file__).resolve().parent
_JARS = "testcontainers-kafka"
_TIMEOUT_S = 120


def check(command: Sequence[str | Path], service: Mapping[str, str]) -> None:
    done = subprocess.run(
        list(map(str, command)), cwd=HERE.parents[2], env={**service, "PYTHONPATH": str(HERE.parents[2])},
        stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=_TIMEOUT_S, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stderr[-4000:]
    assert done.stdout.split() == ["before", "after"]


@pytest.mark.parametrize("mode", ["zookeeper", "kraft"])
def test_python(service: dict[str, str], mode: str) -> None:
    check([sys.executable, "-m", "compat.features.image.modules", mode], service)


@pytest.mark.needs("java", "mvn")
@pytest.mark.parametrize("mode", ["apache", "confluent", "old", "old-kraft"])
def test_java(service: dict[str, str], mode: str) -> None:
    classpath = kafka_jars.classpath(_JARS, compiled("Containers", _JARS, HERE / "java"))
    options = ["-Xshare:auto", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
    check([kafka_jars.program("java"), *options, "-cp", classpath, "Containers", mode], service)


@pytest.mark.needs("go")
def test_go(service: dict[str, str]) -> None:
    check([go_program(HERE / "go")], service)


@pytest.mark.needs("node", "npm")
@pytest.mark.parametrize("mode", ["zookeeper", "kraft"])
def test_node(full_service: dict[str, str], mode: str) -> None:
    check([kafka_jars.program("node"), node_package(HERE / "node") / "main.js", mode], full_service)


def cargo_program(source: Path, name: str) -> Path:
    """Build the Rust package in `source`, and return its executable `name`."""
    target = kafka_jars.cache_dir() / "rust"
    done = subprocess.run(
        [kafka_jars.program("cargo"), "build", "--quiet", "--locked"], cwd=source,
        env={**os.environ, "CARGO_TARGET_DIR": str(target)}, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stderr[-4000:]
    return target / "debug" / name


@pytest.mark.needs("cargo")
def test_rust(full_service: dict[str, str]) -> None:
    check([cargo_program(HERE / "rust", "klamm-container")], full_service)
