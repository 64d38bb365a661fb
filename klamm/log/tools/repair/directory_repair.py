"""Repairs a data directory: first its partitions, then the checkpoint entries that point beyond the end of
their log.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from klamm.log.disk import checkpoint
from klamm.log.tools.dump.data_files import OFFSET_CHECKPOINTS, partition_name
from klamm.log.tools.repair.actions import WRITE, Action, Actions
from klamm.log.tools.repair.partition_repair import PartitionPlan, repair_partition
from klamm.log.tools.verify.segment_check import OFFSET_MAX

if TYPE_CHECKING:
    from klamm.kproto.request import TopicPartition
    from klamm.log.tools.verify.directory_check import DirectoryChecked
    from klamm.log.tools.verify.partition_check import PartitionChecked
    from klamm.runtime.clock import Clock
    from klamm.runtime.entropy import Entropy

Planner = Callable[[str, "PartitionChecked"], PartitionPlan | None]
"""Maps (partition directory, result of its check) to a repair plan, or to None to leave the partition unchanged."""


def repair_directory(
    actions: Actions, checked: DirectoryChecked, plan_of: Planner, clock: Clock, entropy: Entropy
) -> None:
    """Repair a data directory after its check. No broker may use it. Raises OSError, KafkaError."""
    ends: dict[TopicPartition, int] = {}
    for name, partition in checked.partitions.items():
        parsed = partition_name(name)
        if parsed is None:
            continue
        plan = plan_of(f"{checked.path}/{name}", partition)
        end_offset = partition.end_offset if plan is None else repair_partition(actions, plan, clock, entropy)
        # Startup recognizes lost segments by the checkpoints, so those entries must stay.
        ends[parsed.topic, parsed.partition] = OFFSET_MAX if partition.has_lost_segments else end_offset
    for name in OFFSET_CHECKPOINTS:
        _repair_checkpoint(actions, checked, name, ends)


def _repair_checkpoint(actions: Actions, checked: DirectoryChecked, name: str, ends: dict[TopicPartition, int]) -> None:
    path = f"{checked.path}/{name}"
    changes = []
    if name in checked.malformed:
        offsets = checkpoint.salvage_offsets(actions.disk, path)
        if not checked.is_partial:
            offsets = {key: offset for key, offset in offsets.items() if key in ends}
        risk = "; deleted records of a log without a readable entry may come back"
        actions.move_file(path, "its format is invalid" + (risk if name == checkpoint.LOG_START_OFFSET else ""))
        changes.append(f"the {len(offsets)} readable entries")
        if name == checkpoint.RECOVERY_POINT and checked.is_clean:
            # Startup would recover a log without an entry, and cut it at its first damaged batch.
            offsets = dict.fromkeys(_partitions_in(actions, checked.path), 0) | offsets
    elif name in checked.checkpoints:
        offsets = checked.checkpoints[name]
    else:
        return
    lowered = _lowered(name, offsets, ends)
    if lowered != offsets:
        partitions = ", ".join(f"{t}-{i}" for t, i in sorted(offsets) if lowered.get((t, i)) != offsets[t, i])
        changes.append(f"{partitions}, limited to the ends of the logs")
    if name == checkpoint.LOG_START_OFFSET:
        lowered |= checked.lost_starts
        changes += [f"{t}-{i} starts at offset {offset}" for (t, i), offset in sorted(checked.lost_starts.items())]
    if changes:
        _write(actions, path, lowered, "; ".join(changes))


def _partitions_in(actions: Actions, path: str) -> list[TopicPartition]:
    names = map(partition_name, actions.disk.list_directory(path))
    return [(name.topic, name.partition) for name in names if name is not None]


def _lowered(
    name: str, offsets: dict[TopicPartition, int], ends: dict[TopicPartition, int]
) -> dict[TopicPartition, int]:
    """Return the offsets capped at each log's end. Entries of partitions that are not in the directory are kept."""
    if name == checkpoint.LOG_START_OFFSET:
        # A wrong start offset cannot be restored: without an entry, the log starts with its first segment.
        return {key: offset for key, offset in offsets.items() if 0 <= offset <= ends.get(key, offset)}
    return {key: max(0, min(offset, ends.get(key, offset))) for key, offset in offsets.items()}


def _write(actions: Actions, path: str, offsets: dict[TopicPartition, int], message: str) -> None:
    actions.do(Action(WRITE, path, message), lambda: checkpoint.write_offsets(actions.disk, path, offsets))
