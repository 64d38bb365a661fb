"""Tests that a standalone Connect worker copies a file through a topic into another file, across restarts."""

from __future__ import annotations

import json
import tempfile
from pathlib import Path
from typing import Any

import confluent_kafka
from confluent_kafka.admin import AdminClient, ConfigResource

from compat.apps.connect.worker import Worker, line, summary
from compat.clients.scripted import Outcomes

SOURCE, SINK = "file-source", "file-sink"


class Copy:
    """A standalone Connect worker that copies a file into a topic, and from there into a second file.

    The worker's files stay in `folder` across restarts.
    """

    def __init__(self, folder: Path, bootstrap: str, topic: str) -> None:
        self.input, self.output = folder / "in.txt", folder / "out.txt"
        settings = {
            "bootstrap.servers": bootstrap,
            "key.converter": "org.apache.kafka.connect.storage.StringConverter",
            "value.converter": "org.apache.kafka.connect.json.JsonConverter",
            "offset.storage.file.filename": str(folder / "offsets"),
            "offset.flush.interval.ms": "500",
        }
        # The source makes Connect create the topic. The sink has its own group, named after the topic.
        source = {
            "name": SOURCE,
            "connector.class": "org.apache.kafka.connect.file.FileStreamSourceConnector",
            "file": str(self.input),
            "topic": topic,
            "topic.creation.default.replication.factor": "1",
            "topic.creation.default.partitions": "1",
            "topic.creation.default.retention.ms": "86400000",
        }
        sink = {
            "name": SINK,
            "connector.class": "org.apache.kafka.connect.file.FileStreamSinkConnector",
            "file": str(self.output),
            "topics": topic,
            "consumer.override.group.id": f"{topic}-sink",
        }
        self.worker = Worker("ConnectStandalone", folder, settings, [source, sink])

    def start(self) -> None:
        """Start the worker, and wait until both connectors have a running task."""
        self.worker.launch()
        running = {f"{connector}: RUNNING [RUNNING]" for connector in (SOURCE, SINK)}
        self.worker.await_("running tasks", lambda: set(self.states()) == running)

    def states(self) -> list[str]:
        """Return the state of each connector and its tasks."""
        states = []
        for name, found in sorted((self.worker.ask("GET", "/connectors?expand=status") or {}).items()):
            tasks = ", ".join(task["state"] for task in found["status"]["tasks"])
            states.append(f"{name}: {found['status']['connector']['state']} [{tasks}]")
        return states

    def write(self, first: int, last: int) -> None:
        """Append numbered lines to the input file, from `first` up to but not including `last`."""
        with open(self.input, "a") as file:
            file.writelines(f"{line(number)}\n" for number in range(first, last))

    def await_lines(self, count: int) -> list[str]:
        """Wait until the sink has written `count` distinct lines, and return all its lines."""
        self.worker.await_(f"{count} lines", lambda: len(set(self.lines())) >= count)
        return self.lines()

    def lines(self) -> list[str]:
        return self.output.read_text().splitlines() if self.output.exists() else []


def _values(bootstrap: str, topic: str, count: int) -> list[Any]:
    """Return the keys and values of the topic's first `count` records."""
    consumer = confluent_kafka.Consumer({"bootstrap.servers": bootstrap, "group.id": f"{topic}-check"})
    try:
        consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
        return [(m.key(), json.loads(m.value() or b"null")["payload"]) for m in consumer.consume(count, 30)]
    finally:
        consumer.close()


def _committed(bootstrap: str, topic: str, group: str) -> int:
    consumer = confluent_kafka.Consumer({"bootstrap.servers": bootstrap, "group.id": group})
    try:
        offset: int = consumer.committed([confluent_kafka.TopicPartition(topic, 0)], 30)[0].offset
        return offset
    finally:
        consumer.close()


def _described(bootstrap: str, topic: str) -> dict[str, Any]:
    admin = AdminClient({"bootstrap.servers": bootstrap})
    config = admin.describe_configs([ConfigResource(ConfigResource.Type.TOPIC, topic)])
    entries = next(iter(config.values())).result(30)
    return {
        "partitions": len(admin.list_topics(topic, 30).topics[topic].partitions),
        "retention.ms": entries["retention.ms"].value,
        "cleanup.policy": entries["cleanup.policy"].value,
    }


def run(bootstrap: str, name: str) -> Outcomes:
    steps: Outcomes = {}
    with tempfile.TemporaryDirectory(prefix="compat-connect-") as folder:
        copy = Copy(Path(folder), bootstrap, name)
        with copy.worker as worker:
            copy.write(0, 50)
            copy.start()
            steps["states"] = copy.states()
            steps["copied"] = summary(copy.await_lines(50))
            steps["topic"] = _described(bootstrap, name)
            records = _values(bootstrap, name, 50)
            steps["records"] = [summary([value for _, value in records]), str({key for key, _ in records})]
            steps["stopped"] = worker.stop()
            steps["sink-offset"] = _committed(bootstrap, name, f"{name}-sink")
            copy.write(50, 75)
            copy.start()
            # The clean shutdown saved the source's and the sink's offsets, so no line is copied twice.
            steps["resumed"] = summary(copy.await_lines(75))
            worker.kill()
            copy.write(75, 100)
            copy.start()
            # After a kill, lines may be duplicated but must not be lost.
            steps["after-kill"] = summary(list(dict.fromkeys(copy.await_lines(100))))
            worker.stop()
    return steps
