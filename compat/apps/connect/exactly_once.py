"""Runs two distributed Connect workers with exactly-once sources.

A read_committed consumer must get each line once and in order. A source commits its records and its offset in one
transaction. The connector `poll` uses one transaction per poll, and `interval` one per time interval. During the run,
one worker is killed and restarted, and one is stopped.
"""

from __future__ import annotations

import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import confluent_kafka

from compat.apps.connect.worker import Worker, line, summary
from compat.clients.scripted import Outcomes

_CONVERTER = "org.apache.kafka.connect.storage.StringConverter"
BOUNDARIES = ("poll", "interval")
LINES = 20_000
"""The number of lines in a large transaction. It is high so that the test can kill the worker before the commit."""


def _settings(bootstrap: str, name: str) -> dict[str, str]:
    storage = {
        f"{kind}.storage.{setting}": value
        for kind in ("config", "offset", "status")
        for setting, value in (("topic", f"{name}-{kind}s"), ("replication.factor", "1"), ("partitions", "1"))
        if (kind, setting) != ("config", "partitions")
    }
    return {
        **storage,
        "bootstrap.servers": bootstrap,
        "group.id": f"{name}-workers",
        "exactly.once.source.support": "enabled",
        "key.converter": _CONVERTER,
        "value.converter": _CONVERTER,
        # Use the shortest session timeout that Kafka allows, and reassign a killed worker's tasks without delay.
        "session.timeout.ms": "6000",
        "heartbeat.interval.ms": "1000",
        "scheduled.rebalance.max.delay.ms": "0",
    }


class Source:
    """A file source connector, together with a consumer that verifies what the connector writes to its topic."""

    def __init__(self, folder: Path, bootstrap: str, topic: str, boundary: str) -> None:
        self.name = topic
        self.lines: list[str] = []
        """The committed records that have been read from the topic so far."""
        self._file = folder / f"{boundary}.txt"
        self._file.touch()
        self.config = {
            "connector.class": "org.apache.kafka.connect.file.FileStreamSourceConnector",
            "file": str(self._file),
            "topic": topic,
            # This must be large: a source that reaches the limit holds back the remaining lines until the file grows.
            "batch.size": "1000000",
            "exactly.once.support": "required",
            "transaction.boundary": boundary,
            "topic.creation.default.replication.factor": "1",
            "topic.creation.default.partitions": "1",
        }
        if boundary == "interval":
            self.config["transaction.boundary.interval.ms"] = "200"
        self._reader_config = {
            "bootstrap.servers": bootstrap,
            "group.id": f"{topic}-check",
            "isolation.level": "read_committed",
            "fetch.wait.max.ms": 100,
        }
        self._reader = confluent_kafka.Consumer(self._reader_config)
        self._written = 0

    def write(self, count: int) -> None:
        """Append the next numbered lines to the file."""
        with open(self._file, "a") as file:
            file.writelines(f"{line(number)}\n" for number in range(self._written, self._written + count))
        self._written += count

    def read(self, worker: Worker) -> str:
        """Wait until the topic has a committed record for each line of the file.

        Return a summary that says how many lines arrived, and whether they are in order.
        """

        def are_there() -> bool:
            self.lines += [
                (message.value() or b"").decode()
                for message in self._reader.consume(10_000, 0.1)
                if not message.error()
            ]
            return len(self.lines) >= self._written

        worker.await_(f"{self._written} lines in {self.name}", are_there)
        return summary(self.lines)

    def create(self, worker: Worker) -> None:
        """Create the connector, once the worker is ready."""
        worker.await_("a worker", lambda: worker.ask("PUT", f"/connectors/{self.name}/config", self.config))

    def open(self, worker: Worker) -> None:
        """Wait until Connect has created the topic, and assign it to the consumer."""
        worker.await_(f"the topic {self.name}", lambda: self.name in self._reader.list_topics(timeout=30).topics)
        self._reader.assign([confluent_kafka.TopicPartition(self.name, 0, 0)])

    def await_transaction(self, worker: Worker) -> None:
        """Wait until the connector begins a new transaction, by polling for a new record with `read_uncommitted`."""
        partition = confluent_kafka.TopicPartition(self.name, 0)
        partition.offset = self._reader.position([partition])[0].offset
        reader = confluent_kafka.Consumer({**self._reader_config, "isolation.level": "read_uncommitted"})
        try:
            reader.assign([partition])
            worker.await_(f"a transaction in {self.name}", lambda: reader.poll(0.1))
        finally:
            reader.close()

    def close(self) -> None:
        self._reader.close()

    def offset(self, worker: Worker) -> str:
        """Return the source's committed position in its file, as text, or "at the end" if it equals the file size."""
        found = worker.ask("GET", f"/connectors/{self.name}/offsets")["offsets"]
        position = found[0]["offset"]["position"] if found else 0
        return "at the end" if position == self._file.stat().st_size else f"{position}"


