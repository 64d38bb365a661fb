"""Repairs a node's snapshots, quorum-state and partitions for `klamm log repair`, using the node's metadata.

By default, the metadata log is truncated only if the damage is near its end, as after a crash. If valid records follow
the damage, the log is truncated only if `--cut-metadata` is given. The reason is that those records may create topics,
and the next startup would not load the partitions of topics that are missing from the metadata.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from klamm.log.dirs import meta_properties
from klamm.log.disk.disk import InvalidFile
from klamm.log.log_config import LogConfig
from klamm.log.segment.segment_file import LOG_SUFFIX, file_stem
from klamm.log.tools.dump.data_files import partition_name
from klamm.log.tools.repair.actions import WRITE, Action, Actions
from klamm.log.tools.repair.directory_repair import Planner, repair_directory
from klamm.log.tools.repair.partition_repair import PartitionPlan
from klamm.metadata.image.image import TOPIC_RESOURCE
from klamm.metadata.raft import election_state
from klamm.metadata.raft.election_state import ElectionState
from klamm.metadata.snapshot_file import BOOTSTRAP_FILE
from klamm.metadata.storage_check import metadata_of
from klamm.metadata.storage_format import ACCEPT_LOSS, METADATA_PARTITION_DIR

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk
    from klamm.log.tools.verify.directory_check import DirectoryChecked
    from klamm.log.tools.verify.partition_check import PartitionChecked
    from klamm.metadata.image.partition import PartitionRegistration
    from klamm.metadata.storage_check import StorageChecked
    from klamm.runtime.clock import Clock
    from klamm.runtime.entropy import Entropy


def repair_storage(
    actions: Actions,
    directories: Sequence[DirectoryChecked],
    storage: StorageChecked | None,
    clock: Clock,
    entropy: Entropy,
    *,
    is_drop_wanted: bool = False,
    is_metadata_cut_wanted: bool = False,
) -> None:
    """Repair the data directories of a stopped node, right after the check. Raises OSError, KafkaError."""
    for directory in directories:
        plan_of = _planner(actions, directory, storage, is_drop_wanted, is_metadata_cut_wanted)
        repair_directory(actions, directory, plan_of, clock, entropy)
    if storage is not None:
        _repair_snapshots(actions, storage)
        _repair_quorum_state(actions, storage)


def _planner(
    actions: Actions,
    directory: DirectoryChecked,
    storage: StorageChecked | None,
    is_drop_wanted: bool,
    is_cut_wanted: bool,
) -> Planner:
    image = metadata_of(actions.disk, directory, storage)
    node_id = _node_id(actions.disk, directory)
    # Outside a data directory, a partition belongs to no cluster.
    is_in_cluster = not any(each.settings.is_alone for each in directory.partitions.values())

    def plan_of(path: str, checked: PartitionChecked) -> PartitionPlan | None:
        name = partition_name(path)
        if name is None:
            return None
        if checked.has_lost_segments:
            reason = (
                "its segments are missing. Start klamm to refetch them from another replica. If there is none, restore "
                f"them, or accept the loss by creating {ACCEPT_LOSS} in the log directory"
            )
            actions.leave(path, reason)
            return None
        is_metadata = path.endswith(f"/{METADATA_PARTITION_DIR}")
        if is_metadata and not is_cut_wanted and _has_batches_after_damage(actions.disk, path, checked):
            reason = "there is valid metadata after the damage; --cut-metadata deletes it"
            actions.leave(path, reason)
            return None
        topic = None if image is None else image.topics.by_name.get(name.topic)
        config = LogConfig(None if image is None else image.config(TOPIC_RESOURCE, name.topic))
        partition = None if topic is None else topic.partitions.get(name.partition)
        is_replicated = None if is_in_cluster else False
        if partition is not None:
            is_replicated = len(partition.replicas) > 1
        return PartitionPlan(
            path,
            checked,
            config,
            topic_id=None if topic is None or partition is None else topic.topic_id,
            is_replicated=is_replicated,
            may_lead=partition is None or node_id is None or _may_lead(partition, node_id),
            is_drop_wanted=is_drop_wanted and not is_metadata,
        )

    return plan_of


def _has_batches_after_damage(disk: Disk, path: str, checked: PartitionChecked) -> bool:
    if not checked.damages:
        return False
    first = checked.damages[0]
    segments = [f"{path}/{file_stem(base_offset)}{LOG_SUFFIX}" for base_offset in checked.base_offsets]
    return not first.is_tail or any(disk.size(segment) for segment in segments if segment > first.path)


def _node_id(disk: Disk, directory: DirectoryChecked) -> int | None:
    try:
        properties = meta_properties.read(disk, f"{directory.path}/{meta_properties.FILE}")
    except (OSError, InvalidFile):
        return None
    return None if properties is None else properties.node_id


def _may_lead(partition: PartitionRegistration, node_id: int) -> bool:
    """Return False if another replica leads, and this one is not eligible, as after a controlled shutdown."""
    return not partition.has_leader or node_id in (*partition.isr, *partition.elr)


def _repair_snapshots(actions: Actions, storage: StorageChecked) -> None:
    for path in storage.bad_snapshots:
        if path.endswith(f"/{BOOTSTRAP_FILE}"):
            if storage.image is None or storage.image.offset < 0:
                actions.leave(path, "only a new cluster reads it, and this one has no other metadata")
            else:
                # Without the file, startup reads the metadata log, which has the same records.
                actions.move_file(path, "the file is unreadable, and the metadata log has its records")
        elif storage.image is None:
            actions.leave(path, "the metadata cannot be read without it")
        else:
            actions.move_file(path, "the file is unreadable, and the metadata is complete without it")


def _repair_quorum_state(actions: Actions, storage: StorageChecked) -> None:
    path = storage.bad_quorum_state
    if path is None:
        return
    voters = storage.voters.voters
    if len(voters) != 1:
        actions.leave(path, "this voter might vote twice in an epoch: remove it from the quorum, then add it again")
        return
    if actions.disk.exists(path):
        actions.move_file(path, "the content is invalid")
    content = election_state.encode(ElectionState(storage.epoch), storage.kraft_version, (voters[0].node_id,))
    action = Action(WRITE, path, f"epoch {storage.epoch} without a vote: this node is the only voter")
    actions.do(action, lambda: actions.disk.write_atomic(path, content))
