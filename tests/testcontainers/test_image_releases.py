"""A container offers no more than the Kafka release that its tag names."""

import pytest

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
    assert release_defaults(image, {}).get("klamm.api.versions", "").partition(",")[0] == release


def test_the_users_settings_win():
    assert "klamm.api.versions" not in release_defaults("apache/kafka:3.7.0", {"klamm.api.versions": "4.0"})
    preview = {"group.coordinator.rebalance.protocols": "classic,consumer"}
    assert release_defaults("apache/kafka:3.7.0", preview)["klamm.api.versions"] == "3.7"
