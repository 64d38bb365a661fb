"""Applies each partition's state from the metadata (leader epoch, replicas, ISR) to the partitions led here."""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING

from klamm.server.replication.partition import Partition
from klamm.system.descriptors import importing

if TYPE_CHECKING:
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.metadata.image.image import MetadataImage
    from klamm.metadata.image.partition import PartitionRegistration
    from klamm.metadata.image.topics import TopicIdPartition
    from klamm.server.config.settings import Settings
    from klamm.server.replication.isr import Replication
    from klamm.server.replication.replication_context import ReplicationContext


@cache
def _replication_class() -> type[Replication]:
    """Import `Replication` on first use, because only partitions with several replicas need it."""
    with importing():
        from klamm.server.replication.isr import Replication

    return Replication


class Leadership:
    """Creates and updates the `Partition` objects of the partitions that this broker leads."""

    def __init__(self, node_id: int, settings: Settings, context: ReplicationContext) -> None:
        self._node_id = node_id
        self._settings = settings
        self._context = context
        self._min_insync_replicas: dict[str, int] = {}
        """The `min.insync.replicas` of each topic, cached for the duration of one metadata change.

        The cache helps because a single change may affect many partitions of a topic.
        """

    def on_metadata_change(self) -> None:
        """Drop the settings cached from the previous metadata image."""
        self._min_insync_replicas.clear()

    def new_partition(
        self, image: MetadataImage, tp: TopicIdPartition, registration: PartitionRegistration, log: PartitionLog
    ) -> Partition:
        """Create the `Partition` for a partition of which this broker has become the leader."""
        replication = self._new_replication(registration, log) if len(registration.replicas) > 1 else None
        min_insync_replicas = self._min_insync_replicas_of(image, tp.name, registration)
        if replication is not None:
            replication.min_isr = min_insync_replicas
        partition = Partition(
            tp.name,
            tp.topic_id,
            tp.partition_id,
            log,
            self._node_id,
            registration.leader_epoch,
            registration.isr,
            self._context.wake_later,
            replication,
            self._context,
        )
        partition.min_insync_replicas = min_insync_replicas
        log.begin_epoch(partition.leader_epoch)
        return partition

    def update(self, image: MetadataImage, partition: Partition, registration: PartitionRegistration) -> None:
        """Apply a new leader epoch, replica set or ISR. A registration older than the last ISR change is ignored."""
        replication = partition.replication
        if replication is None and len(registration.replicas) > 1:
            replication = partition.replication = self._new_replication(registration, partition.log)
        elif replication is not None and not self._apply(replication, registration, partition.log):
            return
        partition.leader_epoch = registration.leader_epoch
        partition.isr = registration.isr
        partition.set_min_insync_replicas(self._min_insync_replicas_of(image, partition.topic, registration))
        partition.log.begin_epoch(partition.leader_epoch)
        if replication is not None:
            partition.isr_changed()

    def reconfigure(self, image: MetadataImage, partition: Partition, registration: PartitionRegistration) -> None:
        """Apply changed settings of the topic."""
        partition.set_min_insync_replicas(self._min_insync_replicas_of(image, partition.topic, registration))

    def _new_replication(self, registration: PartitionRegistration, log: PartitionLog) -> Replication:
        replication = _replication_class()(self._node_id, self._context.lag_max_ms)
        self._apply(replication, registration, log)
        return replication

    def _apply(self, replication: Replication, registration: PartitionRegistration, log: PartitionLog) -> bool:
        return replication.lead(
            registration.replicas,
            registration.isr,
            registration.leader_epoch,
            registration.partition_epoch,
            log.next_offset,
            self._context.now_ms(),
        )

    def _min_insync_replicas_of(self, image: MetadataImage, topic: str, registration: PartitionRegistration) -> int:
        """Return `min.insync.replicas`, capped at the number of replicas, as in Kafka since 4.0."""
        count = self._min_insync_replicas.get(topic)
        if count is None:
            count = self._min_insync_replicas[topic] = self._settings.min_insync_replicas(image, topic)
        return min(count, len(registration.replicas))
