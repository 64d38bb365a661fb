"""Restarts every node once, while two client libraries put load on the cluster."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from compat.chaos.command import cluster_of
from compat.chaos.load import GROUP, OTHER_GROUP, SETTINGS
from compat.chaos.loop import Row, run_rounds
from compat.chaos.rolling_restart.__main__ import run, strict_load
from compat.chaos.rolling_restart.supervised import SupervisedCluster
from compat.harness.cluster import ClusterTarget


@pytest.fixture
def cluster(request: pytest.FixtureRequest) -> Iterator[ClusterTarget]:
    with cluster_of(request.config.getoption("--target")) as made:
        yield made


COMBINED = pytest.mark.only_in_all(
    "the other case tests the command, and test_no_application_hears_of_it tests combined nodes"
)


@pytest.mark.parametrize("controllers", [pytest.param(0, marks=COMBINED), 3])
def test_nor_of_the_command_that_does_it(request: pytest.FixtureRequest, controllers: int) -> None:
    if request.config.getoption("--target") != "klamm":
        pytest.skip("real Kafka has no such command")
    with SupervisedCluster(SETTINGS, controllers) as cluster:
        load = strict_load(cluster, rate=1000)

        def restart(_: int) -> Row:
            load.mark()
            assert cluster.restart()[-1] == f"restarted all {3 + controllers} nodes"
            return {}

        totals = run_rounds(load, restart, 1)
        assert totals["violations"] == []
        assert totals["acknowledged"] == totals["sent"] > 1500
        assert all(load.commits()[group] > 0 for group in (GROUP, OTHER_GROUP))


def test_no_application_hears_of_it(cluster: ClusterTarget) -> None:
    totals = run(strict_load(cluster, rate=1000))
    assert totals["violations"] == []
    assert [row["node"] for row in totals["per_round"]] == [1, 2, 3]
    assert totals["acknowledged"] == totals["sent"] > 1500
    assert totals["commits"][GROUP] > 0
    assert totals["commits"][OTHER_GROUP] > 0
