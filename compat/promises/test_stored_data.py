"""Tests that klamm runs on the data directories of earlier Kafka and klamm releases."""

from __future__ import annotations

import json
import sys
import tarfile
from pathlib import Path

import pytest

from compat.bench.histories import HISTORIES
from compat.harness.waiting import wait_until
from compat.promises import RELEASES
from compat.storage.builder import GROUPS, Builder
from compat.storage.directory import SharedDirectory
from compat.storage.reading import differences, read_all
from compat.storage.shared_directory import recorded_cluster, recorded_history
from compat.storage.shared_directory.recorded import RECORDED, lasting, unpack
from compat.storage.shared_directory.recorded_state import STATES, read, running


def _names(folder: Path) -> list[str]:
    return sorted(file.name.partition(".tar")[0] for file in folder.glob("*.tar.xz"))


@pytest.mark.parametrize(
    ("folder", "first"),
    [
        (RECORDED, "aa29901"),
        (STATES, "c932d5b"),
        (recorded_cluster.CLUSTERS, "74bb4128"),
        (recorded_history.HISTORIES, "9b5eb930"),
    ],
    ids=["partitions", "state", "cluster", "history"],
)
def test_every_release_that_could_store_it_has_a_recording(folder: Path, first: str) -> None:
    assert set(_names(folder)) >= {f"klamm-{commit}" for commit in RELEASES[: RELEASES.index(first) + 1]}


ONLY_READ = [f"klamm-{commit}" for commit in RELEASES[1:-1] if commit != "2579f704"]
"""`.ci/run` reads these, and writes to the others: Kafka's, the oldest, the newest, and the first with partitions that
have no segment.
"""
READ_ALONE = pytest.mark.only_in_all("test_recorded_directory_is_read reads it, and the other cases test writing")


@pytest.mark.parametrize("name", ONLY_READ)
def test_recorded_directory_is_read(name: str, tmp_path: Path) -> None:
    place = SharedDirectory(tmp_path)
    recorded = unpack(name, place)
    assert len(recorded) > 1000
    broker = place.start("klamm", **{"log.cleaner.enable": "false"})
    try:
        assert differences(recorded, lasting(read_all(place.bootstrap, GROUPS))) == []
        broker.stop()
    finally:
        broker.kill()


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=[READ_ALONE] if name in ONLY_READ else []) for name in _names(RECORDED)]
)
def test_recorded_directory(name: str, tmp_path: Path) -> None:
    place = SharedDirectory(tmp_path)
    recorded = unpack(name, place)
    assert len(recorded) > 1000
    # Once a recording is a week old, the first write rolls its segments, and compaction would change the offsets topic.
    broker = place.start("klamm", **{"log.cleaner.enable": "false"})
    try:
        assert differences(recorded, lasting(read_all(place.bootstrap, GROUPS))) == []
        Builder(place, seed=6).fill()
        grown = read_all(place.bootstrap, GROUPS)
        assert len(grown) > len(recorded)
        broker.restart(kill=True)
        assert differences(grown, read_all(place.bootstrap, GROUPS)) == []
        broker.stop()
    finally:
        broker.kill()


@pytest.mark.parametrize("name", _names(STATES))
def test_recorded_state(name: str, tmp_path: Path) -> None:
    place = SharedDirectory(tmp_path)
    recorded = unpack(f"state/{name}", place)
    assert all(recorded.values())
    for _ in range(2):
        with running(place) as broker:
            # Coordinators load their partitions after the start.
            wait_until(
                lambda: not differences(recorded, read(broker)), lambda: "\n".join(differences(recorded, read(broker)))
            )


@pytest.mark.parametrize("name", _names(recorded_history.HISTORIES))
def test_recorded_history(name: str, tmp_path: Path) -> None:
    place = SharedDirectory(tmp_path)
    recorded = unpack(f"history/{name}", place)
    assert recorded_history.missing_preparations(place.data_dir) == []
    broker = recorded_history.start(place)
    try:
        assert differences(recorded, recorded_history.read(place.bootstrap)) == []
        HISTORIES["shares"].use(place.bootstrap)
        broker.stop()
    finally:
        broker.kill()


@pytest.mark.parametrize("name", _names(recorded_cluster.CLUSTERS))
def test_recorded_cluster(name: str, tmp_path: Path) -> None:
    with tarfile.open(recorded_cluster.CLUSTERS / f"{name}.tar.xz") as archive:
        archive.extractall(tmp_path, filter="data")
    recorded = json.loads((tmp_path / recorded_cluster.READING).read_text())
    assert all(recorded.values())
    with recorded_cluster.running([sys.executable, "-m", "klamm"], tmp_path) as cluster:
        assert cluster.read() == recorded
        cluster.produce(1)
