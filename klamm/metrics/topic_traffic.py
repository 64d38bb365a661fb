"""Per-topic produce and fetch traffic, summed from the partitions' counters."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from klamm.runtime.steps import Work, in_parts

if TYPE_CHECKING:
    from klamm.server.replication.partition import Partition
    from klamm.server.replication.replica_index import ReplicaIndex

Totals = list[int]
"""A list of traffic counters, with one counter for each entry of `COLUMNS`."""
COLUMNS: Final = (
    ("messagesin", "Records appended to partitions that this broker leads"),
    ("bytesin", "Bytes of the appended batches"),
    ("bytesout", "Bytes that consumers have read; replicas are not counted"),
    ("totalproducerequests", "Appends, by producers and by the broker itself"),
    ("totalfetchrequests", "Reads of consumers, by partition"),
    ("failedproducerequests", "Refused appends, except for errors that clients expect"),
    ("failedfetchrequests", "Reads that failed because of an error of the broker"),
)
_PARTITIONS_PER_STEP: Final = 200


class TopicTraffic:
    """Sums traffic by topic.

    A partition's counters start when this broker becomes its leader. They still count towards the totals after the
    broker loses the leadership.
    """

    def __init__(self, replicas: ReplicaIndex) -> None:
        self._replicas = replicas
        self._before: dict[str, Totals] = {}
        """Per-topic totals of the partitions that this broker no longer leads."""
        self._of_deleted: Totals = [0] * len(COLUMNS)

    def resigned(self, partition: Partition) -> None:
        """Save the counters of a partition that this broker no longer leads."""
        _add(self._before.setdefault(partition.topic, [0] * len(COLUMNS)), _counts(partition))

    def deleted(self, topics: Iterable[str]) -> None:
        """Drop deleted topics, but keep their traffic in the broker-wide totals."""
        for topic in topics:
            _add(self._of_deleted, self._before.pop(topic, ()))

    def totals(self) -> Work[tuple[Totals, dict[str, Totals]]]:
        """Return the broker-wide totals and the totals by topic."""
        by_topic = {topic: list(totals) for topic, totals in self._before.items()}
        for part in in_parts(list(self._replicas), _PARTITIONS_PER_STEP):
            for partition in part:
                _add(by_topic.setdefault(partition.topic, [0] * len(COLUMNS)), _counts(partition))
            yield
        broker = list(self._of_deleted)
        for totals in by_topic.values():
            _add(broker, totals)
        return broker, by_topic


def _counts(partition: Partition) -> Totals:
    return [
        partition.log.next_offset - partition.first_offset,
        partition.bytes_in,
        partition.bytes_out,
        partition.append_count,
        partition.fetch_count,
        partition.failed_append_count,
        partition.failed_fetch_count,
    ]


def _add(totals: Totals, more: Iterable[int]) -> None:
    for column, value in enumerate(more):
        totals[column] += value
