"""The five requests for the state of share partitions have one shape: a group, topics, partitions."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from klamm.coordinators.shares.share_coordinator import Refusal
from klamm.coordinators.shares.share_state import SharePartitionKey
from klamm.runtime.reply import Reply, gather, mapped

Row = TypeVar("Row")
Result = TypeVar("Result")


def for_each_partition(
    request: Any, ask: Callable[[SharePartitionKey, Any], Row | Reply[Row]], result: Callable[..., Result]
) -> list[Result] | Reply[list[Result]]:
    """The result of each topic, with the rows that `ask` returns for its partitions.

    As in Kafka, a request without a group has no results, and a partition that is named twice has one.
    """
    rows: dict[tuple[bytes, int], Row | Reply[Row]] = {}
    if request.group_id:
        for topic in request.topics:
            for partition in topic.partitions:
                key = SharePartitionKey(request.group_id, topic.topic_id, partition.partition)
                rows[key.topic_id, key.partition] = ask(key, partition)

    def by_topic(found: list[Row]) -> list[Result]:
        topics: dict[bytes, list[Row]] = {}
        for (topic_id, _), row in zip(rows, found, strict=True):
            topics.setdefault(topic_id, []).append(row)
        return [result(topic_id=topic_id, partitions=partitions) for topic_id, partitions in topics.items()]

    return mapped(gather(list(rows.values())), by_topic)


def error_fields(outcome: Refusal | None) -> dict[str, Any]:
    """The fields of a partition's error."""
    return {} if outcome is None else {"error_code": outcome.code, "error_message": outcome.message}
