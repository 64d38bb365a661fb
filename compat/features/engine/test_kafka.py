"""Tests what is specific to the Kafka engine: choosing a release, Kafka's log output, and a JVM that exits."""

import os
import signal

import pytest
from confluent_kafka import Producer

from compat.harness.waiting import wait_until
from klamm.client.blocking import Client
from klamm.engine.installation import Installation
from klamm.engine.node_context import ask
from klamm.kproto.messages.api_versions import ApiVersionsRequest
from klamm.metadata.features import metadata_version_of
from klamm.system import real_time
from klamm.testing import Cluster, ClusterError

pytestmark = [pytest.mark.soak("starts real Kafka"), pytest.mark.needs("java", "mvn")]


def levels(cluster):
    with Client([cluster.bootstrap_servers], real_time) as client:
        response = client.run(ask(ApiVersionsRequest(client_software_name="test", client_software_version="1")))
    return {row.name: row.max_version_level for row in response.finalized_features}


@pytest.mark.parametrize("release", ["3.7", "3.9", "4.0", "4.1", "4.2", "4.3"])
def test_releases(release):
    with Cluster(engine=f"kafka-{release}", topics=["orders"]) as cluster:
        assert levels(cluster)["metadata.version"] == metadata_version_of(release)
        producer = Producer(cluster.client_config)
        with cluster.fault("error", api="Produce", error="NOT_ENOUGH_REPLICAS"):
            producer.produce("orders", b"tea")
            cluster.wait(topic="orders")
        cluster.reset()
        assert cluster.records("orders") == []


def test_an_installation_with_feature_levels_whose_process_dies():
    home = Installation.of_release().jars[0].parent
    with Cluster(engine="kafka", kafka_home=home, release_version="4.2", features={"share.version": 0}) as cluster:
        assert levels(cluster)["metadata.version"] == metadata_version_of("4.2")
        assert "share.version" not in levels(cluster)
        os.kill(cluster.nodes[1].pid, signal.SIGKILL)
        wait_until(lambda: not cluster.nodes[1].is_running)
        with cluster.fault("count", api="ApiVersions"):  # added while no broker runs
            cluster.nodes[1].start()
            levels(cluster)
        wait_until(lambda: any("Kafka node 1: " in row["text"] for row in cluster.report()["warnings"]))
        pid = cluster.nodes[1].pid
    with pytest.raises(ProcessLookupError):
        os.kill(pid, 0)


def test_a_failed_start_has_the_cause():
    with pytest.raises(ClusterError, match=r"ClassNotFoundException: no\.Such"):
        Cluster(engine="kafka", config={"metric.reporters": "no.Such"}).start()


def test_the_first_transaction_waits_for_its_coordinator():
    with Cluster(engine="kafka") as cluster:
        assert len(cluster.produce("orders", "tea", transaction="aborted", timeout=120)["records"]) == 1


@pytest.mark.parametrize(
    ("secure", "mistakes"),
    [
        (
            "plain,acl",
            {
                "The login was refused": {"sasl.password": "mistyped"},
                "sasl.mechanism": {"sasl.mechanism": "SCRAM-SHA-256"},
                "without a SASL login": {"security.protocol": "PLAINTEXT"},
                "this port does not use TLS": {"security.protocol": "SASL_SSL"},
                "TOPIC_AUTHORIZATION_FAILED": {"sasl.username": "alice", "sasl.password": "alice-secret"},
            },
        ),
        ("tls", {"does not use TLS, but this port requires it": {"security.protocol": "PLAINTEXT"}}),
    ],
)
def test_the_report_names_mistakes_in_connecting(secure, mistakes):
    with Cluster(engine="kafka", secure=secure, topics=["orders"]) as cluster:
        for expected, change in mistakes.items():
            since = real_time.time_ns() // 1_000_000
            with Producer(cluster.client_config | change | {"log_level": 0}) as producer:
                producer.produce("orders", b"tea")
                causes = wait_until(lambda: cluster.report(since)["causes"], timeout_s=60)  # noqa: B023
                producer.purge()
            del producer
            assert [expected in each for each in causes] == [True], causes
            cluster.reset()
