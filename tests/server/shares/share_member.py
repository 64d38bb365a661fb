"""A member of a share group that sends ShareFetch and ShareAcknowledge itself."""

from __future__ import annotations

import time
from typing import Any

from compat.harness.waiting import wait_until
from klamm.kproto import errors
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from klamm.kproto.messages.incremental_alter_configs import (
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from klamm.kproto.messages.initialize_share_group_state import (
    InitializeShareGroupStateRequest,
    InitializeShareGroupStateResponse,
)
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.kproto.messages.produce import ProduceRequest, ProduceResponse
from klamm.kproto.messages.share_acknowledge import ShareAcknowledgeRequest, ShareAcknowledgeResponse
from klamm.kproto.messages.share_fetch import ShareFetchRequest, ShareFetchResponse
from klamm.kproto.records import Record, build_batch
from klamm.kproto.uuids import uuid_text
from klamm.testing.wire import WireClient

ACCEPT, RELEASE, REJECT, RENEW = 1, 2, 3, 4
Acquired = list[tuple[int, int, int]]
"""Acquired ranges, as (first offset, last offset, delivery count)."""


def topic_id_of(wire: WireClient, topic: str) -> bytes:
    row = MetadataRequest.MetadataRequestTopic(name=topic)
    found: bytes = wire.ask(MetadataRequest(topics=[row]), 12, MetadataResponse).topics[0].topic_id
    return found


def produce(wire: WireClient, topic: str, count: int, timestamp: int | None = None) -> None:
    """Produce one batch of `count` records."""
    at = int(time.time() * 1000) if timestamp is None else timestamp
    produce_batch(wire, topic, build_batch([Record(n, at, None, b"%d" % n) for n in range(count)]))


def produce_batch(wire: WireClient, topic: str, data: bytes) -> None:
    row = ProduceRequest.TopicProduceData
    rows = [row(name=topic, partition_data=[row.PartitionProduceData(index=0, records=data)])]
    answer = wire.ask(ProduceRequest(acks=-1, timeout_ms=5000, topic_data=rows), 11, ProduceResponse)
    assert answer.responses[0].partition_responses[0].error_code == errors.NONE


def coordinator_of(wire: WireClient, group: str, topic_id: bytes) -> int:
    """Return the share coordinator for partition 0. The first request creates the state topic."""
    request = FindCoordinatorRequest(key_type=2, coordinator_keys=[f"{group}:{uuid_text(topic_id)}:0"])

    def found() -> int:
        answer = wire.ask(request, 6, FindCoordinatorResponse).coordinators[0]
        return 0 if answer.error_code else answer.node_id

    return wait_until(found, lambda: "no share coordinator")


def begin_group(wire: WireClient, group: str, topic_id: bytes, start_offset: int = 0, **settings: str) -> None:
    """Initialize partition 0 for a group, as its coordinator does. Write dots in setting names as underscores."""
    if settings:
        row = IncrementalAlterConfigsRequest.AlterConfigsResource
        configs = [
            row.AlterableConfig(name=name.replace("_", "."), config_operation=0, value=value)
            for name, value in settings.items()
        ]
        request = IncrementalAlterConfigsRequest(
            resources=[row(resource_type=32, resource_name=group, configs=configs)], validate_only=False
        )
        answer = wire.ask(request, 1, IncrementalAlterConfigsResponse)
        assert answer.responses[0].error_code == errors.NONE, answer.responses[0].error_message
    topic = InitializeShareGroupStateRequest.InitializeStateData
    partition = topic.PartitionData(partition=0, state_epoch=0, start_offset=start_offset)
    state = InitializeShareGroupStateRequest(group_id=group, topics=[topic(topic_id=topic_id, partitions=[partition])])

    def initialized() -> bool:
        answer = wire.ask(state, 0, InitializeShareGroupStateResponse)
        return not answer.results[0].partitions[0].error_code

    wait_until(initialized, lambda: "no share coordinator")


class ShareMember:
    """Fetches partition 0 of one topic."""

    def __init__(self, wire: WireClient, group: str, topic_id: bytes, member: str = "a") -> None:
        self.wire, self.group, self.topic_id, self.member = wire, group, topic_id, member
        self.epoch = 0
        self.records = b""
        """The records in the last response."""

    def send_fetch(self, **values: Any) -> int:
        """Send the request, and do not wait for its response. Returns its correlation id."""
        topics = []
        if self.epoch == 0:
            row = ShareFetchRequest.FetchTopic
            partition = row.FetchPartition(partition_index=0, acknowledgement_batches=[])
            topics = [row(topic_id=self.topic_id, partitions=[partition])]
        defaults = {"max_wait_ms": 0, "min_bytes": 1, "max_records": 500, "batch_size": 500}
        request = ShareFetchRequest(
            group_id=self.group,
            member_id=self.member,
            share_session_epoch=self.epoch,
            topics=topics,
            forgotten_topics_data=[],
            **{**defaults, **values},
        )
        return self.wire.send(request, 2)

    def ask_fetch(self, **values: Any) -> ShareFetchResponse:
        return self._receive_fetch(self.send_fetch(**values))

    def _receive_fetch(self, correlation_id: int) -> ShareFetchResponse:
        answer = self.wire.receive(ShareFetchResponse, 2, correlation_id)
        if not answer.error_code:
            self.epoch = self.epoch + 1 if self.epoch >= 0 else 0
        return answer

    def fetch(self, **values: Any) -> Acquired:
        """Fetch and return the acquired ranges. The first request waits for the group's state to load."""
        if self.epoch == 0:
            values.setdefault("max_wait_ms", 5000)
        return self.acquired(self.send_fetch(**values))

    def acquired(self, correlation_id: int) -> Acquired:
        """Wait for the response to `send_fetch`, and return the acquired ranges."""
        answer = self._receive_fetch(correlation_id)
        assert answer.error_code == errors.NONE
        for topic in answer.responses:
            (row,) = topic.partitions
            assert row.error_code == errors.NONE, row.error_message
            self.records = bytes(row.records or b"")
            return [(r.first_offset, r.last_offset, r.delivery_count) for r in row.acquired_records]
        return []

    def acknowledge(self, first: int, last: int, kind: int = ACCEPT) -> int:
        """Acknowledge an offset range, and return the partition's error code."""
        row = ShareAcknowledgeRequest.AcknowledgeTopic
        batch = row.AcknowledgePartition.AcknowledgementBatch(
            first_offset=first, last_offset=last, acknowledge_types=[kind]
        )
        partition = row.AcknowledgePartition(partition_index=0, acknowledgement_batches=[batch])
        request = ShareAcknowledgeRequest(
            group_id=self.group,
            member_id=self.member,
            share_session_epoch=self.epoch,
            is_renew_ack=kind == RENEW,
            topics=[row(topic_id=self.topic_id, partitions=[partition])],
        )
        answer = self.wire.ask(request, 2, ShareAcknowledgeResponse)
        assert answer.error_code == errors.NONE
        self.epoch += 1
        code: int = answer.responses[0].partitions[0].error_code
        return code

    def leave(self) -> None:
        """End the session."""
        self.epoch = -1
        self.ask_fetch()
