"""`python -m compat.bench.small_test OTHER_PYTHON` compares the cost of a small test with another klamm's.

The test starts a cluster, writes a record, consumes it, waits for the group's lag, and checks that there is no dead
letter. OTHER_PYTHON is the interpreter of an environment with the other klamm and confluent-kafka. The sides take
turns, each in new processes. A figure is the median of the processes' mean test, without each process's first test.
"""

from __future__ import annotations

import json
import subprocess
import sys
from statistics import median
from typing import Final

_TURNS: Final = 9
_PROGRAM: Final = """
import json, time
from confluent_kafka import Consumer
from klamm.testing import Cluster

def test():
    with Cluster(topics=["orders", "orders-dlq"]) as cluster:
        cluster.produce("orders", "tea")
        own = {"group.id": "billing", "auto.offset.reset": "earliest", "fetch.wait.max.ms": 10, "log_level": 0}
        consumer = Consumer(cluster.client_config | own)
        consumer.subscribe(["orders"])
        consumer.commit(consumer.poll(30), asynchronous=False)
        cluster.wait(group="billing", lag=0)
        cluster.wait(topic="orders-dlq", max_records=0)
        consumer.close()

def cost(count):
    wall_s, cpu_s = time.perf_counter(), time.process_time()
    for _ in range(count):
        test()
    return [(time.perf_counter() - wall_s) / count, (time.process_time() - cpu_s) / count]

print(json.dumps([*cost(1), *cost(30)]))
"""
_FIGURES: Final = ("first test, wall time", "first test, CPU time", "later tests, wall time", "later tests, CPU time")


def _costs_s(python: str) -> list[float]:
    # With -I, the other side does not import the klamm in the working directory.
    costs: list[float] = json.loads(subprocess.check_output([python, "-I", "-c", _PROGRAM]))
    return costs


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    turns = [(_costs_s(sys.executable), _costs_s(sys.argv[1])) for _ in range(_TURNS)]
    for index, name in enumerate(_FIGURES):
        own_s, other_s = median(own[index] for own, _ in turns), median(other[index] for _, other in turns)
        print(f"{name}: {1000 * own_s:.1f} ms against {1000 * other_s:.1f} ms; ratio {own_s / other_s:.3f}")


if __name__ == "__main__":
    main()
