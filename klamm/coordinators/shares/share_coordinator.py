"""The share coordinator of one broker, which runs each request as a command on the share partition's shard.

A broker coordinates the share partitions whose `__share_group_state` partition it leads. The requests come from
partition leaders and group coordinators.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final, TypeAlias, TypeVar

from klamm.coordinators.runtime.coordinator_runtime import CoordinatorRuntime
from klamm.coordinators.runtime.shard import ShardSettings
from klamm.coordinators.shares import SHARE_STATE_TOPIC
from klamm.coordinators.shares.share_settings import ShareSettings
from klamm.coordinators.shares.share_shard import ShareReadResult, ShareShard, ShareStateSummary
from klamm.coordinators.shares.share_state import SHARE_RECORD_TYPES, DeliveryProgress, SharePartitionKey
from klamm.coordinators.shares.state_batches import StateBatch
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.log.state_machine import Decision
from klamm.runtime.clock import Timer
from klamm.runtime.reply import Reply
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.coordinators.runtime.coordinator_log import CoordinatorPartition
    from klamm.coordinators.runtime.coordinator_record import Entry
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.runtime.runtime import Runtime

R = TypeVar("R")


class ShareStateError(NamedTuple):
    """The error for one share partition. It is returned, not raised, so that the rest of the request succeeds."""

    code: int
    message: str


Outcome: TypeAlias = R | ShareStateError

log = logging.getLogger(__name__)

QUIET_RECORDS: Final = 500
"""The new records, in all shards together, after which quiet logs are shortened. Loading them takes about 20 ms."""
BUSY_RECORDS: Final = 4000
"""The same threshold for busy logs. It is higher, because shortening a log syncs it."""
_QUIET_GROWTH_RECORDS: Final = 100
"""The most records that quiet logs get between two calls of `shorten_logs`."""
_RECORDS_PER_SNAPSHOT: Final = 4
"""A shard needs this many new records for each snapshot that it would write, so that the total work stays linear."""

_DONE: Final = Decision[None, "Entry"](None)


class ShareCoordinator:
    """Serves the requests for all share partitions that this broker coordinates."""

    def __init__(
        self,
        settings: ShareSettings,
        runtime: Runtime,
        partition_count: Callable[[], int],
        image: Callable[[], MetadataImage],
    ) -> None:
        """Create the coordinator. `partition_count` returns the number of `__share_group_state` partitions."""
        self._settings, self._kafka_clock = settings, runtime.kafka_clock
        self.runtime: CoordinatorRuntime[ShareShard] = CoordinatorRuntime(
            ShardSettings(
                SHARE_STATE_TOPIC,
                SHARE_RECORD_TYPES,
                compression=settings.compression,
                load_buffer_size_bytes=settings.load_buffer_size_bytes,
                commit_timeout_ms=settings.write_timeout_ms,
                cleanup_interval_ms=settings.cold_snapshot_interval_ms,
            ),
            lambda _, partition: ShareShard(settings, self._kafka_clock, image),
            runtime,
            partition_count,
            image,
        )
        self._led: dict[int, CoordinatorPartition] = {}
        self._timer: Timer | None = None
        self._shortened_at: dict[int, int] = {}
        """The end offset of each log when it was last shortened. A failed attempt counts too."""
        self._checked_records = 0

    def on_leadership(self, index: int, partition: CoordinatorPartition) -> None:
        """Start loading a `__share_group_state` partition that this broker now leads.

        Until the partition is loaded, requests for its share partitions fail with COORDINATOR_LOAD_IN_PROGRESS.
        """
        self._led[index] = partition
        self.runtime.on_leadership(index, partition)
        if self._timer is None:
            self._timer = self._kafka_clock.call_later(self._settings.prune_interval_ms, self._prune)

    def on_resigned(self, index: int) -> None:
        """Unload a partition that this broker no longer leads.

        Requests for its share partitions then fail with NOT_COORDINATOR.
        """
        self._led.pop(index, None)
        self._shortened_at.pop(index, None)
        self.runtime.on_resigned(index)

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Pass a metadata change on to the shards."""
        self.runtime.on_image(delta, image)

    def close(self) -> None:
        """Unload all shards when the broker shuts down."""
        if self._timer is not None:
            self._timer.cancel()
        self.runtime.close()

    # Requests

    def initialize(
        self, key: SharePartitionKey, state_epoch: int, start_offset: int
    ) -> Outcome[None] | Reply[Outcome[None]]:
        """Serve InitializeShareGroupState for one share partition."""
        return self._execute(key, lambda shard: shard.initialize(key, state_epoch, start_offset))

    def read(
        self, key: SharePartitionKey, leader_epoch: int
    ) -> Outcome[ShareReadResult] | Reply[Outcome[ShareReadResult]]:
        """Serve ReadShareGroupState for one share partition."""
        return self._execute(key, lambda shard: shard.read(key, leader_epoch))

    def write(
        self, key: SharePartitionKey, state_epoch: int, progress: DeliveryProgress, batches: Sequence[StateBatch]
    ) -> Outcome[None] | Reply[Outcome[None]]:
        """Serve WriteShareGroupState for one share partition."""
        return self._execute(key, lambda shard: shard.write(key, state_epoch, progress, batches))

    def delete(self, key: SharePartitionKey) -> Outcome[None] | Reply[Outcome[None]]:
        """Serve DeleteShareGroupState for one share partition."""
        return self._execute(key, lambda shard: shard.delete(key))

    def summarize(self, key: SharePartitionKey) -> Outcome[ShareStateSummary] | Reply[Outcome[ShareStateSummary]]:
        """Serve ReadShareGroupStateSummary for one share partition."""
        return self._execute(key, lambda shard: shard.summarize(key))

    def _execute(
        self, key: SharePartitionKey, command: Callable[[ShareShard], Decision[R, Entry]]
    ) -> Outcome[R] | Reply[Outcome[R]]:
        def run(shard: ShareShard) -> Decision[Outcome[R], Entry]:
            try:
                decision = command(shard)
            except KafkaError as error:  # the runtime would drop the message
                return Decision(ShareStateError(error.code, error.message))
            return decision.map(lambda result: result)

        return self.runtime.execute(key.text(), run, lambda code: ShareStateError(code, errors.info(code).message))

    # Background work

    def shorten_logs(self) -> Iterator[None]:
        """Replace a long history by new snapshots, so that the next load is quick. Call this periodically.

        Kafka deletes the history only every five minutes, so its load may replay all acknowledgements of that time.
        """
        if self._settings.prune_interval_ms > ShareSettings().prune_interval_ms:
            return  # the user wants to keep the history for longer
        shards = self.runtime.shards_by_index
        new_records = {index: self._new_records(index, shard) for index, shard in shards.items()}
        total = sum(new_records.values())
        is_quiet = total - self._checked_records <= _QUIET_GROWTH_RECORDS
        self._checked_records = total
        if total < (QUIET_RECORDS if is_quiet else BUSY_RECORDS):
            return
        for index, shard in shards.items():
            if new_records[index] > _RECORDS_PER_SNAPSHOT * shard.share_partition_count:
                yield from self._shorten(index, shard)
                self._checked_records -= new_records[index]
                yield

    def _new_records(self, index: int, shard: ShareShard) -> int:
        start_offset = max(self._led[index].log_start_offset, self._shortened_at.get(index, 0))
        return max(shard.next_offset - start_offset, 0)

    def _shorten(self, index: int, shard: ShareShard) -> Iterator[None]:
        """Write the snapshots, and delete the records before them. The shard may be unloaded at any step."""
        if self.runtime.shards_by_index.get(index) is shard:
            yield from self.runtime.write_at(index, shard.snapshots())
        if self.runtime.shards_by_index.get(index) is shard:
            self._shortened_at[index] = shard.next_offset
            self._prune_at(index)

    def _prune_at(self, index: int) -> None:
        self.runtime.execute_at(index, partial(_prune, partition=self._led[index]), lambda _: None)

    def _prune(self) -> None:
        """In each `__share_group_state` partition that this broker leads, delete the records before the oldest snapshot
        that is still needed.
        """
        for index, partition in self._led.items():
            if not partition.is_empty:
                self._prune_at(index)
        self._timer = self._kafka_clock.call_later(self._settings.prune_interval_ms, self._prune)


def _prune(shard: ShareShard, partition: CoordinatorPartition) -> Decision[None, Entry]:
    offset = shard.first_needed_offset
    if offset <= partition.log_start_offset:
        return _DONE

    def committed(code: int) -> None:
        """Delete the records below `offset`, now that the snapshots that supersede them are committed."""
        partition.delete_records(offset, _warn_of_kept_records)

    return Decision(None, settled=committed)


def _warn_of_kept_records(error: Exception) -> None:
    log.warning("cannot delete obsolete records of %s: %s", SHARE_STATE_TOPIC, error)
