"""Asks the controller to elect partition leaders."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from klamm.client.operation import TIMEOUT_MS, Operation, check, error_of
from klamm.client.routing import by_topic, send_to_controller
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.elect_leaders import ElectLeadersRequest
from klamm.kproto.request import TopicPartition

PREFERRED: Final = 0
UNCLEAN: Final = 1


def elect_leaders(
    election_type: int, partitions: Collection[TopicPartition] | None
) -> Operation[dict[TopicPartition, KafkaError | None]]:
    """Elect leaders, and return each partition's error, or None if it has a new leader. Raises KafkaError.

    A partition that needs no election has ELECTION_NOT_NEEDED. If `partitions` is None, all partitions are meant, and
    the result omits those that need no election.
    """
    rows = None
    if partitions is not None:
        topics = by_topic({(name, index): index for name, index in partitions})
        rows = [ElectLeadersRequest.TopicPartitions(topic=name, partitions=topics[name]) for name in topics]
    request = ElectLeadersRequest(election_type=election_type, topic_partitions=rows, timeout_ms=TIMEOUT_MS)
    (response,) = yield from send_to_controller(request, lambda response: [response])
    check(response)
    return {
        (topic.topic, row.partition_id): error_of(row) if row.error_code else None
        for topic in response.replica_election_results
        for row in topic.partition_result
    }
