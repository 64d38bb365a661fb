"""A data directory on which either broker can run, one at a time, with the same ids, ports and settings."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import IO

from compat.harness import kafka_jars
from compat.harness.ports import free_port
from compat.harness.targets import KAFKA_DEFAULTS, KafkaTarget, KlammTarget

SETTINGS = {
    **KAFKA_DEFAULTS,
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "3",
    "share.coordinator.state.topic.num.partitions": "3",
    "auto.create.topics.enable": "false",
    "group.coordinator.rebalance.protocols": "classic,consumer",
    "broker.session.timeout.ms": "5000",  # a busy machine can miss the heartbeats of a shorter one
    "broker.heartbeat.interval.ms": "500",
    # The directory changes only by requests, except in a life with other settings.
    "log.retention.ms": "-1",  # the timestamps of the data are old
    "offsets.retention.minutes": "2147483647",  # and so are the commits of a recorded directory
    "log.initial.task.delay.ms": "500",  # a life would wait 30 s for the checkpoint of a log start
    "log.retention.check.interval.ms": "3600000",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": "3600000",
    "log.flush.start.offset.checkpoint.interval.ms": "300",  # a kill loses later changes
    "log.cleaner.dedupe.buffer.size": "4194304",
}
LIVELY = {
    "log.initial.task.delay.ms": "100",
    "log.retention.check.interval.ms": "300",
    "log.cleaner.backoff.ms": "200",
}
"""The settings of a life with frequent retention and compaction."""
EXPIRES = {"transaction.abort.timed.out.transaction.cleanup.interval.ms": "6000"}
"""Ends transactions after their timeout. Not sooner: a Kafka that does so before the partitions have leaders never
writes their markers.
"""

Running = KafkaTarget | KlammTarget


class KlammAsKafka(KlammTarget):
    """klamm with Kafka's own defaults."""

    checkout = kafka_jars.ROOT
    options: Sequence[str] = ()

    def _command(self) -> Sequence[str]:
        return [*super()._command(), "--profile", "kafka", *self.options]

    def _spawn(self, command: Sequence[str], log: IO[bytes]) -> subprocess.Popen[bytes]:
        # Python finds the package in the working directory first.
        return subprocess.Popen(
            command, cwd=self.checkout, stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT
        )


class SharedDirectory:
    """A directory with a data directory in it."""

    def __init__(self, directory: Path, ports: tuple[int, int] | None = None) -> None:
        """`ports`: of the broker and the controller; None: free ones."""
        self.directory = directory
        self.directory.mkdir(parents=True, exist_ok=True)
        self.ports = ports or (free_port(), free_port())
        self.jars = kafka_jars.KAFKA
        self.klamm = kafka_jars.ROOT
        """The checkout from which klamm runs."""
        self.options: Sequence[str] = ()
        """Of `klamm start`."""
        self._lives = 0

    @property
    def data_dir(self) -> Path:
        return self.directory / "data"

    @property
    def bootstrap(self) -> str:
        return f"127.0.0.1:{self.ports[0]}"

    def start(self, kind: str, **settings: str) -> Running:
        """Start "kafka" or "klamm" on the directory. Each formats an empty one itself."""
        listeners = f"PLAINTEXT://{self.bootstrap},CONTROLLER://127.0.0.1:{self.ports[1]}"
        common = {
            **SETTINGS,
            "listeners": listeners,
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.bootstrap.servers": f"127.0.0.1:{self.ports[1]}",
            **settings,
        }
        broker: Running
        if kind == "kafka":
            is_formatted = (self.data_dir / "meta.properties").exists()
            broker = KafkaTarget(common, directory=self._life(kind), is_formatted=is_formatted)
            broker.jars = self.jars
            broker.properties["log.dirs"] = str(self.data_dir)
        else:
            broker = KlammAsKafka({**common, "process.roles": "broker,controller"}, directory=self._life(kind))
            broker.checkout, broker.options = self.klamm, self.options
        broker.port = self.ports[0]
        broker.data_dir = self.data_dir
        broker.start()
        return broker

    def _life(self, kind: str) -> Path:
        """A folder for the settings and the log of one life."""
        self._lives += 1
        return self.directory / f"{self._lives:02d}-{kind}"

    def copy(self, name: str) -> SharedDirectory:
        """A copy of the directory in a new place with the same ports."""
        other = SharedDirectory(self.directory.parent / name, self.ports)
        shutil.copytree(self.data_dir, other.data_dir)
        return other

    def logs(self) -> list[Path]:
        """The logs of all brokers that ran here."""
        return sorted(self.directory.glob("*/broker.log"))

    def remove(self) -> None:
        shutil.rmtree(self.directory, ignore_errors=True)
