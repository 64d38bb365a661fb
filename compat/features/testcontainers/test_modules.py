"""The modules of Testcontainers for five languages, with their usual images, under `klamm testcontainers`.

Each program takes the name of a scenario, and prints what it has seen: the record that it has produced and read, the
status and the output of `kafka-topics --list` in the container, the id of a schema that it has registered, and whether
a wrong password was refused. The programs find a certificate for localhost in their working directory.
"""

from __future__ import annotations

import datetime
import os
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PrivateFormat, pkcs12

from compat.apps.frameworks.environment import python_of
from compat.clients.drive.build import go_program, node_package
from compat.clients.java.jvm import compiled
from compat.features.image.test_testcontainers import cargo_program
from compat.harness import kafka_jars

pytestmark = [
    pytest.mark.skipif(os.name != "posix", reason="the endpoint is a Unix socket"),
    pytest.mark.timeout(900),  # the first run of each language installs or compiles its packages
]

HERE = Path(__file__).resolve().parent
RECORD, EXEC, SCHEMA, REFUSED = "record: hello", "exec: 0 orders", "schema: 1", "wrong password: refused"
EXPECTED = {
    **dict.fromkeys(("zookeeper", "kraft", "apache", "confluent", "generic"), (RECORD, EXEC)),
    **dict.fromkeys(("zookeeper-sasl", "kraft-sasl"), (RECORD, EXEC, REFUSED)),
    **dict.fromkeys(("redpanda", "registry"), (RECORD, SCHEMA)),
    "redpanda-sasl": (RECORD, SCHEMA, REFUSED),
    "strimzi-1": (RECORD, "brokers: 1"),
    **dict.fromkeys(("strimzi-3", "strimzi-3-dedicated"), (RECORD, "brokers: 3")),
}
_TIMEOUT_S = 90
_JAVA_OPTIONS = ("-Xshare:auto", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")


def soak(*values: str) -> list[object]:
    return [pytest.param(value, marks=pytest.mark.soak("takes long, so CI runs a sample")) for value in values]


def like_python(*scenarios: str) -> list[object]:
    return [pytest.param(each, marks=pytest.mark.only_in_all("test_python runs this scenario")) for each in scenarios]


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with a self-signed certificate for localhost, as PEM files and as a key store."""
    key, name = ec.generate_private_key(ec.SECP256R1()), x509.Name.from_rfc4514_string("CN=localhost")
    now, day = datetime.datetime.now(datetime.UTC), datetime.timedelta(days=1)
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), 1, now - day, now + day)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName("localhost")]), critical=False)
        .sign(key, hashes.SHA256())
    )
    place, password = tmp_path_factory.mktemp("modules"), serialization.BestAvailableEncryption(b"store-secret")
    (place / "server.crt").write_bytes(certificate.public_bytes(Encoding.PEM))
    (place / "server.key").write_bytes(
        key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, serialization.NoEncryption())
    )
    (place / "server.p12").write_bytes(pkcs12.serialize_key_and_certificates(b"key", key, certificate, None, password))
    return place


def check(
    command: Sequence[str | Path], scenario: str, folder: Path, options: Sequence[str] = (), **variables: str
) -> None:
    """Run a program without any engine. It gets none of Testcontainers' variables, so it uses Ryuk."""
    environ = {name: value for name, value in os.environ.items() if not name.startswith(("TESTCONTAINERS_", "DOCKER_"))}
    klamm = [sys.executable, "-m", "klamm", "testcontainers", "--docker-host", "none", *options, "--"]
    with subprocess.Popen(
        [*klamm, *map(str, command), scenario], cwd=folder, env=environ | variables,
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
    ) as process:  # fmt: skip
        try:
            output, errors = process.communicate(timeout=_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            process.terminate()  # klamm passes this signal on to the program
            output, errors = process.communicate()
    assert (process.returncode, *output.splitlines()) == (0, *EXPECTED[scenario]), errors[-6000:]
    assert [line for line in errors.splitlines() if line.startswith("klamm testcontainers:")] == []


@pytest.mark.parametrize("scenario", ["zookeeper", "kraft", "redpanda"])
def test_python(scenario: str, folder: Path) -> None:
    check([sys.executable, HERE / "program.py"], scenario, folder)


@pytest.mark.soak("installs an older Testcontainers")
@pytest.mark.parametrize("scenario", ["zookeeper", "redpanda"])
def test_older_python(scenario: str, folder: Path) -> None:
    check([python_of("testcontainers-4.4", HERE), HERE / "program.py"], scenario, folder)


@pytest.mark.needs("node", "npm")
@pytest.mark.parametrize(
    "scenario", ["kraft-sasl", *like_python("zookeeper", "redpanda"), *soak("kraft", "zookeeper-sasl")]
)
@pytest.mark.parametrize("version", ["10", *soak("12")])
def test_node(version: str, scenario: str, folder: Path) -> None:
    packages = node_package(HERE / "node" / version) / "node_modules"
    # Version 12 needs Node 22, so its package.json has that for Linux.
    node = next(packages.glob("node-linux-*/bin/node"), None) or kafka_jars.program("node")
    check([node, HERE / "node" / "main.js"], scenario, folder, NODE_PATH=str(packages))


@pytest.mark.soak("builds a project with Testcontainers")
@pytest.mark.needs("java", "mvn")
@pytest.mark.parametrize(
    "scenario", ["zookeeper", "kraft", "apache", "confluent", "generic", "registry", "redpanda", "redpanda-sasl"]
)
@pytest.mark.parametrize("jars", ["testcontainers-kafka", "testcontainers-kafka-1.20.6"])
def test_java(jars: str, scenario: str, folder: Path) -> None:
    classpath = kafka_jars.classpath(jars, compiled("Modules", jars, HERE / "java"))
    check([kafka_jars.program("java"), *_JAVA_OPTIONS, "-cp", classpath, "Modules"], scenario, folder)


@pytest.mark.needs("java", "mvn")
@pytest.mark.parametrize("scenario", ["strimzi-3", *soak("strimzi-1", "strimzi-3-dedicated")])
def test_strimzi(scenario: str, folder: Path) -> None:
    jars = "strimzi-test-container"
    classpath = kafka_jars.classpath(jars, compiled("Strimzi", jars, HERE / "java"))
    image = ["--image", "quay.io/strimzi-test-container/test-container=kafka"]
    check([kafka_jars.program("java"), *_JAVA_OPTIONS, "-cp", classpath, "Strimzi"], scenario, folder, image)


@pytest.mark.soak("builds a project with Testcontainers")
@pytest.mark.needs("go")
@pytest.mark.parametrize("scenario", ["kraft", "redpanda", "redpanda-sasl"])
@pytest.mark.parametrize(("version", "pins"), [("0.44", "go"), ("0.33", "go/0.33")], ids=["0.44", "0.33"])
def test_go(version: str, pins: str, scenario: str, folder: Path, tmp_path: Path) -> None:
    (source := tmp_path / f"testcontainers-{version}").mkdir()
    for path in (HERE / "go" / "main.go", HERE / pins / "go.mod", HERE / pins / "go.sum"):
        shutil.copy(path, source)
    check([go_program(source)], scenario, folder)


@pytest.mark.soak("builds a project with Testcontainers")
@pytest.mark.needs("cargo")
@pytest.mark.parametrize("scenario", ["apache", "confluent"])
@pytest.mark.parametrize("version", ["0.16", "0.11"])
def test_rust(version: str, scenario: str, folder: Path) -> None:
    check([cargo_program(HERE / "rust" / version, f"modules-{version.replace('.', '-')}")], scenario, folder)
