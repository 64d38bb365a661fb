"""The directories of a secured cluster of three brokers with a Schema Registry, as an earlier release wrote them.

    python -m compat.storage.shared_directory.recorded_cluster klamm-NAME KLAMM     # KLAMM is that release's command

`tests/data/directories/cluster/NAME.tar.xz` has the folders `data` and `secure`, the seed with which the cluster was
started, and what that release responded.
"""

from __future__ import annotations

import argparse
import json
import ssl
import subprocess
import tarfile
import tempfile
import urllib.request
from base64 import b64encode
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

from compat.harness.waiting import wait_until, wait_until_ready
from compat.storage.reading import Reading
from compat.storage.shared_directory.recorded import RECORDED
from klamm.cli.main import main as klamm_main
from klamm.presets.secure_folder import stored_secret

CLUSTERS = RECORDED / "cluster"
READING = "reading.json"
SCHEMAS = {
    "orders-value": ("AVRO", '{"type": "record", "name": "Order", "fields": [{"name": "n", "type": "int"}]}'),
    "prices-value": ("PROTOBUF", 'syntax = "proto3"; message Price { double amount = 1; }'),
    "names-value": ("JSON", r'{"type": "string", "pattern": "^[^\\u0000-\\u001f]*$"}'),
}
"""Releases up to 74bb4128 have changed the case of the last one's pattern."""
_PARTITIONS = 3
_SEED_FILE = "seed.toml"
_SEED = """\
[[topics]]
name = "stock"
partitions = 3
config = { "cleanup.policy" = "compact" }
records = [{ key = "tea", value = { cups = 3 } }, { key = "coffee", value = "sold out", partition = 1 }]

[[groups]]
name = "workers"
type = "share"

[[schemas]]
subject = "notes-value"
schema = '"string"'
"""
_FIRST_PORT = 7610
"""The controllers keep their ports for good, so these must be below those of outgoing connections."""


class Running:
    def __init__(self, folder: Path, ready: dict[str, Any]) -> None:
        self._folder, self._ready = folder, ready

    def login(self, user: str) -> dict[str, Any]:
        """Return the settings for librdkafka, with the current authority: a start renews expired certificates."""
        return {
            "bootstrap.servers": self._ready["bootstrap_servers"],
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(self._folder / "secure/ca.pem"),
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": user,
            "sasl.password": f"{user}-secret",
        }

    def klamm(self, *arguments: str) -> None:
        access = [
            "-b",
            self._ready["bootstrap_servers"],
            "--command-config",
            f"{self._folder}/secure/client.properties",
        ]
        assert klamm_main([*arguments, *access]) == 0

    def http(self, broker: int, path: str, body: Any = None) -> Any:
        url = self._ready["registry"].split(",")[broker] + path
        headers = {
            "Content-Type": "application/json",
            "Authorization": f"Basic {b64encode(b'admin:admin-secret').decode()}",
        }
        request = urllib.request.Request(url, None if body is None else json.dumps(body).encode(), headers)
        context = ssl.create_default_context(cafile=self._folder / "secure/ca.pem")
        with urllib.request.urlopen(request, timeout=30, context=context) as response:
            return json.load(response)

    def register(self, broker: int) -> dict[str, int]:
        """Register all schemas, and return their ids."""
        return {
            subject: self.http(broker, f"/subjects/{subject}/versions", {"schemaType": kind, "schema": text})["id"]
            for subject, (kind, text) in SCHEMAS.items()
        }

    def produce(self, count: int) -> None:
        """Write to each partition as a user who was created later, and who needs an ACL."""
        errors: list[Any] = []
        producer = Producer({**self.login("carol"), "acks": "all"})
        for number in range(count * _PARTITIONS):
            value = f"order {number}".encode()
            producer.produce("orders", value, partition=number % _PARTITIONS, on_delivery=lambda e, _: errors.append(e))
        assert producer.flush(60) == 0 and not any(errors), errors

    def read(self) -> Reading:
        consumer = Consumer(
            {
                **self.login("admin"),
                "group.id": "readers",
                "enable.partition.eof": True,
                "enable.auto.commit": False,
                "fetch.wait.max.ms": 20,
            }
        )
        try:
            topics = consumer.list_topics(timeout=30).topics
            return {
                "cluster": self._ready["cluster_id"],
                "secret": stored_secret(self._folder / "secure"),
                "records": _values(consumer, "orders"),
                "replicas": [topics["orders"].partitions[index].replicas for index in range(_PARTITIONS)],
                "offsets": [each.offset for each in consumer.committed(_partitions("orders"), 30)],
                "schemas": [self.http(broker, "/schemas") for broker in range(3)],
                "ids": self.register(1),
                **({"seeded": _values(consumer, "stock")} if "stock" in topics else {}),
            }
        finally:
            consumer.close()


