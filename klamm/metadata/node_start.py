"""Startup of a node's metadata: its settings, opening its log, and creating the Raft core from the files."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.metadata_records import FeatureLevelRecord
from klamm.kproto.request import LOOPBACK
from klamm.kproto.schema import Message
from klamm.log.disk import checkpoint
from klamm.log.disk.checkpoint import METADATA_TOPIC
from klamm.metadata import features
from klamm.metadata.controller.delegation_tokens import TokenSettings
from klamm.metadata.controller.elections import ElectionSettings
from klamm.metadata.controller.topics import TopicDefaults
from klamm.metadata.image.cluster import Endpoint
from klamm.metadata.image.image import MetadataImage
from klamm.metadata.log_replay import ReplayedLog, replay_log
from klamm.metadata.metadata_log import metadata_log_config
from klamm.metadata.raft import election_state
from klamm.metadata.raft.core import Raft
from klamm.metadata.raft.election_state import ElectionState
from klamm.metadata.raft.events import DEFAULTS, RaftSettings
from klamm.metadata.raft.history import QuorumHistory
from klamm.metadata.raft.log_index import LogIndex, OffsetAndEpoch
from klamm.metadata.raft.voters import Voter, VoterEndpoint
from klamm.metadata.snapshot_file import BOOTSTRAP_FILE, decode_snapshot
from klamm.metadata.snapshots import SnapshotSettings
from klamm.metadata.storage_format import (
    ACCEPT_LOSS,
    METADATA_PARTITION_DIR,
    Storage,
    StorageError,
    bootstrap_records,
    bootstrap_snapshot,
    has_metadata,
    metadata_directory,
    partitions_in,
)
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.log.dirs.log_dirs import LogDirs
    from klamm.log.disk.log_dir import LogDir
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.runtime.entropy import Entropy


class MetadataSettings(NamedTuple):
    """The metadata settings from the node's config, as plain values.

    - `controller_endpoints` are the node's controller listeners, and may be empty.
    - `static_voters` is `controller.quorum.voters`. If it is empty, the voters come from the metadata log.
    - `bootstrap_servers` is `controller.quorum.bootstrap.servers`.
    - `static_configs` has the node's values of min.insync.replicas and unclean.leader.election.enable.
    - A `max_idle_interval_ms` of 0 disables no-op records.
    """

    topic_defaults: TopicDefaults = TopicDefaults()
    static_configs: Mapping[str, str] = {}
    controller_endpoints: tuple[Endpoint, ...] = ()
    static_voters: tuple[Voter, ...] = ()
    bootstrap_servers: tuple[tuple[str, int], ...] = ()
    is_broker: bool = True
    quorum: RaftSettings = DEFAULTS
    elections: ElectionSettings = ElectionSettings()
    tokens: TokenSettings = TokenSettings()
    max_idle_interval_ms: float = 500
    session_timeout_ms: float = 9000
    metadata_dir: str | None = None
    segment_bytes: int = 1 << 30
    segment_ms: int = 604_800_000
    snapshots: SnapshotSettings = SnapshotSettings()
    replaces_cluster: bool = False
    skips_dead_sessions: bool = False


def read_log(storage: Storage, settings: MetadataSettings, log_dirs: LogDirs, history: QuorumHistory) -> ReplayedLog:
    """Open and replay the metadata log, and add its voters to `history`. Raises StorageError or ProtocolError."""
    directory = metadata_directory(log_dirs, settings.metadata_dir)
    if not has_metadata(directory) and (refusal := _empty_log_refusal(storage, settings, log_dirs, directory)):
        raise StorageError(_from_zookeeper(directory, refusal) if storage.is_from_zookeeper else refusal)
    log = log_dirs.open_metadata_log(metadata_log_config(settings.segment_bytes, settings.segment_ms), directory)
    log_dirs.disk.close_to_others(log.directory)  # settings in the log can have passwords
    try:
        replayed = replay_log(log, log_dirs.disk, history, storage.node_id, storage.directory_id)
    except (OSError, KafkaError) as error:
        reason = error if isinstance(error, OSError) else log.log_dir.reason
        raise StorageError(f"cannot read the metadata log in {log.directory}: {reason}") from None
    if not history.voters.voters and not _has_other_servers(settings):
        raise StorageError(_no_voters(storage, directory))
    return replayed


def _empty_log_refusal(
    storage: Storage, settings: MetadataSettings, log_dirs: LogDirs, directory: LogDir
) -> str | None:
    """Return why the node must not start with an empty metadata log, or None. Runs before the log is created."""
    path = f"{directory.path}/{METADATA_PARTITION_DIR}"
    voter_ids = [voter.node_id for voter in settings.static_voters]
    if voter_ids != [storage.node_id] and (voter_ids or _has_other_servers(settings)):
        # Other controllers can refill the log. But if it is only misplaced, a new one would shadow it for good.
        known, accept = directory.read_checkpoint(checkpoint.RECOVERY_POINT), f"{directory.path}/{ACCEPT_LOSS}"
        if known and (METADATA_TOPIC, 0) not in known and not any(map(log_dirs.disk.exists, (path, accept))):
            return (
                f"{directory.path} has partitions, but did not have the metadata log at the last start: set "
                "metadata.log.dir and log.dirs as before. To fetch the log from the other controllers instead, create "
                f"the empty file {accept} and start again"
            )
        return None
    for other in log_dirs.healthy:
        # Kafka creates empty checkpoints before it has metadata.
        recovery_points = f"{other.path}/{checkpoint.RECOVERY_POINT}"
        if partitions_in(other) or (other.disk.exists(recovery_points) and other.disk.size(recovery_points)):
            return (
                f"the metadata log {path} is missing or empty, but {other.path} has data of an earlier start. If the "
                "log is in another directory, set metadata.log.dir and log.dirs as before; otherwise restore it. To "
                "begin again without the data, move all log.dirs elsewhere"
            )
    if not voter_ids and not log_dirs.disk.exists(path):
        return _no_voters(storage, directory)
    return None


def _from_zookeeper(directory: LogDir, reason: str) -> str:
    return (
        f"{directory.path} is from a Kafka in ZooKeeper mode (its meta.properties has version 0), and klamm cannot "
        "read the topics from ZooKeeper. Use another directory, or first migrate the cluster to KRaft with Kafka 3.9. "
        f"If it has been migrated: {reason}"
    )


def _no_voters(storage: Storage, directory: LogDir) -> str:
    return (
        f"{directory.path} contains no voters of the metadata quorum, and no other controller is configured. "
        "If the metadata log is in another directory, add that to log.dirs or set metadata.log.dir. "
        "If it was formatted for static voters, set controller.quorum.voters to the same value as then; for a "
        f"single node that is controller.quorum.voters={storage.node_id}@localhost:9093, with the port of its "
        "controller listener"
    )


def _has_other_servers(settings: MetadataSettings) -> bool:
    """Return whether any of the bootstrap servers is not this node.

    Hosts are compared as well as ports, because controllers on different hosts often use the same port.
    """
    own = settings.controller_endpoints
    return not all(any(_is_at(server, endpoint) for endpoint in own) for server in settings.bootstrap_servers)


def _is_at(server: tuple[str, int], own: Endpoint) -> bool:
    """Return whether `server` is this node's listener `own`, judging only by host and port, without resolving names."""
    host, port = server
    is_here = host in LOOPBACK and (own.host in LOOPBACK or not own.host.startswith("127."))
    return port == own.port and (host == own.host or is_here)


