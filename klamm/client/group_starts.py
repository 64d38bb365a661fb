"""Finds where a command that reads for a group begins."""

from __future__ import annotations

from collections.abc import Collection

from klamm.client.groups import committed_offsets
from klamm.client.offsets import Position
from klamm.client.operation import Operation
from klamm.client.positions import Located, locate_in_log
from klamm.kproto.request import TopicPartition


def find_group_starts(
    group_id: str, partitions: Collection[TopicPartition], start: Position, now_ms: int
) -> Operation[Located]:
    """Return the group's committed offsets, and the offsets of `start` where it has none.

    The start and the end are only fallbacks, like auto.offset.reset. Raises ValueError if another position can have no
    effect, because the group is elsewhere in every partition's log.
    """
    rows = yield from committed_offsets(group_id, partitions=set(partitions))
    committed = {partition: row.offset for partition, row in rows.items()}
    located = yield from locate_in_log(partitions, start, now_ms)
    if start.kind not in ("earliest", "latest") and len(committed) == len(partitions) and committed != located.offsets:
        raise ValueError(
            f"group {group_id} resumes at its committed offsets, so --offset can have no effect. "
            f"Leave it out, or move the group with `klamm groups seek {group_id} --to POSITION`"
        )
    return Located(located.offsets | committed, located.warnings)
