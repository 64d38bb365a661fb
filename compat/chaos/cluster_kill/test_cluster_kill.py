"""Runs a few rounds of killing cluster nodes, and tests that the checks detect violations, even on a single replica."""

from __future__ import annotations

import atexit
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, cast

import pytest

from compat.chaos.cluster_kill.__main__ import KILL, PAUSE, run
from compat.chaos.command import cluster_of
from compat.chaos.forgetting import LossyLoad
from compat.chaos.load import ClusterLoad
from compat.chaos.loop import spread
from compat.chaos.read_back import replica_differences
from compat.chaos.recovery_ledger import RecoveryLedger
from compat.harness.cluster import ClusterTarget
from compat.harness.cluster_view import Partition, View
from compat.history.anomalies import Kind
from klamm.kproto.record_encoding import Record
from klamm.kproto.records import build_batch


def batch(offset: int, value: bytes, epoch: int = 0) -> bytes:
    return build_batch([Record(offset, 1, None, value)], partition_leader_epoch=epoch)


class _Files:
    """The directories of three brokers, which never ran."""

    def __init__(self, directory: Path) -> None:
        self.brokers = [_Broker(number, directory / str(number)) for number in (1, 2, 3)]


class _Broker:
    def __init__(self, node_id: int, directory: Path) -> None:
        self.node_id = node_id
        self.log_dirs = [directory]
        self.partition = directory / "t-0"
        self.partition.mkdir(parents=True)

    def write(self, *batches: bytes) -> None:
        (self.partition / "00000000000000000000.log").write_bytes(b"".join(batches))


@pytest.fixture
def files(tmp_path: Path) -> _Files:
    made = _Files(tmp_path)
    for broker in made.brokers:
        broker.write(batch(0, b"a"), batch(1, b"b"), batch(2, b"c", 1))
    return made


def differences(files: _Files) -> list[str]:
    return replica_differences(cast(ClusterTarget, files), "t")


def test_replicas_that_are_alike(files: _Files) -> None:
    assert differences(files) == []
    # The same batches, rolled elsewhere.
    files.brokers[0].write(batch(0, b"a"))
    (files.brokers[0].partition / "00000000000000000001.log").write_bytes(batch(1, b"b") + batch(2, b"c", 1))
    assert differences(files) == []


@pytest.mark.parametrize(
    "log",
    [
        [batch(0, b"a"), batch(1, b"b")],
        [batch(0, b"a"), batch(1, b"X"), batch(2, b"c", 1)],
        [batch(0, b"a"), batch(1, b"b"), batch(2, b"c", 0)],
        [batch(0, b"a"), batch(1, b"b"), batch(2, b"c", 1)[:-1] + b"?"],
    ],
    ids=["short", "other value", "other epoch", "damaged"],
)
def test_a_replica_that_differs_is_differences(files: _Files, log: list[bytes]) -> None:
    files.brokers[2].write(*log)
    (only,) = differences(files) or [""]
    assert only.startswith("t-0")
    assert "node 3" in only


def test_how_long_producers_could_not_go_on(monkeypatch: pytest.MonkeyPatch) -> None:
    now = [100.0]
    monkeypatch.setattr(time, "monotonic", lambda: now[0])
    ledger = RecoveryLedger(2)
    assert [ledger.send("p") for _ in range(3)] == [0, 1, 2]
    ledger.mark()
    now[0] = 101.0
    ledger.acknowledge("p", 2, 0, 0)  # sent before the mark
    assert ledger.went_on_ms() == {"p": None}
    assert [ledger.send("p") for _ in range(2)] == [3, 4]
    ledger.acknowledge("p", 3, 0, 1)
    assert ledger.went_on_ms() == {"p": None}
    now[0] = 102.5
    ledger.acknowledge("p", 4, 1, 0)
    now[0] = 109.0
    assert ledger.went_on_ms() == {"p": 2500}


def test_a_cluster_is_whole_only_with_all_nodes_leaders_and_replicas() -> None:
    addresses = {1: "a", 2: "b"}
    assert View(addresses, [Partition("t", 0, 1, (1, 2), (2, 1))]).is_whole([1, 2])
    assert not View(addresses, [Partition("t", 0, 1, (1, 2), (1,))]).is_whole([1, 2])
    assert not View(addresses, [Partition("t", 0, -1, (1, 2), (1, 2))]).is_whole([1, 2])
    assert not View(addresses, []).is_whole([1, 2, 3])


def test_distributions() -> None:
    assert spread([5, 1, 4, 2, 3]) == {"count": 5, "min": 1, "p50": 3, "p90": 5, "max": 5}


@pytest.fixture
def cluster(request: pytest.FixtureRequest) -> Iterator[ClusterTarget]:
    with cluster_of(request.config.getoption("--target")) as made:
        yield made


def test_three_faults(cluster: ClusterTarget) -> None:
    totals = run(ClusterLoad(cluster, rate=1000), 3, seed=3)
    assert totals["violations"] == []
    assert {row["fault"] for row in totals["per_round"]} == {KILL, PAUSE}
    assert totals["acknowledged"] == totals["sent"] > 1500
    assert totals["times"]["writable after SIGKILL"]["count"] + totals["times"]["writable after SIGSTOP"]["count"] == 3


class _Load(LossyLoad, ClusterLoad):
    pass


def test_what_all_replicas_have_forgotten_is_found(cluster: ClusterTarget) -> None:
    """All nodes die with the node that is killed, and all come back without the newest records of one partition."""
    load = _Load(cluster, rate=1000)
    forgetful: Any = cluster.nodes

    def kill_all() -> None:
        for node in cluster.nodes.values():
            type(node).kill(node)
        load.forget(node.log_dirs[0] for node in cluster.brokers)

    for node in forgetful.values():
        node.kill = kill_all
        node.start = cluster.start
    try:
        totals = run(load, 1, seed=1, faults=(KILL,))
    finally:
        for node in forgetful.values():
            del node.kill, node.start
        atexit.unregister(kill_all)
        load.abandon()  # or its clients would use CPU time during all later tests
    assert totals["per_round"][0]["read"] > 0
    assert load.ledger.anomaly_counts[Kind.LOST_WRITE]