def read_election(log: PartitionLog) -> ElectionState:
    """Read the quorum-state file. Raises StorageError."""
    path = f"{log.directory}/{election_state.FILE}"
    try:
        return election_state.decode(log.log_dir.disk.read(path), path)
    except FileNotFoundError:
        return ElectionState(0)
    except election_state.InvalidQuorumState as error:
        from klamm.system.command_lines import join_command

        repair = join_command(["klamm", "log", "repair", log.log_dir.path])
        raise StorageError(f"{error}. Restore that file, or run `{repair}`") from None


def create_raft(
    storage: Storage,
    settings: MetadataSettings,
    log: PartitionLog,
    history: QuorumHistory,
    snapshots: Mapping[OffsetAndEpoch, int],
    election: ElectionState,
    entropy: Entropy,
) -> Raft:
    """Create the Raft core from the log and the content of the quorum-state file."""
    return Raft(
        storage.node_id,
        storage.directory_id,
        history=history,
        election=election,
        log=LogIndex(log.log_start_offset, log.next_offset, log.epochs.entries(), snapshots),
        settings=settings.quorum,
        entropy=entropy,
        endpoints=tuple(VoterEndpoint(e.name, e.host, e.port) for e in settings.controller_endpoints),
        bootstrap_servers=settings.bootstrap_servers,
    )


def read_bootstrap_records(log_dirs: LogDirs, settings: MetadataSettings) -> Sequence[Message]:
    """Return the records that the first controller writes to an empty log.

    Since Kafka 4.4, they are stored in the metadata log's bootstrap snapshot. Earlier releases store them in
    bootstrap.checkpoint.
    """
    directory = metadata_directory(log_dirs, settings.metadata_dir).path
    for path in (bootstrap_snapshot(directory), f"{directory}/{BOOTSTRAP_FILE}"):
        if log_dirs.disk.exists(path) and (bootstrap := decode_snapshot(log_dirs.disk.read(path), path).records):
            return bootstrap
    return bootstrap_records()


def check_metadata_version(image: MetadataImage, bootstrap: Sequence[Message]) -> None:
    """Raise StorageError if klamm cannot write records at the cluster's metadata.version.

    `bootstrap` counts only for a new cluster, whose image has no features yet.
    """
    level = image.metadata_version
    if not image.features:
        for record in bootstrap:
            if isinstance(record, FeatureLevelRecord) and record.name == features.METADATA_VERSION:
                level = record.feature_level
    if (reason := features.reason_not_writable(level)) is not None:
        raise StorageError(reason)
