"""Cases that produce and consume records in the way that real clients do.

`application.py` has the rules that all `everyday.*` cases follow.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

from compat.kit.differential.cases.application import (
    EARLIEST,
    LATEST,
    App,
    everyday,
)
from compat.kit.differential.run import TIMESTAMP, batch, records_for
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.list_offsets import ListOffsetsRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.messages.produce import ProduceRequest


@everyday(MetadataRequest, ProduceRequest, FetchRequest, ListOffsetsRequest)
def produce_and_consume(app: App) -> None:
    topic = app.run.topic(2)
    asked = {"topics": [{"name": topic.name}], "allow_auto_topic_creation": False}
    answer = app.ask(MetadataRequest, "a topic with two partitions", **asked)
    is_same = all(row.topic_id in (topic.topic_id, bytes(16)) for row in (answer.topics if answer else ()))
    app.run.record("Metadata", app.versions[MetadataRequest], "a topic's id", {"idOfTheCreatedTopic": is_same})
    app.fetch("an empty partition", topic)
    headers = (("trace", b"1"), ("trace", b"2"), ("none", None))
    app.produce("three records with headers", topic, batch(b"a", b"b", b"c", key=b"k", headers=headers))
    app.produce("an empty and a null value", topic, batch(b"", None, timestamp=TIMESTAMP + 10), acks=1)
    app.produce("a gzip batch", topic, batch(b"d" * 500, b"e", timestamp=TIMESTAMP + 20, compression=1))
    app.produce("the second partition", topic, batch(b"other"), partition=1)
    app.read("all records", topic, 7)
    app.fetch("from the beginning", topic)
    app.fetch("from the middle of a batch", topic, 1)
    app.fetch("from a later batch", topic, 5)
    app.fetch("a batch that exceeds the partition's byte limit", topic, 5, limit=50)
    app.fetch("at the end", topic, 7)
    app.fetch("beyond the end", topic, 100)
    app.fetch("the second partition", topic, partition=1)
    app.list_offset("the earliest offset", topic, EARLIEST)
    app.list_offset("the latest offset", topic, LATEST)
    app.list_offset("the offset for a time between batches", topic, TIMESTAMP + 5)
    app.list_offset("the offset for a time within a batch", topic, TIMESTAMP + 1)
    app.list_offset("the offset for a time after all records", topic, TIMESTAMP + 100)


@everyday()
def long_poll(app: App) -> None:
    """Check that a fetch from an empty partition waits before it returns.

    Only a minimum wait is checked, because a busy machine can delay the response.
    """
    topic = app.run.topic()
    wanted = [
        {"topic": topic.name, "topic_id": topic.topic_id, "partitions": [{"partition": 0, "partition_max_bytes": 1000}]}
    ]
    seconds = []
    for _ in range(3):
        began = time.monotonic()
        answer = app.quiet(FetchRequest, replica_id=-1, max_wait_ms=300, min_bytes=1, topics=wanted)
        seconds.append(time.monotonic() - began)
    outcome = {"errorCode": answer.responses[0].partitions[0].error_code, "waitsForRecords": min(seconds) > 0.08}
    app.run.record("Fetch", app.versions[FetchRequest], "an empty partition, with a wait of 300 ms", outcome)


@everyday(ProduceRequest)
def acks_0(app: App) -> None:
    topic = app.run.topic()
    app.run.client.send(ProduceRequest, app.versions[ProduceRequest], **records_for(topic, batch(b"a"), acks=0))
    app.produce("the request after one with acks=0", topic, batch(b"b"))
    app.read("both records", topic, 2)


@everyday(InitProducerIdRequest, ProduceRequest)
def idempotence(app: App) -> None:
    topic = app.run.topic()
    own = {"transactional_id": None, "transaction_timeout_ms": 60000}
    first, second = (app.ask(InitProducerIdRequest, "a new producer", **own) for _ in range(2))
    for note, producer, epoch, sequence in (
        ("the first batch", first, 0, 0),
        ("the second batch", first, 0, 2),
        ("a retry of the second batch", first, 0, 2),
        ("a retry of the first batch", first, 0, 0),
        ("another producer's first batch", second, 0, 0),
        ("a batch that has overtaken an earlier one", first, 0, 6),
        ("the overtaken batch", first, 0, 4),
        ("the first batch of a new epoch", first, 1, 0),
    ):
        identity = {"producer_id": producer.producer_id, "producer_epoch": producer.producer_epoch + epoch}
        app.produce(note, topic, batch(b"a", b"%d" % sequence, base_sequence=sequence, **identity))
    app.read("every batch once", topic, 10)


@everyday()
def compacted_topic(app: App) -> None:
    """The latest value of each key must be readable, whether or not the server has compacted the topic by then."""
    topic = app.run.topic(cleanup_policy="compact")
    for key, value in ((b"kept", b"old"), (b"deleted", b"old"), (b"kept", b"new"), (b"deleted", None), (b"once", b"1")):
        app.produce(f"the key {key.decode()}", topic, batch(value, key=key))
    code, rows = app.consume(topic)
    latest = sorted(f"{key}={value}" for key, value in dict(rows).items() if key and value is not None)
    app.run.record(
        "Fetch", app.versions[FetchRequest], "the latest values", {"errorCode": code, "latestValues": latest}
    )
    app.produce("a record without a key", topic, batch(b"no key"))


@everyday(ProduceRequest)
def five_batches_in_flight(app: App) -> None:
    """A producer has up to five batches in flight. After a lost connection, it sends all of them again."""
    topic = app.run.topic()
    # Without a transactional id, the Java client sends the highest possible timeout, and librdkafka sends -1.
    for client, timeout_ms in (("librdkafka", -1), ("the Java client", 2**31 - 1)):
        note = f"a new producer of {client}"
        producer = app.ask(InitProducerIdRequest, note, transactional_id=None, transaction_timeout_ms=timeout_ms)
    identity = {"producer_id": producer.producer_id, "producer_epoch": producer.producer_epoch}
    batches = [batch(b"%d" % sequence, base_sequence=sequence, **identity) for sequence in range(7)]
    for number, data in enumerate(batches[:6], 1):
        app.produce(f"batch {number}", topic, data)
    for number, data in enumerate(batches[1:6], 2):
        app.produce(f"a retry of batch {number} of 6", topic, data)
    app.produce("the next batch", topic, batches[6])
    app.read("every batch once", topic, 7)


@everyday(ProduceRequest, FetchRequest, ListOffsetsRequest)
def several_partitions(app: App) -> None:
    """Produce, fetch and list offsets with requests that each cover several topics and partitions, as clients do."""
    topics = [app.run.topic(2), app.run.topic(2)]

    def rows(name: str, partitions: str, row: Callable[[int, int], dict[str, Any]]) -> list[dict[str, Any]]:
        return [
            {name: topic.name, "topic_id": topic.topic_id, partitions: [row(number, index) for index in range(2)]}
            for number, topic in enumerate(topics)
        ]

    def records(number: int, index: int) -> dict[str, Any]:
        """Return a different number of records for each partition, to detect a server that mixes up partitions."""
        return {"index": index, "records": batch(*[b"%d-%d" % (number, index)] * (1 + 2 * number + index))}

    for note in ("two topics with two partitions", "the same partitions again"):
        app.ask(ProduceRequest, note, acks=-1, timeout_ms=30000, topic_data=rows("name", "partition_data", records))
    app.read("the first partition", topics[0], 2)
    wanted = rows("topic", "partitions", lambda _, index: {"partition": index, "partition_max_bytes": 1 << 20})
    app.ask(FetchRequest, "four partitions", replica_id=-1, max_wait_ms=10, min_bytes=1, topics=wanted)
    ends = rows("name", "partitions", lambda _, index: {"partition_index": index, "timestamp": LATEST})
    ends = [{"name": row["name"], "partitions": row["partitions"]} for row in ends]
    app.ask(ListOffsetsRequest, "the latest offsets of four partitions", replica_id=-1, topics=ends)