def _workers_of(worker: Worker, sources: Sequence[Source]) -> set[str]:
    """Return the workers that run the sources' tasks, or an empty set if any task is not running."""
    found: dict[str, Any] = worker.ask("GET", "/connectors?expand=status") or {}
    tasks = [
        task for source in sources for task in found.get(source.name, {"status": {"tasks": []}})["status"]["tasks"]
    ]
    is_running = len(tasks) == len(sources) and all(task["state"] == "RUNNING" for task in tasks)
    return {task["worker_id"] for task in tasks} if is_running else set()


def run(bootstrap: str, name: str) -> Outcomes:
    with tempfile.TemporaryDirectory(prefix="compat-connect-") as folder:
        place = Path(folder)
        settings = _settings(bootstrap, name)
        sources = [Source(place, bootstrap, f"{name}-{boundary}", boundary) for boundary in BOUNDARIES]
        with (
            Worker("ConnectDistributed", place / "first", settings) as first,
            Worker("ConnectDistributed", place / "second", settings) as second,
        ):
            try:
                return _steps(first, second, sources)
            finally:
                for source in sources:
                    source.close()


def _steps(first: Worker, second: Worker, sources: Sequence[Source]) -> Outcomes:
    steps: Outcomes = {}

    def await_tasks(worker: Worker, *owners: Worker) -> int:
        """Wait until the connectors' tasks run on all of `owners` and on no other worker. Return `len(owners)`."""
        expected = {owner.address for owner in owners}
        worker.await_(f"tasks on {expected}", lambda: _workers_of(worker, sources) == expected)
        return len(expected)

    first.launch()
    second.launch()
    for source in sources:
        source.write(50)
        source.create(first)
    steps["shared"] = await_tasks(first, first, second)
    for source in sources:
        source.open(first)
    steps["committed"] = [source.read(first) for source in sources]

    for source in sources:
        source.write(LINES)
        source.await_transaction(first)
    second.kill()
    steps["after-kill"] = [await_tasks(first, first), *(source.read(first) for source in sources)]

    second.launch()
    steps["returned"] = await_tasks(first, first, second)
    for source in sources:
        source.write(LINES)
        source.await_transaction(second)
    steps["stopped"] = first.stop()
    steps["after-stop"] = [await_tasks(second, second), *(source.read(second) for source in sources)]
    steps["offsets"] = [source.offset(second) for source in sources]
    steps["again"] = _read_again(second, sources[0])
    return steps


def _read_again(worker: Worker, source: Source) -> list[str]:
    """Delete the connector's source offset, so that it copies the file again from the first line.

    Return descriptions of the offset after the deletion, and of the lines that were copied again.
    """
    path = f"/connectors/{source.name}"
    worker.ask("PUT", f"{path}/stop")
    worker.await_("a stopped connector", lambda: worker.ask("GET", f"{path}/status")["connector"]["state"] == "STOPPED")
    worker.await_("deleted offsets", lambda: worker.ask("DELETE", f"{path}/offsets"))
    deleted = source.offset(worker)
    worker.ask("PUT", f"{path}/resume")
    source.lines.clear()
    return [deleted, source.read(worker)]
