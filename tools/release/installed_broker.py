"""Runs an installed klamm as a broker. librdkafka, in this process, is its client."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from compat.harness.waiting import wait_until, wait_until_ready
from klamm.kproto.compression import NAMES

_TIMEOUT_S = 300  # an emulator is slow


@contextmanager
def broker(klamm: Sequence[str | Path], folder: Path, *options: str, env: Mapping[str, str] = {}) -> Iterator[Any]:
    """Yields the content of the ready file. The broker must stop cleanly, without a traceback in its log."""
    folder.mkdir()
    start = ["start", "--port", "0", "--data-dir", "data", "--ready-file", "ready.json"]
    log = folder / "broker.log"
    with log.open("w") as output:
        process = subprocess.Popen([*klamm, *start, *options], cwd=folder, env={**os.environ, **env},
                                   stdin=subprocess.DEVNULL, stdout=output, stderr=output)  # fmt: skip
    try:
        yield wait_until_ready(process, folder / "ready.json", timeout_s=_TIMEOUT_S)
        process.terminate()
        assert process.wait(_TIMEOUT_S) == 0 and "Traceback" not in log.read_text(errors="replace")
    except Exception as error:
        error.add_note(log.read_text(errors="replace")[-2000:])
        raise
    finally:
        process.kill()
        process.wait()


def send_all_compressions(config: Mapping[str, Any]) -> None:
    """Each topic has another compression than its producer: the broker reads all five, and writes all five."""
    admin = AdminClient(dict(config))
    topics = [NewTopic(name, 1, config={"compression.type": name.replace("none", "uncompressed")}) for name in NAMES]
    for created in admin.create_topics(topics).values():
        created.result(_TIMEOUT_S)
    values = [b"value %d " % index * 100 for index in range(200)]
    for topic, compression in zip(NAMES, NAMES[1:] + NAMES[:1], strict=True):
        _produce({**config, "compression.type": compression}, topic, values)
    assert _consume(config, len(values)) == dict.fromkeys(NAMES, values)


def _produce(config: dict[str, Any], topic: str, values: list[bytes]) -> None:
    errors: list[object] = []
    producer = Producer(config)
    producer.list_topics(topic, _TIMEOUT_S)  # or it waits a second for the metadata
    for value in values:
        producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
    producer.flush(_TIMEOUT_S)
    assert errors == [None] * len(values), errors[:1]


def _consume(config: Mapping[str, Any], count: int) -> dict[str, list[bytes | None]]:
    consumer = Consumer({**config, "group.id": "trial", "enable.auto.commit": False, "check.crcs": True})
    values: dict[str, list[bytes | None]] = {topic: [] for topic in NAMES}

    def has_all() -> bool:
        for message in consumer.consume(1000, 0.05):
            assert message.error() is None, message.error()
            values[str(message.topic())].append(message.value())
        return all(len(received) >= count for received in values.values())

    try:
        consumer.assign([TopicPartition(topic, 0, 0) for topic in NAMES])
        wait_until(has_all, "all records", timeout_s=_TIMEOUT_S)
    finally:
        consumer.close()
    return values
