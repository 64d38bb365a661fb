"""A container offers no more than the Kafka release that its tag names."""

import pytest

from klamm.server.config.version_limits import version_limits
from klamm.testcontainers.image_releases import release_defaults


@pytest.mark.parametrize(
    ("image", "release"),
    [
        ("apache/kafka:3.7.0", "3.7"),
        ("registry.example:5000/bitnami/kafka:3.4.1-debian-11-r0", "3.4"),
        ("bitnami/kafka:3", "3.9"),
        ("apache/kafka-native:4.1.0@sha256:00", "4.1"),
        ("confluentinc/cp-kafka:4.1.2", "2.1"),
        ("confluentinc/cp-kafka:5.4.3", "2.4"),
        ("confluentinc/cp-kafka:6.2.1", "2.8"),
        ("confluentinc/confluent-local:7.5.0", "3.5"),
        ("confluentinc/cp-server:8.0.0", "4.0"),
        ("wurstmeister/kafka:2.13-2.7.0", "2.7"),
        ("wurstmeister/kafka", "2.8"),
        *((image, "") for image in ("apache/kafka:latest", "apache/kafka:4", "apache/kafka:4.4.0", "klamm:8.3.0")),
    ],
)
def test_the_release_of_a_tag(image, release):
    assert (
        release_defaults(image, {"zookeeper.connect": "zookeeper:2181"}).get("klamm.api.versions", "").partition(",")[0]
        == release
    )


@pytest.mark.parametrize(("tag", "fetch"), [("2.8.1", 12), ("3.0.0", 12), ("3.4.1", 13), ("3.6.2", 15)])
def test_an_early_kraft_broker_also_describes_its_quorum(tag, fetch):
    limits = version_limits(release_defaults(f"bitnami/kafka:{tag}", {})["klamm.api.versions"].split(","))
    fetch_key, describe_quorum, consumer_heartbeat = 1, 55, 68
    assert (limits[fetch_key], limits[describe_quorum], limits[consumer_heartbeat]) == (fetch, 1, -1)


def test_the_users_settings_win():
    assert "klamm.api.versions" not in release_defaults("apache/kafka:3.7.0", {"klamm.api.versions": "4.0"})
    preview = {"group.coordinator.rebalance.protocols": "classic,consumer"}
    assert release_defaults("apache/kafka:3.7.0", preview)["klamm.api.versions"] == "3.7"
