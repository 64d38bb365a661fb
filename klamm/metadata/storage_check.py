"""Checks a node's metadata for `klamm log verify`: the log, snapshots, quorum-state and partition directories.

The check reads the same files as startup does, and applies the same rules. It reports the problems that would make
startup fail or keep a partition from being loaded.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from klamm.kproto import records
from klamm.kproto.errors import ProtocolError
from klamm.kproto.uuids import uuid_text
from klamm.log.disk.checkpoint import METADATA_TOPIC, RECOVERY_POINT
from klamm.log.disk.disk import InvalidFile
from klamm.log.segment.segment_file import LOG_SUFFIX
from klamm.log.tools.dump.batch_walk import BatchAt, walk
from klamm.log.tools.dump.data_files import partition_name
from klamm.log.tools.verify.directory_check import DirectoryChecked, check_some_partitions
from klamm.log.tools.verify.findings import ERROR, INFO, WARNING, Finding, Report
from klamm.log.tools.verify.gap_check import check_gaps
from klamm.metadata.image.image import TOPIC_RESOURCE, MetadataImage
from klamm.metadata.log_replay import LogReplay
from klamm.metadata.raft import election_state
from klamm.metadata.raft.election_state import InvalidQuorumState
from klamm.metadata.raft.history import QuorumHistory, quorum_records
from klamm.metadata.raft.log_index import BOOTSTRAP_SNAPSHOT_ID
from klamm.metadata.raft.voters import VoterSet
from klamm.metadata.snapshot_file import BOOTSTRAP_FILE, decode_snapshot, file_name, find_snapshots
from klamm.metadata.storage_format import METADATA_PARTITION_DIR
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk

_NO_START = "Kafka and klamm refuse to start"


class StorageChecked(NamedTuple):
    """The result of `check_storage`. `image` is None if the metadata cannot be read.

    `bad_snapshots` and `bad_quorum_state` are paths of invalid files. `epoch` is that of the last metadata record.
    """

    image: MetadataImage | None
    bad_snapshots: list[str]
    bad_quorum_state: str | None = None
    epoch: int = -1
    kraft_version: int = 0
    voters: VoterSet = VoterSet(())


def check_storage(disk: Disk, directories: Sequence[DirectoryChecked], report: Report) -> StorageChecked:
    """Compare the directories of one node with each other and with its metadata. Raises OSError."""
    _check_identities(directories, report)
    home = next((d for d in directories if METADATA_PARTITION_DIR in d.partitions), None)
    if home is None or not (home.partitions[METADATA_PARTITION_DIR].end_offset or _has_snapshot(disk, home)):
        _check_missing_log(directories, home, report)
    if home is None:
        return StorageChecked(None, [])
    bad = _check_snapshots(disk, home, report)
    history = QuorumHistory()
    replay = _replay(disk, home, bad, report, history)
    if replay is None:
        return StorageChecked(None, bad)
    image = replay.delta.build(replay.offset, replay.epoch)
    is_bad = _check_quorum_state(disk, home, replay.epoch, report)
    for directory in directories:
        _check_partitions(directory, image, report)
    _check_replicas(directories, image, report)
    path = f"{home.path}/{METADATA_PARTITION_DIR}/{election_state.FILE}"
    return StorageChecked(image, bad, path if is_bad else None, replay.epoch, history.kraft_version, history.voters)


def metadata_of(disk: Disk, directory: DirectoryChecked, storage: StorageChecked | None) -> MetadataImage | None:
    """Return the metadata that applies to a directory's partitions, or None if it is not available.

    If only some partitions were checked, this reads the directory's metadata log, and ignores its problems. A directory
    without a metadata log gets the metadata of the node's other directories.
    """
    if not directory.is_partial or not disk.exists(f"{directory.path}/{METADATA_PARTITION_DIR}"):
        return None if storage is None else storage.image
    try:
        home = check_some_partitions(
            disk, directory.path, [METADATA_PARTITION_DIR], _ignore, is_lost=lambda _: False, is_running=True
        )
        if not home.partitions:
            return None
        replay = _replay(disk, home, _check_snapshots(disk, home, _ignore), _ignore, QuorumHistory())
    except OSError:
        return None
    return None if replay is None else replay.delta.build(replay.offset, replay.epoch)


def _ignore(finding: Finding) -> None:
    pass


def check_offset_gaps(disk: Disk, directory: DirectoryChecked, storage: StorageChecked | None, report: Report) -> None:
    """Check the gaps between the segments of each partition, which depends on the topic's cleanup policy."""
    with_holes = {name: each for name, each in directory.partitions.items() if each.holes}
    with_holes.pop(METADATA_PARTITION_DIR, None)  # its replay finds gaps
    if not with_holes:
        return
    image = metadata_of(disk, directory, storage)
    for name, checked in with_holes.items():
        topic = name.rpartition("-")[0]
        may_compact = (
            image is None
            or topic not in image.topics.by_name
            or "compact" in image.config(TOPIC_RESOURCE, topic).get("cleanup.policy", "")
        )
        check_gaps(f"{directory.path}/{name}", checked, may_compact, report)


