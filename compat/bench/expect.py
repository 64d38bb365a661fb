"""`python -m compat.bench.expect` compares a test that uses `expect` with the same test with `records(count=1)`.

The application commits each order at once. The two forms take turns, and a figure is the median of their tests.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import closing
from statistics import median
from typing import Any, Final

from confluent_kafka import Consumer, Producer

from klamm.testing import Cluster

_TURNS: Final = 30


def _billing(config: dict[str, Any]) -> None:
    own = {"group.id": "billing", "auto.offset.reset": "earliest", "fetch.wait.max.ms": 10, "log_level": 0}
    with closing(Consumer(config | own)) as consumer, Producer(config | {"linger.ms": 0}) as producer:
        consumer.subscribe(["orders"])
        while True:
            for order in consumer.consume(1, timeout=0.01):
                producer.produce("invoices", '{"cents": 700}', key=order.key())
                producer.flush()
                consumer.commit(message=order, asynchronous=False)


def _expect(cluster: Cluster) -> None:
    cluster.expect("invoices", [{"key": "ann", "value": {"cents": 700}}])
    cluster.expect("orders-dlq", [])


def _records(cluster: Cluster) -> None:
    cluster.records("invoices", count=1, decode="json")


def _cost_s(check: Callable[[Cluster], None]) -> tuple[float, float]:
    wall_s, cpu_s = time.perf_counter(), time.process_time()
    with Cluster(topics=["orders"]) as cluster:
        cluster.produce("orders", {"id": 7, "cups": 2}, key="ann")
        with cluster.run(_billing, cluster.client_config):
            check(cluster)
    return time.perf_counter() - wall_s, time.process_time() - cpu_s


def main() -> None:
    turns = [(_cost_s(_expect), _cost_s(_records)) for _ in range(_TURNS)]
    for index, name in enumerate(["wall time", "CPU time"]):
        own_s, other_s = median(own[index] for own, _ in turns), median(other[index] for _, other in turns)
        print(f"{name}: {1000 * own_s:.1f} ms with expect, {1000 * other_s:.1f} ms with records")


if __name__ == "__main__":
    main()
