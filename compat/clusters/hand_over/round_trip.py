"""Hands a klamm cluster over to Kafka and back under load, restarts the remaining nodes, and compares the data."""

from __future__ import annotations

import os
import random
import signal
import time
from collections.abc import Collection
from contextlib import ExitStack
from pathlib import Path
from typing import Any, NamedTuple

from compat.chaos.loop import Row
from compat.chaos.read_back import ReadBack
from compat.chaos.workers import LibrdkafkaProducer
from compat.clusters.hand_over import existing_data, java_load, workers
from compat.clusters.hand_over.client_impact import ClientImpact
from compat.clusters.hand_over.command import HandOver
from compat.clusters.hand_over.nodes import PATIENCE_S, FirstNodes, NewNodes, Side
from compat.harness.cluster_view import view
from compat.harness.connection import create_topic, run_operation
from compat.harness.waiting import wait_until
from klamm.client import groups, topics
from klamm.client.cluster import describe_cluster
from klamm.handover.options import KAFKA, KLAMM

_LEDGER, _PARTITIONS = "ledger", 6
_KAFKA_NODES = 3
_LATE_TOPICS = 4
"""At most, from the begin of each step on."""
_INTERNAL = ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")


class Plan(NamedTuple):
    nodes: int = 1
    megabytes: int = 20
    partitions: int = 20
    rate: int = 500
    victims: Collection[str] = ()
    throttle: str | None = None
    seed: int = 1
    is_loss_injected: bool = False


