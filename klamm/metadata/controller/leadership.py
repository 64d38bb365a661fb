"""Changes leaders and ISRs when brokers are fenced, unfenced or unregistered, or when they lose records.

The methods read a metadata image and return records. They find the affected partitions by iterating over all
partitions.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from klamm.kproto.formats.metadata_records import PartitionChangeRecord
from klamm.kproto.uuids import LOST_DIR, UNASSIGNED_DIR
from klamm.log.log_config import is_true
from klamm.metadata.controller.partition_change import Election, ElectionRules, PartitionTarget, change_partition
from klamm.metadata.image.image import BROKER_RESOURCE, TOPIC_RESOURCE, MetadataImage
from klamm.metadata.image.partition import ABANDONED_DIR, PartitionRegistration
from klamm.metadata.image.topics import TopicImage

MIN_INSYNC_REPLICAS = "min.insync.replicas"
UNCLEAN_LEADER_ELECTION = "unclean.leader.election.enable"

Selection = Callable[[PartitionRegistration], bool]


def effective_topic_config(
    image: MetadataImage, topic: str, key: str, node_id: int, static_configs: Mapping[str, str]
) -> str | None:
    """Return a topic's effective value for a config key.

    The first value that is set wins, in this order: the topic's own config, this node's dynamic broker config, the
    cluster-wide dynamic default, and the static config.
    """
    for configs in (
        image.config(TOPIC_RESOURCE, topic),
        image.config(BROKER_RESOURCE, str(node_id)),
        image.config(BROKER_RESOURCE, ""),
        static_configs,
    ):
        if (value := configs.get(key)) is not None:
            return value
    return None


class Leadership:
    """Computes partition changes across all topics. `node_id` and `static_configs` are the controller's own."""

    def __init__(self, state: Callable[[], MetadataImage], node_id: int, static_configs: Mapping[str, str]) -> None:
        self._state = state
        self._node_id = node_id
        self._static_configs = static_configs

    def after_fencing(self, broker_id: int) -> list[PartitionChangeRecord]:
        """Remove the broker from every ISR, and elect other leaders for its partitions."""
        return self._update(lambda partition: broker_id in partition.isr, remove=broker_id)

    def after_unfencing(self, broker_id: int) -> list[PartitionChangeRecord]:
        """Elect leaders for partitions without one."""
        return self._update(lambda partition: not partition.has_leader, add=broker_id)

    def after_unregistering(self, broker_id: int) -> list[PartitionChangeRecord]:
        """Return the records that remove an unregistered broker from every ISR.

        The broker stays in the eligible leader replicas (ELR) of a partition. Such a partition only gets a new leader
        election.
        """
        return [
            *self.after_fencing(broker_id),
            *self._update(lambda partition: broker_id in partition.elr, remove=broker_id),
        ]

    def after_lost_directory(self, broker_id: int, directory: bytes) -> list[PartitionChangeRecord]:
        """Remove the broker from the ISRs of its partitions in a failed directory (KIP-858)."""
        return self._update(
            lambda partition: broker_id in partition.replicas and partition.directory(broker_id) == directory,
            remove=broker_id,
        )

    def after_lost_replicas(
        self, broker_id: int, topic_id: bytes, partition_ids: Sequence[int]
    ) -> list[PartitionChangeRecord]:
        """Remove the broker from the ISRs of the given partitions, whose replicas are in a failed directory."""
        topic = self._state().topics.by_id.get(topic_id)
        if topic is None:
            return []
        known = {number: p for number in partition_ids if (p := topic.partitions.get(number)) is not None}
        lost = [(number, partition) for number, partition in sorted(known.items()) if broker_id in partition.replicas]
        return self._change([(topic, lost)] if lost else [], remove=broker_id)

    def after_assignment(
        self, topic_id: bytes, partition_id: int, broker_id: int, directory: bytes
    ) -> PartitionChangeRecord | None:
        """Return the record that assigns the broker's replica to `directory`, or None if nothing changes.

        If `directory` is LOST_DIR, the replica has lost its records, so it is removed from the eligible leader replicas
        (ELR). This differs from Kafka, which keeps such a replica in the ELR. In Kafka, the replica can therefore later
        become leader with an empty log, and make the other replicas truncate their logs.

        ABANDONED_DIR is stored as LOST_DIR. It also says that the records will not come back.
        """
        is_abandoned = directory == ABANDONED_DIR
        if is_abandoned:
            directory = LOST_DIR
        topic = self._state().topics.by_id[topic_id]
        partition = topic.partitions[partition_id]
        directories = list(partition.directories)
        if partition.directory(broker_id) == LOST_DIR:  # it has its records again, and may be the only one to elect
            directories[partition.replicas.index(broker_id)] = directory
        rules = self.rules_of(topic)(partition._replace(directories=tuple(directories)))
        rules = rules._replace(election=Election.ONLINE)
        target = PartitionTarget(directories={broker_id: directory})
        if directory == LOST_DIR:
            target = target._replace(unclean_shutdown=broker_id)
        heir = self._next_last_known_leader(partition, broker_id, directory, rules, is_abandoned)
        if heir is None:
            return change_partition(partition, topic_id, partition_id, rules, target)
        if not rules.elr_enabled:
            return change_partition(partition, topic_id, partition_id, rules, target._replace(isr=(heir,)))
        record = change_partition(partition._replace(last_known_elr=(heir,)), topic_id, partition_id, rules, target)
        if record is not None and record.last_known_elr is None:
            record.last_known_elr = [heir]
        return record

    def _next_last_known_leader(
        self,
        partition: PartitionRegistration,
        broker_id: int,
        directory: bytes,
        rules: ElectionRules,
        is_abandoned: bool,
    ) -> int | None:
        """Choose a new last known leader for a leaderless partition whose last known leader has lost its log.

        Return the broker id of the chosen replica, or None to leave the last known leader unchanged. The partition
        stays without a leader until the chosen replica can be elected.

        A replica outside the ELR may lack records, and would make a restored log drop them. So it is chosen only if the
        lost log will not come back.
        """
        last = partition.last_known_elr if rules.elr_enabled else partition.isr
        if partition.has_leader or last != (broker_id,):
            return None
        if directory != LOST_DIR:
            # Kafka's brokers report no lost replicas, only the new directory after a disk was replaced.
            broker = self._state().cluster.brokers[broker_id]
            before = partition.directory(broker_id)
            if not rules.elr_enabled or before == LOST_DIR or broker.has_online_directory(before):
                return None
            is_abandoned = True
        others = [
            other for other in partition.replicas if other != broker_id and partition.directory(other) != LOST_DIR
        ]
        eligible = [other for other in others if other in partition.elr]
        if not eligible and is_abandoned:
            eligible = others
        return next(filter(rules.is_alive, eligible), eligible[0]) if eligible else None

    def after_unclean_shutdown(self, broker_id: int) -> list[PartitionChangeRecord]:
        """Remove the broker from every ISR and from all eligible leader replicas (ELR), because it may have lost
        records in its unclean shutdown.
        """
        if not self._state().is_elr_enabled:
            return self.after_fencing(broker_id)
        return [
            *self._update(lambda partition: broker_id in partition.isr, unclean=broker_id),
            *self._update(lambda partition: broker_id in partition.elr, unclean=broker_id),
        ]

    def rules_of(
        self, topic: TopicImage, remove: int | None = None, add: int | None = None, unclean: int | None = None
    ) -> Callable[[PartitionRegistration], ElectionRules]:
        """Return a function that gives the election rules for each partition of `topic`.

        `remove`, `add` and `unclean` are broker ids. The brokers `remove` and `unclean` cannot be elected. The broker
        `add` can be elected even if it is still fenced. Unclean elections are allowed if the topic has
        unclean.leader.election.enable.
        """
        image = self._state()
        brokers, elr_enabled = image.cluster.brokers, image.is_elr_enabled
        election = Election.UNCLEAN if self.is_unclean_allowed(topic.name) else Election.ONLINE
        # As in Kafka, the replication factor of the topic is that of partition 0.
        replicas = len(topic.partitions[0].replicas)
        minimum = min(int(self._config(image, topic.name, MIN_INSYNC_REPLICAS) or 1), replicas)

        def default_directory(broker_id: int) -> bytes:
            broker = brokers.get(broker_id)
            return UNASSIGNED_DIR if broker is None else broker.default_directory()

        def rules(partition: PartitionRegistration) -> ElectionRules:
            def is_alive(broker_id: int) -> bool:
                if broker_id in (remove, unclean):
                    return False
                broker = brokers.get(broker_id)
                if broker is None or not (broker_id == add or broker.is_active):
                    return False
                return broker.has_online_directory(partition.directory(broker_id))

            return ElectionRules(is_alive, elr_enabled, minimum, election, default_directory)

        return rules

    def is_unclean_allowed(self, topic: str) -> bool:
        return is_true(self._config(self._state(), topic, UNCLEAN_LEADER_ELECTION))

    def _update(
        self, selected: Selection, remove: int | None = None, add: int | None = None, unclean: int | None = None
    ) -> list[PartitionChangeRecord]:
        return self._change(select(self._state(), selected), remove, add, unclean)

    def _change(
        self,
        selected: Iterable[tuple[TopicImage, list[tuple[int, PartitionRegistration]]]],
        remove: int | None = None,
        add: int | None = None,
        unclean: int | None = None,
    ) -> list[PartitionChangeRecord]:
        records = []
        for topic, partitions in selected:
            rules_of = self.rules_of(topic, remove, add, unclean)
            for partition_id, partition in partitions:
                isr = [broker_id for broker_id in partition.isr if broker_id not in (remove, unclean)]
                target = PartitionTarget(isr=isr, unclean_shutdown=unclean)
                record = change_partition(partition, topic.topic_id, partition_id, rules_of(partition), target)
                if record is not None:
                    records.append(record)
        return records

    def _config(self, image: MetadataImage, topic: str, key: str) -> str | None:
        return effective_topic_config(image, topic, key, self._node_id, self._static_configs)


def select(
    image: MetadataImage, selected: Selection
) -> Iterator[tuple[TopicImage, list[tuple[int, PartitionRegistration]]]]:
    """Yield each topic that has matching partitions, with their (partition number, state)."""
    for topic in image.topics.by_id.values():
        matching = [(number, partition) for number, partition in topic.partitions.items() if selected(partition)]
        if matching:
            yield topic, matching
