"""Gives a broker a long history with little live state, and checks that state after a restart."""

from __future__ import annotations

import socket
import struct
import time
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from compat.bench import share_history
from compat.harness.connection import COMMITTED, OF_GROUP, OF_TRANSACTION, TIMEOUT_S, Connection, create_topic
from compat.harness.fitting import fit
from compat.harness.waiting import wait_until
from klamm.client.offsets import LATEST
from klamm.client.wire_client import WireClient
from klamm.kproto import apis, errors, records
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest
from klamm.kproto.messages.end_txn import EndTxnRequest, EndTxnResponse
from klamm.kproto.messages.header import RequestHeader
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.offset_commit import OffsetCommitRequest, OffsetCommitResponse
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest
from klamm.kproto.messages.produce import ProduceRequest, ProduceResponse
from klamm.kproto.records import Record, build_batch
from klamm.runtime.steps import in_parts

NAME: Final = "history"
"""The name of the topic, the group and the transactional id."""
_PARTITIONS: Final = 20
_IN_FLIGHT: Final = 200
_TOPICS_AT_ONCE: Final = 100
_SEQUENCE_AT: Final = 53
_OFFSET: Final = 7
_COMMIT: Final = [
    {
        "name": NAME,
        "partitions": [
            {"partition_index": n, "committed_offset": _OFFSET, "committed_metadata": ""} for n in range(_PARTITIONS)
        ],
    }
]


def prepare(bootstrap: str) -> None:
    """Create the live state that all histories share: a topic, a group's offsets and a transactional id."""
    create_topic(bootstrap, NAME, _PARTITIONS)
    with Connection(bootstrap) as connection:
        connection.coordinated(OF_GROUP, NAME, OffsetCommitRequest, 8, group_id=NAME, topics=_COMMIT)
    use(bootstrap)


def use(bootstrap: str) -> None:
    """Return once the group has its offsets, a transaction has committed, and a read has returned records."""
    with Connection(bootstrap) as connection:
        # Just after it has loaded a long log, Kafka's coordinator can report no offsets and no error.
        offsets = wait_until(lambda: _committed_offsets(connection), "the group's offsets", timeout_s=TIMEOUT_S)
        assert offsets == [_OFFSET] * _PARTITIONS
        wait_until(lambda: not connection.fetch(NAME, 0, 0, max_bytes=1).error_code, "a leader")
        _run_transactions(bootstrap, 1)
        wait_until(lambda: connection.fetch(NAME, 0, 0, COMMITTED, max_bytes=1).records, "a record")


def _committed_offsets(connection: Connection) -> list[int]:
    fetched = connection.coordinated(OF_GROUP, NAME, OffsetFetchRequest, 7, group_id=NAME, topics=None)
    return [row.committed_offset for topic in fetched.topics for row in topic.partitions]


