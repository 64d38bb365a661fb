"""Names in real files that Kafka 4 does not define."""

from __future__ import annotations

import pytest

from klamm.server.config.third_party import warning_for


@pytest.mark.parametrize(
    ("name", "warning"),
    [
        ("zookeeper.connect", "was removed from Kafka and has no effect: brokers that share a ZooKeeper are separate"),
        ("zookeeper.session.timeout.ms", "was removed from Kafka"),
        ("inter.broker.protocol.version", "was removed from Kafka"),
        ("confluent.metrics.enable", "is not a setting of Kafka"),
        ("leader.replication.throttled.rate", "can only be set dynamically"),
        ("config.providers.file.class", ""),
        ("super.users", ""),
    ],
)
def test_why_it_has_no_effect(name: str, warning: str) -> None:
    found = warning_for(name)
    assert found is not None
    assert found.startswith(warning)


def test_a_misspelt_name_is_not_kept() -> None:
    assert warning_for("num.partition") is None
