"""The broker settings that were added after Kafka 4.1. `compat/clusters/hand_over/test_releases.py` checks
the table.
"""

from __future__ import annotations

from typing import Final

_ADDED: Final = {
    "4.2": """
        controller.quorum.auto.join.enable group.share.initialize.retry.interval.ms
        group.streams.initial.rebalance.delay.ms remote.log.manager.follower.thread.pool.size
    """,
    "4.3": """
        controller.quorum.fetch.max.bytes controller.quorum.fetch.snapshot.max.bytes cordoned.log.dirs
        follower.fetch.last.tiered.offset.enable group.consumer.assignment.interval.ms
        group.consumer.max.assignment.interval.ms group.consumer.min.assignment.interval.ms
        group.coordinator.background.threads group.coordinator.cached.buffer.max.bytes
        group.share.assignment.interval.ms group.share.max.assignment.interval.ms group.share.max.delivery.count.limit
        group.share.max.partition.max.record.locks group.share.min.assignment.interval.ms
        group.share.min.delivery.count.limit group.share.min.partition.max.record.locks
        group.streams.assignment.interval.ms group.streams.max.assignment.interval.ms
        group.streams.min.assignment.interval.ms max.decompressed.message.bytes remote.log.index.file.cache.ttl.ms
        share.coordinator.cached.buffer.max.bytes
    """,
    "4.4": """
        errors.deadletterqueue.auto.create.topics.enable errors.deadletterqueue.topic.name.prefix
        group.consumer.assignor.offload.enable group.share.assignor.offload.enable group.share.dlq.manager.class.name
        group.streams.acceptable.recovery.lag group.streams.assignor.offload.enable group.streams.assignors
        group.streams.max.warmup.replicas group.streams.min.task.offset.interval.ms group.streams.num.warmup.replicas
        group.streams.rack.aware.assignment.tags group.streams.task.offset.interval.ms
        group.streams.topology.description.plugin.class log.remote.copy.lag.bytes log.remote.copy.lag.ms
        sasl.oauthbearer.allow.unverified.audience sasl.oauthbearer.allow.unverified.issuer
    """,
}
_SINCE: Final = {name: release for release, names in _ADDED.items() for name in names.split()}
_ADAPTIVE: Final = ("group.coordinator.append.linger.ms", "share.coordinator.append.linger.ms")
"""The settings that accept the value -1 only since Kafka 4.2. Kafka 4.1 has them, but rejects -1."""


def first_release(name: str, text: str | None) -> str | None:
    """Return the first Kafka release that accepts this setting and value, or None if 4.1 already does."""
    return "4.2" if name in _ADAPTIVE and (text or "").strip() == "-1" else _SINCE.get(name)