def _commit_offsets(bootstrap: str, count: int) -> None:
    request = fit(OffsetCommitRequest, 8, group_id=NAME, topics=_COMMIT)
    with WireClient(bootstrap, TIMEOUT_S) as wire:
        for part in in_parts(range(count // _PARTITIONS), _IN_FLIGHT):
            for sent in [wire.send(request, 8) for _ in part]:
                assert not wire.receive(OffsetCommitResponse, 8, sent).topics[0].partitions[0].error_code


def _produce_request(producer_id: int, epoch: int, sequence: int, transactional_id: str | None) -> ProduceRequest:
    batch = build_batch(
        [Record(0, int(time.time() * 1000), None, b"value")],
        producer_id=producer_id,
        producer_epoch=epoch,
        base_sequence=sequence,
        transactional=transactional_id is not None,
    )
    partition = ProduceRequest.TopicProduceData.PartitionProduceData(index=0, records=batch)
    topic = ProduceRequest.TopicProduceData(name=NAME, partition_data=[partition])
    return ProduceRequest(transactional_id=transactional_id, acks=-1, timeout_ms=30_000, topic_data=[topic])


def _run_transactions(bootstrap: str, count: int) -> None:
    with Connection(bootstrap) as connection:
        producer = connection.coordinated(
            OF_TRANSACTION, NAME, InitProducerIdRequest, 4, transactional_id=NAME, transaction_timeout_ms=60_000
        )
    with WireClient(bootstrap, TIMEOUT_S) as wire:
        for _ in range(count):
            request = _produce_request(producer.producer_id, producer.producer_epoch, 0, NAME)
            deadline_s = time.monotonic() + TIMEOUT_S
            # Kafka may still be ending the previous transaction.
            while code := wire.ask(request, 12, ProduceResponse).responses[0].partition_responses[0].error_code:
                assert time.monotonic() < deadline_s, errors.name_of(code)
            end = EndTxnRequest(
                transactional_id=NAME,
                producer_id=producer.producer_id,
                producer_epoch=producer.producer_epoch,
                committed=True,
            )
            producer = wire.ask(end, 5, EndTxnResponse)
            assert not producer.error_code, errors.name_of(producer.error_code)


def _produce_batches(bootstrap: str, count: int) -> None:
    with Connection(bootstrap) as connection:
        producer_id = connection.producer_id()
        first_offset = connection.offset(NAME, 0, LATEST).offset
        host, port = bootstrap.rsplit(":", 1)
        with socket.create_connection((host, int(port)), TIMEOUT_S) as raw, raw.makefile("rb") as responses:
            raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for frames in in_parts(_produce_frames(producer_id, count), _IN_FLIGHT):
                raw.sendall(b"".join(frames))
                for _ in frames:
                    responses.read(int.from_bytes(responses.read(4), "big"))
        assert connection.offset(NAME, 0, LATEST).offset >= first_offset + count


def _produce_frames(producer_id: int, count: int) -> Iterator[bytes]:
    """Yield copies of one request with rising sequence numbers. Encoding each would take longer than serving it."""
    request = _produce_request(producer_id, 0, 0, None)
    header = RequestHeader(request_api_key=apis.PRODUCE, request_api_version=12, correlation_id=0, client_id=NAME)
    body = header.encode(2) + request.encode(12)
    frame = bytearray(len(body).to_bytes(4, "big") + body)
    first_batch = bytes(request.topic_data[0].partition_data[0].records or b"")
    start = frame.index(first_batch)
    batch = memoryview(frame)[start : start + len(first_batch)]
    for sequence in range(count):
        struct.pack_into(">i", batch, _SEQUENCE_AT, sequence)
        struct.pack_into(">I", batch, records.CRC_AT, records.crc32c(batch[records.ATTRIBUTES_AT :]))
        yield bytes(frame)


def _create_and_delete_topics(bootstrap: str, count: int) -> None:
    shape = {"num_partitions": 1, "replication_factor": 1, "assignments": [], "configs": []}
    with Connection(bootstrap) as connection:
        for part in in_parts(range(count), _TOPICS_AT_ONCE):
            names = [f"{NAME}-{number}" for number in part]
            created = connection.ask(CreateTopicsRequest, 7, topics=[{"name": name, **shape} for name in names])
            deleted = connection.ask(DeleteTopicsRequest, 5, topic_names=names, timeout_ms=60_000)
            assert not any(row.error_code for row in (*created.topics, *deleted.responses))
    create_topic(bootstrap, f"{NAME}-last")  # waits until the broker has applied the earlier changes


def _use_with_share_group(bootstrap: str) -> None:
    use(bootstrap)
    share_history.use(bootstrap)


class History(NamedTuple):
    """`write(bootstrap, size)` creates the history, and `label` describes it for a given size.

    `use(bootstrap)` returns once a restarted broker has served all of the history's live state.
    """

    label: str
    size: int
    write: Callable[[str, int], None]
    use: Callable[[str], None] = use


HISTORIES: Final = {
    "none": History("none", 0, _commit_offsets),
    "offsets": History("{:,} committed offsets", 1_000_000, _commit_offsets),
    "transactions": History("{:,} transactions", 30_000, _run_transactions),
    "batches": History("{:,} batches of one record", 500_000, _produce_batches),
    "topics": History("{:,} topics, created and deleted", 5000, _create_and_delete_topics),
    "share-group": History("none, with a share group", 0, share_history.acknowledge_records, _use_with_share_group),
    "shares": History("{:,} share acknowledgements", 400_000, share_history.acknowledge_records, _use_with_share_group),
}
