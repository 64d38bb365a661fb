"""Sends a client's first requests to a new broker, in three stages: a response, an acknowledged record, a consumed
record.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from typing import Any

from compat.harness.waiting import wait_until
from klamm.client.wire_client import WireClient
from klamm.kproto import errors
from klamm.kproto.messages.fetch import FetchRequest, FetchResponse
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest, InitProducerIdResponse
from klamm.kproto.messages.join_group import JoinGroupRequest, JoinGroupResponse
from klamm.kproto.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest, OffsetFetchResponse
from klamm.kproto.messages.produce import ProduceRequest, ProduceResponse
from klamm.kproto.messages.sync_group import SyncGroupRequest, SyncGroupResponse
from klamm.kproto.records import Record, build_batch

_SUBSCRIPTION = bytes.fromhex("0000 00000000 ffffffff")


def first_requests(address: str, name: str = "first") -> Iterator[str]:
    """Yields "response", "produced" and "consumed". `name` is that of the topic and the group."""
    with WireClient(address) as client:
        client.versions()
        yield "response"
        _produce(client, name)
        yield "produced"
        _join(client, name)
        _consume(client, name)
        yield "consumed"


def _accepted(ask: Callable[[], Any]) -> Any:
    """Repeat a request until the part of the response that `ask` returns has no error."""
    return wait_until(
        lambda: (row := ask()).error_code == errors.NONE and row, "a response without an error", pause_s=0.001
    )


def _produce(client: WireClient, topic: str) -> None:
    metadata = MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name=topic)])
    _accepted(lambda: client.ask(metadata, 12, MetadataResponse).topics[0])
    init = InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=60_000)
    producer_id = _accepted(lambda: client.ask(init, 5, InitProducerIdResponse)).producer_id
    batch = build_batch(
        [Record(0, time.time_ns() // 1_000_000, None, b"1")], producer_id=producer_id, producer_epoch=0, base_sequence=0
    )
    data = ProduceRequest.TopicProduceData
    topics = [data(name=topic, partition_data=[data.PartitionProduceData(index=0, records=batch)])]
    produce = ProduceRequest(acks=-1, timeout_ms=30_000, topic_data=topics)
    _accepted(lambda: client.ask(produce, 11, ProduceResponse).responses[0].partition_responses[0])


def _join(client: WireClient, group: str) -> None:
    find = FindCoordinatorRequest(coordinator_keys=[group])
    _accepted(lambda: client.ask(find, 6, FindCoordinatorResponse).coordinators[0])
    protocols = [JoinGroupRequest.JoinGroupRequestProtocol(name="range", metadata=_SUBSCRIPTION)]
    join = JoinGroupRequest(group_id=group, session_timeout_ms=45_000, protocol_type="consumer", protocols=protocols)

    def join_again() -> JoinGroupResponse:
        response = client.ask(join, 9, JoinGroupResponse)
        join.member_id = response.member_id
        return response

    joined = _accepted(join_again)
    assignments = [SyncGroupRequest.SyncGroupRequestAssignment(member_id=join.member_id, assignment=_SUBSCRIPTION)]
    sync = SyncGroupRequest(
        group_id=group, generation_id=joined.generation_id, member_id=join.member_id, assignments=assignments
    )
    _accepted(lambda: client.ask(sync, 4, SyncGroupResponse))
    offsets = OffsetFetchRequest(groups=[OffsetFetchRequest.OffsetFetchRequestGroup(group_id=group, topics=None)])
    _accepted(lambda: client.ask(offsets, 9, OffsetFetchResponse).groups[0])


def _consume(client: WireClient, topic: str) -> None:
    listed = ListOffsetsRequest.ListOffsetsTopic
    earliest = listed(name=topic, partitions=[listed.ListOffsetsPartition(partition_index=0, timestamp=-2)])
    offsets = ListOffsetsRequest(replica_id=-1, topics=[earliest])
    _accepted(lambda: client.ask(offsets, 9, ListOffsetsResponse).topics[0].partitions[0])
    fetched = FetchRequest.FetchTopic
    topics = [fetched(topic=topic, partitions=[fetched.FetchPartition(partition=0, partition_max_bytes=1 << 20)])]
    fetch = FetchRequest(max_wait_ms=500, min_bytes=1, topics=topics)
    assert _accepted(lambda: client.ask(fetch, 12, FetchResponse).responses[0].partitions[0]).records
