"""Runs a few turns of klamm and Kafka on one data directory, and tests that a difference would be detected."""

from __future__ import annotations

from pathlib import Path

import pytest

from compat.clients.java.tools import Tools
from compat.storage.shared_directory.scenario import Scenario, Turn
from compat.storage.shared_directory.validity import check

pytestmark = pytest.mark.needs("java", "mvn")


def _good(scenario: Scenario) -> None:
    told = [f"{row.life}: {line}" for row in scenario.rows for line in (*row.differences, *row.faults)]
    assert not told, "\n".join(told[:40])
    assert all(row.facts > 1000 for row in scenario.rows[1:]) and all(row.batches > 100 for row in scenario.rows)


@pytest.mark.not_in_ci("starts real Kafka")
def test_what_kafka_has_made(tools: Tools, tmp_path: Path) -> None:
    scenario = Scenario(tmp_path / "place", tools, seed=2)
    scenario.make("kafka", kill=True, lives=1)
    scenario.turn(Turn("klamm", kill=True), end_open=True)
    scenario.turn(Turn("kafka", kill=False), add=False)
    _good(scenario)


@pytest.mark.not_in_ci("starts real Kafka")
def test_what_klamm_has_made(tools: Tools, tmp_path: Path) -> None:
    scenario = Scenario(tmp_path / "place", tools, seed=3)
    scenario.make("klamm", kill=False, lives=1)
    scenario.turn(Turn("kafka", kill=True), end_open=True)
    scenario.turn(Turn("klamm", kill=True), add=False)
    _good(scenario)


def test_what_is_lost_or_changed_is_seen(tools: Tools, tmp_path: Path) -> None:
    scenario = Scenario(tmp_path / "place", tools, seed=4)
    scenario.make("klamm", kill=False, lives=1)
    compacted, plain = (max((scenario.place.data_dir / name).glob("*.log")) for name in ("compacted-0", "plain-1"))
    changed = bytearray(plain.read_bytes())
    changed[17] ^= 1  # the first batch's CRC; other damage can end the tool with an exception that names no file
    plain.write_bytes(changed)
    faults = check(tools, scenario.place.data_dir).faults
    assert any("plain-1" in fault for fault in faults), faults
    compacted.unlink()
    plain.unlink()
    row = scenario.turn(Turn("klamm", kill=False), add=False)
    for fact in ("plain-1: batches", "plain-1: latest", "plain-1: records, read_committed", "compacted-0: batches"):
        assert any(line.startswith(fact) for line in row.differences), fact
    assert not any(line.startswith("plain-0") for line in row.differences)
