"""One of the two brokers that are compared, and the load that is put on it.

A subject sees two of them and does the same to both.
"""

from __future__ import annotations

import itertools
import json
import subprocess
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from compat.bench.measure import cpu_s
from compat.clients.drive.build import go_program
from compat.harness.targets import KafkaTarget, KlammTarget

Target = KlammTarget | KafkaTarget

RUN_TIMEOUT_S = 300
_REQUEST_TIMEOUT_S = 60.0

# What bin/kafka-server-start.sh gives the JVM.
KAFKA_HEAP = "1g"
KAFKA_JVM = (
    "-server", "-Xms1g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
)  # fmt: skip

OVERRIDES: Mapping[str, str] = {
    # The gigabytes that a run writes are deleted at once, lest one subject's dirty pages are the next one's disk.
    "log.segment.delete.delay.ms": "1000",
    "group.streams.initial.rebalance.delay.ms": "0",
    "group.share.max.size": "1000",
    # A transaction that begins at once waits for this pause in Kafka, whose default is 20 ms.
    "add.partitions.to.txn.retry.backoff.ms": "1",
    # Kafka's default, which the test profile would drop.
    **{f"group.{kind}.assignment.interval.ms": "1000" for kind in ("consumer", "share", "streams")},
}


def klamm() -> Target:
    """A klamm that is not started yet."""
    return KlammTarget(overrides=OVERRIDES)


def kafka() -> Target:
    """A Kafka that is not started yet, with the JVM's own compilers and Kafka's heap."""
    return KafkaTarget(overrides=OVERRIDES, heap=KAFKA_HEAP, jvm_options=KAFKA_JVM)


FRESH: Mapping[str, Callable[[], Target]] = {"klamm": klamm, "kafka": kafka}


class Side:
    """A running broker. `state` is for what a subject prepares and uses again in each round."""

    replicas = 1
    """Of the topics that are created."""

    def __init__(self, target: Target, loadgen: Path, tls_port: int | None = None) -> None:
        """`tls_port`: where the load generator connects with TLS."""
        self.target, self._tls_port = target, tls_port
        self.name = target.name
        self.bootstrap = target.bootstrap
        self.state: dict[str, Any] = {}
        self._loadgen = loadgen
        self._numbers = itertools.count(1)
        self._admin: AdminClient | None = None

    @property
    def has_tls(self) -> bool:
        """Whether the load generator connects with TLS."""
        return self._tls_port is not None

    @property
    def admin(self) -> AdminClient:
        if self._admin is None:
            self._admin = AdminClient({"bootstrap.servers": self.bootstrap, "log_level": 0})
        return self._admin

    def beside(self, target: Target) -> Side:
        """A side for another running broker of the same kind."""
        return Side(target, self._loadgen)

    def cpu_s(self) -> float:
        """CPU seconds of the broker so far."""
        return cpu_s(self.target.pid)

    def log_tail(self) -> str:
        """The end of what the broker has logged, for the report of a failure."""
        return self.target.log_tail()

    def create(self, partitions: int = 1, **config: str) -> str:
        """A new topic that is served; its name."""
        topic = f"bench-{next(self._numbers)}"
        self.create_named(topic, partitions, **config)
        # The load generator waits until every partition answers.
        self.load("create", "-topic", topic, "-partitions", partitions, seconds=1)
        return topic

    def create_named(self, topic: str, partitions: int, **config: str) -> None:
        """A new topic, which may not be served yet."""
        wanted = NewTopic(topic, num_partitions=partitions, replication_factor=self.replicas, config=config)
        self._wait(self.admin.create_topics([wanted])[topic], f"creating {topic}")

    def delete(self, topic: str) -> None:
        self._wait(self.admin.delete_topics([topic])[topic], f"deleting {topic}")

    def _wait(self, done: Future[None], what: str) -> None:
        try:
            done.result(_REQUEST_TIMEOUT_S)
        except Exception as error:
            raise RuntimeError(f"{self.name}: {what}: {error!r}\n{self.log_tail()}") from error

    def command(self, mode: str, *options: object, seconds: float) -> list[str]:
        """The command line of the load generator (compat/bench/loadgen/README.md)."""
        address = ["-bootstrap", self.bootstrap]
        if self._tls_port is not None:
            address = ["-bootstrap", f"127.0.0.1:{self._tls_port}", "-tls"]
        return [str(self._loadgen), mode, *address, "-time", f"{seconds}s", *map(str, options)]

    @contextmanager
    def held(self, mode: str, *options: object) -> Iterator[None]:
        """Connections or members that the load generator keeps until the end of the context."""
        command = self.command(mode, *options, "-keep", seconds=1)
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as load:
            assert load.stdin is not None and load.stdout is not None
            if not load.stdout.readline():
                raise RuntimeError(f"{self.name}: {' '.join(command[1:])} failed")
            yield
            load.stdin.close()
            load.wait(RUN_TIMEOUT_S)

    def load(self, mode: str, *options: object, seconds: float) -> dict[str, Any]:
        """Run the load generator to its end; what it reports, and `cpu_s`, the broker's CPU seconds meanwhile."""
        before = self.cpu_s()
        command = self.command(mode, *options, seconds=seconds)
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=RUN_TIMEOUT_S, check=False
        )
        if done.returncode != 0:
            raise RuntimeError(f"{self.name}: {' '.join(command[1:])}: {done.stderr.strip()}")
        report: dict[str, Any] = json.loads(done.stdout)
        report["cpu_s"] = self.cpu_s() - before
        return report


def loadgen() -> Path:
    """The load generator, built on first use."""
    return go_program(Path(__file__).resolve().parent / "loadgen")
