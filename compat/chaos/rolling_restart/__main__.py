"""Restarts cluster nodes one by one under load.

    python -m compat.chaos.rolling_restart --target klamm|kafka --times 2

Prints a table of the restarts and JSON totals. Exits with status 1 if an application gets an error, a guarantee is
violated or a time limit is exceeded.
"""

from __future__ import annotations

import sys
import time
from functools import partial

from confluent_kafka import KafkaError, KafkaException

from compat.chaos.command import cluster_of, parser_with, run_and_report
from compat.chaos.load import GROUP, OTHER_GROUP, ClusterLoad
from compat.chaos.loop import Row, ms_between, run_rounds
from compat.chaos.workers import KafkaPythonGroup, LibrdkafkaGroup
from compat.harness.cluster import ClusterTarget
from compat.harness.counts import at_least_one

# librdkafka leaves these errors of a commit to its user, on real Kafka too: the coordinator has moved, and loads.
_TO_BE_COMMITTED_AGAIN = (KafkaError.NOT_COORDINATOR, KafkaError.COORDINATOR_LOAD_IN_PROGRESS)


class _LibrdkafkaReader(LibrdkafkaGroup):
    def on_error(self, error: object) -> None:
        if not isinstance(error, KafkaException) or error.args[0].code() not in _TO_BE_COMMITTED_AGAIN:
            self.ledger.violate(f"{self.name}: {error!r}")


class _KafkaPythonReader(KafkaPythonGroup):
    def on_error(self, error: object) -> None:
        self.ledger.violate(f"{self.name}: {error!r}")


def strict_load(cluster: ClusterTarget, rate: int) -> ClusterLoad:
    """The usual load with a group of each library, for which an error is a violation."""
    groups = partial(_LibrdkafkaReader, group=GROUP), partial(_KafkaPythonReader, group=OTHER_GROUP)
    return ClusterLoad(cluster, rate, groups)


def run(load: ClusterLoad, times: int = 1) -> Row:
    cluster = load.cluster

    def restart(number: int) -> Row:
        """`pause_ms` is the longest time without a successful write, from SIGTERM until all replicas are in sync."""
        node = cluster.brokers[(number - 1) % len(cluster.brokers)]
        began = time.monotonic()
        load.mark()
        cluster.stop([node.node_id])
        ended = time.monotonic()
        cluster.start([node.node_id])
        started = time.monotonic()
        full = load.await_full_isr(load.addresses(), started, f"restart of {node.name}")
        pause_s = load.probes.longest_pause_s(began, full)  # before the probes forget it
        load.await_writable(full, f"restart of {node.name}")
        return {
            "node": node.node_id,
            "stop_ms": ms_between(began, ended),
            "start_ms": ms_between(ended, started),
            "full_isr_ms": ms_between(started, full),
            "pause_ms": round(pause_s * 1000),
        }

    return run_rounds(load, restart, times * len(cluster.brokers)) | {"commits": load.commits()}


def main() -> int:
    parser = parser_with(__doc__, rate=2000, controllers=0)
    parser.add_argument("--times", type=at_least_one, default=1, help="how often each broker is restarted")
    options = parser.parse_args()
    cluster = cluster_of(options.target, controllers=options.controllers)
    return run_and_report(cluster, lambda: run(strict_load(cluster, options.rate), options.times), options)


if __name__ == "__main__":
    sys.exit(main())
