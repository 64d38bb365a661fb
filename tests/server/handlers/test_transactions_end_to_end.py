"""Transactions over the wire: consume, transform, produce, as clients of every version do it, and over a restart."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from compat.harness.waiting import wait_until
from klamm.kproto import errors, records
from klamm.kproto.messages.add_offsets_to_txn import AddOffsetsToTxnRequest, AddOffsetsToTxnResponse
from klamm.kproto.messages.add_partitions_to_txn import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
    AddPartitionsToTxnTopic,
)
from klamm.kproto.messages.end_txn import EndTxnRequest, EndTxnResponse
from klamm.kproto.messages.fetch import FetchRequest, FetchResponse
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest, InitProducerIdResponse
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest, OffsetFetchResponse
from klamm.kproto.messages.produce import ProduceRequest, ProduceResponse
from klamm.kproto.messages.txn_offset_commit import TxnOffsetCommitRequest, TxnOffsetCommitResponse
from klamm.kproto.records import Record, build_batch
from klamm.testing import Cluster
from klamm.testing.wire import WireClient

_NOT_YET = (
    errors.COORDINATOR_NOT_AVAILABLE,
    errors.COORDINATOR_LOAD_IN_PROGRESS,
    errors.NOT_COORDINATOR,
    errors.CONCURRENT_TRANSACTIONS,
)


class Producer:
    """A transactional producer. With `adds_itself` it adds partitions and groups, as before transaction version 2."""

    def __init__(self, wire: WireClient, name: str, adds_itself: bool) -> None:
        self.wire, self.name, self.adds_itself = wire, name, adds_itself
        self.sequence = 0
        self.find(1, name)
        self.init()

    def find(self, key_type: int, key: str) -> None:
        """Wait for a coordinator: the first request creates the internal topic."""
        request = FindCoordinatorRequest(key_type=key_type, coordinator_keys=[key])
        wait_until(
            lambda: not self.wire.ask(request, 4, FindCoordinatorResponse).coordinators[0].error_code,
            lambda: "no coordinator",
        )

    def init(self) -> None:
        request = InitProducerIdRequest(transactional_id=self.name, transaction_timeout_ms=60000)

        def found() -> bool:
            answer = self.wire.ask(request, 4, InitProducerIdResponse)
            assert answer.error_code in (errors.NONE, *_NOT_YET)
            self.id, self.epoch = answer.producer_id, answer.producer_epoch
            return not answer.error_code

        wait_until(found, lambda: "no producer id")
        self.sequence = 0

    @property
    def fields(self) -> dict[str, Any]:
        return {"transactional_id": self.name, "producer_id": self.id, "producer_epoch": self.epoch}

    def add(self, topic: str) -> None:
        request = AddPartitionsToTxnRequest(
            v3_and_below_transactional_id=self.name,
            v3_and_below_producer_id=self.id,
            v3_and_below_producer_epoch=self.epoch,
            v3_and_below_topics=[AddPartitionsToTxnTopic(name=topic, partitions=[0])],
        )
        added = self.wire.ask(request, 3, AddPartitionsToTxnResponse).results_by_topic_v3_and_below[0]
        assert added.results_by_partition[0].partition_error_code == errors.NONE

    def send(self, topic: str, value: bytes) -> int:
        """Produce one record; returns the error code."""
        data = build_batch(
            [Record(0, int(time.time() * 1000), b"k", value)],  # old records would get a segment of their own
            producer_id=self.id,
            producer_epoch=self.epoch,
            base_sequence=self.sequence,
            transactional=True,
        )
        row = ProduceRequest.TopicProduceData
        rows = [row(name=topic, partition_data=[row.PartitionProduceData(index=0, records=data)])]
        request = ProduceRequest(transactional_id=self.name, acks=-1, timeout_ms=5000, topic_data=rows)
        answer = self.wire.ask(request, 11 if self.adds_itself else 12, ProduceResponse)
        code: int = answer.responses[0].partition_responses[0].error_code
        self.sequence += not code
        return code

    def commit_offset(self, group: str, topic: str, offset: int) -> None:
        if self.adds_itself:
            request = AddOffsetsToTxnRequest(group_id=group, **self.fields)
            assert self.wire.ask(request, 3, AddOffsetsToTxnResponse).error_code == errors.NONE
        row = TxnOffsetCommitRequest.TxnOffsetCommitRequestTopic
        offsets = [
            row.TxnOffsetCommitRequestPartition(partition_index=0, committed_offset=offset, committed_metadata="")
        ]
        commit = TxnOffsetCommitRequest(group_id=group, topics=[row(name=topic, partitions=offsets)], **self.fields)
        self.find(0, group)

        def committed() -> bool:
            answer = self.wire.ask(commit, 4 if self.adds_itself else 5, TxnOffsetCommitResponse)
            code = answer.topics[0].partitions[0].error_code
            assert code in (errors.NONE, *_NOT_YET)
            return not code

        wait_until(committed, lambda: "no group coordinator")

    def end(self, commit: bool) -> None:
        request = EndTxnRequest(committed=commit, **self.fields)
        answer = self.wire.ask(request, 4 if self.adds_itself else 5, EndTxnResponse)
        assert answer.error_code == errors.NONE
        if not self.adds_itself:
            self.id, self.epoch, self.sequence = answer.producer_id, answer.producer_epoch, 0


def read(wire: WireClient, topic: str) -> list[bytes | None]:
    """Return the values that a read_committed consumer gets."""
    row = FetchRequest.FetchTopic
    wants = [row.FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1 << 20)]
    request = FetchRequest(max_wait_ms=0, isolation_level=1, topics=[row(topic=topic, partitions=wants)])
    found = wire.ask(request, 12, FetchResponse).responses[0].partitions[0]
    aborted = {(txn.producer_id, txn.first_offset) for txn in found.aborted_transactions or ()}
    hidden, values = set(), []
    for batch in records.batches(bytes(found.records or b"")):
        if (batch.producer_id, batch.base_offset) in aborted:
            hidden.add(batch.producer_id)
        if batch.is_control:
            hidden.discard(batch.producer_id)
        elif batch.producer_id not in hidden:
            values += [record.value for record in records.iter_records(batch)]
    return values


def offset(wire: WireClient, group: str) -> tuple[int, int]:
    """Return the error code and offset of topic `in` for a consumer that requires stable offsets."""
    row = OffsetFetchRequest.OffsetFetchRequestGroup
    topics = [row.OffsetFetchRequestTopics(name="in", partition_indexes=[0])]
    request = OffsetFetchRequest(require_stable=True, groups=[row(group_id=group, topics=topics)])
    group_answer = wire.ask(request, 9, OffsetFetchResponse).groups[0]
    if group_answer.error_code:
        return group_answer.error_code, -1
    found = group_answer.topics[0].partitions[0]
    return found.error_code, found.committed_offset


@pytest.fixture(scope="module")
def wire() -> Iterator[WireClient]:
    with Cluster() as cluster, WireClient(cluster.bootstrap_servers, timeout_s=10) as client:
        cluster.create_topic("in")
        cluster.create_topic("out")
        yield client


@pytest.mark.parametrize("adds_itself", [True, False])
def test_records_and_offsets_count_together(wire: WireClient, adds_itself: bool) -> None:
    group, before = f"g-{adds_itself}", read(wire, "out")
    producer = Producer(wire, f"x-{adds_itself}", adds_itself)
    for n, commit in enumerate((True, False, True)):
        if adds_itself:
            assert producer.send("out", b"not added") == errors.TRANSACTION_ABORTABLE
            producer.add("out")
        assert [producer.send("out", b"%d" % n) for _ in range(2)] == [errors.NONE] * 2
        producer.commit_offset(group, "in", n + 1)
        assert offset(wire, group) == (errors.UNSTABLE_OFFSET_COMMIT, -1)
        producer.end(commit)
        expected = before + ([b"0", b"0", b"2", b"2"] if n == 2 else [b"0", b"0"])
        wait_until(lambda e=expected: read(wire, "out") == e, lambda: str(read(wire, "out")))
        committed = 3 if n == 2 else 1
        wait_until(lambda c=committed: offset(wire, group) == (0, c), lambda: str(offset(wire, group)))


def test_a_killed_broker_goes_on_with_its_transactions(tmp_path: Path) -> None:
    with Cluster(data_dir=str(tmp_path), process=True) as cluster:
        cluster.create_topic("in")
        cluster.create_topic("out")
        with WireClient(cluster.bootstrap_servers, timeout_s=10) as wire:
            going_on, lost = Producer(wire, "going on", False), Producer(wire, "lost", False)
            for producer in (going_on, lost):
                assert producer.send("out", producer.name.encode()) == errors.NONE
                producer.commit_offset(producer.name, "in", 5)
        (node,) = cluster.nodes.values()
        node.kill()
        node.start()
        with WireClient(cluster.bootstrap_servers, timeout_s=10) as wire:
            going_on.wire = lost.wire = wire
            wait_until(lambda: offset(wire, "going on")[0] == errors.UNSTABLE_OFFSET_COMMIT, lambda: "not loaded")
            assert read(wire, "out") == []
            assert going_on.send("out", b"after") == errors.NONE
            going_on.end(True)
            lost.init()  # a producer that starts again aborts its transaction
            wait_until(lambda: read(wire, "out") == [b"going on", b"after"], lambda: str(read(wire, "out")))
            wait_until(lambda: offset(wire, "going on") == (0, 5), lambda: str(offset(wire, "going on")))
            wait_until(lambda: offset(wire, "lost") == (0, -1), lambda: str(offset(wire, "lost")))
