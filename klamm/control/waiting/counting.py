"""Reads and counts the committed records of partitions, for `wait` and `records`."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from klamm.client.completeness import partition_names
from klamm.client.offsets import LATEST, list_offsets
from klamm.client.operation import Operation
from klamm.client.reading import SHORT_STEP, Reader, StepSize
from klamm.control.node_context import NodeContext
from klamm.kproto.request import TopicPartition
from klamm.runtime.steps import Work


def committed_reader(
    positions: Mapping[TopicPartition, int], step: StepSize = SHORT_STEP, offsets_max: int | None = None
) -> Operation[Reader]:
    """Return a reader for the committed records of partitions.

    It starts at `positions`, and ends at the current last stable offsets, or after `offsets_max` in each partition. If
    records were deleted, the reader itself looks up the log's start.
    """
    stable = yield from list_offsets(positions, LATEST, is_committed=True)
    ends = {partition: end.offset for partition, end in stable.items()}
    if offsets_max is not None:
        ends = {partition: min(end, positions[partition] + offsets_max) for partition, end in ends.items()}
    return Reader(positions, ends, is_committed=True, step=step)


def count_records(reader: Reader, limit: int | None = None) -> Operation[int]:
    """Count the records that `reader` returns. Counting stops soon after `limit`."""
    count = 0
    while not reader.is_done and (limit is None or count <= limit):
        count += len((yield from reader.read(1)))
        yield
    return count


def held_back(context: NodeContext, partitions: Collection[TopicPartition]) -> Work[str]:
    """Return the end of a timeout's message if an open transaction hides records of these partitions, or else ""."""
    watermarks = yield from context.run(list_offsets(partitions, LATEST))
    stable = yield from context.run(list_offsets(partitions, LATEST, is_committed=True))
    blocked = [partition for partition in partitions if stable[partition].offset < watermarks[partition].offset]
    return f"; an open transaction holds back records in {partition_names(blocked)}" if blocked else ""
