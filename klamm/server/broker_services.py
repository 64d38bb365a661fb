"""Wraps the subsystems of a broker as `Service` objects, which the node starts, updates and stops."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Protocol

from klamm.coordinators.groups import GROUP_METADATA_TOPIC
from klamm.coordinators.shares import SHARE_STATE_TOPIC
from klamm.coordinators.transactions import TRANSACTION_STATE_TOPIC
from klamm.log.cleaner.log_cleaner import LogCleaner
from klamm.server.config.cleaner_settings import cleaner_settings
from klamm.server.replication.coordinator_partition import LocalCoordinatorPartition
from klamm.server.service import Service

if TYPE_CHECKING:
    from klamm.coordinators.runtime.coordinator_log import CoordinatorPartition
    from klamm.log.cleaner.child import CleanerChild
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.runtime.clock import Clock
    from klamm.runtime.io_thread import IoThread
    from klamm.server.broker import Broker
    from klamm.server.network.node_listeners import NodeListeners
    from klamm.server.replication.partition import Partition


class ReplicaService(Service):
    """Runs this broker's partition replicas and passes metadata changes to them."""

    def __init__(self, broker: Broker) -> None:
        self._replicas, self._verification = broker.replicas, broker.verification

    async def start(self, image: MetadataImage) -> None:
        self._replicas.start(image)

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        self._replicas.publish(delta, image)

    async def stop(self) -> None:
        self._verification.close()
        self._replicas.close()


class Coordinator(Protocol):
    """The interface shared by the group, transaction and share coordinators."""

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None: ...

    def on_leadership(self, index: int, partition: CoordinatorPartition) -> None: ...

    def on_resigned(self, index: int) -> None: ...

    def close(self) -> None: ...


class CoordinatorService(Service):
    """Notifies a coordinator of metadata changes, and of leadership changes in the coordinator's internal topic."""

    def __init__(
        self, clock: Clock, topic: str, coordinator: Callable[[], Coordinator], is_used: Callable[[], bool]
    ) -> None:
        """Create the service for the coordinator of the internal topic `topic`.

        The callback `coordinator` returns the coordinator, and creates it on the first call. To avoid creating it
        needlessly, the service does not call it until this broker leads a partition of `topic` or `is_used` returns
        true.
        """
        self._clock, self._topic, self._coordinator, self._is_used = clock, topic, coordinator, is_used

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if self._is_used():
            self._coordinator().on_image(delta, image)

    def on_leadership(self, partition: Partition, leads: bool) -> None:
        if partition.topic != self._topic:
            return
        if leads:
            partition.when_log_is_complete(
                lambda: self._coordinator().on_leadership(
                    partition.index, LocalCoordinatorPartition(partition, self._clock)
                )
            )
        elif self._is_used():
            self._coordinator().on_resigned(partition.index)

    async def stop(self) -> None:
        if self._is_used():
            self._coordinator().close()


def coordinator_services(broker: Broker) -> list[Service]:
    """Return the services for the group, transaction and share coordinators."""
    return [
        CoordinatorService(broker.kafka_clock, GROUP_METADATA_TOPIC, lambda: broker.groups, lambda: broker.has_groups),
        CoordinatorService(
            broker.kafka_clock, TRANSACTION_STATE_TOPIC, lambda: broker.transactions, lambda: broker.has_transactions
        ),
        CoordinatorService(
            broker.kafka_clock,
            SHARE_STATE_TOPIC,
            lambda: broker.share_coordinator,
            lambda: broker.has_share_coordinator,
        ),
    ]


class ShareService(Service):
    """Passes metadata and leadership changes to the share partitions on this broker."""

    def __init__(self, broker: Broker) -> None:
        self._broker = broker

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if self._broker.has_shares:
            self._broker.shares.on_image(delta)

    def on_leadership(self, partition: Partition, leads: bool) -> None:
        if not leads and self._broker.has_shares:
            self._broker.shares.on_resigned(partition)

    async def stop(self) -> None:
        if self._broker.has_shares:
            self._broker.shares.close()
        self._broker.close_share_states()


class CleanerService(Service):
    """Runs the log cleaner (compaction). `LogDirs` closes the cleaner together with the logs."""

    def __init__(
        self, broker: Broker, new_thread: Callable[[str], IoThread], new_child: Callable[[], CleanerChild] | None
    ) -> None:
        self._broker, self._new_thread, self._new_child = broker, new_thread, new_child
        self._cleaner: LogCleaner | None = None

    async def start(self, image: MetadataImage) -> None:
        log_dirs, settings = self._broker.log_dirs, cleaner_settings(self._broker.settings, image)
        self._cleaner = log_dirs.cleaner = LogCleaner(log_dirs, settings, self._new_thread, new_child=self._new_child)
        self._cleaner.has_lagging_replica = self._has_lagging_replica

    def _has_lagging_replica(self, partition_log: PartitionLog) -> bool:
        topic = self._broker.metadata.image.topics.by_name.get(partition_log.topic)
        state = None if topic is None else topic.partitions.get(partition_log.partition)
        return state is not None and len(state.isr) < len(state.replicas)

    async def open(self) -> None:
        assert self._cleaner is not None
        self._cleaner.start()

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if self._cleaner is not None and delta.changes_broker_configs:
            self._cleaner.reconfigure(cleaner_settings(self._broker.settings, image))


class ClientListeners(Service):
    """Starts admitting clients on the client listeners, and reconfigures these listeners when settings change.

    This service does not bind or close the listeners. The node binds them before it registers, and closes them at
    shutdown.
    """

    def __init__(self, broker: Broker, listeners: NodeListeners) -> None:
        self._broker, self._listeners = broker, listeners

    async def open(self) -> None:
        # The broker is unfenced by now. A client admitted earlier would cache metadata without brokers or leaders.
        await self._listeners.admit_clients()
        self._listeners.reconfigure(self._broker.metadata.image)

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if delta.configs or delta.client_quotas:
            self._listeners.reconfigure(image)
