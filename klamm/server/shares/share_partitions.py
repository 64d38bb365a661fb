"""The share partitions and share sessions of one broker."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, TypeVar

from klamm.coordinators.shares.share_state import SharePartitionKey
from klamm.kproto import errors
from klamm.kproto.errors import CodeOnlyError, KafkaError
from klamm.metadata.image.image import EMPTY
from klamm.runtime.reply import Reply, gather
from klamm.server.shares.dead_letters import DeadLetters
from klamm.server.shares.settlement_log import SettlementLog
from klamm.server.shares.share_group_settings import SettingsByGroup, ShareGroupSettings
from klamm.server.shares.share_partition import ShareDependencies, SharePartition
from klamm.server.shares.share_sessions import ConnectionKey, ShareSession, ShareSessions

if TYPE_CHECKING:
    from klamm.metadata.image.image import MetadataDelta
    from klamm.server.broker import Broker
    from klamm.server.replication.partition import Partition


R = TypeVar("R")


class SharePartitions:
    """Manages a broker's share partitions, like Kafka's SharePartitionManager.

    A partition is added when a member fetches it, and removed when this broker stops leading it.
    """

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self._settings = SettingsByGroup(broker.settings.group)
        self._by_key: dict[SharePartitionKey, SharePartition] = {}
        self._dead_letters = DeadLetters(broker)
        self.sessions = ShareSessions(broker.config.int("group.share.max.share.sessions"))
        self.settlements = SettlementLog()

    @property
    def partitions(self) -> list[SharePartition]:
        return list(self._by_key.values())

    def settings(self, group_id: str) -> ShareGroupSettings:
        """Return the current settings of a group."""
        return self._settings.of(self._broker.replicas.image or EMPTY, group_id)

    def fetched(self, key: SharePartitionKey) -> SharePartition:
        """Return a share partition that an earlier fetch has loaded. Raises KafkaError."""
        topic = self._broker.metadata.image.topics.by_id.get(key.topic_id)
        if topic is None or key.partition not in topic.partitions:
            raise CodeOnlyError(errors.UNKNOWN_TOPIC_OR_PARTITION if topic else errors.UNKNOWN_TOPIC_ID)
        self._broker.replicas.by_id(key.topic_id, key.partition)
        share_partition = self._by_key.get(key)
        if share_partition is None or not share_partition.is_loaded or share_partition.failure is not None:
            raise KafkaError(errors.UNKNOWN_TOPIC_OR_PARTITION)
        return share_partition

    def get(self, key: SharePartitionKey) -> SharePartition:
        """Return a share partition, creating it if needed. Its state may not be loaded yet.

        Raises KafkaError if this broker does not lead the partition. If the share partition has failed, this raises its
        error once, and the next call creates a new share partition.
        """
        partition = self._broker.replicas.by_id(key.topic_id, key.partition)
        share_partition = self._by_key.get(key)
        if share_partition is not None and share_partition.partition is not partition:
            self._remove(share_partition)
            share_partition = None
        if share_partition is None:
            settings = partial(self.settings, key.group_id)
            broker = self._broker
            dependencies = ShareDependencies(broker.kafka_clock, broker.share_states, self._dead_letters)
            settlements = self.settlements if broker.keeps_settlements else None
            share_partition = SharePartition(key.group_id, partition, dependencies, settings, settlements)
            self._by_key[key] = share_partition
        if share_partition.failure is not None:
            del self._by_key[key]
            raise share_partition.failure
        return share_partition

    def release(self, session: ShareSession) -> Reply[None]:
        """Release the records of a session that has ended, so that other members can acquire them."""
        released: list[int | Reply[int]] = []
        for topic_id, index in session.partitions:
            share_partition = self._by_key.get(SharePartitionKey(session.member.group_id, topic_id, index))
            if share_partition is not None and share_partition.is_loaded and share_partition.failure is None:
                released.append(share_partition.release(session.member.id))
        done: Reply[None] = Reply()
        results = gather(released)
        if isinstance(results, Reply):
            results.then(lambda _: self._released(session, done))
        else:
            self._released(session, done)
        return done

    def _released(self, session: ShareSession, done: Reply[None]) -> None:
        group_id = session.member.group_id
        if not self.sessions.has_members(group_id):
            # An administrator may change the group's offsets now, so the next member must reload the state.
            for share_partition in [
                share_partition for share_partition in self._by_key.values() if share_partition.key.group_id == group_id
            ]:
                self._remove(share_partition)
        done.resolve(None)

    def release_after(self, response: R | Reply[R], session: ShareSession) -> Reply[R]:
        """Delay the last response of a closing session until the session's records have been released."""
        released: Reply[R] = Reply()

        def release(result: R | Exception) -> None:
            self.release(session).then(lambda _: released.resolve(result))

        if isinstance(response, Reply):
            response.then(release)
        else:
            release(response)
        return released

    # Events

    def disconnected(self, listener_name: str, connection_id: int) -> None:
        """End the sessions of a connection that is closed or half-closed."""
        for session in self.sessions.disconnected(ConnectionKey(listener_name, connection_id)):
            self.release(session)
            if session.wake is not None:
                session.wake()

    def on_resigned(self, partition: Partition) -> None:
        """Drop the share partitions of a partition that this broker no longer leads."""
        for share_partition in [
            share_partition for share_partition in self._by_key.values() if share_partition.partition is partition
        ]:
            self._remove(share_partition)

    def on_image(self, delta: MetadataDelta) -> None:
        """Forget the partitions of deleted topics."""
        deleted = () if delta.topics is None else delta.topics.deleted_topics
        if deleted:
            for share_partition in [
                share_partition for share_partition in self._by_key.values() if share_partition.key.topic_id in deleted
            ]:
                self._remove(share_partition)

    def close(self) -> None:
        """Close all share partitions at shutdown."""
        self._dead_letters.close()
        for share_partition in list(self._by_key.values()):
            self._remove(share_partition)

    def _remove(self, share_partition: SharePartition) -> None:
        del self._by_key[share_partition.key]
        share_partition.close(KafkaError(errors.NOT_LEADER_OR_FOLLOWER))
