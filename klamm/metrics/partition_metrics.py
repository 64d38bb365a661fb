"""Per-partition and per-log metrics. They make up most of a scrape, so they are written incrementally."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from klamm.metrics.page import labels
from klamm.runtime.steps import Work, in_parts
from klamm.system.addresses import address_text

if TYPE_CHECKING:
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.metrics.page import MetricsPage
    from klamm.server.broker import Broker
    from klamm.server.replication.partition import Partition

_PARTITIONS_PER_STEP: Final = 200

_LOGS: Final[tuple[tuple[str, str, Callable[[PartitionLog], float]], ...]] = (
    ("kafka_log_log_size", "Bytes of all segments", lambda log: log.size_bytes),
    ("kafka_log_log_logstartoffset", "The first offset", lambda log: log.log_start_offset),
    ("kafka_log_log_logendoffset", "The offset of the next record", lambda log: log.log_end_offset),
    ("kafka_log_log_numlogsegments", "Segments", lambda log: len(log.segments)),
)


def _replicas(partition: Partition) -> int:
    return 1 if partition.replication is None else len(partition.replication.followers) + 1


_LED: Final[tuple[tuple[str, str, Callable[[Partition], float]], ...]] = (
    ("kafka_cluster_partition_replicascount", "Replicas", _replicas),
    ("kafka_cluster_partition_insyncreplicascount", "Replicas in sync", lambda p: len(p.isr)),
    ("kafka_cluster_partition_underreplicated", "1 if a replica lags", lambda p: len(p.isr) < _replicas(p)),
    (
        "kafka_cluster_partition_underminisr",
        "1 if fewer replicas than min.insync.replicas are in sync",
        lambda p: len(p.isr) < p.min_insync_replicas,
    ),
    (
        "kafka_cluster_partition_atminisr",
        "1 if exactly min.insync.replicas are in sync",
        lambda p: len(p.isr) == p.min_insync_replicas,
    ),
    (
        "kafka_cluster_partition_laststableoffsetlag",
        "Committed records that wait for the end of a transaction",
        lambda p: p.high_watermark - p.log.last_stable_offset,
    ),
    ("kafka_topic_partition_current_offset", "The end offset for consumers", lambda p: p.high_watermark),
    ("kafka_topic_partition_oldest_offset", "The first offset", lambda p: p.log.log_start_offset),
    ("kafka_topic_partition_leader", "The id of the leader", lambda p: p.leader_id),
    ("kafka_topic_partition_replicas", "Replicas", _replicas),
    ("kafka_topic_partition_in_sync_replica", "Replicas in sync", lambda p: len(p.isr)),
    (
        "kafka_topic_partition_under_replicated_partition",
        "1 if a replica lags",
        lambda p: len(p.isr) < _replicas(p),
    ),
)


class PartitionMetrics:
    """Writes the metrics of partitions and logs.

    Only the leader reports partition metrics, to avoid duplicates. Every replica reports log metrics.
    """

    def __init__(self, broker: Broker) -> None:
        self._broker = broker

    def write(self, page: MetricsPage) -> Work[None]:
        replicas = self._broker.replicas
        led: list[tuple[str, Partition]] = []
        logs: list[tuple[str, PartitionLog]] = []
        for part in in_parts([*replicas, *replicas.followed], _PARTITIONS_PER_STEP):
            logs += [(labels(partition=each.index, topic=each.topic), each.log) for each in part]
            yield
        for (label, _), partition in zip(logs, replicas, strict=False):
            led.append((label, partition))
        if (metadata := self._broker.log_dirs.metadata_log) is not None:
            logs.append((labels(partition=0, topic="__cluster_metadata"), metadata))
        for name, text, value in _LOGS:
            yield from page.add_many(name, text, ((label, float(value(log))) for label, log in logs))
        for name, text, value_of in _LED:
            yield from page.add_many(name, text, ((label, float(value_of(p))) for label, p in led))
        yield from self._write_topics(page, led)
        self._write_brokers(page)

    def _write_topics(self, page: MetricsPage, led: list[tuple[str, Partition]]) -> Work[None]:
        topics = self._broker.metadata.image.topics.by_name
        counts = []
        preferred = []
        for part in in_parts(led, _PARTITIONS_PER_STEP):
            for label, partition in part:
                topic = topics.get(partition.topic)
                registration = None if topic is None else topic.partitions.get(partition.index)
                if topic is None or registration is None:
                    continue  # just deleted
                preferred.append((label, float(registration.replicas[0] == partition.leader_id)))
                if partition.index == 0:
                    counts.append((labels(topic=partition.topic), float(len(topic.partitions))))
            yield
        text = "1 if the leader is the first replica"
        yield from page.add_many("kafka_topic_partition_leader_is_preferred", text, preferred)
        yield from page.add_many("kafka_topic_partitions", "Partitions of a topic", counts)

    def _write_brokers(self, page: MetricsPage) -> None:
        """Write the list of running brokers. Only the broker with the lowest id does so, to avoid duplicates."""
        brokers = [each for each in self._broker.metadata.image.cluster.brokers.values() if not each.fenced]
        if min((each.broker_id for each in brokers), default=-1) != self._broker.node_id:
            return
        page.add("kafka_brokers", "Running brokers", len(brokers))
        rows = []
        for each in brokers:
            endpoint = next(iter(each.listeners.values()), None)
            address = "" if endpoint is None else address_text(endpoint.host, endpoint.port)
            rows.append((labels(address=address, id=each.broker_id), 1.0))
        page.add("kafka_broker_info", "Address and id of each running broker", rows)
