"""Times the controls that pause and isolate a leader, and measures their cost for a cluster that does not use them."""

from __future__ import annotations

import argparse
import time
from collections import defaultdict
from contextlib import ExitStack, closing
from statistics import median
from typing import Any, Final
from unittest import mock

from confluent_kafka import Consumer, Producer, TopicPartition

from klamm.control.declarations import NodeAction
from klamm.control.node_context import NodeContext
from klamm.runtime.runtime import Runtime
from klamm.testing import Cluster

_UNDO: Final[dict[NodeAction, NodeAction]] = {"pause": "resume", "isolate": "rejoin"}
_RECORDS_PER_ROUND: Final = 100


def _controller_id(context: NodeContext) -> int:
    return context.broker.metadata.controller_id


def _loop_cpu_s(context: NodeContext) -> float:
    return time.thread_time()


def _in_node(cluster: Cluster, function: Any) -> Any:
    host: Any = cluster._running()
    return host.run_in_node(function)


def _time_controls(rounds: int) -> None:
    times_s = defaultdict(list)
    with Cluster(brokers=3, topics=["orders:1:3"]) as cluster:
        for _ in range(rounds):
            for do, undo in _UNDO.items():
                for is_controller in (False, True):
                    controller_id = _in_node(cluster, _controller_id)
                    node_id = next(each for each in cluster.nodes if (each == controller_id) == is_controller)
                    cluster.move("orders", to=node_id)
                    subject = "a leader that is the active controller" if is_controller else "a leader"
                    for action in (do, undo):
                        began_s = time.perf_counter()
                        cluster.node(node_id, action)
                        times_s[f"`{action}` of {subject}"].append(time.perf_counter() - began_s)
    print("| Control | Median | Longest |\n| --- | ---: | ---: |")
    for name, own in times_s.items():
        print(f"| {name} | {1000 * median(own):.0f} ms | {1000 * max(own):.0f} ms |")


def _runtime_without_pause(*arguments: Any, can_pause: bool) -> Runtime:
    return Runtime(*arguments)


def _round_trips_cpu_s(cluster: Cluster, producer: Producer, consumer: Consumer) -> float:
    """Return the CPU time of the cluster's event loop for records that are produced and consumed one at a time."""
    began_s: float = _in_node(cluster, _loop_cpu_s)
    for _ in range(_RECORDS_PER_ROUND):
        producer.produce("orders", b"tea")
        assert consumer.poll(30) is not None
    ended_s: float = _in_node(cluster, _loop_cpu_s)
    return ended_s - began_s


def _measure_cost(rounds: int) -> None:
    with ExitStack() as stack:
        clusters = [stack.enter_context(Cluster(brokers=3, topics=["orders:1:3"]))]
        with mock.patch("klamm.server.node.Runtime", _runtime_without_pause):
            clusters.append(stack.enter_context(Cluster(brokers=3, topics=["orders:1:3"])))
        sides = []
        for cluster in clusters:
            consumer = stack.enter_context(closing(Consumer({**cluster.client_config, "group.id": "unused"})))
            consumer.assign([TopicPartition("orders", 0, 0)])
            sides.append((cluster, Producer({**cluster.client_config, "linger.ms": 0, "log_level": 0}), consumer))
        usual, without_pause = sides
        ratios = [_round_trips_cpu_s(*usual) / _round_trips_cpu_s(*without_pause) for _ in range(rounds)]
    print(f"\nA cluster that can pause needs {median(ratios):.2f} times the CPU time of one that cannot.")


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m compat.bench.failing_nodes", description=__doc__)
    parser.add_argument("--rounds", type=int, default=10, help="how often to time each control (default: 10)")
    rounds = parser.parse_args().rounds
    _time_controls(rounds)
    _measure_cost(6 * rounds)


if __name__ == "__main__":
    main()