def _partitions(topic: str) -> list[TopicPartition]:
    return [TopicPartition(topic, index, OFFSET_BEGINNING) for index in range(_PARTITIONS)]


def _values(consumer: Consumer, topic: str) -> dict[str, list[str]]:
    """Read a whole topic, and return the values of each partition."""
    consumer.assign(_partitions(topic))
    values: dict[str, list[str]] = {str(index): [] for index in range(_PARTITIONS)}
    ended = set()

    def has_all() -> bool:
        for message in consumer.consume(100, 0.05):
            if (error := message.error()) is None:
                values[str(message.partition())].append((message.value() or b"").decode())
            elif error.code() == KafkaError._PARTITION_EOF:
                ended.add(message.partition())
        return len(ended) == _PARTITIONS

    wait_until(has_all, "the ends of all partitions")
    return values


@contextmanager
def started(command: Sequence[str], folder: Path, *options: str) -> Iterator[dict[str, Any]]:
    ready = folder / "ready.json"
    arguments = ["start", "--brokers", "3", "--data-dir", "data", "--ready-file", str(ready), "--stop-on-stdin-close"]
    arguments += ["--override", "offsets.topic.num.partitions=2", *options]
    with subprocess.Popen(
        [*command, *arguments], cwd=folder, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL
    ) as process:
        yield wait_until_ready(process, ready)
    ready.unlink(missing_ok=True)
    assert process.returncode == 0


@contextmanager
def running(command: Sequence[str], folder: Path) -> Iterator[Running]:
    options = "--port", "0", "--secure", "tls,scram,acl", "--secure-dir", "secure", "--registry", "0"
    seed = ["--seed", _SEED_FILE] if (folder / _SEED_FILE).exists() else []
    with started(command, folder, *options, *seed) as ready:
        yield Running(folder, ready)


def fill(cluster: Running) -> None:
    cluster.klamm("topics", "create", "orders", "--partitions", str(_PARTITIONS), "--replication-factor", "3")
    cluster.klamm("users", "create", "carol", "--password", "carol-secret")
    cluster.klamm("acls", "create", "--allow-principal", "carol", "--producer", "--topic", "orders")
    cluster.register(0)
    cluster.produce(10)
    with Producer(cluster.login("admin")) as producer:  # a start must keep what was written after the seed
        producer.produce("stock", "delivered", "cocoa", partition=2)
    consumer = Consumer({**cluster.login("admin"), "group.id": "readers"})
    consumer.commit(offsets=[TopicPartition("orders", n, n + 1) for n in range(_PARTITIONS)], asynchronous=False)
    consumer.close()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("name", help="of the recording")
    parser.add_argument("klamm", type=Path, metavar="KLAMM")
    options = parser.parse_args()
    command = [str(options.klamm.absolute())]
    with tempfile.TemporaryDirectory(prefix="recorded-") as directory:
        folder = Path(directory)
        with started(command, folder, "--port", str(_FIRST_PORT)):  # with --secure, the system would choose the ports
            pass
        (folder / _SEED_FILE).write_text(_SEED)
        with running(command, folder) as cluster:
            fill(cluster)
            (folder / READING).write_text(json.dumps(cluster.read(), indent=0))
        CLUSTERS.mkdir(exist_ok=True)
        with tarfile.open(CLUSTERS / f"{options.name}.tar.xz", "w:xz") as archive:
            for name in ("data", "secure", _SEED_FILE, READING):
                archive.add(folder / name, name)


if __name__ == "__main__":
    main()