def _has_snapshot(disk: Disk, home: DirectoryChecked) -> bool:
    return any(each != BOOTSTRAP_SNAPSHOT_ID for each in find_snapshots(disk, f"{home.path}/{METADATA_PARTITION_DIR}"))


def _check_missing_log(directories: Sequence[DirectoryChecked], home: DirectoryChecked | None, report: Report) -> None:
    """Report a metadata log that is missing or empty, although the directories show that it once had records.

    Without such evidence nothing is reported, because the log may be in a directory that is not being checked.
    """
    for directory in directories:
        was_here = directory.checkpoints.get(RECOVERY_POINT, {}).get((METADATA_TOPIC, 0), 0) > 0
        if was_here or (directory is home and len(directory.partitions) > 1):
            path, recovery = f"{directory.path}/{METADATA_PARTITION_DIR}", "fetched from other controllers, or refused"
            report(Finding(ERROR, "missing_metadata_log", path, "the metadata log is missing or empty", recovery))


def _check_identities(directories: Sequence[DirectoryChecked], report: Report) -> None:
    known = [(d, d.properties) for d in directories if d.properties is not None]
    for directory, properties in known[1:]:
        first = known[0][1]
        path = f"{directory.path}/meta.properties"
        if (properties.cluster_id, properties.node_id) != (first.cluster_id, first.node_id):
            message = (
                f"belongs to node {properties.node_id} of cluster {properties.cluster_id}, "
                f"but {known[0][0].path} to node {first.node_id} of cluster {first.cluster_id}"
            )
            report(Finding(ERROR, "other_node", path, message, _NO_START))
        elif properties.directory_id is not None and any(
            properties.directory_id == other.directory_id for d, other in known if d is not directory
        ):
            report(Finding(ERROR, "same_directory_id", path, "another directory has the same id", _NO_START))


def _check_snapshots(disk: Disk, home: DirectoryChecked, report: Report) -> list[str]:
    directory = f"{home.path}/{METADATA_PARTITION_DIR}"
    paths = [f"{directory}/{file_name(snapshot_id)}" for snapshot_id in find_snapshots(disk, directory)]
    bad = []
    for path in [f"{home.path}/{BOOTSTRAP_FILE}", *paths]:
        try:
            data = disk.read(path)
            decode_snapshot(data, path)
            _check_offsets(data)
        except FileNotFoundError:
            continue
        except ProtocolError as error:
            newest = path == paths[-1] if paths else False
            recovery = _NO_START if newest or path.endswith(BOOTSTRAP_FILE) else "not read, there is a newer one"
            reason = error.reason if isinstance(error, InvalidFile) else str(error)
            report(Finding(ERROR, "bad_snapshot", path, reason, recovery))
            bad.append(path)
    return bad


def _check_offsets(data: bytes) -> None:
    """Raise ProtocolError unless a snapshot's batch offsets are consecutive from 0.

    This check is needed because the checksums do not cover the offsets.
    """
    expected = 0
    for batch in records.batches(data):
        if batch.base_offset != expected:
            raise ProtocolError(f"a batch has offset {batch.base_offset} instead of {expected}")
        expected = batch.next_offset


