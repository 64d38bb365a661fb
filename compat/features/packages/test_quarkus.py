"""klamm-quarkus gives an application's tests what Dev Services for Kafka give them."""

import pytest

from compat.features.packages.jvm_builds import PROJECTS, copy_project, install, maven
from klamm.testing import Cluster

pytestmark = [
    pytest.mark.soak("downloads Quarkus, and builds applications"),
    pytest.mark.needs("mvn"),
    pytest.mark.timeout(1800),
]

ON_DEMAND = "-Dklamm.start=dev-services"


@pytest.fixture(scope="module")
def build(tmp_path_factory):
    """Run Maven in a copy of the application, with `properties` added to its settings. Returns the output."""
    install(tmp_path_factory.mktemp("jvm"), "quarkus-deployment")

    def run(*arguments, properties="", status=0):
        copy = copy_project(PROJECTS / "quarkus", tmp_path_factory.mktemp("quarkus"))
        with (copy / "src/main/resources/application.properties").open("a") as file:
            file.write(properties)
        return maven(copy, *arguments, status=status)

    return run


def passed(count, skipped=0):
    return f"Tests run: {count}, Failures: 0, Errors: 0, Skipped: {skipped}\n"


def test_test_resources_and_integration_tests_get_the_cluster(build):
    output = build("verify", "-Dklamm.registry=true", properties="quarkus.kafka.devservices.port=1\n")
    assert passed(5) in output and passed(3) in output
    assert "no effect without a container: quarkus.kafka.devservices.provider\n" in output
    assert "quarkus.kafka.devservices.port has no effect" in output


def test_on_demand_the_cluster_has_the_configured_port(build):
    with Cluster() as cluster:
        port = cluster.bootstrap_servers.rpartition(":")[2]
    output = build(
        "verify", ON_DEMAND, "-Dtest=OrdersTest,ReceiptsTest", properties=f"quarkus.kafka.devservices.port={port}\n"
    )
    assert passed(4, skipped=1) in output and passed(3, skipped=1) in output
    assert f"-Dkafka.bootstrap.servers=127.0.0.1:{port}" in output


def test_on_demand_a_plain_test_gets_no_cluster(build):
    assert passed(1) in build("test", ON_DEMAND, "-Dtest=PlainTest")


def test_an_unused_rule_fails_only_its_own_test(build):
    output = build("test", ON_DEMAND, "-Dtest=UnusedRule", status=1)
    assert "Tests run: 2, Failures: 1, Errors: 0" in output and "UnusedRule.first fault 1" in output


def test_a_misspelt_property_gets_a_warning(build):
    output = build("test", "-Dklamm.topic=orders", "-Dtest=PlainTest")
    assert passed(1) in output and output.count("klamm: The system property") == 1
    assert "klamm.topic has no effect" in output


@pytest.mark.parametrize("setting", ["", "%test.quarkus.kafka.devservices.enabled=false\n"])
def test_on_demand_an_application_keeps_its_own_broker(build, setting):
    with Cluster() as own:
        name = "mp.messaging.connector.smallrye-kafka.bootstrap.servers" if setting else "kafka.bootstrap.servers"
        properties = f"{setting}{name}={own.bootstrap_servers}\n"
        output = build("test", ON_DEMAND, "-Dtest=OrdersTest", properties=properties, status=1)
        assert "klamm was not started" in output  # the test's last line asks for klamm's controls
        assert [record.value for record in own.records("orders")] == [b"tea"]
