"""Detects lost partition data at startup, by comparing the log directories with the metadata.

A replica whose log is missing is reported to the controller as lost, so that it cannot become leader until it has
refetched the records. If no other replica is known to have all records, the partition stays offline until the log is
restored, or until the user accepts the loss by creating a marker file. The broker then reports the replica as
abandoned, which lets an out-of-sync replica lead. It also does so if the other brokers show that they have all records.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.uuids import LOST_DIR, MIGRATING_DIR, UNASSIGNED_DIR
from klamm.log.disk import checkpoint
from klamm.log.disk.checkpoint import METADATA_TOPIC
from klamm.metadata.image.partition import ABANDONED_DIR
from klamm.metadata.storage_format import ACCEPT_LOSS, StorageError, partitions_in
from klamm.server.replication.directory_reports import ASSIGNMENTS_PER_REQUEST_MAX, send_assignments
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.request import TopicPartition
    from klamm.log.dirs.scan import DirectoryScan
    from klamm.metadata.image.partition import PartitionRegistration
    from klamm.server.broker import Broker
    from klamm.server.broker_lifecycle import BrokerLifecycle

log = logging.getLogger(__name__)

_APPLYING_MS: Final = 10.0
_RETRY_MS: Final = 500.0
_OTHERS_START_MS: Final = 10_000.0
"""How long to wait for the other brokers to start, when only they can show that no record is missing."""
_NAMES_MAX: Final = 5


class _Replica(NamedTuple):
    key: TopicPartition
    topic_id: bytes
    partition: PartitionRegistration

    @property
    def id_key(self) -> tuple[bytes, int]:
        _, index = self.key
        return self.topic_id, index


class LostData:
    """The checks for lost data during one startup. They run after the metadata log is open.

    The caller must call the public methods in the order in which they are defined.
    """

    def __init__(self, broker: Broker) -> None:
        self._broker, self._log_dirs, self._node_id = broker, broker.log_dirs, broker.node_id
        assert self._log_dirs.metadata_log is not None
        self._metadata_log = self._log_dirs.metadata_log
        self._marker = f"{self._metadata_log.log_dir.path}/{ACCEPT_LOSS}"
        paths = (f"{directory.path}/{ACCEPT_LOSS}" for directory in self._log_dirs.healthy)
        self._markers = [path for path in paths if self._log_dirs.disk.exists(path)]
        self._had_records: set[TopicPartition] = set()
        """The replicas whose log is missing now, but is known to have existed."""
        self._end_offsets: dict[TopicPartition, int] = {}
        """Where these logs ended, if a clean shutdown has recorded that."""
        self._replaceable: set[TopicPartition] = set()
        """The missing replicas whose records all other replicas have."""

    def accept_if_new(self) -> None:
        """Accept the data loss automatically if this node has no data at all.

        Such a node is assumed to replace an earlier node with the same id. A marker file records the acceptance until a
        startup completes.
        """
        if self._markers or self._metadata_log.log_end_offset or any(map(partitions_in, self._log_dirs.online)):
            return
        self._log_dirs.disk.write_atomic(self._marker, b"")
        self._markers.append(self._marker)

    def check(self, scan: DirectoryScan) -> None:
        """Raise StorageError if starting the broker would lose records.

        The caller must have loaded the complete metadata. This check writes nothing to disk.
        """
        if (last_start := self._broker.metadata.image.cluster.brokers.get(self._node_id)) is not None:
            self._log_dirs.known_ids += last_start.log_dirs  # an offline directory's own file may be unreadable
        replicas = list(self._missing())  # this is all replicas, because no log is open yet
        if lost := {replica.key for replica in replicas if self._is_lost(replica, self._node_id)}:
            scan.drop_placeholders(lost)  # placeholders must not count as logs that the user has restored
        if not self._markers:
            by_key = {replica.key: replica for replica in replicas}
            scan.keep_strays_aside(lambda key: self._is_directory_gone(by_key[key]))
        present = scan.present
        missing = [r for r in replicas if r.key not in present and not self._is_moved(r, scan)]
        self._had_records = {r.key for r in missing if self._had_log(r, scan)}
        if not self._is_any_directory_gone():  # otherwise the offsets may be those of an unfinished move
            ends = {key: scan.closed_end_offset(key) for key in self._had_records}
            self._end_offsets = {key: end for key, end in ends.items() if end is not None}
        self._log_dirs.keep_log_starts(scan, self._had_records)
        if not self._markers:
            self._check_case(scan)
            self._check_metadata(scan)
        self._check_last_copies([replica for replica in missing if len(replica.partition.replicas) == 1])

    async def report(self, lifecycle: BrokerLifecycle) -> None:
        """Report the replicas that have no log to the controller. The broker must already be registered.

        Raises StorageError if starting the broker would lose records.
        """
        replicated = [replica for replica in self._missing() if len(replica.partition.replicas) > 1]
        keys = {replica.key for replica in replicated if not self._is_lost(replica, self._node_id)}
        await self._send(lifecycle, keys, {replica.key for replica in replicated if not self._is_awaited(replica)})
        if keys:
            await self._find_replaceable(lifecycle)
            await self._send(lifecycle, keys, set(self._replaceable))
            # Refuse only the startup that reported the loss. Later, the other partitions and the quorum need this node.
            self._check_last_copies([replica for replica in self._missing() if replica.key in keys])

    async def _send(
        self, lifecycle: BrokerLifecycle, keys: set[TopicPartition], abandoned: set[TopicPartition]
    ) -> None:
        """Report the replicas in `abandoned` as abandoned, and the other ones in `keys` as lost."""
        while unreported := self._unreported(keys, abandoned)[:ASSIGNMENTS_PER_REQUEST_MAX]:
            lost = {replica.id_key: ABANDONED_DIR if replica.key in abandoned else LOST_DIR for replica in unreported}
            try:
                await send_assignments(self._broker.controller, self._node_id, lifecycle.broker_epoch, lost)
                abandoned.difference_update(replica.key for replica in unreported)
                await lifecycle.pause(_APPLYING_MS)
            except KafkaError as error:
                if error.code == errors.UNSUPPORTED_VERSION:
                    break  # this metadata.version has no directory assignments
                log.warning("cannot report %d missing replicas to the controller, retrying: %s", len(lost), error)
                await lifecycle.pause(_RETRY_MS)
                await lifecycle.register_if_replaced(error)

    async def _find_replaceable(self, lifecycle: BrokerLifecycle) -> None:
        """Ask the other brokers whether they have all records of the missing replicas that the partitions wait for.

        When a whole cluster stops, its brokers leave the ISRs one by one, so the metadata vouches only for the last.
        All other replicas must be complete, because the controller may choose any of them.
        """
        from klamm.server.replication.committed_offsets import has_committed

        clock, ends = self._broker.clock, self._end_offsets
        deadline_ms = clock.monotonic_ms() + _OTHERS_START_MS
        while clock.monotonic_ms() < deadline_ms:
            awaited = [r for r in self._missing() if r.key in ends and self._is_awaited(r) and self._is_last(r)]
            asked = [(replica, others) for replica in awaited if (others := self._others_with_log(replica))]
            answers = {}
            for other in sorted({other for _, others in asked for other in others}):
                offsets = {replica.id_key: ends[replica.key] for replica, others in asked if other in others}
                answers[other] = await has_committed(self._broker, other, offsets)
            verdicts = {r.key: {answers[other].get(r.id_key) for other in others} for r, others in asked}
            self._replaceable.update(key for key, verdict in verdicts.items() if verdict == {True})
            if not any(None in verdict and False not in verdict for verdict in verdicts.values()):
                return
            await lifecycle.pause(_RETRY_MS)

    def settle(self) -> None:
        """Create empty logs for the missing replicas whose records no other broker has either.

        A replica that is known to have had a log stays offline instead, unless the user has accepted the loss. The
        missing replicas are reported in the server log. Raises KafkaError.
        """
        image, settings = self._broker.metadata.image, self._broker.settings
        fetched, offline, empty = [], [], []
        for replica in list(self._missing()):
            is_known = replica.key in self._had_records
            is_last = self._is_last(replica)
            if is_last and self._is_awaited(replica):
                offline.append(replica.key)
            elif is_last and self._are_others_lost(replica, replica.partition.replicas):
                if is_known and replica.key not in self._log_dirs.futures:
                    empty.append(replica.key)
                if self._is_lost(replica, self._node_id):  # otherwise `Replicas` would wait for a leader
                    topic, index = replica.key
                    self._log_dirs.create(topic, index, replica.topic_id, settings.log_config(image, topic))
            elif is_known:
                fetched.append(replica.key)
        if fetched:
            log.warning("%s: missing on this node, and will be refetched when another replica leads", _names(fetched))
        if empty:
            log.warning("%s: missing on every broker, and empty from now on", _names(empty))
        if offline:
            log.error(
                "%s: offline until this node has its directory back, because no other broker is known to have all "
                "records. To go on without the missing records, %s",
                *(_names(offline), self._how_to_accept()),
            )

    def finish(self) -> None:
        """Remove the marker files that accept data loss, so that any later loss has to be accepted again.

        Call this after a successful startup. Raises OSError.
        """
        for path in self._markers:
            self._log_dirs.disk.remove(path)
            self._log_dirs.disk.fsync_directory(path.rpartition("/")[0])

    # -- replicas --

    def _missing(self) -> Iterator[_Replica]:
        """Yield this node's replicas that have no open log, except those that may be in an offline directory."""
        log_dirs, node_id = self._log_dirs, self._node_id
        logs, has_offline, ids = log_dirs.logs, log_dirs.has_offline, self._online_ids()
        for topic in self._broker.metadata.image.topics.by_id.values():
            for index, partition in topic.partitions.items():
                key = topic.name, index
                if key in logs or key in log_dirs.in_doubt or node_id not in partition.replicas:
                    continue
                if not has_offline or partition.directory(node_id) in ids:
                    yield _Replica(key, topic.topic_id, partition)

    def _is_moved(self, replica: _Replica, scan: DirectoryScan) -> bool:
        """Return whether a move explains why the replica has no log, so that it does not count as lost."""
        if self._log_dirs.has_offline:
            return replica.key in scan.moved  # it stays offline
        # An interrupted move can leave only the future log, in the directory that the metadata assigns to the replica.
        assigned = self._log_dirs.online_directory(replica.partition.directory(self._node_id))
        return assigned in scan.futures.get(replica.key, ()) and not self._is_any_directory_gone()

    def _had_log(self, replica: _Replica, scan: DirectoryScan) -> bool:
        """Return whether a missing replica is known to have had a log."""
        # After a cancelled move, the metadata may still name the target, although the log is in the source.
        is_source_gone = replica.key in scan.moved and self._is_any_directory_gone()
        return is_source_gone or self._is_directory_gone(replica) or scan.had_records(replica.key)

    def _online_ids(self) -> set[bytes]:
        ids = self._log_dirs.directory_ids
        return {ids[directory.path] for directory in self._log_dirs.online if directory.path in ids}

    def _is_directory_gone(self, replica: _Replica) -> bool:
        home = replica.partition.directory(self._node_id)
        if home not in (UNASSIGNED_DIR, MIGRATING_DIR):
            return home not in self._online_ids()
        return self._is_any_directory_gone()

    def _is_any_directory_gone(self) -> bool:
        last_start = self._broker.metadata.image.cluster.brokers.get(self._node_id)
        return last_start is not None and not self._online_ids().issuperset(last_start.log_dirs)

    def _is_lost(self, replica: _Replica, broker_id: int) -> bool:
        return replica.partition.directory(broker_id) == LOST_DIR

    def _is_awaited(self, replica: _Replica) -> bool:
        """Return whether a missing replica has had a log that is needed, and that the user may still restore."""
        return replica.key in self._had_records and replica.key not in self._replaceable and not self._markers

    def _unreported(self, lost: set[TopicPartition], abandoned: set[TopicPartition]) -> list[_Replica]:
        """Return the missing replicas in `abandoned`, and those in `lost` that the metadata does not mark as lost."""
        if not lost and not abandoned:
            return []
        return [
            replica
            for replica in self._missing()
            if replica.key in abandoned or (replica.key in lost and not self._is_lost(replica, self._node_id))
        ]

    def _is_last(self, replica: _Replica) -> bool:
        """Return whether this is the last replica that is known to have had all committed records."""
        partition = replica.partition
        complete = (*partition.isr, *partition.elr, *partition.last_known_elr)
        is_complete = self._node_id in complete or len(partition.replicas) == 1
        return is_complete and self._are_others_lost(replica, [each for each in partition.replicas if each in complete])

    def _others_with_log(self, replica: _Replica) -> list[int]:
        others = (other for other in replica.partition.replicas if other != self._node_id)
        return [other for other in others if not self._is_lost(replica, other)]

    def _are_others_lost(self, replica: _Replica, broker_ids: Sequence[int]) -> bool:
        return all(other == self._node_id or self._is_lost(replica, other) for other in broker_ids)

    # -- refusals --

    def _check_last_copies(self, missing: Sequence[_Replica]) -> None:
        lost = [replica for replica in missing if self._is_awaited(replica) and self._is_last(replica)]
        if not lost:
            return
        paths = ", ".join(directory.path for directory in self._log_dirs.online)
        if self._is_any_directory_gone() or any(map(self._is_directory_gone, lost)):
            way_back = "If a log directory is missing, mount or restore it, and list it in log.dirs as before"
        else:
            way_back = "Put the partition directories back, with their segments"
        if all(self._are_others_lost(replica, replica.partition.replicas) for replica in lost):
            others, remainder = "no other broker has the records", "empty partitions"
        else:
            others, remainder = "the other replicas may lack records", "the records that the other replicas have"
        raise StorageError(
            f"{_names([replica.key for replica in lost])}: not found in {paths}, and {others}. "
            f"{way_back}. To go on with {remainder}, {self._how_to_accept()}"
        )

    def _check_metadata(self, scan: DirectoryScan) -> None:
        """Refuse to start if the metadata lacks partitions on disk only because the metadata log has lost records.

        Startup would otherwise treat these partitions as strays and set their directories aside.
        """
        image, metadata_log = self._broker.metadata.image, self._metadata_log
        unknown = [(topic, index) for topic, index in scan.present if topic not in image.topics.by_name]
        if not unknown:
            return
        if not image.topics.by_id and self._node_id not in image.cluster.brokers:
            reason = "the metadata of the cluster is new"
        elif self._broker.metadata.is_alone and metadata_log.log_end_offset < (
            synced := self._synced_metadata_offset()
        ):
            reason = f"{metadata_log.directory} ends at offset {metadata_log.log_end_offset} instead of {synced}"
        else:
            return
        raise StorageError(
            f"{_names(unknown)}: unknown to the metadata, because {reason}. Restore {METADATA_TOPIC}-0 of the "
            f"controllers. To go on without these partitions, {self._how_to_accept()}"
        )

    def _synced_metadata_offset(self) -> int:
        return self._metadata_log.log_dir.read_checkpoint(checkpoint.RECOVERY_POINT).get((METADATA_TOPIC, 0), 0)

    def _check_case(self, scan: DirectoryScan) -> None:
        """Refuse to start if partition names differ only in case, but their log directory is case-insensitive.

        An example is `Pay-0` and `pay-0`. This happens when the directory was copied from a case-sensitive file system.
        """
        topics = self._broker.metadata.image.topics.by_name
        for plan in scan.plans:
            if not plan.directory.ignores_case:
                continue
            seen: dict[TopicPartition, str] = {}
            for topic, index in (*plan.high_watermarks, *(parsed[:2] for _, parsed in plan.names)):
                if topic in topics and (other := seen.setdefault((topic.lower(), index), topic)) != topic:
                    raise StorageError(
                        f"{plan.directory.path} ignores the case of names, so it cannot hold both {other}-{index} and "
                        f"{topic}-{index}. Start klamm with the original directory on a file system that tells them "
                        f"apart, and delete one of the topics. To go on with one of them, {self._how_to_accept()}"
                    )

    def _how_to_accept(self) -> str:
        return f"create the empty file {self._marker} and start again"


def _names(keys: Sequence[TopicPartition]) -> str:
    more = len(keys) - _NAMES_MAX
    names = ", ".join(f"{topic}-{index}" for topic, index in sorted(keys)[:_NAMES_MAX])
    return names + (f" and {more} more partitions" if more > 0 else "")
