"""Formats log directories, for `klamm format` and for a node's first startup.

`meta.properties` is written last, so that a partly formatted directory is formatted again. The files match those of
`kafka-storage format` with `--standalone` or `--initial-controllers`. No voter set is written if the node is not an
initial voter, or if `controller.quorum.voters` names the voters.
"""

from __future__ import annotations

from collections.abc import Mapping

from klamm.kproto.formats.metadata_records import FeatureLevelRecord
from klamm.kproto.schema import Message
from klamm.kproto.uuids import METADATA_TOPIC_ID, uuid_text
from klamm.log.dirs.directories import write_identity
from klamm.log.dirs.leftovers import parse_name
from klamm.log.dirs.log_dirs import LogDirs
from klamm.log.dirs.meta_properties import ZOOKEEPER_VERSION, MetaProperties
from klamm.log.dirs.scan import has_records
from klamm.log.disk.log_dir import LogDir
from klamm.log.partition import partition_metadata
from klamm.metadata import features
from klamm.metadata.raft.log_index import BOOTSTRAP_SNAPSHOT_ID
from klamm.metadata.raft.voters import Voter, VoterEndpoint, VoterSet
from klamm.metadata.snapshot_file import BOOTSTRAP_FILE, encode_snapshot, file_name, find_snapshots
from klamm.tuples import NamedTuple

METADATA_PARTITION_DIR = "__cluster_metadata-0"
ACCEPT_LOSS = "klamm.accept-loss"
"""The name of a marker file in a log directory. If the file exists, the next startup proceeds even if data is missing.

Kafka ignores the file.
"""
HANDED_OVER = "klamm.handed-over"
"""The name of a marker file that is placed next to the metadata log when `klamm cluster hand-over` has replaced the
node.

The file prevents the node from restarting, because the node would rejoin its cluster without any data.
"""


class StorageError(Exception):
    """The log directories cannot be used. The message is for the user who starts the node."""


class Storage(NamedTuple):
    """The identity of the node that owns the log directories.

    `directory_id` is the id of the directory with the metadata log.
    """

    cluster_id: str
    node_id: int
    directory_id: bytes
    was_formatted: bool
    """Whether the directories were new."""
    is_from_zookeeper: bool = False
    """Whether a broker in ZooKeeper mode has formatted them. Its cluster may have been migrated since."""


class FormatOptions(NamedTuple):
    """How to format new log directories.

    - `cluster_id`: None means a random id.
    - `feature_levels` overrides the levels of a new 4.4 cluster. If it has a lower metadata.version, the other features
      default to the levels of that release.
    - `metadata_dir` is one of the log directories, by default the first.
    - `controller_endpoints` are the node's controller listeners, for the voter set.
    - `is_standalone` is False if the voters are static, or are known to other controllers.
    - `initial_voters` are all voters of a new quorum (KIP-853). If the node is among them, that entry sets its
      directory id.
    - `has_static_voters` means that `controller.quorum.voters` is set.
    - `is_only_voter` means that `controller.quorum.voters` names only this node.
    """

    node_id: int
    cluster_id: str | None = None
    controller_endpoints: tuple[VoterEndpoint, ...] = ()
    is_standalone: bool = True
    feature_levels: Mapping[str, int] = {}
    metadata_dir: str | None = None
    initial_voters: VoterSet = VoterSet(())
    is_only_voter: bool = False
    has_static_voters: bool = False
    is_adding_later: bool = False
    """Whether directories that are added to an already formatted node are formatted later, by `LogDirs.format`.

    A new metadata directory is always formatted immediately.
    """
    more_records: tuple[Message, ...] = ()
    """Bootstrap records in addition to the feature levels, such as SCRAM credentials."""


def open_storage(log_dirs: LogDirs, options: FormatOptions) -> Storage:
    """Open and lock the directories, and format the new ones.

    New directories can be added to a node that already has formatted ones. The metadata log's directory may be new only
    if other controllers have the metadata. On an error, the directories are unlocked, and StorageError, LogDirError or
    InvalidMetaProperties is raised.
    """
    existing = log_dirs.open()
    try:
        return _format_missing(log_dirs, existing, options)
    except BaseException:
        for directory in log_dirs.directories:
            directory.release()
        raise


def metadata_directory(log_dirs: LogDirs, path: str | None) -> LogDir:
    """Return the log directory of the metadata log. Raises StorageError if `path` is not a log directory."""
    if path is None:
        return log_dirs.directories[0]
    for directory in log_dirs.directories:
        if directory.path == path:
            return directory
    raise StorageError(
        f"metadata.log.dir={path} is not one of log.dirs: {', '.join(d.path for d in log_dirs.directories)}"
    )