def _replay(
    disk: Disk, home: DirectoryChecked, bad: list[str], report: Report, history: QuorumHistory
) -> LogReplay | None:
    directory = f"{home.path}/{METADATA_PARTITION_DIR}"
    checked = home.partitions[METADATA_PARTITION_DIR]
    replay = LogReplay()
    path = directory
    try:
        for snapshot_id in reversed(find_snapshots(disk, directory)):
            path = f"{directory}/{file_name(snapshot_id)}"
            if path not in bad:
                snapshot = decode_snapshot(disk.read(path), path)
                replay.load_snapshot(snapshot_id, snapshot)
                history.load(replay.offset, snapshot.kraft_version, snapshot.voters)
                break
        start = checked.base_offsets[0] if checked.base_offsets else replay.offset + 1
        if replay.offset + 1 < start:
            message = f"the log begins at offset {start}, but no snapshot ends there"
            report(Finding(ERROR, "metadata_gap", directory, message, _NO_START))
            return None
        for base_offset in checked.base_offsets:
            path = f"{directory}/{base_offset:020d}{LOG_SUFFIX}"
            if not _replay_segment(disk, path, replay, history):
                break  # the partition check reports it, and startup stops reading here too
    except ProtocolError as error:
        report(Finding(ERROR, "metadata_unreadable", path, str(error), _NO_START, replay.offset + 1))
        return None
    if replay.is_transaction_open:
        message = "the log ends within a transaction"
        report(Finding(INFO, "metadata_transaction", directory, message, "the next controller aborts it"))
    if checked.end_offset < replay.offset + 1 and not home.is_running:
        message = f"the log ends at {checked.end_offset}, the newest snapshot at {replay.offset + 1}"
        report(Finding(WARNING, "snapshot_beyond_log", directory, message, "the log restarts after the snapshot"))
    return replay


def _replay_segment(disk: Disk, path: str, replay: LogReplay, history: QuorumHistory) -> bool:
    file = disk.open(path)
    try:
        for step in walk(file):
            if not isinstance(step, BatchAt) or step.error is not None:
                return False
            if step.batch.base_offset > replay.offset + 1 and replay.offset >= 0:
                raise ProtocolError(f"offset {replay.offset} is followed by {step.batch.base_offset}")
            replay.add_batch(step.batch)
            if step.batch.is_control:
                history.add(quorum_records(step.batch))
    finally:
        file.close()
    return True


def _check_quorum_state(disk: Disk, home: DirectoryChecked, epoch: int, report: Report) -> bool:
    """Check the quorum-state file, and return whether it must be rewritten."""
    path = f"{home.path}/{METADATA_PARTITION_DIR}/{election_state.FILE}"
    try:
        state = election_state.decode(disk.read(path), path)
    except FileNotFoundError:
        if epoch >= 0:
            message = "the file is missing, and with it the last vote of this replica"
            report(Finding(WARNING, "missing_quorum_state", path, message, f"epoch {epoch} of the log is used"))
        return epoch >= 0
    except InvalidQuorumState as error:
        report(Finding(ERROR, "malformed_quorum_state", path, error.reason, _NO_START))
        return True
    if state.epoch < epoch and not home.is_running:
        message = f"epoch {state.epoch}, but the metadata log has records of epoch {epoch}"
        report(Finding(ERROR, "quorum_state_behind_log", path, message, "the epoch of the log is used"))
        return True
    return False


def _check_partitions(directory: DirectoryChecked, image: MetadataImage, report: Report) -> None:
    for name, checked in directory.partitions.items():
        parsed = partition_name(name)
        if parsed is None or name == METADATA_PARTITION_DIR:
            continue
        path = f"{directory.path}/{name}"
        topic = image.topics.by_name.get(parsed.topic)
        if checked.topic_id is not None and topic is not None and topic.topic_id != checked.topic_id:
            message = f"the topic id is {uuid_text(checked.topic_id)}, but {uuid_text(topic.topic_id)} in the metadata"
            report(Finding(ERROR, "other_topic", path, message, "set aside as a stray: its records are not served"))
        elif not directory.is_running and (topic is None or parsed.partition not in topic.partitions):
            message = "the partition is not in the metadata"
            report(Finding(WARNING, "unknown_partition", path, message, "set aside as a stray"))


def _check_replicas(directories: Sequence[DirectoryChecked], image: MetadataImage, report: Report) -> None:
    """Report replicas that are missing from their directory."""
    ids = {d.properties.directory_id: d for d in directories if d.properties is not None}
    node_ids = {d.properties.node_id for d in directories if d.properties is not None}
    for topic in image.topics.by_id.values():
        for index, partition in topic.partitions.items():
            for node_id, directory_id in zip(partition.replicas, partition.directories, strict=False):
                home = ids.get(directory_id)
                if node_id not in node_ids or home is None or home.is_running:
                    continue
                name = f"{topic.name}-{index}"
                if name not in home.partitions:
                    elsewhere = next((d.path for d in directories if name in d.partitions), None)
                    message = f"the replica is in {elsewhere}" if elsewhere else "the replica is missing"
                    lost = "fetched again" if len(partition.replicas) > 1 else "refused if it has had records"
                    recovery = "the metadata is corrected" if elsewhere else lost
                    report(Finding(WARNING, "missing_partition", f"{home.path}/{name}", message, recovery))
