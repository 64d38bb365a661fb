"""Helpers for what klamm's commands cannot do: write transactions, and join consumer, share and streams groups."""

from __future__ import annotations

import time
from typing import Any

from compat.harness.waiting import wait_until
from klamm.client.blocking import Client
from klamm.client.operation import ANY_BROKER, Operation, Send, check
from klamm.client.routing import COORDINATOR_MOVED, send_to_coordinator
from klamm.client.sasl_login import Login
from klamm.kproto import errors
from klamm.kproto.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from klamm.kproto.messages.end_txn import EndTxnRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from klamm.kproto.messages.streams_group_heartbeat import StreamsGroupHeartbeatRequest
from klamm.kproto.records import Record, build_batch
from klamm.kproto.schema import Message

_NOT_YET = COORDINATOR_MOVED | {errors.CONCURRENT_TRANSACTIONS}


def write_transaction(server: str, name: str, topic: str, values: list[bytes], commit: bool | None) -> None:
    """Append to partition 0 on a single broker. `commit` None leaves the transaction open."""

    def send(request: Message) -> Operation[Any]:
        response = yield Send(ANY_BROKER, request, 12)
        if isinstance(request, ProduceRequest):
            response = response.responses[0].partition_responses[0]
        part = response.coordinators[0] if isinstance(request, FindCoordinatorRequest) else response
        return None if part.error_code in _NOT_YET else part

    def accepted(request: Message) -> Any:
        part = wait_until(lambda: client.run(send(request)))
        check(part)
        return part

    with Client([server], time) as client:
        accepted(FindCoordinatorRequest(key_type=1, coordinator_keys=[name]))
        producer = accepted(InitProducerIdRequest(transactional_id=name, transaction_timeout_ms=600_000))
        identity = {"producer_id": producer.producer_id, "producer_epoch": producer.producer_epoch}
        rows = [Record(number, int(time.time() * 1000), None, value) for number, value in enumerate(values)]
        batch = build_batch(rows, base_sequence=0, transactional=True, **identity)
        data = ProduceRequest.TopicProduceData
        topics = [data(name=topic, partition_data=[data.PartitionProduceData(index=0, records=batch)])]
        accepted(ProduceRequest(transactional_id=name, acks=-1, timeout_ms=9000, topic_data=topics))
        if commit is not None:
            accepted(EndTxnRequest(transactional_id=name, committed=commit, **identity))


def join_group(server: str, group_type: str, group_id: str, topic: str, login: Login | None = None) -> None:
    """Join as the member `member`, and wait for its partitions. It stays until it leaves or its session ends."""
    request = _heartbeat(group_type, group_id, 0)
    if group_type == "streams":
        subtopology = StreamsGroupHeartbeatRequest.Topology.Subtopology(
            subtopology_id="0", source_topics=[topic], source_topic_regex=[], state_changelog_topics=[],
            repartition_sink_topics=[], repartition_source_topics=[], copartition_groups=[],
        )  # fmt: skip
        request.topology = StreamsGroupHeartbeatRequest.Topology(epoch=0, subtopologies=[subtopology])
        request.process_id, request.active_tasks, request.standby_tasks, request.warmup_tasks = "process", [], [], []
    else:
        request.subscribed_topic_names = [topic]
    if group_type == "consumer":
        request.topic_partitions = []
    if group_type != "share":
        request.rebalance_timeout_ms = 60_000

    def is_assigned() -> bool:
        nonlocal request
        response = client.run(send_to_coordinator(group_id, request))
        request = _heartbeat(group_type, group_id, response.member_epoch)
        if group_type == "streams":
            return bool(response.active_tasks)
        return bool(response.assignment and response.assignment.topic_partitions)

    with Client([server], time, client_id="other", login=login) as client:
        wait_until(is_assigned)


def leave_group(server: str, group_type: str, group_id: str, login: Login | None = None) -> None:
    with Client([server], time, login=login) as client:
        client.run(send_to_coordinator(group_id, _heartbeat(group_type, group_id, -1)))


def _heartbeat(group_type: str, group_id: str, epoch: int) -> Any:
    request_class: Any = {
        "consumer": ConsumerGroupHeartbeatRequest,
        "share": ShareGroupHeartbeatRequest,
        "streams": StreamsGroupHeartbeatRequest,
    }[group_type]
    return request_class(group_id=group_id, member_id="member", member_epoch=epoch)
