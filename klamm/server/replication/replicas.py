"""Manages this broker's replicas according to the metadata image, like Kafka's ReplicaManager.

Each metadata change creates, updates or deletes logs, and makes replicas leaders or followers.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache, partial
from typing import TYPE_CHECKING, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.uuids import LOST_DIR, uuid_text
from klamm.log.disk.log_dir import FileInUse, TooManyOpenFiles
from klamm.metadata.image.image import TOPIC_RESOURCE
from klamm.metadata.image.topics import TopicIdPartition
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Lane, Pace, Work
from klamm.server.replication.followed_partition import FollowedPartition
from klamm.server.replication.leadership import Leadership
from klamm.server.replication.log_dir_moves import LogDirMoves
from klamm.server.replication.replica_index import ReplicaIndex
from klamm.server.replication.replication_context import ReplicationContext, ReplicationDependencies

if TYPE_CHECKING:
    from klamm.log.dirs.log_dirs import LogDirs
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.metadata.image.partition import PartitionRegistration
    from klamm.metadata.image.topics import TopicImage
    from klamm.runtime.clock import Timer
    from klamm.runtime.reply import Reply
    from klamm.server.config.settings import Settings
    from klamm.server.quotas.replication_quota import ReplicationQuota
    from klamm.server.replication.partition import Partition

log = logging.getLogger(__name__)

_RETRY_MS: Final = 1000.0
_PARTITIONS_PER_STEP: Final = 8
"""The number of partitions to process between two yields to the event loop, for work of microseconds per partition."""


class Replicas(ReplicaIndex):
    """All replicas on this broker. If `dependencies` is None, nothing is replicated to or from other brokers."""

    def __init__(
        self, node_id: int, log_dirs: LogDirs, settings: Settings, dependencies: ReplicationDependencies | None = None
    ) -> None:
        super().__init__()
        self._node_id = node_id
        self._log_dirs = log_dirs
        self._settings = settings
        self._context = ReplicationContext(node_id, settings, log_dirs.runtime.clock, dependencies)
        self._leadership = Leadership(node_id, settings, self._context)
        self._lane = Lane(log_dirs.runtime.steps)
        self._applied_offset = -1
        self.loaded_image: MetadataImage | None = None
        """The metadata with which the logs were loaded. It can change before `start`, while the broker registers."""
        self._listeners: list[Callable[[Partition, bool], None]] = []
        self._unopened: set[TopicIdPartition] = set()
        """The partitions whose log cannot be opened yet, because too many files are open or a file is in use."""
        self._refilling: set[TopicIdPartition] = set()
        """The lost replicas that are being refetched into a new log.

        The metadata marks these replicas as lost until they are in sync.
        """
        self._retry_timer: Timer | None = None
        self._awaited: dict[tuple[bytes, int], Reply[None]] = {}
        """Replies that resolve when this broker starts leading a partition, by (topic id, partition)."""
        self.report_directory: Callable[[bytes, int, bytes], None] = lambda _topic_id, _index, _directory_id: None
        """A callback that reports a replica's directory to the controller if the metadata has a different directory.

        It is called with (topic id, partition, directory id).
        """
        self.moves = LogDirMoves(
            log_dirs,
            log_dirs.runtime.clock,
            self._context.moving_quota,
            lambda topic_id, index, directory_id: self.report_directory(topic_id, index, directory_id),
            self._assigned_directory,
            self._moved,
        )
        for directory in log_dirs.directories:
            directory.on_log_start_raised = self._announce_log_start
        self.wake_later = self._context.wake_later
        self.read_done = self._context.read_done
        """Wakes the requests that wait for partitions which have changed since the last call."""
        self.is_stale = self._context.is_stale
        self.endpoint, self.endpoint_in = self._context.endpoint, self._context.endpoint_in

    @property
    def leader_quota(self) -> ReplicationQuota:
        """The throttle for followers that fetch from this broker."""
        return self._context.leader_quota

    def clear_throttle_usage(self) -> None:
        """Forget the traffic that the replication throttles have measured."""
        for quota in (self._context.leader_quota, self._context.follower_quota, self._context.moving_quota):
            quota.clear_usage()

    @property
    def fetcher_requests(self) -> dict[str, int]:
        """The number of Fetch requests that each replica fetcher has sent."""
        return self._context.fetcher_requests

    @property
    def selects_by_rack(self) -> bool:
        """Whether consumers are directed to replicas in their rack (KIP-392)."""
        return self._context.selects_by_rack

    def avoid_ports(self, ports: Sequence[int]) -> None:
        """Never connect to a broker that is registered with one of these ports, because another program has them.

        A copied cluster would otherwise replicate with its original until all its brokers have registered again.
        """
        self._context.foreign_ports = ports

    def on_leadership(self, listener: Callable[[Partition, bool], None]) -> None:
        """Call `listener(partition, leads)` whenever this broker gains or loses the leadership of a partition."""
        self._listeners.append(listener)

    # -- following the metadata --

    def start(self, image: MetadataImage) -> None:
        """Start all replicas, spread over several event loop iterations if there are many.

        The logs must already be loaded. Later metadata changes arrive through `publish`.
        """
        self.image = self._context.image = image
        self._context.reconfigure()
        self._lane.do(self._start_all(image))
        self._context.every_half_lag(self._check_isr)

    def _start_all(self, image: MetadataImage) -> Iterator[Reply[None] | None]:
        self._leadership.on_metadata_change()
        yield from self._update_loaded_logs(image)
        for topic in image.topics.by_id.values():
            for index, registration in topic.partitions.items():
                if self._node_id in registration.replicas:
                    yield from self._update(image, TopicIdPartition(topic.name, topic.topic_id, index), registration)
        self.moves.resume()
        self._applied_offset = image.offset

    def _update_loaded_logs(self, image: MetadataImage) -> Iterator[None]:
        """Apply the settings, deletions and reassignments that have arrived since the logs were loaded."""
        loaded = self.loaded_image or image
        self.loaded_image = None
        if loaded.configs != image.configs:  # in one step, because the cleaner starts next
            config_of = cache(partial(self._settings.log_config, image))
            for each in self._log_dirs.logs.values():
                each.configure(config_of(each.topic))
        for topic in loaded.topics.by_id.values():
            for index, before in topic.partitions.items():
                now = image.topics.partition(topic.topic_id, index)
                is_assigned = now is not None and self._node_id in now.replicas
                if self._node_id in before.replicas and not is_assigned:
                    self._guarded(f"{topic.name}-{index}", partial(self._delete, topic.name, topic.topic_id, index))
                    yield None

    def applied_offset(self, last_offset: int) -> int:
        """Return the metadata offset that the replicas have fully applied.

        `last_offset` is the latest image's offset.
        """
        return last_offset if self._lane.is_idle else self._applied_offset

    def applied(self) -> Reply[None]:
        """Return a reply that resolves when the replicas have applied the latest metadata."""
        reply: Reply[None] = Reply()

        def resolve() -> Iterator[None]:
            reply.resolve(None)
            yield None

        # Defer this, because it may be called while the metadata is being published.
        self._context.clock.call_soon(lambda: self._lane.do(resolve()))
        return reply

    def is_behind(self, image: MetadataImage) -> bool:
        """Return whether the replicas may not have applied `image` yet.

        That can happen because they apply large changes over several event loop iterations, while other code already
        sees the new image.
        """
        return not self._lane.is_idle or self.image is None or self.image.offset < image.offset

    def leading(self, image: MetadataImage, topics: Iterable[TopicImage]) -> Work[None]:
        """Wait until this broker has opened the partitions of `topics` that it leads, or has failed to open them."""
        pace = Pace(256)
        for topic in topics:
            for index, registration in topic.partitions.items():
                key = topic.topic_id, index
                if registration.leader == self._node_id and key not in self._led_by_id and self.is_behind(image):
                    if key not in self._awaited:
                        self._awaited[key] = Reply()
                        self.applied().then(partial(self._end_wait, key))
                    yield self._awaited[key]
                elif pace.is_over():
                    yield

    def _end_wait(self, key: tuple[bytes, int], _: object = None) -> None:
        if (reply := self._awaited.pop(key, None)) is not None:
            self._log_dirs.runtime.steps.queue(partial(reply.resolve, None))

    def publish(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Apply a metadata change, spread over several event loop iterations if it is large."""
        self.image = self._context.image = image
        self._lane.do(self._apply(delta, image))

    def _update(
        self, image: MetadataImage, tp: TopicIdPartition, registration: PartitionRegistration
    ) -> Iterator[Reply[None] | None]:
        """Make this broker the partition's leader or a follower, according to the partition's state in the metadata."""
        key = tp.topic_id, tp.partition_id
        if key not in self._led_by_id and key not in self._followed_by_id:
            while (deletion := self._log_dirs.settling(tp.name, tp.partition_id)) is not None:
                yield deletion
                if deletion.error is not None:  # a file is in use: do not hold up the other partitions
                    self._open_later(tp)
                    return
        name = f"{tp.name}-{tp.partition_id}"
        become = self._lead if registration.leader == self._node_id else self._follow
        self._guarded(name, lambda: become(image, tp, registration))
        self._guarded(name, lambda: self._check_directory(tp, registration))
        self._end_wait(key)
        yield None

    def _guarded(self, name: str, work: Callable[[], object]) -> None:
        """Run `work` for one partition or topic.

        An error is only logged, so that the other partitions and topics still get the metadata change.
        """
        try:
            work()
        except KafkaError as error:
            log.error("cannot apply the metadata to %s: %s", name, error.message)
        except Exception:
            log.exception("cannot apply the metadata to %s", name)

    def _apply(self, delta: MetadataDelta, image: MetadataImage) -> Iterator[Reply[None] | None]:
        """Apply a metadata delta, one partition per step."""
        self._leadership.on_metadata_change()
        if delta.topics is not None:
            changes = delta.topics.local_changes(self._node_id)
            for deleted in changes.deleted:
                self._guarded(f"{deleted.name}-{deleted.partition_id}", partial(self._delete, *deleted))
                yield None
            for tp, registration in (*changes.leaders.items(), *changes.followers.items()):
                yield from self._update(image, tp, registration)
        if delta.configs:
            self._context.reconfigure()
        changed = {name for resource_type, name in delta.configs or () if resource_type == TOPIC_RESOURCE}
        if delta.changes_broker_configs:
            changed = {p.topic for p in (*self, *self.followed)}  # broker settings are the defaults of all topics
        for topic in changed:
            self._guarded(topic, partial(self._reconfigure, image, topic))
            yield None
        if delta.brokers:
            yield from self._on_brokers_changed()
        self._applied_offset = image.offset
        self.read_done()

    def _on_brokers_changed(self) -> Iterator[None]:
        """Recheck the high watermarks and pending DeleteRecords requests after a change to the brokers.

        They may be able to advance now, because they do not wait for fenced brokers.
        """
        for number, partition in enumerate(list(self)):
            if partition.replication is not None:
                self._guarded(f"{partition.topic}-{partition.index}", partition.advance)
                self._guarded(f"{partition.topic}-{partition.index}", partition.check_low_watermark)
            if number % _PARTITIONS_PER_STEP == 0:
                yield None

    def _check_isr(self) -> None:
        self._lane.do(self._check_all_isrs())

    def _check_all_isrs(self) -> Iterator[None]:
        for number, partition in enumerate(list(self)):
            self._guarded(f"{partition.topic}-{partition.index}", partition.check_isr)
            if number % _PARTITIONS_PER_STEP == 0:
                yield None
        self.read_done()

    def _reconfigure(self, image: MetadataImage, topic: str) -> None:
        topic_image = image.topics.by_name.get(topic)
        if topic_image is None:
            return
        config = self._settings.log_config(image, topic)
        for index, registration in topic_image.partitions.items():
            partition = self._led_by_name.get((topic, index))
            if partition is not None:
                partition.log.configure(config)
                self._leadership.reconfigure(image, partition, registration)
            elif (followed := self._followed_by_name.get((topic, index))) is not None:
                followed.log.configure(config)

    # -- leading and following --

    def _lead(self, image: MetadataImage, tp: TopicIdPartition, registration: PartitionRegistration) -> None:
        """Become the partition's leader, or apply a new registration if this broker already leads it."""
        topic, topic_id, index = tp
        partition = self._led_by_id.get((topic_id, index))
        if partition is not None:
            self._leadership.update(image, partition, registration)
            return
        self._delete_stale(tp)
        followed = self._stop_following(tp)
        partition_log = followed.log if followed is not None else self._open(image, tp, registration)
        if partition_log is None:
            return
        partition = self._leadership.new_partition(image, tp, registration, partition_log)
        self._led_by_name[topic, index] = self._led_by_id[topic_id, index] = partition
        self._notify(partition, True)
        if followed is not None:
            followed.wake()

    def _follow(self, image: MetadataImage, tp: TopicIdPartition, registration: PartitionRegistration) -> None:
        """Stop leading if this broker was the leader, and fetch from the new leader if there is one."""
        topic, topic_id, index = tp
        partition = self._led_by_id.pop((topic_id, index), None)
        if partition is not None:
            self._led_by_name.pop((topic, index), None)
            self._resign(partition)
        self._delete_stale(tp)
        followed = self._followed_by_id.get((topic_id, index))
        if followed is None:
            partition_log = partition.log if partition is not None else self._open(image, tp, registration)
            if partition_log is None:
                return
            followed = FollowedPartition(topic, topic_id, index, partition_log, -1, -1, self.wake_later)
            self._followed_by_id[topic_id, index] = self._followed_by_name[topic, index] = followed
        if followed.leader_epoch == registration.leader_epoch:
            return
        followed.leader_id, followed.leader_epoch = registration.leader, registration.leader_epoch
        if registration.has_leader:
            self._context.follow(followed)
        else:
            self._context.unfollow(topic_id, index)

    def _stop_following(self, tp: TopicIdPartition) -> FollowedPartition | None:
        followed = self._followed_by_id.pop((tp.topic_id, tp.partition_id), None)
        if followed is not None:
            self._followed_by_name.pop((tp.name, tp.partition_id), None)
            self._context.unfollow(tp.topic_id, tp.partition_id)
        return followed

    def _announce_log_start(self, topic: str, index: int) -> None:
        """Send a new log start offset to the followers now, because their sessions skip an idle partition."""
        partition = self._led_by_name.get((topic, index))
        if partition is not None:
            for follower in partition.followers.values():
                follower.on_append()

    def _notify(self, partition: Partition, leads: bool) -> None:
        for listener in self._listeners:
            self._guarded(f"{partition.topic}-{partition.index}", partial(listener, partition, leads))

    def _resign(self, partition: Partition, code: int = errors.NOT_LEADER_OR_FOLLOWER) -> None:
        self._notify(partition, False)
        partition.resign(code)

    # -- logs --

    def _open(
        self, image: MetadataImage, tp: TopicIdPartition, registration: PartitionRegistration
    ) -> PartitionLog | None:
        """Open or create a partition's log. Return None if it is offline or cannot be opened yet."""
        key = tp.name, tp.partition_id
        if self._offline.get(key) == tp.topic_id:
            return None
        existing = self._log_dirs.get(*key)
        if existing is None and registration.directory(self._node_id) == LOST_DIR:
            if not registration.has_leader:
                return None  # the user may still restore the directory
            self._refilling.add(tp)
        config = self._settings.log_config(image, tp.name) if existing is None else existing.config
        requested = self.moves.requested_directory(*key) if existing is None else None
        try:
            directory = registration.directory(self._node_id) if requested is None else requested
            opened = self._log_dirs.create(*key, tp.topic_id, config, directory, is_refill=tp in self._refilling)
        except TooManyOpenFiles as error:
            log.warning("cannot open %s-%d yet, retrying: %s", *key, error.message)
            self._open_later(tp)
            return None
        except FileInUse:  # the log directory has logged it
            self._open_later(tp)
            return None
        except KafkaError as error:
            log.error("cannot open %s-%d: %s", *key, error.message)
            self._offline[key] = tp.topic_id
            return None
        self._offline.pop(key, None)
        return opened

    def _open_later(self, tp: TopicIdPartition) -> None:
        self._unopened.add(tp)
        if self._retry_timer is None:
            self._retry_timer = self._log_dirs.runtime.clock.call_later(_RETRY_MS, self._retry)

    def _retry(self) -> None:
        self._retry_timer = None
        self._lane.do(self._open_again())

    def _open_again(self) -> Iterator[Reply[None] | None]:
        unopened, self._unopened = self._unopened, set()
        for tp in unopened:
            image = self.image
            registration = None if image is None else image.topics.partition(tp.topic_id, tp.partition_id)
            if image is not None and registration is not None and self._node_id in registration.replicas:
                yield from self._update(image, tp, registration)

    def _delete_stale(self, tp: TopicIdPartition) -> None:
        """Delete the replica of an earlier topic with the same name."""
        key = tp.name, tp.partition_id
        stale = self._led_by_name.get(key) or self._followed_by_name.get(key)
        if stale is not None and stale.topic_id != tp.topic_id:
            self._delete(tp.name, stale.topic_id, tp.partition_id)

    def _delete(self, topic: str, topic_id: bytes, index: int) -> None:
        if self._offline.get((topic, index)) == topic_id:
            del self._offline[topic, index]
        partition = self._led_by_id.pop((topic_id, index), None)
        followed = self._stop_following(TopicIdPartition(topic, topic_id, index))
        self.moves.cancel(topic, index)
        self._refilling.discard(TopicIdPartition(topic, topic_id, index))
        if partition is not None:
            self._led_by_name.pop((topic, index), None)
            self._notify(partition, False)
        elif followed is None:
            existing = self._log_dirs.get(topic, index)
            # Startup matches a log without a topic id by its name.
            if existing is None or existing.topic_id not in (topic_id, None):
                return
        try:
            self._log_dirs.delete(topic, index)
        except KafkaError as error:
            log.error("cannot delete %s-%d: %s", topic, index, error.message)
        if partition is not None:
            partition.resign(self._error(topic, index))
        if followed is not None:
            followed.wake()
        log.info("deleted %s-%d (%s)", topic, index, uuid_text(topic_id))

    # -- log directories --

    def _check_directory(self, tp: TopicIdPartition, registration: PartitionRegistration) -> None:
        """Report the replica's actual directory to the controller, if the metadata has a different directory for it."""
        if self._refilling and tp in self._refilling:
            if self._node_id not in (*registration.isr, *registration.elr):
                return
            self._refilling.remove(tp)
        key = tp.name, tp.partition_id
        actual = self.moves.reported_target(*key) or self._log_dirs.directory_id_of(*key)
        registered = registration.directory(self._node_id)
        if key in self._log_dirs.in_doubt and self._log_dirs.online_directory(registered) is not None:
            # The controller must not elect this replica. LOST_DIR would say that its records are gone.
            actual = self._log_dirs.offline_id()
        if actual is not None and actual != registered:
            if registered == LOST_DIR:
                self._log_dirs.end_refill(tp.name, tp.partition_id)
            self.report_directory(tp.topic_id, tp.partition_id, actual)

    def _assigned_directory(self, topic_id: bytes, index: int) -> bytes | None:
        """Return the replica's directory id in the latest metadata, or None if this broker no longer has it."""
        assert self.image is not None
        registration = self.image.topics.partition(topic_id, index)
        if registration is None or self._node_id not in registration.replicas:
            return None
        return registration.directory(self._node_id)

    def move(self, topic: str, index: int, path: str) -> int:
        """Move a replica to the log directory at `path` without taking the replica offline. Returns an error code."""
        key = topic, index
        if key in self._offline:
            return errors.KAFKA_STORAGE_ERROR
        replica = self._led_by_name.get(key) or self._followed_by_name.get(key)
        return self.moves.move(topic, index, path, None if replica is None else replica.topic_id)

    def _moved(self, moved: PartitionLog) -> None:
        """Replace the log of a replica by its copy in another directory."""
        key = moved.topic, moved.partition
        partition = self._led_by_name.get(key)
        if partition is not None:
            moved.producers.must_verify = True
            partition.log = moved
        elif (followed := self._followed_by_name.get(key)) is not None:
            followed.log = moved

    def on_directory_offline(self, logs: Sequence[PartitionLog]) -> None:
        """Take the partitions of a failed directory offline. Requests for them then get KAFKA_STORAGE_ERROR."""
        self.moves.suspend_offline()
        for lost in logs:
            key = lost.topic, lost.partition
            self._offline[key] = lost.topic_id
            partition = self._led_by_name.pop(key, None)
            if partition is not None:
                del self._led_by_id[partition.topic_id, partition.index]
                self._resign(partition, errors.KAFKA_STORAGE_ERROR)
            followed = self._followed_by_name.get(key)
            if followed is not None:
                self._stop_following(TopicIdPartition(followed.topic, followed.topic_id, followed.index))
                followed.wake()

    def close(self) -> None:
        """Stop fetching and send no more requests. The logs stay open."""
        if self._retry_timer is not None:
            self._retry_timer.cancel()
        self._lane.close()
        self._context.close()
        self.moves.close()
