"""The usual workload, for one broker and for a cluster: two idempotent producers, and groups that commit."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

from compat.chaos.loop import Row, ms_between
from compat.chaos.probe import Probes
from compat.chaos.read_back import TIMEOUT_S, ReadBack, replica_differences
from compat.chaos.recovery_ledger import RecoveryLedger
from compat.chaos.workers import KafkaPythonGroup, KafkaPythonProducer, LibrdkafkaGroup, LibrdkafkaProducer, Worker
from compat.harness.cluster import ClusterTarget, NodeTarget
from compat.harness.cluster_view import view
from compat.harness.connection import create_topic
from compat.harness.waiting import wait_until
from compat.history.checker import Checker
from compat.history.ledger import Ledger

TOPIC, PROBED = "kill-loop", "probed"
GROUP, OTHER_GROUP = "group-librdkafka", "group-kafka-python"
PARTITIONS = 6
REPLICAS, IN_SYNC_MIN = 3, 2
# A round counts as one under load only if so much was acknowledged in it.
ACKNOWLEDGED_MIN = 500
COMMITS_MIN = 2

WRITABLE_MS_MAX = 5_000
FULL_ISR_MS_MAX = 30_000
GIVE_UP_S = 120.0

# Kafka waits 9 s before it takes a silent broker for dead, and 2 s for a silent controller: too long to be writable
# again within 5 s. The clusters of both kinds get these.
SETTINGS: Mapping[str, str] = {
    "broker.session.timeout.ms": "2000",
    "broker.heartbeat.interval.ms": "400",
    "controller.quorum.fetch.timeout.ms": "1000",
    "controller.quorum.election.timeout.ms": "500",
    "controller.quorum.election.backoff.max.ms": "500",
    "offsets.topic.num.partitions": "5",
    "group.initial.rebalance.delay.ms": "0",
}
# A paused node keeps its connections: a client that waits 30 s for a response cannot go on before that.
LIBRDKAFKA = {"socket.timeout.ms": 2500}
KAFKA_PYTHON = {"request_timeout_ms": 2500}


class Load:
    """The clients of `TOPIC` and their ledger. A subclass creates the topic and the clients."""

    def __init__(self, bootstrap: str) -> None:
        self.ledger = RecoveryLedger(PARTITIONS)
        self.violations = self.ledger.violations
        self.producers: list[Worker] = []
        self.groups: list[Worker] = []
        self._read_back = ReadBack(bootstrap, TOPIC, self.ledger)
        self._checker = Checker(self.ledger, "the reader")
        self._before_round = 0
        self._acknowledged = 0
        self._promised: dict[str, dict[int, int]] = {}

    def start(self) -> None:
        for worker in self.producers + self.groups:
            worker.start()

    def await_load(self) -> None:
        self._before_round = before = self.ledger.acknowledged
        self._wait_for(lambda: self.ledger.acknowledged >= before + ACKNOWLEDGED_MIN, "acknowledgements")

    def mark(self) -> None:
        # An acknowledgement may still be on its way through a library: what is known now is at least what was promised.
        self.ledger.mark()
        self._acknowledged = self.ledger.acknowledged - self._before_round
        self._promised = {group.name: self.ledger.committed(group.name) for group in self.groups}

    def finish(self) -> Row:
        """Flush the load, then compare the log from its first offset, and the last committed offsets."""
        for worker in self.producers + self.groups:
            worker.stop()
        self._read_back.read_all()
        self._read_back.check_committed({group.name: self.ledger.committed(group.name) for group in self.groups})
        commits = sum(self.commits().values())
        return {"sent": self.ledger.sent, "acknowledged": self.ledger.acknowledged, "commits": commits}

    def abandon(self) -> None:
        """Stop the clients of a run that has not reached `finish`. That can add violations."""
        for worker in self.producers + self.groups:
            worker.abandon()

    def commits(self) -> dict[str, int]:
        """The number of acknowledged commits of each group."""
        return {group.name: self.ledger.commits(group.name) for group in self.groups}

    def _wait_for(self, condition: Callable[[], bool], what: str) -> None:
        wait_until(condition, lambda: f"{what}; violations: {self.violations}", timeout_s=TIMEOUT_S)


class BrokerLoad(Load):
    """The load of a single broker, with a group of each library."""

    def __init__(
        self,
        bootstrap: str,
        rate: int,
        config: Mapping[str, str] | None = None,
        librdkafka: Mapping[str, Any] | None = None,
    ) -> None:
        """`rate`: records per second of librdkafka; kafka-python adds a sixth. `config`: settings of the topic.

        `librdkafka`: more settings of that producer.
        """
        super().__init__(bootstrap)
        create_topic(bootstrap, TOPIC, PARTITIONS, config)
        where = (self.ledger, bootstrap, TOPIC)
        self.producers = [LibrdkafkaProducer(*where, rate, librdkafka), KafkaPythonProducer(*where, max(1, rate // 6))]
        self.groups = [LibrdkafkaGroup(*where, GROUP), KafkaPythonGroup(*where, OTHER_GROUP)]
        self._in_flight = 0

    def await_load(self) -> None:
        due = {group: count + COMMITS_MIN for group, count in self.commits().items()}
        super().await_load()
        self._wait_for(lambda: all(count >= due[group] for group, count in self.commits().items()), f"commits {due}")

    def mark(self) -> None:
        super().mark()
        self._in_flight = self.ledger.sent - self.ledger.acknowledged

    def check(self) -> Row:
        """`in_flight`: sent and not acknowledged at the fault. `recover_ms`: from then to the next acknowledgement."""
        self._read_back.check_committed(self._promised)  # first, before the groups commit again
        restarted = self.ledger.acknowledged
        self._wait_for(lambda: self.ledger.acknowledged > restarted, "an acknowledgement after the restart")
        return {
            "acknowledged": self._acknowledged,
            "in_flight": self._in_flight,
            "recover_ms": ms_between(self.ledger.marked, time.monotonic()),
            "read": self._read_back.read_on(self._checker),
            "commits": sum(self.commits().values()),
        }


Joining = Callable[[Ledger, str, str], Worker]
"""Creates the only member of a group from a ledger, bootstrap servers and a topic."""


class ClusterLoad(Load):
    """The load of three brokers or more, with probes that measure when partitions accept writes."""

    def __init__(self, cluster: ClusterTarget, rate: int, groups: Sequence[Joining] = ()) -> None:
        """`rate`: records per second, a quarter of them by kafka-python. `groups`: by default one of librdkafka."""
        super().__init__(cluster.bootstrap)
        self.cluster = cluster
        self.late: list[str] = []
        """What took longer than it may; no promise is broken by that."""
        config = {"min.insync.replicas": str(IN_SYNC_MIN)}
        create_topic(cluster.bootstrap, TOPIC, PARTITIONS, config, replicas=REPLICAS)
        create_topic(cluster.bootstrap, PROBED, PARTITIONS // 2, config, replicas=REPLICAS)
        self.probes = Probes(cluster.bootstrap, PROBED, range(PARTITIONS // 2))
        where = (self.ledger, cluster.bootstrap, TOPIC)
        self.producers = [
            LibrdkafkaProducer(*where, rate - rate // 4, LIBRDKAFKA),
            KafkaPythonProducer(*where, rate // 4, KAFKA_PYTHON),
        ]
        self.groups = [join(*where) for join in groups or [partial(LibrdkafkaGroup, group=GROUP, more=LIBRDKAFKA)]]

    def start(self) -> None:
        super().start()
        self.probes.start()

    def abandon(self) -> None:
        super().abandon()
        self.probes.stop()

    def addresses(self, but: NodeTarget | None = None) -> list[str]:
        return [broker.bootstrap for broker in self.cluster.brokers if broker is not but]

    def await_writable(self, since: float, when: str) -> float:
        """The moment at which every partition had accepted a write that began after `since`."""
        writable = wait_until(
            lambda: self.probes.served_after(since),
            lambda: f"writable {when}; violations: {self.violations}",
            timeout_s=GIVE_UP_S,
        )
        if (took_ms := ms_between(since, writable)) > WRITABLE_MS_MAX:
            self.late.append(f"{when}: writable after {took_ms} ms")
        return writable

    def await_full_isr(self, addresses: list[str], since: float, when: str) -> float:
        """The moment at which each of the brokers at `addresses` saw all replicas in sync."""
        brokers = [broker.node_id for broker in self.cluster.brokers]

        def is_whole(address: str) -> bool:
            seen = view([address])
            return seen is not None and seen.is_whole(brokers)

        wait_until(
            lambda: all(map(is_whole, addresses)),
            lambda: f"full ISR {when}: {view(addresses)}",
            timeout_s=GIVE_UP_S,
            pause_s=0.05,
        )
        full = time.monotonic()
        if (took_ms := ms_between(since, full)) > FULL_ISR_MS_MAX:
            self.late.append(f"{when}: full ISR after {took_ms} ms")
        return full

    def check(self) -> Row:
        """Wait until both libraries go on (`producers_ms`), and compare. A node that died by itself ends the run."""
        self._wait_for(lambda: None not in self.ledger.went_on_ms().values(), "records of every producer")
        for node in self.cluster.nodes.values():
            if node.has_died:
                raise RuntimeError(f"{node.name} has died:\n{node.log_tail()}")
        self._read_back.check_committed(self._promised)
        read = self._read_back.read_on(self._checker)
        return {"acknowledged": self._acknowledged, "read": read, "producers_ms": self.ledger.went_on_ms()}

    def finish(self) -> Row:
        """Also stop the cluster, and compare the files of the replicas."""
        totals = super().finish()
        self.probes.stop()
        self.cluster.stop()
        for difference in replica_differences(self.cluster, TOPIC):
            self.ledger.violate(difference)
        return totals | {"late": self.late}
