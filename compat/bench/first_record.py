"""Sends the requests that a new producer and a new consumer need for their first record.

Client libraries back off for 100 ms or more after a retriable error, so using them would mostly measure the backoff.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any, Final

from compat.harness.waiting import wait_until
from klamm.client.wire_client import WireClient
from klamm.kproto import errors
from klamm.kproto.catalog import message_class
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.join_group import JoinGroupRequest
from klamm.kproto.messages.list_offsets import ListOffsetsRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.messages.sync_group import SyncGroupRequest
from klamm.kproto.record_encoding import Record
from klamm.kproto.records import build_batch

_NAME: Final = "first"
"""Of the topic and the group."""
_VALUE: Final = b"the first record"
_TIMEOUT_MS: Final = 30_000
_EARLIEST: Final = -2
_NO_SUBSCRIPTION: Final = bytes(10)


def until_served(
    client: WireClient, request: Any, version: int, part: Callable[[Any], Any] = lambda whole: whole, code: int = 0
) -> Any:
    """Repeat a request every 5 ms until `part` of its response has the error code `code`. Returns that part."""
    response = message_class(type(request).__name__.replace("Request", "Response"))
    last: Any = None

    def is_served() -> bool:
        nonlocal last
        last = part(client.ask(request, version, response))
        return bool(last.error_code == code)

    wait_until(is_served, lambda: last, pause_s=0.005)
    return last


def produce(client: WireClient) -> None:
    """An idempotent producer writes to a topic that its request for metadata creates."""
    metadata = MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name=_NAME)])
    until_served(client, metadata, 12, lambda response: response.topics[0])
    producer = until_served(client, InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=-1), 4)
    batch = build_batch(
        [Record(0, time.time_ns() // 1_000_000, None, _VALUE)],
        producer_id=producer.producer_id,
        producer_epoch=producer.producer_epoch,
        base_sequence=0,
    )
    topic = ProduceRequest.TopicProduceData
    rows = [topic(name=_NAME, partition_data=[topic.PartitionProduceData(index=0, records=batch)])]
    request = ProduceRequest(acks=-1, timeout_ms=_TIMEOUT_MS, topic_data=rows)
    until_served(client, request, 11, lambda response: response.responses[0].partition_responses[0])


def consume(client: WireClient) -> None:
    """The only member of a new classic group reads that record."""
    _join(client)
    committed = OffsetFetchRequest.OffsetFetchRequestTopic(name=_NAME, partition_indexes=[0])
    until_served(client, OffsetFetchRequest(group_id=_NAME, topics=[committed]), 7)
    listed = ListOffsetsRequest.ListOffsetsTopic
    rows = [listed(name=_NAME, partitions=[listed.ListOffsetsPartition(partition_index=0, timestamp=_EARLIEST)])]
    start = until_served(client, ListOffsetsRequest(replica_id=-1, topics=rows), 7, lambda r: r.topics[0].partitions[0])
    topic = FetchRequest.FetchTopic
    partition = topic.FetchPartition(partition=0, fetch_offset=start.offset, partition_max_bytes=1 << 20)
    request = FetchRequest(
        max_wait_ms=_TIMEOUT_MS // 2, min_bytes=1, topics=[topic(topic=_NAME, partitions=[partition])]
    )
    fetched = until_served(client, request, 12, lambda response: response.responses[0].partitions[0])
    if _VALUE not in bytes(fetched.records):
        raise RuntimeError(f"the first record is not in {fetched}")


def _join(client: WireClient) -> None:
    until_served(client, FindCoordinatorRequest(key=_NAME), 3)
    protocols = [JoinGroupRequest.JoinGroupRequestProtocol(name="range", metadata=_NO_SUBSCRIPTION)]
    join = JoinGroupRequest(group_id=_NAME, session_timeout_ms=_TIMEOUT_MS, rebalance_timeout_ms=_TIMEOUT_MS,
                            member_id="", protocol_type="consumer", protocols=protocols)  # fmt: skip
    join.member_id = until_served(client, join, 7, code=errors.MEMBER_ID_REQUIRED).member_id
    generation = until_served(client, join, 7).generation_id
    own = SyncGroupRequest.SyncGroupRequestAssignment(member_id=join.member_id, assignment=_NO_SUBSCRIPTION)
    sync = SyncGroupRequest(group_id=_NAME, generation_id=generation, member_id=join.member_id, assignments=[own])
    until_served(client, sync, 4)
