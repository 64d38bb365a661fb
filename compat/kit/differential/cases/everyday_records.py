"""Cases that produce and consume records in the way that real clients do.

`application.py` has the rules that all `everyday.*` cases follow.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial
from typing import Any

from compat.kit.differential.cases.api_versions import open_later_connection
from compat.kit.differential.cases.application import (
    EARLIEST,
    LATEST,
    App,
    any_error,
    batch_epoch,
    everyday,
    leader_epoch,
)
from compat.kit.differential.run import TIMESTAMP, NotServed, batch, records_for
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.list_offsets import ListOffsetsRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.messages.offset_for_leader_epoch import OffsetForLeaderEpochRequest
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


@everyday(FetchRequest)
def large_batch(app: App) -> None:
    """A consumer gets the first batch even if it exceeds the consumer's limit (KIP-74)."""
    topic = app.run.topic()
    app.quiet(ProduceRequest, **records_for(topic, batch(b"a" * 20_000)))
    app.fetch("a batch of 20 kB with a limit of 16 KiB", topic, limit=16 << 10)


@everyday()
def later_connection(app: App) -> None:
    """Once a client has metadata, it opens each connection with the cluster and node that it expects (KIP-1242)."""
    open_later_connection(app.run)


@everyday()
def known_leader(app: App) -> None:
    """A consumer sends back what it has learned from Metadata and from earlier fetches (KIP-320)."""
    run = app.run
    topic = app.filled_topic()
    current = {"current_leader_epoch": leader_epoch(app, topic)}
    for version in run.versions(ListOffsetsRequest, low=4):
        topics = [{"name": topic.name, "partitions": [{"partition_index": 0, "timestamp": EARLIEST, **current}]}]
        note = "the earliest offset, with the leader epoch"
        run.ask(ListOffsetsRequest, version, note, replica_id=-1, timeout_ms=30000, topics=topics)
    for note, since, fields in (
        ("with the leader epoch", 9, current),
        ("with the last fetched epoch", 12, {**current, "last_fetched_epoch": batch_epoch(app, topic)}),
        ("with a log start offset", 5, {"log_start_offset": 0}),
    ):
        row = {"partition": 0, "fetch_offset": 5, "partition_max_bytes": 1 << 20, **fields}
        wanted = [{"topic": topic.name, "topic_id": topic.topic_id, "partitions": [row]}]
        for version in run.versions(FetchRequest, low=since):
            run.ask(FetchRequest, version, note, max_wait_ms=10, min_bytes=1, max_bytes=50 << 20, topics=wanted)


@everyday(OffsetForLeaderEpochRequest)
def validated_position(app: App) -> None:
    """A consumer that resumes at a committed offset first checks that the log was not truncated (KIP-320)."""
    topic = app.filled_topic()
    epochs = {"current_leader_epoch": leader_epoch(app, topic), "leader_epoch": batch_epoch(app, topic)}
    if min(epochs.values()) < 0:
        raise NotServed("consumers validate their position only if Metadata and the batches have leader epochs")
    # The epochs are those of partition 0. The other partition has the same history.
    topics = [{"topic": topic.name, "partitions": [{"partition": index, **epochs} for index in range(2)]}]
    app.ask(OffsetForLeaderEpochRequest, "the end of the current epoch", replica_id=-1, topics=topics)


@everyday()
def revoked_partition(app: App) -> None:
    """A consumer removes a partition from its fetch session, or sends a full fetch if it was given no session."""
    topic = app.filled_topic()
    named = {"topic": topic.name, "topic_id": topic.topic_id}
    rows = [{"partition": index, "partition_max_bytes": 1 << 20} for index in range(2)]
    for version in app.run.versions(FetchRequest, low=7):
        fetch = partial(app.run.ask, FetchRequest, version, show=any_error, max_wait_ms=10, min_bytes=1)
        session_id = fetch("a new session", session_epoch=0, topics=[{**named, "partitions": rows}]).session_id
        session: dict[str, Any] = {"session_id": session_id, "session_epoch": 0}
        if session_id:
            session |= {"session_epoch": 1, "forgotten_topics_data": [{**named, "partitions": [1]}]}
        fetch("without a revoked partition", topics=[{**named, "partitions": rows[:1]}], **session)
        if session_id:
            app.run.quiet(FetchRequest, version, session_id=session_id, session_epoch=-1, topics=[])


@everyday()
def described_topic(app: App) -> None:
    """An admin client describes a topic, and asks for its own permissions on it."""
    asked = {"topics": [{"name": app.run.topic().name}], "allow_auto_topic_creation": False}
    for version in app.run.versions(MetadataRequest, low=8):
        note = "with authorized operations"
        app.run.ask(MetadataRequest, version, note, show=any_error, include_topic_authorized_operations=True, **asked)
