"""The share coordinator of one broker, which runs each request as a command on the share partition's shard.

A broker coordinates the share partitions whose `__share_group_state` partition it leads. The requests come from
partition leaders and group coordinators.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final, TypeAlias, TypeVar

from klamm.coordinators.runtime.coordinator_runtime import CoordinatorRuntime
from klamm.coordinators.runtime.shard import ShardSettings
from klamm.coordinators.shares import SHARE_STATE_TOPIC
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
    from klamm.coordinators.shares.share_settings import ShareSettings
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.runtime.runtime import Runtime

R = TypeVar("R")


class ShareStateError(NamedTuple):
    """The error for one share partition. It is returned, not raised, so that the rest of the request succeeds."""

    code: int
    message: str


Outcome: TypeAlias = R | ShareStateError

log = logging.getLogger(__name__)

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

    def _prune(self) -> None:
        """In each `__share_group_state` partition that this broker leads, delete the records before the oldest snapshot
        that is still needed.
        """
        for index, partition in self._led.items():
            if not partition.is_empty:
                self.runtime.execute_at(index, partial(_prune, partition=partition), lambda _: None)
        self._timer = self._kafka_clock.call_later(self._settings.prune_interval_ms, self._prune)


def _prune(shard: ShareShard, partition: CoordinatorPartition) -> Decision[None, Entry]:
    offset = shard.first_needed_offset
    if offset <= partition.log_start_offset:
        return _DONE

    def committed(code: int) -> None:
        """Delete the records below `offset`, now that the snapshots that supersede them are committed."""
        try:
            partition.delete_records(offset)
        except KafkaError as error:
            log.warning("cannot delete obsolete records of %s: %s", SHARE_STATE_TOPIC, error)

    return Decision(None, settled=committed)
