"""Kills brokers and clients during transactions: `python -m compat.chaos.transaction_kills --rounds 100`.

Exits with status 1 if an input is lost or processed twice.
"""

from __future__ import annotations

import random
import sys
import tempfile
import time
from collections.abc import Callable, Mapping
from pathlib import Path

from compat.chaos import load
from compat.chaos.command import broker_of, cluster_of, parser_with, run_and_report
from compat.chaos.loop import Broker, Fault, Row, kills, run_rounds
from compat.chaos.transaction_kills.workload import OUTPUT, TransactionLoad
from compat.harness.cluster import ClusterTarget
from compat.harness.connection import run_operation
from klamm.client.routing import find_topic
from klamm.coordinators.runtime.partitioner import partition_for

SETTINGS: Mapping[str, str] = {**load.SETTINGS, "transaction.state.log.num.partitions": "5"}
_AFTER_S = (0.0, 0.1)
_AWAY_S = (0.1, 3.0)


def run_on_broker(broker: Broker, rounds: int, seed: int, replicas: int = 1) -> Row:
    """Kill the broker in each round; it may stand for another node each time."""
    return _run(broker.bootstrap, replicas, rounds, lambda workload: kills(broker, workload, seed, _AFTER_S))


def run_on_cluster(cluster: ClusterTarget, rounds: int, seed: int) -> Row:
    """Kill in turn the coordinator of a member's transactions, the leader of an output partition, and a member."""
    entropy = random.Random(seed)

    def restart_leader(topic: str, choose: Callable[[int], int]) -> int:
        leaders = run_operation(cluster.bootstrap, find_topic(topic)).leaders
        leader = leaders[choose(len(leaders))]
        node_id = leader if leader in cluster.nodes else entropy.choice(list(cluster.nodes))
        cluster.kill(node_id)
        time.sleep(entropy.uniform(*_AWAY_S))
        cluster.start([node_id])
        return node_id

    def kill(workload: TransactionLoad, number: int) -> str:
        time.sleep(entropy.uniform(*_AFTER_S))
        member = entropy.choice(workload.members)
        if number % 3 == 1:
            node_id = restart_leader("__transaction_state", lambda count: partition_for(member.name, count))
            return f"coordinator of {member.name}, node {node_id}"
        if number % 3 == 2:
            return f"leader, node {restart_leader(OUTPUT, entropy.randrange)}"
        member.restart()
        return member.name

    return _run(cluster.bootstrap, 3, rounds, lambda workload: lambda number: {"killed": kill(workload, number)})


def _run(bootstrap: str, replicas: int, rounds: int, fault_for: Callable[[TransactionLoad], Fault]) -> Row:
    with tempfile.TemporaryDirectory(prefix="compat-transactions-") as folder:
        workload = TransactionLoad(bootstrap, replicas, Path(folder))
        return run_rounds(workload, fault_for(workload), rounds, table=sys.stderr)


def main() -> int:
    parser = parser_with(__doc__, rounds=20, seed=1)
    parser.add_argument("--nodes", type=int, choices=[1, 3], default=1, help="3: kill coordinators, leaders, clients")
    options = parser.parse_args()
    if options.nodes == 1:
        broker = broker_of(options.target)
        return run_and_report(
            broker, lambda: {"nodes": 1} | run_on_broker(broker, options.rounds, options.seed), options
        )
    cluster = cluster_of(options.target, SETTINGS)
    return run_and_report(
        cluster, lambda: {"nodes": 3} | run_on_cluster(cluster, options.rounds, options.seed), options
    )


if __name__ == "__main__":
    sys.exit(main())
