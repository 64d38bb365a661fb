"""Partitions a cluster's network under load: `python -m compat.chaos.partitions --target klamm|kafka --rounds 30`.

Needs root. Prints a table of the rounds, recovery times, and JSON totals. If a guarantee is violated or a time limit is
exceeded, it exits with status 1 and keeps the nodes' directories.
"""

from __future__ import annotations

import random
import sys
import time
from collections.abc import Callable, Mapping, Sequence

from compat.chaos.command import cluster_of, parser_with, run_and_report
from compat.chaos.load import SETTINGS
from compat.chaos.loop import Row, distributions, ms_between, run_rounds
from compat.chaos.partitions.metadata_load import MetadataLoad
from compat.chaos.partitions.network import BrokenLink, Network, between, missing
from compat.harness.cluster import ClusterTarget
from compat.harness.cluster_view import active_controller

NODES = (1, 2, 3)
DURATION_S = (3.0, 12.0)
# With Kafka's 30 s a follower that is cut from its leader alone would hold up writes for as long.
PARTITION_SETTINGS: Mapping[str, str] = {**SETTINGS, "replica.lag.time.max.ms": "5000"}

Cut = Callable[[int, Sequence[int]], list[BrokenLink]]
"""One node and the others -> the packets that get lost."""


def _isolated(node: int, others: Sequence[int]) -> list[BrokenLink]:
    return between([node], others) + between(others, [node])


def _mute(node: int, others: Sequence[int]) -> list[BrokenLink]:
    return between([node], others)


def _deaf(node: int, others: Sequence[int]) -> list[BrokenLink]:
    return between(others, [node])


def _without_controllers(node: int, others: Sequence[int]) -> list[BrokenLink]:
    return [lost for lost in between([node], others) if lost.to_controller]


def _two_apart(node: int, others: Sequence[int]) -> list[BrokenLink]:
    return _isolated(node, others[:1])


ISOLATED, LEADER_ALONE = "isolated", "leader alone"
CUTS: Mapping[str, Cut] = {
    ISOLATED: _isolated,
    LEADER_ALONE: _isolated,
    "mute": _mute,
    "deaf": _deaf,
    "without controllers": _without_controllers,
    "two apart": _two_apart,
}
"""Which packets get lost. `leader alone` is the active controller; `without controllers` is another broker."""


def cluster_in(network: Network, target: str) -> ClusterTarget:
    """Three nodes, each in its namespace, not started."""
    return cluster_of(target, PARTITION_SETTINGS, places={node: network.place(node) for node in NODES})


def run(cluster: ClusterTarget, network: Network, rounds: int, seed: int, rate: int, cuts: Sequence[str]) -> Row:
    """Clients reach every node all the time, also one that no other node follows any more."""
    entropy = random.Random(seed)
    load = MetadataLoad(cluster, rate, entropy)

    def cut_off(number: int) -> Row:
        """`writable_ms` counts from the cut, and may include the wait for the healing; the later times from that."""
        cut = entropy.choice(cuts)
        time.sleep(entropy.uniform(0.5, 1.5))
        controller = active_controller(load.addresses())
        node = entropy.choice([one for one in NODES if cut != "without controllers" or one != controller])
        if cut == LEADER_ALONE and controller in NODES:
            node = controller
        network.lose(CUTS[cut](node, [one for one in NODES if one != node]))
        began = time.monotonic()
        load.mark()
        time.sleep(entropy.uniform(*DURATION_S))
        during = load.probes.served_after(began)
        network.heal()
        healed = time.monotonic()
        when = f"round {number} ({cut}), healed"
        writable = load.await_writable(healed, when)
        full = load.await_full_isr(load.addresses(), healed, when)
        return {
            "cut": cut,
            "node": node,
            "was_controller": node == controller,
            "lasted_ms": ms_between(began, healed),
            "writable_ms": ms_between(began, during or writable),
            "writable_healed_ms": ms_between(healed, writable),
            "full_isr_ms": ms_between(healed, full),
        }

    totals = run_rounds(load, cut_off, rounds)
    rows = totals["per_round"]
    times = {f"writable, {cut}": [row["writable_ms"] for row in rows if row["cut"] == cut] for cut in sorted(CUTS)}
    times["writable after the healing"] = [row["writable_healed_ms"] for row in rows]
    times["full ISR after the healing"] = [row["full_isr_ms"] for row in rows]
    return {
        "seed": seed,
        **totals,
        "metadata_operations": sum(row["operations"] for row in rows),
        "metadata_answers": sum(row["answered"] for row in rows),
        "times": distributions(times),
    }


def main() -> int:
    parser = parser_with(__doc__, rounds=30, rate=2000, seed=1, json=None, beside=None)
    parser.add_argument("--cut", action="append", choices=list(CUTS), help="only this one; may be repeated")
    options = parser.parse_args()
    if lacking := missing():
        print(f"no partitions here: {'; '.join(lacking)}", file=sys.stderr)
        return 2
    with Network(NODES) as network:
        cluster, cuts = cluster_in(network, options.target), options.cut or list(CUTS)
        return run_and_report(
            cluster, lambda: run(cluster, network, options.rounds, options.seed, options.rate, cuts), options
        )


if __name__ == "__main__":
    sys.exit(main())
