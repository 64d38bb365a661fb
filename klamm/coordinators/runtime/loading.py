"""Replays a partition's log into a shard, in short steps."""

from __future__ import annotations

from collections.abc import Generator
from typing import TYPE_CHECKING, Final

from klamm.coordinators.runtime.coordinator_log import CoordinatorPartition, read_batches
from klamm.coordinators.runtime.shard import OverwritingShard
from klamm.system.descriptors import importing

if TYPE_CHECKING:
    from klamm.coordinators.runtime.shard import Shard, ShardSettings

ENTRIES_PER_STEP: Final = 50
READ_BYTES_MAX: Final = 262144
"""The maximum size of one read while a shard is loading, even if `load_buffer_size_bytes` is larger.

The limit is needed because disk reads block the event loop.
"""
SKIP_FROM_BYTES: Final = 16384
"""The size from which a read is searched for overwritten batches. Small logs are not worth the import."""


def load(shard: Shard, partition: CoordinatorPartition, settings: ShardSettings) -> Generator[None, None, int]:
    """Apply the whole log to `shard`, yielding after every few entries. Return the log end offset.

    Raises KafkaError or ProtocolError if the log cannot be read.
    """
    offset, count = partition.log_start_offset, 0
    buffer_bytes = min(settings.load_buffer_size_bytes, READ_BYTES_MAX)
    while data := partition.read(offset, buffer_bytes):
        if len(data) >= SKIP_FROM_BYTES and isinstance(shard, OverwritingShard):
            with importing():
                from klamm.coordinators.runtime.overwritten import without_overwritten

            data = without_overwritten(bytes(data), shard.overwritten_type, partition.high_watermark)
        for batch in read_batches(data, offset, settings.record_types):
            shard.begin_batch(max(batch.base_offset, offset), batch.next_offset)  # the log may start inside a batch
            for entry in batch.entries:
                shard.apply(entry)
                count += 1
                if count % ENTRIES_PER_STEP == 0:
                    yield
            offset = batch.next_offset
        yield
    return offset
