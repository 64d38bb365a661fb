"""klamm-quarkus gives an application's tests what Dev Services for Kafka give them."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from compat.harness.kafka_jars import ROOT
from klamm import __version__
from klamm.testing import Cluster

pytestmark = [pytest.mark.soak, pytest.mark.needs("mvn"), pytest.mark.timeout(1800)]

ON_DEMAND = "-Dklamm.start=dev-services"


@pytest.fixture(scope="module")
def maven(tmp_path_factory):
    """Run Maven in a copy of the application, with `properties` added to its settings. Returns the output."""
    environ = os.environ | {"KLAMM_EXECUTABLE": str(Path(sys.executable).with_name("klamm"))}
    command = ["mvn", "-B", "-ntp", f"-Dmaven.repo.local={ROOT / '.cache/maven'}", f"-Dklamm.version={__version__}"]

    def run(*arguments, source=Path(__file__).parent / "jvm/quarkus", properties="", status=0):
        copy = tmp_path_factory.mktemp(source.name)
        shutil.copytree(source, copy, dirs_exist_ok=True, ignore=shutil.ignore_patterns("target"))
        if properties:
            with (copy / "src/main/resources/application.properties").open("a") as file:
                file.write(properties)
        done = subprocess.run([*command, *arguments], cwd=copy, env=environ, capture_output=True, text=True)
        assert done.returncode == status, done.stdout[-8000:] + done.stderr[-2000:]
        return done.stdout + done.stderr

    modules = ("-pl", "quarkus-deployment", "-am", "-Dklamm.archives=none")
    run("install", "-Dmaven.test.skip", *modules, source=ROOT / "clients/jvm")
    return run


def passed(count, skipped=0):
    return f"Tests run: {count}, Failures: 0, Errors: 0, Skipped: {skipped}\n"


def test_test_resources_and_integration_tests_get_the_cluster(maven):
    output = maven("verify", "-Dklamm.registry=true", properties="quarkus.kafka.devservices.port=1\n")
    assert passed(5) in output and passed(3) in output
    assert "no effect without a container: quarkus.kafka.devservices.provider\n" in output
    assert "quarkus.kafka.devservices.port has no effect" in output


def test_on_demand_the_cluster_has_the_configured_port(maven):
    with Cluster() as cluster:
        port = cluster.bootstrap_servers.rpartition(":")[2]
    output = maven(
        "verify", ON_DEMAND, "-Dtest=OrdersTest,ReceiptsTest", properties=f"quarkus.kafka.devservices.port={port}\n"
    )
    assert passed(4, skipped=1) in output and passed(3, skipped=1) in output
    assert f"-Dkafka.bootstrap.servers=127.0.0.1:{port}" in output


def test_on_demand_a_plain_test_gets_no_cluster(maven):
    assert passed(1) in maven("test", ON_DEMAND, "-Dtest=PlainTest")


@pytest.mark.parametrize("setting", ["", "%test.quarkus.kafka.devservices.enabled=false\n"])
def test_on_demand_an_application_keeps_its_own_broker(maven, setting):
    with Cluster() as own:
        name = "mp.messaging.connector.smallrye-kafka.bootstrap.servers" if setting else "kafka.bootstrap.servers"
        properties = f"{setting}{name}={own.bootstrap_servers}\n"
        output = maven("test", ON_DEMAND, "-Dtest=OrdersTest", properties=properties, status=1)
        assert "klamm was not started" in output  # the test's last line asks for klamm's controls
        assert [record.value for record in own.records("orders")] == [b"tea"]
