"""Tests that klamm brokers can join clusters of each Kafka 4 release and vice versa, at that release's feature levels.

Afterwards the other implementation takes over the data directory. A broker that is too old for the cluster is rejected.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest

from compat.clusters.feature_levels.at_release import KafkaAt, KlammAt
from compat.clusters.feature_levels.two_nodes import (
    FIRST,
    SECOND,
    SETTINGS,
    First,
    Pair,
    Record,
    kafka_broker,
    klamm_broker,
    launched,
    produce,
    read,
)
from compat.harness.cluster import NodeTarget
from compat.harness.releases import RELEASES, ReleaseTarget
from compat.harness.waiting import wait_until
from compat.storage.directory import SharedDirectory
from klamm.metadata.features import default_levels, metadata_version_of

pytestmark = [pytest.mark.not_in_ci("starts real Kafka"), pytest.mark.needs("java", "mvn")]

_RELEASES = ("4.0", "4.1", "4.2", "4.3", "4.4")
_AT_ONCE = 3
_TIMEOUT_S = 90.0

Clusters = Mapping[str, Future[None]]


def _kafka_joins(release: str, directory: Path) -> None:
    first = KlammAt(release, SETTINGS)
    second = kafka_broker(first, release, directory)
    with launched(first, second):
        produced = _share_a_topic(first, second, release)
        if release == _RELEASES[0]:
            _replace("kafka", release, first, second, produced)


def _klamm_joins(release: str, directory: Path) -> None:
    first = ReleaseTarget(RELEASES[release], SETTINGS)
    second = klamm_broker(first, directory)
    with launched(first, second):
        produced = _share_a_topic(first, second, release)
        _replace("klamm", release, first, second, produced)


def _share_a_topic(first: First, second: NodeTarget, release: str) -> list[Record]:
    """Both nodes lead and follow. Returns the records of the topic."""
    second.await_ready()
    pair = Pair(first, second)
    try:
        pair.create_topic()
        produced = produce(pair.bootstrap, "first")
        pair.swap_leaders()
        produced += produce(pair.bootstrap, "second")
        assert sorted(read(pair.bootstrap)) == sorted(produced)
        assert pair.features(FIRST) == pair.features(SECOND)
        assert default_levels(metadata_version_of(release)).items() <= pair.features(FIRST).items()
    finally:
        pair.close()
    return produced


def _replace(kind: str, release: str, first: First, second: NodeTarget, produced: list[Record]) -> None:
    """Stop the cluster, and have the other kind go on with the directory of its first node."""
    second.stop()
    first.stop()
    place = SharedDirectory(first.directory, (first.port, first.controller_port))
    place.jars = RELEASES[release].jars
    successor = place.start(kind)
    try:
        produced = produced + produce(successor.bootstrap, "third")
        assert sorted(read(successor.bootstrap)) == sorted(produced)
        successor.stop()
    finally:
        successor.kill()


def _kafka_is_refused(directory: Path) -> None:
    first = KlammAt("4.4", SETTINGS)
    second = kafka_broker(first, "4.3", directory)
    second.set({"initial.broker.registration.timeout.ms": "2000"})
    with launched(first, second):
        wait_until(lambda: second.has_died, second.log_tail, timeout_s=_TIMEOUT_S)
        second.kill()
        assert "the controller returned error UNSUPPORTED_VERSION" in second.log_file.read_text()
        # Which of the features comes first is left open.
        reason = r"refused to register broker 2: .* does not support finalized version \d+ of (metadata|share)\.version"
        assert re.search(reason, first.log_file.read_text())


def _klamm_is_refused(directory: Path) -> None:
    first = KafkaAt("4.5-IV0", {**SETTINGS, "unstable.feature.versions.enable": "true"})
    second = klamm_broker(first, directory)
    with launched(first, second):
        wait_until(lambda: second.has_died, second.log_tail, timeout_s=_TIMEOUT_S)
        second.kill()
        last = second.log_file.read_text().splitlines()[-1]
        assert last.startswith("klamm: ") and "the cluster is at metadata.version 34; klamm reads" in last


_SCENARIOS: Mapping[str, Callable[[Path], None]] = {
    **{f"a {release} broker joins klamm": partial(_kafka_joins, release) for release in _RELEASES},
    **{f"klamm joins a {release} node": partial(_klamm_joins, release) for release in _RELEASES},
    "klamm refuses an older broker": _kafka_is_refused,
    "klamm is older than the cluster": _klamm_is_refused,
}


@pytest.fixture(scope="module")
def clusters(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Clusters]:
    """The clusters of all selected tests, some at a time: most of the time passes in the starts of JVMs."""
    chosen = [item.name for item in request.session.items if item.path == request.path]
    with ThreadPoolExecutor(_AT_ONCE) as pool:
        yield {
            name: pool.submit(run, tmp_path_factory.mktemp("second"))
            for name, run in _SCENARIOS.items()
            if any(f"[{name}]" in test for test in chosen)
        }


@pytest.mark.parametrize("scenario", _SCENARIOS)
def test_mixed_cluster(scenario: str, clusters: Clusters) -> None:
    clusters[scenario].result()
