"""DeleteRecords v0-2 (KIP-107): advance the log start offset on all replicas. Offset -1 means the high watermark."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.delete_records import DeleteRecordsRequest, DeleteRecordsResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Pace, Work
from klamm.server.broker import Broker
from klamm.server.network.request_counts import is_node
from klamm.server.replication.partition import Partition
from klamm.server.topic_listing import INTERNAL_TOPICS

if TYPE_CHECKING:
    from klamm.kproto.schema import Message
    from klamm.runtime.clock import Clock

Topic = DeleteRecordsResponse.DeleteRecordsTopicResult
Result = Topic.DeleteRecordsPartitionResult


def handle(
    broker: Broker, context: RequestContext, request: DeleteRecordsRequest
) -> Work[DeleteRecordsResponse | Reply[Message | None]]:
    # If a partition is listed more than once, its last offset wins.
    offsets_by_topic: dict[str, dict[int, int]] = {}
    pace = Pace()
    for topic in request.topics:
        for requested in topic.partitions:
            if pace.is_over():
                yield
            offsets_by_topic.setdefault(topic.name, {})[requested.partition_index] = requested.offset
    is_control = is_node(context.client_id)  # the delete_records control also works on compacted topics
    response = DeleteRecordsResponse(topics=[])
    deleting: list[tuple[Result, Partition]] = []
    for name, offsets in offsets_by_topic.items():
        topic_result = Topic(name=name, partitions=[])
        response.topics.append(topic_result)
        for index, offset in offsets.items():
            if pace.is_over():
                yield
            result = Result(partition_index=index, low_watermark=-1, error_code=errors.NONE)
            topic_result.partitions.append(result)
            try:
                if name in INTERNAL_TOPICS and _exists(broker, name, index):
                    raise KafkaError(errors.INVALID_TOPIC_EXCEPTION, "records of internal topics cannot be deleted")
                partition = broker.replicas.get(name, index)
                result.low_watermark = partition.delete_records(offset, ignores_policy=is_control)
                deleting.append((result, partition))
            except KafkaError as error:
                result.error_code = error.code
    unreplicated = yield from _sync(deleting)
    return _when_deleted(broker.clock, request.timeout_ms, response, unreplicated) if unreplicated else response


def _sync(deleting: list[tuple[Result, Partition]]) -> Work[list[tuple[Result, Partition]]]:
    """Checkpoint the new log start offsets, and return the deletions that must still wait for followers.

    The request's timeout does not apply here, because in Kafka it only limits the wait for followers.
    """
    syncs = []
    for _, partition in deleting:
        syncs.append(partition.log.sync_log_start())  # started together, so that they share a write
        yield
    unreplicated = []
    for (result, partition), synced in zip(deleting, syncs, strict=True):
        try:
            yield synced
        except KafkaError as error:
            result.error_code = error.code
            result.low_watermark = -1
            continue
        if partition.low_watermark < result.low_watermark:
            unreplicated.append((result, partition))
    return unreplicated


def _exists(broker: Broker, name: str, index: int) -> bool:
    topic = broker.metadata.image.topics.by_name.get(name)
    return topic is not None and index in topic.partitions


def _when_deleted(
    clock: Clock, timeout_ms: int, response: DeleteRecordsResponse, deleting: list[tuple[Result, Partition]]
) -> Reply[Message | None]:
    """Return a reply that resolves once the followers have deleted the records too, or on timeout."""
    reply: Reply[Message | None] = Reply()
    left = {id(result): result for result, _ in deleting}

    def deleted(result: Result, code: int, low_watermark: int) -> None:
        if left.pop(id(result), None) is not None:
            result.error_code, result.low_watermark = code, low_watermark
            if not left:
                timer.cancel()
                reply.resolve(response)

    def expire() -> None:
        for result in left.values():
            result.error_code = errors.REQUEST_TIMED_OUT
        left.clear()
        reply.resolve(response)

    timer = clock.call_later(max(timeout_ms, 0), expire)
    for result, partition in deleting:
        partition.when_deleted(result.low_watermark, partial(deleted, result))
    return reply
