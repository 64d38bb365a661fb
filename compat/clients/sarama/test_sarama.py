"""Tests sarama when it is configured for an older Kafka release, and therefore sends older request versions."""

from __future__ import annotations

import pytest

from compat.clients import scenario
from compat.clients.sarama.client import opened

pytestmark = pytest.mark.needs("go")


# 2.1 is the oldest release whose clients Kafka 4 supports (KIP-896), and 2.8 is sarama's default.
@pytest.mark.parametrize("release", ["2.1.0", "2.8.0", "3.9.0"])
def test_older_versions(target: scenario.Broker, release: str) -> None:
    with opened(release) as client:
        scenario.round_trip(client, target, compression="zstd", idempotent=True)
        scenario.group_of_two(client, target, protocol="eager")
