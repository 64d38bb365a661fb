"""Small round trips under load. `python -m compat.clusters.hand_over` runs larger ones."""

from __future__ import annotations

from pathlib import Path

import pytest

from compat.clusters.hand_over.command import STEPS, VICTIMS
from compat.clusters.hand_over.round_trip import Plan, RoundTrip

pytestmark = [
    pytest.mark.soak("starts real Kafka"),
    pytest.mark.needs("java", "javac", "mvn"),
    pytest.mark.timeout(1800),
]


def test_nothing_is_lost_or_changed_and_the_registry_serves(tmp_path: Path) -> None:
    totals = RoundTrip(Plan(nodes=3), tmp_path).run()
    assert totals["violations"] == []
    for leg in (totals["to_kafka"], totals["to_klamm"]):
        assert leg["topics_created"]
        assert [error for error in leg["errors"] if error.startswith("registry")] == []


@pytest.mark.parametrize("nodes", [1, 3])
def test_it_goes_on_after_kills_at_each_step(nodes: int, tmp_path: Path) -> None:
    totals = RoundTrip(Plan(nodes=nodes, victims=VICTIMS), tmp_path).run()
    assert totals["violations"] == []
    assert len(totals["to_kafka"]["kills"]) == len(totals["to_klamm"]["kills"]) == len(STEPS) * len(VICTIMS)


def test_an_injected_loss_is_found(tmp_path: Path) -> None:
    violations = RoundTrip(Plan(is_loss_injected=True), tmp_path).run()["violations"]
    for sign in ("('bulk-0', 0) has (records, checksum) (98, ", "the topic orders lacks 1", "without record"):
        assert sign in " ".join(violations)