def bootstrap_snapshot(metadata_dir: str) -> str:
    """Return the path of the metadata log's bootstrap snapshot, which exists before the log has records."""
    return f"{metadata_dir}/{METADATA_PARTITION_DIR}/{file_name(BOOTSTRAP_SNAPSHOT_ID)}"


def _format_missing(log_dirs: LogDirs, existing: MetaProperties | None, options: FormatOptions) -> Storage:
    metadata_dir = metadata_directory(log_dirs, options.metadata_dir)
    if metadata_dir.failure is not None:
        raise StorageError(
            f"{metadata_dir.path}, the directory of the metadata log, cannot be used: {metadata_dir.reason}. Repair "
            "that, or use another directory"
        )
    if existing is not None:
        _check_owner(metadata_dir, existing, options)
    for directory in log_dirs.healthy:
        misplaced = f"{directory.path}/{METADATA_PARTITION_DIR}"
        if directory is metadata_dir or not log_dirs.disk.exists(misplaced):
            continue
        # A data directory can have an empty metadata log here, from a startup without metadata.log.dir. Ignore it.
        if has_metadata(directory) or find_snapshots(log_dirs.disk, misplaced) or not has_metadata(metadata_dir):
            raise StorageError(
                f"{misplaced} exists, but the directory of the metadata log is {metadata_dir.path}: set "
                f"metadata.log.dir={directory.path}"
                + (
                    ", or move that log elsewhere if it is the wrong one of the two"
                    if has_metadata(metadata_dir)
                    else ""
                )
            )
    starts_quorum = options.is_standalone or options.is_only_voter or options.initial_voters.voters
    if existing is not None and metadata_dir.path not in log_dirs.directory_ids and starts_quorum:
        # A new quorum would not know the partitions in the other directories.
        raise StorageError(
            f"{metadata_dir.path}, the directory of the metadata log, is empty, but other log.dirs have data. Restore "
            "it, or set metadata.log.dir and log.dirs as before. If other controllers have the metadata, set "
            "controller.quorum.bootstrap.servers. To begin again without the data, move all log.dirs elsewhere"
        )
    cluster_id = existing.cluster_id if existing else options.cluster_id or uuid_text(log_dirs.entropy.uuid())
    ids = log_dirs.directory_ids
    for directory in log_dirs.healthy:
        if directory.path not in ids and (names := partitions_in(directory)):
            raise StorageError(_not_formatted(directory, names))
    if metadata_dir.path not in ids and has_metadata(metadata_dir):
        raise StorageError(_not_formatted(metadata_dir, [METADATA_PARTITION_DIR]))
    now = [metadata_dir] if existing is not None and options.is_adding_later else log_dirs.healthy
    new_ids = {d.path: log_dirs.entropy.uuid() for d in now if d.path not in ids}
    if metadata_dir.path in new_ids:
        own = options.initial_voters.voter(options.node_id)
        if own is not None:
            new_ids[metadata_dir.path] = own.directory_id
        voters = _first_voters(options, own, new_ids[metadata_dir.path])
        _write_quorum(metadata_dir, voters, options, log_dirs.runtime.clock.time_ms())
    for directory in log_dirs.healthy:
        if (directory_id := new_ids.get(directory.path)) is not None:
            write_identity(directory, MetaProperties(cluster_id, options.node_id, directory_id))
            ids[directory.path] = directory_id
    is_from_zookeeper = existing is not None and existing.version == ZOOKEEPER_VERSION
    return Storage(cluster_id, options.node_id, ids[metadata_dir.path], existing is None, is_from_zookeeper)


def _check_owner(metadata_dir: LogDir, existing: MetaProperties, options: FormatOptions) -> None:
    """Raise StorageError unless the formatted directories belong to the node that `options` describes."""
    if metadata_dir.disk.exists(mark := f"{metadata_dir.path}/{HANDED_OVER}"):
        raise StorageError(
            f"node {existing.node_id} has left cluster {existing.cluster_id} in a hand-over: the new nodes have "
            f"its data. For a new cluster, use another data directory. To join the same one again, delete {mark}"
        )
    if existing.node_id != options.node_id:
        raise StorageError(
            f"log.dirs belong to node {existing.node_id}, but node.id={options.node_id} is configured: set "
            f"node.id={existing.node_id}, or use another directory"
        )
    if options.cluster_id not in (None, existing.cluster_id):
        raise StorageError(
            f"log.dirs belong to cluster {existing.cluster_id}, not to {options.cluster_id}: use that cluster id, or "
            "another directory"
        )


