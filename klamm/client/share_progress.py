"""Reads which records a share group has finished. It needs CLUSTER_ACTION, so only the controls use it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.client.operation import ANY_BROKER, Operation, Send, check
from klamm.client.routing import find_topic
from klamm.kproto import errors
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.read_share_group_state import ReadShareGroupStateRequest
from klamm.kproto.uuids import uuid_text

if TYPE_CHECKING:
    from klamm.kproto.request import TopicPartition

_SHARE_KEY: Final = 2
_ACKNOWLEDGED: Final = 2
_ARCHIVED: Final = 4


def finished_offsets(group_id: str, partition: TopicPartition, leader_epoch: int) -> Operation[list[range]]:
    """Return the offsets that a share group will not get again, in ascending order. Raises KafkaError.

    `leader_epoch` is the one that the group's offsets show. With it, the request changes nothing in the coordinator.
    """
    name, index = partition
    topic_id = (yield from find_topic(name)).topic_id
    lookup = FindCoordinatorRequest(key_type=_SHARE_KEY, coordinator_keys=[f"{group_id}:{uuid_text(topic_id)}:{index}"])
    (coordinator,) = (yield Send(ANY_BROKER, lookup)).coordinators
    check(coordinator)
    topic = ReadShareGroupStateRequest.ReadStateData
    rows = [topic.PartitionData(partition=index, leader_epoch=max(leader_epoch, 0))]
    request = ReadShareGroupStateRequest(group_id=group_id, topics=[topic(topic_id=topic_id, partitions=rows)])
    (state,) = (yield Send(coordinator.node_id, request)).results[0].partitions
    if state.error_code in (errors.FENCED_LEADER_EPOCH, errors.INVALID_REQUEST):
        return []  # the group's offset has been set anew, or deleted
    check(state)
    finished = [range(state.start_offset)]
    for batch in sorted(state.state_batches, key=lambda batch: batch.first_offset):
        if batch.delivery_state in (_ACKNOWLEDGED, _ARCHIVED):
            finished.append(range(batch.first_offset, batch.last_offset + 1))  # noqa: PERF401
    return finished
