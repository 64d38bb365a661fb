"""Tests `--secure iam` with six real clients, and the recipe of the security guide.

AWS's libraries call a metadata address if they find no credentials or region, so every run gets `aws_environment`.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from compat.apps.frameworks.environment import python_of
from compat.clients.drive.build import node_package
from compat.clients.java.jvm import compiled
from compat.features.programs.pages import blocks
from compat.harness import kafka_jars
from klamm.testing import Cluster

pytestmark = [pytest.mark.soak("downloads and builds six clients with the AWS SDKs"), pytest.mark.timeout(900)]

HERE = Path(__file__).resolve().parent
JARS = "msk-iam-auth-2.4.0"
TOPIC = "orders"
TIMEOUT_S = 120
OWN_MECHANISM = """
sasl.mechanism=AWS_MSK_IAM
sasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required;
sasl.client.callback.handler.class=software.amazon.msk.auth.iam.IAMClientCallbackHandler
"""

Command = Callable[[Cluster, Path], list[str]]


def aws_environment(secret: str, session_token: str = "") -> dict[str, str]:
    return {
        **{name: value for name, value in os.environ.items() if not name.startswith("AWS_")},
        "AWS_ACCESS_KEY_ID": "alice",
        "AWS_SECRET_ACCESS_KEY": secret,
        **({"AWS_SESSION_TOKEN": session_token} if session_token else {}),
        **dict.fromkeys(("AWS_REGION", "AWS_DEFAULT_REGION"), "eu-west-1"),
        **dict.fromkeys(("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"), os.devnull),
        "AWS_EC2_METADATA_DISABLED": "true",
    }


def java(*, has_own_mechanism: bool) -> Command:
    def command(cluster: Cluster, folder: Path) -> list[str]:
        lines = cluster.client_properties.splitlines()
        if has_own_mechanism:
            lines = [*(line for line in lines if not line.startswith("sasl.")), OWN_MECHANISM]
        (file := folder / "client.properties").write_text("\n".join(lines))
        classpath = kafka_jars.classpath(JARS, compiled("Secured", JARS, HERE.parent / "security" / "src"))
        return [kafka_jars.program("java"), "-XX:TieredStopAtLevel=1", "-cp", classpath, "Secured", str(file), TOPIC]

    return command


def python(library: str) -> Command:
    return lambda cluster, _: [str(python_of("msk-iam", HERE)), str(HERE / "client.py"), library, *arguments(cluster)]


def node(library: str) -> Command:
    return lambda cluster, _: ["node", str(node_package(HERE) / "main.js"), library, *arguments(cluster)]


def arguments(cluster: Cluster) -> list[str]:
    return [cluster.bootstrap_servers, cluster.client_config["ssl.ca.location"], TOPIC]


CLIENTS = {
    "Java, AWS_MSK_IAM": java(has_own_mechanism=True),
    "Java, OAUTHBEARER": java(has_own_mechanism=False),
    "confluent-kafka, OAUTHBEARER": python("confluent-kafka"),
    "kafka-python, AWS_MSK_IAM": python("kafka-python"),
    "kafkajs, AWS_MSK_IAM": node("mechanism"),
    "kafkajs, OAUTHBEARER": node("signer"),
}


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(secure="tls,iam", topics=[TOPIC]) as running:
        yield running


@pytest.mark.needs("java", "javac", "mvn", "node", "npm")
@pytest.mark.parametrize("client", CLIENTS)
def test_a_client_logs_in_only_with_the_right_secret(cluster: Cluster, client: str, tmp_path: Path) -> None:
    def run(expected: str, secret: str, session_token: str = "") -> None:
        command, environment = CLIENTS[client](cluster, tmp_path), aws_environment(secret, session_token)
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=TIMEOUT_S)
        assert done.stdout.split()[-1:] == [expected], done.stderr[-3000:]

    run("ok", "alice-secret")
    run("ok", "alice-secret", "made+up/session==")
    run("refused", "wrong")
    assert len(cluster.records(TOPIC)) == 2
    report = " ".join(cluster.report()["text"].split())
    assert client.rpartition(" ")[2] in report and "wrong secret key for the user alice" in report


@pytest.mark.parametrize("has_bug", [False, True])
def test_the_recipe_catches_a_client_that_never_renews_its_token(has_bug: bool, tmp_path: Path) -> None:
    source = blocks(kafka_jars.ROOT / "docs/guides/security.md", "py")
    if has_bug:
        source = "import functools\n" + source.replace("    def token(", "    @functools.cache\n    def token(")
    (tmp_path / "test_recipe.py").write_text(source)
    # The test needs klamm from this environment, and AWS's signer from the other one.
    (packages,) = python_of("msk-iam", HERE).parents[1].glob("lib/*/site-packages")
    environment = aws_environment("wrong") | {"PYTHONPATH": str(packages)}
    command = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "test_recipe.py"]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=TIMEOUT_S)
    assert ("1 failed" if has_bug else "1 passed") in done.stdout, done.stdout[-3000:]
    assert ("the control expire_tokens has expired it" in " ".join(done.stdout.split())) is has_bug, done.stdout[-3000:]
