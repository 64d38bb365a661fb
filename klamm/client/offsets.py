"""Looks up partition offsets: log start and end, offsets by timestamp, and the positions that consumers seek to."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final, Literal

from klamm.client.completeness import warn_of_unread
from klamm.client.operation import TIMEOUT_MS, Operation
from klamm.client.routing import LEADER_MOVED, NO_RESPONSE, LeaderRequest, NoSuchPartition, checked, send_to_leaders
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.list_offsets import ListOffsetsRequest
from klamm.kproto.request import TopicPartition
from klamm.tuples import NamedTuple

LATEST: Final = -1
EARLIEST: Final = -2
MAX_TIMESTAMP: Final = -3
"""The special ListOffsets timestamps for the log end, the log start, and the record with the largest timestamp."""
_DEBUGGING_REPLICA_ID: Final = -2
_OFFLINE: Final = frozenset({errors.LEADER_NOT_AVAILABLE, errors.BROKER_NOT_AVAILABLE})


class Offset(NamedTuple):
    """A ListOffsets result. Both fields are -1 if there is no such record."""

    offset: int
    timestamp: int


class Position(NamedTuple):
    """A position in a partition.

    Depending on `kind`, `value` is an offset, a time in ms, or a shift relative to the current offset.
    """

    kind: Literal["earliest", "latest", "offset", "time", "shift"]
    value: int = 0


def list_offsets(
    partitions: Collection[TopicPartition],
    timestamp: int | Mapping[TopicPartition, int],
    *,
    is_committed: bool = False,
    is_partial: bool = False,
    is_replicated: bool = True,
) -> Operation[dict[TopicPartition, Offset]]:
    """Return each partition's first offset at or after `timestamp`, which can also be a special value such as LATEST.

    - With `is_committed`, only offsets before the first open transaction count.
    - With `is_partial`, unreadable partitions are omitted with a warning, and offline partitions are not retried.
    - With `is_replicated=False`, offsets above the high watermark count too.
    """
    topic = ListOffsetsRequest.ListOffsetsTopic
    plan = LeaderRequest(
        lambda name, index: topic.ListOffsetsPartition(
            partition_index=index, timestamp=timestamp if isinstance(timestamp, int) else timestamp[name, index]
        ),
        lambda rows: ListOffsetsRequest(
            replica_id=-1 if is_replicated else _DEBUGGING_REPLICA_ID,
            isolation_level=int(is_committed),
            topics=[topic(name=name, partitions=rows[name]) for name in rows],
            timeout_ms=TIMEOUT_MS,
        ),
        lambda response: (((one.name, row.partition_index), row) for one in response.topics for row in one.partitions),
    )
    retried = LEADER_MOVED - _OFFLINE if is_partial else LEADER_MOVED | NO_RESPONSE
    results = yield from send_to_leaders(partitions, plan, retried)
    offsets, failures = {}, {}
    for partition, row in (results if is_partial else checked(results)).items():
        if not isinstance(row, KafkaError):
            offsets[partition] = Offset(row.offset, row.timestamp)
        elif not isinstance(row, NoSuchPartition):  # a deleted partition has no offsets that could be missing
            failures[partition] = row
    yield from warn_of_unread("the log offsets", failures)
    return offsets


def log_ranges(
    partitions: Collection[TopicPartition], *, is_committed: bool = False, is_partial: bool = False
) -> Operation[dict[TopicPartition, tuple[int, int]]]:
    """Return each partition's log start and end offset. The flags are as in `list_offsets`."""
    starts = yield from list_offsets(partitions, EARLIEST, is_partial=is_partial)
    ends = yield from list_offsets(starts, LATEST, is_committed=is_committed, is_partial=is_partial)
    return {partition: (starts[partition].offset, end.offset) for partition, end in ends.items()}


def find_positions(
    positions: Mapping[TopicPartition, Position],
    current: Mapping[TopicPartition, int] | None = None,
    *,
    is_committed: bool = False,
    is_partial: bool = False,
) -> Operation[dict[TopicPartition, int]]:
    """Convert positions to offsets within each log's offset range. The flags are as in `list_offsets`.

    A shift is relative to the partition's offset in `current`, or to the log end if `current` has no such offset. A
    time after the last record gives the log end.
    """
    # Negative timestamps have a special meaning.
    times = {partition: max(position.value, 0) for partition, position in positions.items() if position.kind == "time"}
    at_time = yield from list_offsets(times, times, is_committed=is_committed, is_partial=is_partial)
    ranges = yield from log_ranges(positions, is_committed=is_committed, is_partial=is_partial)
    offsets = {}
    for partition, (kind, value) in positions.items():
        if partition not in ranges or (kind == "time" and partition not in at_time):
            continue
        start, end = ranges[partition]
        if kind == "time":
            offset = at_time[partition].offset if at_time[partition].offset >= 0 else end
        elif kind == "shift":
            offset = (current or {}).get(partition, end) + value
        else:
            offset = {"earliest": start, "latest": end, "offset": value}[kind]
        offsets[partition] = min(max(offset, start), end)
    return offsets
