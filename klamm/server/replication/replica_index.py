"""Looks up this broker's replicas by topic name or id, and raises Kafka's error codes for missing replicas."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError

if TYPE_CHECKING:
    from klamm.metadata.image.image import MetadataImage
    from klamm.server.replication.followed_partition import FollowedPartition
    from klamm.server.replication.partition import Partition
    from klamm.server.replication.replica import Replica


class ReplicaIndex:
    """An index of the leader and follower replicas on this broker. Iterating yields the partitions that it leads."""

    def __init__(self) -> None:
        self.image: MetadataImage | None = None
        """The latest metadata image given to the replicas."""
        self._led_by_name: dict[tuple[str, int], Partition] = {}
        self._led_by_id: dict[tuple[bytes, int], Partition] = {}
        self._followed_by_name: dict[tuple[str, int], FollowedPartition] = {}
        self._followed_by_id: dict[tuple[bytes, int], FollowedPartition] = {}
        self._offline: dict[tuple[str, int], bytes | None] = {}
        """The topic ids of replicas that are or may be in a failed directory, by (topic, partition)."""

    def __iter__(self) -> Iterator[Partition]:
        return iter(self._led_by_name.values())

    @property
    def followed(self) -> Sequence[FollowedPartition]:
        return list(self._followed_by_id.values())

    @property
    def count(self) -> int:
        """The number of leader and follower replicas on this broker."""
        return len(self._led_by_name) + len(self._followed_by_name)

    @property
    def offline_count(self) -> int:
        """The number of replicas that are or may be in a failed directory."""
        return len(self._offline)

    def get(self, topic: str, index: int) -> Partition:
        """Return a partition that this broker leads.

        Raises KafkaError with UNKNOWN_TOPIC_OR_PARTITION, NOT_LEADER_OR_FOLLOWER or KAFKA_STORAGE_ERROR.
        """
        partition = self._led_by_name.get((topic, index))
        if partition is None:
            raise KafkaError(self._error(topic, index))
        return partition

    def led(self, *, by_id: bool) -> Mapping[tuple[Any, int], Partition]:
        """Return a live view of the partitions that this broker leads, keyed by (topic name or id, partition)."""
        return self._led_by_id if by_id else self._led_by_name

    def leads(self, topic: str, index: int) -> bool:
        """Return whether this broker leads a partition and has opened its log."""
        return (topic, index) in self._led_by_name

    def at_epoch(self, topic: str, index: int, leader_epoch: int) -> Partition:
        """Return a partition that this broker leads in the given leader epoch. An epoch of -1 matches any epoch.

        Raises KafkaError with FENCED_LEADER_EPOCH or UNKNOWN_LEADER_EPOCH if the epoch does not match, even if this
        broker is only a follower. Otherwise it raises the same errors as `get`.
        """
        partition = self._led_by_name.get((topic, index))
        replica = partition or self._followed_by_name.get((topic, index))
        if replica is not None and (code := replica.check_epoch(leader_epoch)):
            raise KafkaError(code)
        if partition is None:
            raise KafkaError(self._error(topic, index))
        return partition

    def by_id(self, topic_id: bytes, index: int) -> Partition:
        """Return a partition that this broker leads, by topic id.

        Raises KafkaError with the same error codes as `get`, or with UNKNOWN_TOPIC_ID.
        """
        partition = self._led_by_id.get((topic_id, index))
        if partition is None:
            raise KafkaError(self._error_by_id(topic_id, index))
        return partition

    def readable(self, topic: str | bytes, index: int) -> Replica:
        """Return a leader or follower replica by topic name or id. Raises KafkaError as `get` and `by_id` do."""
        if isinstance(topic, bytes):
            replica = self._led_by_id.get((topic, index)) or self._followed_by_id.get((topic, index))
        else:
            replica = self._led_by_name.get((topic, index)) or self._followed_by_name.get((topic, index))
        if replica is None:
            raise KafkaError(self._error_by_id(topic, index) if isinstance(topic, bytes) else self._error(topic, index))
        return replica

    def _error_by_id(self, topic_id: bytes, index: int) -> int:
        if self.image is None:
            return errors.NOT_LEADER_OR_FOLLOWER
        topic = self.image.topics.by_id.get(topic_id)
        return errors.UNKNOWN_TOPIC_ID if topic is None else self._error(topic.name, index)

    def _error(self, topic: str, index: int) -> int:
        """Return the error code that says why this broker does not lead a partition."""
        if self.image is None:
            # The broker is starting. The partition may exist, and this broker may lead it soon.
            return errors.NOT_LEADER_OR_FOLLOWER
        topic_image = self.image.topics.by_name.get(topic)
        if topic_image is None or index not in topic_image.partitions:
            return errors.UNKNOWN_TOPIC_OR_PARTITION
        if (topic, index) in self._offline:
            return errors.KAFKA_STORAGE_ERROR
        return errors.NOT_LEADER_OR_FOLLOWER
