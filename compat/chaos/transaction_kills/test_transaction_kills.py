"""Runs a few rounds of kills during transactions, and tests that the checks detect lost, duplicated and partial
transactions.
"""

from __future__ import annotations

import pytest

from compat.chaos.transaction_kills.__main__ import SETTINGS, run_on_broker, run_on_cluster
from compat.chaos.transaction_kills.workload import violations
from compat.harness.klamm_cluster import KlammCluster
from compat.harness.targets import Target


@pytest.mark.parametrize(
    ("values", "complaint"),
    [
        (["0|a|2", "1|a|2", "2|b|1"], ""),
        (["0|a|1", "2|b|1"], "input 1 is missing"),
        (["0|a|2", "1|a|2", "2|b|1", "2|c|1"], "input 2 is there 2 times"),
        (["0|a|2", "1|b|1", "2|c|1"], "1 of 2 records of transaction a"),
    ],
)
def test_what_is_wrong(values: list[str], complaint: str) -> None:
    assert "; ".join(violations(values, 3)) == complaint


@pytest.mark.only_in_all("the same clients and checks run while the nodes of a cluster are killed")
def test_two_kills(fresh_target: Target) -> None:
    totals = run_on_broker(fresh_target, 2, seed=1)
    assert totals["violations"] == [] and totals["committed"] >= 6


def test_a_coordinator_a_leader_and_a_client_are_killed() -> None:
    with KlammCluster(3, SETTINGS) as cluster:
        totals = run_on_cluster(cluster, 3, seed=1)
    assert totals["violations"] == [] and totals["committed"] >= 8
