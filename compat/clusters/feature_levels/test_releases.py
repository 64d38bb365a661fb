"""Tests that klamm writes the same records as the newest Kafka at older feature levels, and during upgrades and
downgrades.
"""

from __future__ import annotations

import re
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

from compat.clients.java.tools import Cli, Run, Tools
from compat.clusters.feature_levels.at_release import (
    KafkaAt,
    KlammAt,
    WrittenRecord,
    down_scenario,
    metadata_records,
    node_records,
    scenario,
    scenario_records,
    written,
)
from compat.harness import kafka_jars
from compat.harness.waiting import wait_until
from compat.kit.differential.run import Run as Scenario
from klamm.metadata.features import METADATA_VERSION_LATEST, level_name, reason_not_readable
from klamm.metadata.image.image import EMPTY, TOPIC_RESOURCE, MetadataDelta

pytestmark = [pytest.mark.not_in_ci("starts real Kafka"), pytest.mark.needs("java", "mvn")]

_TOOL = "kafka-features"


def _lived(target: KafkaAt | KlammAt, tell: Callable[[Scenario], None]) -> list[WrittenRecord]:
    """What a node wrote over two lives."""
    try:
        target.start()
        run = Scenario(target, "levels")
        try:
            tell(run)
        finally:
            run.close()
        target.restart()
        target.stop()
        return list(written(target))
    except BaseException:
        target.kill()
        raise
    finally:
        target.remove()


def _both(release: str, tell: Callable[[Scenario], None]) -> tuple[list[WrittenRecord], list[WrittenRecord]]:
    with ThreadPoolExecutor(2) as pool:
        ours, kafkas = pool.map(lambda target: _lived(target, tell), (KlammAt(release), KafkaAt(release)))
    return ours, kafkas


def _compare(ours: list[WrittenRecord], kafkas: list[WrittenRecord]) -> None:
    assert scenario_records(ours) == scenario_records(kafkas)
    assert node_records(ours) == node_records(kafkas)


@pytest.mark.parametrize(("release", "level"), [("4.0", 25), ("4.0-IV0", 22), ("4.1", 27), ("4.2", 29)])
def test_up(release: str, level: int) -> None:
    ours, kafkas = _both(release, scenario)
    assert {row.level for row in kafkas} == {0, level, METADATA_VERSION_LATEST}
    _compare(ours, kafkas)


def test_down() -> None:
    ours, kafkas = _both("4.2", down_scenario)
    assert {row.level for row in kafkas} == {0, 29, 28, 25, 23}
    _compare(ours, kafkas)


STEPS: tuple[tuple[str, ...], ...] = (
    ("upgrade", "--feature", "eligible.leader.replicas.version=1", "--dry-run"),
    ("downgrade", "--release-version", "4.0-IV0"),
    ("downgrade", "--metadata", "4.0-IV1", "--unsafe", "--dry-run"),
    ("downgrade", "--feature", "transaction.version=1"),
    ("downgrade", "--metadata", "4.0-IV1"),
    ("upgrade", "--release-version", "4.2", "--dry-run"),
    ("describe", "4.0-IV1"),
    ("upgrade", "--release-version", "4.2"),
    ("downgrade", "--release-version", "4.1"),
    ("describe", "4.1-IV1"),
    ("upgrade", "--release-version", "4.3"),
    ("downgrade", "--release-version", "4.1"),
    ("upgrade", "--metadata", "4.4-IV0"),
    ("downgrade", "--release-version", "4.3"),
    ("describe", "4.3-IV0"),
    ("upgrade", "--release-version", "4.4"),
    ("downgrade", "--release-version", "4.3"),
    ("describe", "4.4-IV2"),
)
"""The arguments of kafka-features; of `describe`, the metadata.version that the broker must have read by then."""


def test_the_tool_from_release_to_release(tools: Tools) -> None:
    """kafka-features on a cluster of 4.0, step by step to 4.4: its output is the same as with a real node."""
    outputs: list[list[tuple[int | None, str, str]]] = []
    for target in (KlammAt("4.0"), KafkaAt("4.0")):
        with target:
            cli = Cli(tools, target.bootstrap)
            runs = [_described(cli, step[1]) if step[0] == "describe" else cli.run(_TOOL, *step) for step in STEPS]
        outputs.append([(run.status, re.sub(r"Epoch: \d+", "", run.out), run.err) for run in runs])
    for step, mine, real in zip(STEPS, *outputs, strict=True):
        assert mine == real, step
    assert {status for status, _, _ in outputs[0]} == {0, 1}


def _described(cli: Cli, metadata_version: str) -> Run:
    def described() -> Run | None:
        run = cli.run(_TOOL, "describe")
        return run if f"FinalizedVersionLevel: {metadata_version}" in run.out else None

    found = wait_until(described, f"the broker has read metadata.version {metadata_version}")
    assert found is not None
    return found


@pytest.mark.parametrize(("release", "name"), [("3.7", "3.7-IV4"), ("3.8", "3.8-IV0"), ("3.9", "3.9-IV0")])
def test_releases_that_are_read_and_not_written(release: str, name: str) -> None:
    kafka = KafkaAt(release)
    with kafka:
        run = Scenario(kafka, "levels")
        try:
            topic = run.topic(partitions=2, retention_ms="5")
        finally:
            run.close()
        kafka.stop()
        delta = MetadataDelta(EMPTY)
        for record in metadata_records(kafka):
            delta.apply(record)
        image = delta.build(1, 1)
        assert reason_not_readable(image.metadata_version) is None
        assert level_name(image.metadata_version) == name
        assert image.config(TOPIC_RESOURCE, topic.name) == {"retention.ms": "5"}
        assert [p.replicas for p in image.topics.by_name[topic.name].partitions.values()] == [(1,), (1,)]
        arguments = ["start", "--data-dir", str(kafka.data_dir), "--port", "0", "--override", "node.id=1"]
        done = subprocess.run(
            [sys.executable, "-m", "klamm", *arguments],
            cwd=kafka_jars.ROOT, capture_output=True, text=True, timeout=60, check=False,
        )  # fmt: skip
        assert done.returncode == 1
        assert f"metadata.version {name}; klamm writes 4.0-IV0 to {level_name(METADATA_VERSION_LATEST)}" in done.stderr
