"""Kafka's broker settings for the share coordinator."""

from __future__ import annotations

from typing import Protocol

from klamm.tuples import NamedTuple


class TypedSettings(Protocol):
    """Typed access to broker settings by their Kafka names."""

    def int(self, name: str, /) -> int: ...


class ShareSettings(NamedTuple):
    """The share coordinator's broker settings, with Kafka's defaults."""

    updates_per_snapshot: int = 500
    """The number of update records that a share partition writes between two snapshots."""
    cold_snapshot_interval_ms: int = 300000
    """The idle time after which a share partition gets a new snapshot, so that its older records can be deleted."""
    prune_interval_ms: int = 300000
    compression: int = 0
    load_buffer_size_bytes: int = 5242880
    write_timeout_ms: int = 5000


def share_settings(config: TypedSettings) -> ShareSettings:
    """Read the share coordinator's settings from a broker config."""
    return ShareSettings(
        updates_per_snapshot=config.int("share.coordinator.snapshot.update.records.per.snapshot"),
        cold_snapshot_interval_ms=config.int("share.coordinator.cold.partition.snapshot.interval.ms"),
        prune_interval_ms=config.int("share.coordinator.state.topic.prune.interval.ms"),
        compression=config.int("share.coordinator.state.topic.compression.codec"),
        load_buffer_size_bytes=config.int("share.coordinator.load.buffer.size"),
        write_timeout_ms=config.int("share.coordinator.write.timeout.ms"),
    )