class RoundTrip:
    def __init__(self, plan: Plan, folder: Path) -> None:
        self._plan, self._folder, self._draw = plan, folder, random.Random(plan.seed)
        # Kafka's 50 for a large cluster. They would be most of the work of a small one.
        internal = {f"{name}.num.partitions": str(max(3, min(50, plan.partitions // 10))) for name in _INTERNAL}
        self._first = FirstNodes(plan.nodes, folder / "first", existing_data.SETTINGS | internal)
        self._kafka = NewNodes(KAFKA, _KAFKA_NODES, folder / "to-kafka")
        self._last = NewNodes(KLAMM, plan.nodes, folder / "to-klamm")
        self._bootstrap = ",".join(side.bootstrap for side in (self._first, self._kafka, self._last))
        self._experience = ClientImpact()
        self._ledger = workers.TimedLedger(_PARTITIONS, self._experience)
        self._violations = self._ledger.violations

    def run(self) -> Row:
        """The figures, and `violations`: the promises that were broken."""
        with ExitStack() as stack:
            for side in (self._first, self._kafka, self._last):
                stack.callback(side.stop, signal.SIGKILL)
            self._begin(stack)
            totals = {"to_kafka": self._leg(self._first, self._kafka)}
            if not self._violations:
                totals["to_klamm"] = self._leg(self._kafka, self._last)
            return totals | self._finish() | {"violations": self._violations}

    def _begin(self, stack: ExitStack) -> None:
        plan, bootstrap, ledger = self._plan, self._bootstrap, self._ledger
        self._first.start()
        self._kafka.cluster_id = self._last.cluster_id = run_operation(bootstrap, describe_cluster()).cluster_id
        self._stock = existing_data.ExistingData(bootstrap, plan.megabytes, plan.partitions, self._violations)
        create_topic(bootstrap, _LEDGER, _PARTITIONS)
        self._java = java_load.JavaLoad(bootstrap, self._folder, self._experience, self._violations)
        stack.callback(self._java.close)
        self._changes, self._schemas = workers.Changes(ledger, bootstrap), workers.Schemas(ledger)
        self._schemas.urls = self._first.registries
        # Unlike in the loops of kills, the group has to find a cluster of which it knows no node.
        group = workers.Group(ledger, bootstrap, _LEDGER, workers.GROUP, {"metadata.recovery.strategy": "rebootstrap"})
        self._workers = [LibrdkafkaProducer(ledger, bootstrap, _LEDGER, plan.rate), group, self._changes, self._schemas]
        for worker in self._workers:
            worker.start()
            stack.callback(worker.ask_to_stop)
        clients = java_load.CLIENTS | {workers.PRODUCER, workers.GROUP, workers.REGISTRY}
        wait_until(
            lambda: clients <= self._experience.clients(),
            lambda: f"the clients {clients - self._experience.clients()}; {self._violations}",
            timeout_s=PATIENCE_S,
        )

    def _leg(self, old: Side, new: NewNodes) -> Row:
        def on_event(event: dict[str, Any]) -> None:
            step = event["step"]
            if step not in steps:
                steps.add(step)
                self._changes.topics_left = _LATE_TOPICS
            if step in ("replicas", "controllers"):
                self._schemas.urls = registries
            elif step == "leave":
                self._schemas.urls = new.registries

        plan, registries = self._plan, old.registries or new.registries
        steps: set[str] = set()
        self._java.open_transactions(new.engine)
        self._await_clients()
        self._experience.take()
        topics_before = len(self._changes.created)
        options = ["--old-config", str(self._first.config)]
        options += ["--override", "log.initial.task.delay.ms=1000"]
        # Kafka 4.4.0 writes no marker to a partition without a leader, so with one replica a transaction can hang.
        options += ["--replication-factor", str(new.count)]
        options += [] if plan.throttle is None else ["--throttle", plan.throttle]
        row = HandOver(old, new, options, plan.victims, self._draw, on_event).run()
        row["load_average"] = round(os.getloadavg()[0], 1)
        self._changes.topics_left = 0
        wait_until(lambda: not old.is_running(), "the end of the old nodes", timeout_s=PATIENCE_S)
        self._await_clients()
        row |= self._experience.take() | {"topics_created": len(self._changes.created) - topics_before}
        _report(f"to {new.engine}: {row}")
        self._java.end_transactions(new.engine)
        if plan.is_loss_injected:
            run_operation(
                new.bootstrap, topics.delete_records({(name, 0): 2 for name in ("bulk-0", "orders", _LEDGER)})
            )
        self._check(new, f"after the hand-over to {new.engine}")
        if self._violations:
            return row
        self._schemas.urls = ()
        new.stop()
        new.revive()
        new.await_brokers()
        self._await_clients()
        self._schemas.urls = new.registries
        self._check(new, f"after the restart of {new.engine}")
        return row

    def _await_clients(self) -> None:
        """Until each has made progress on all its partitions."""
        now, stalled = time.monotonic(), self._experience.stalled
        wait_until(lambda: not stalled(now), lambda: f"{stalled(now)} go on; {self._violations}", timeout_s=PATIENCE_S)

    def _check(self, side: NewNodes, when: str) -> None:
        ids, addresses = {node.node_id for node in side.nodes()}, side.bootstrap.split(",")
        wait_until(
            lambda: (seen := view(addresses, timeout_s=10)) and seen.is_whole(ids),
            f"all replicas in sync {when}",
            timeout_s=PATIENCE_S,
            pause_s=0.5,
        )
        state = run_operation(side.bootstrap, describe_cluster())
        members = {
            "nodes": {node.node_id for node in state.nodes if "broker" in node.roles},
            "voters": {voter.node_id for voter in state.quorum.voters},
            "replicas": {node_id for partition in state.partitions for node_id in partition.replicas},
        }
        self._violations += [f"{when}: the {what} are {them}" for what, them in members.items() if them != ids]
        kinds = {group.type for group in run_operation(side.bootstrap, groups.list_groups())}
        if kinds != set(groups.TYPES):
            self._violations.append(f"{when}: there are only groups of the types {kinds}")
        denied = self._changes.denied
        wait_until(lambda: self._changes.denied > denied or self._violations, "a denied write", timeout_s=PATIENCE_S)
        self._stock.check(when)
        _report(f"checked {when}: {self._violations or 'no violations'}")

    def _finish(self) -> Row:
        for worker in self._workers:
            worker.stop()
        read_back = ReadBack(self._bootstrap, _LEDGER, self._ledger)
        read_back.read_all()
        read_back.check_committed({workers.GROUP: self._ledger.committed(workers.GROUP)})
        self._changes.check()
        self._schemas.check()
        counts = {"records": self._ledger.acknowledged, "schemas": len(self._schemas.ids)}
        return counts | {"denied_writes": self._changes.denied} | self._java.finish()


def _report(line: str) -> None:
    print(time.strftime("%X"), line, flush=True)
