"""`python -m compat.transaction_kills --rounds 100`: exit status 1 if an input is lost or processed twice."""

from __future__ import annotations

import argparse
import sys

from compat.chaos.command import carry_out
from compat.chaos.transaction_kills.victims import SETTINGS, InTurn, OneBroker, Victims
from compat.chaos.transaction_kills.workload import run
from compat.harness.cluster import ClusterTarget
from compat.harness.kafka_cluster import KafkaCluster
from compat.harness.klamm_cluster import KlammCluster
from compat.harness.targets import KafkaTarget, KlammTarget


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--target", choices=["klamm", "kafka"], default="klamm")
    parser.add_argument("--rounds", type=int, default=20, help="kills")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--nodes", type=int, choices=[1, 3], default=1, help="3: kill coordinators, leaders, clients")
    options = parser.parse_args()
    subject, victims = _subject(options)

    def loop() -> dict[str, object]:
        totals = run(victims, options.rounds, options.seed)
        subject.stop()
        return {"target": options.target, "nodes": options.nodes} | totals

    return carry_out(subject, loop)


def _subject(options: argparse.Namespace) -> tuple[KlammTarget | KafkaTarget | ClusterTarget, Victims]:
    """What is started, and what the rounds kill of it."""
    is_klamm = options.target == "klamm"
    if options.nodes == 1:
        target = KlammTarget() if is_klamm else KafkaTarget()
        return target, OneBroker(target)
    cluster = KlammCluster(3, SETTINGS) if is_klamm else KafkaCluster(3, SETTINGS)
    return cluster, InTurn(cluster, options.seed)


if __name__ == "__main__":
    sys.exit(main())