def _not_formatted(directory: LogDir, names: list[str]) -> str:
    """Return the error message for an unformatted directory whose subdirectories look like partitions."""
    if all(name.startswith("node-") for name in names):
        return (
            f"{directory.path} contains the nodes of a cluster ({', '.join(names)}) and no meta.properties: start it "
            "as before, with --brokers or Cluster(brokers=...), or use another directory"
        )
    return (
        f"{directory.path} contains data ({names[0]}) but no meta.properties, so its node is unknown: restore that "
        "file, or remove the directory from log.dirs"
    )


def has_metadata(directory: LogDir) -> bool:
    """Return whether a directory has a metadata log with records, or a snapshot of one. Raises OSError."""
    disk, path = directory.disk, f"{directory.path}/{METADATA_PARTITION_DIR}"
    if not disk.is_directory(path):
        return False
    return has_records(disk, path) or any(each != BOOTSTRAP_SNAPSHOT_ID for each in find_snapshots(disk, path))


def _first_voters(options: FormatOptions, own: Voter | None, directory_id: bytes) -> VoterSet | None:
    """Return the initial voter set to write, or None if the voters come from other controllers or the config."""
    if options.initial_voters.voters:
        return None if own is None else options.initial_voters
    if not options.is_standalone:
        return None
    return VoterSet((Voter(options.node_id, directory_id, options.controller_endpoints),))


def partitions_in(directory: LogDir) -> list[str]:
    """Return the names of the partition directories in a log directory. Raises OSError.

    The metadata log is left out, because an interrupted format may leave its directory behind.
    """
    disk, path = directory.disk, directory.path
    names = [name for name in disk.list_directory(path) if name != METADATA_PARTITION_DIR and parse_name(name)]
    return [name for name in names if disk.is_directory(f"{path}/{name}")]


def bootstrap_records(feature_levels: Mapping[str, int] | None = None) -> list[Message]:
    """Return the feature level records of a new cluster. Raises StorageError for an unsupported level.

    Features that are not in `feature_levels` get the default level for the cluster's metadata.version.
    """
    levels = features.levels_of_new_cluster(feature_levels or {})
    for name, level in levels.items():
        supported = features.SUPPORTED.get(name)
        if supported is None:
            raise StorageError(f"unknown feature {name}; supported are {', '.join(sorted(features.SUPPORTED))}")
        low = features.METADATA_VERSION_WRITABLE_MIN if name == features.METADATA_VERSION else supported.min_version
        if not low <= level <= supported.max_version:
            raise StorageError(f"{name}={level} is not supported; choose {low} to {supported.max_version}")
        if (unmet := features.unmet_dependency(name, level, levels)) is not None:
            raise StorageError(unmet)
    # As in Kafka, level 0 has no record: it is the default.
    return [
        FeatureLevelRecord(name=name, feature_level=level)
        for name, level in levels.items()
        if level and name != features.KRAFT_VERSION
    ]


def _write_quorum(metadata_dir: LogDir, voters: VoterSet | None, options: FormatOptions, now_ms: int) -> None:
    disk = metadata_dir.disk
    level = options.feature_levels.get(features.METADATA_VERSION, features.METADATA_VERSION_LATEST)
    rows = [*bootstrap_records(options.feature_levels), *options.more_records]
    if voters is not None and options.feature_levels.get(features.KRAFT_VERSION) == 0:
        raise StorageError(f"{features.KRAFT_VERSION}=0 requires static voters: set controller.quorum.voters")
    directory = f"{metadata_dir.path}/{METADATA_PARTITION_DIR}"
    disk.make_directory(directory)
    disk.close_to_others(directory)
    partition_metadata.write_topic_id(disk, f"{directory}/{partition_metadata.FILE}", METADATA_TOPIC_ID)
    in_snapshot = level >= features.BOOTSTRAP_SNAPSHOTS_SINCE
    if not in_snapshot:  # releases before 4.4 read the records from this file
        disk.write_atomic(f"{metadata_dir.path}/{BOOTSTRAP_FILE}", encode_snapshot(rows, level, timestamp_ms=now_ms))
        disk.protect(f"{metadata_dir.path}/{BOOTSTRAP_FILE}")  # it can have users' credentials
    if in_snapshot or voters is not None:
        snapshot = encode_snapshot(
            rows if in_snapshot else [],
            level,
            timestamp_ms=now_ms,
            last_contained_log_timestamp=now_ms,
            kraft_version=0 if options.has_static_voters else 1,
            voters=voters,
        )
        path = bootstrap_snapshot(metadata_dir.path)
        disk.write_atomic(path, snapshot)
        disk.protect(path)
