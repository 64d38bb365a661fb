"""Shared code for the five share state APIs, whose requests all have a group, topics and partitions."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from klamm.coordinators.shares.share_coordinator import ShareStateError
from klamm.coordinators.shares.share_state import SharePartitionKey
from klamm.runtime.reply import Reply, gather, mapped

Row = TypeVar("Row")
Result = TypeVar("Result")


def for_each_partition(
    request: Any, ask: Callable[[SharePartitionKey, Any], Row | Reply[Row]], result: Callable[..., Result]
) -> list[Result] | Reply[list[Result]]:
    """Call `ask` for each partition in the request, and return the results grouped by topic.

    As in Kafka, a request without a group id gets no results, and a partition that is listed twice gets a single
    result.
    """
    rows: dict[tuple[bytes, int], Row | Reply[Row]] = {}
    if request.group_id:
        for topic in request.topics:
            for partition in topic.partitions:
                key = SharePartitionKey(request.group_id, topic.topic_id, partition.partition)
                rows[key.topic_id, key.partition] = ask(key, partition)

    def by_topic(resolved: list[Row]) -> list[Result]:
        topics: dict[bytes, list[Row]] = {}
        for (topic_id, _), row in zip(rows, resolved, strict=True):
            topics.setdefault(topic_id, []).append(row)
        return [result(topic_id=topic_id, partitions=partitions) for topic_id, partitions in topics.items()]

    return mapped(gather(list(rows.values())), by_topic)


def error_fields(outcome: ShareStateError | None) -> dict[str, Any]:
    """Return the error code and message as keyword arguments for a partition's result."""
    return {} if outcome is None else {"error_code": outcome.code, "error_message": outcome.message}
