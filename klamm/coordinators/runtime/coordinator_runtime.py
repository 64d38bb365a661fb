"""Runs a coordinator's shards, one for each partition of its topic that this broker leads.

The runtime loads a shard's log, routes keys to shards, runs commands, and appends, applies and commits their records.
It is independent of the state that shards hold. Most partitions of a small cluster never get a record, so the shard of
an empty partition is created only when a request needs it.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from enum import Enum
from functools import partial
from typing import TYPE_CHECKING, Final, Generic, TypeVar

from klamm.coordinators.runtime.chunked_append import append_in_chunks
from klamm.coordinators.runtime.coordinator_log import CoordinatorLog, CoordinatorPartition, coordinator_error
from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord, Entry
from klamm.coordinators.runtime.loading import load
from klamm.coordinators.runtime.partitioner import partition_for
from klamm.coordinators.runtime.shard import Shard, ShardSettings
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.log.state_machine import Decision, Driver
from klamm.runtime.clock import Timer
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Lane, Work, run_to_completion
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.runtime.runtime import Runtime

log = logging.getLogger(__name__)

R = TypeVar("R")
S = TypeVar("S", bound=Shard)

RETRY_MS: Final = 1000.0
"""The initial backoff after a shard fails to load. It doubles with each further failure."""
RETRY_MS_MAX: Final = 300000.0
LONG_LOAD_MS: Final = 1000.0
"""The time after which a load is logged. It is logged again whenever its duration has doubled."""


class ShardState(Enum):
    """A shard's load state.

    UNUSED means that the partition is empty, and no request has needed its shard yet. INITIAL means queued for loading.
    FAILED means that loading failed and will be retried.
    """

    UNUSED = "unused"
    INITIAL = "initial"
    LOADING = "loading"
    ACTIVE = "active"
    FAILED = "failed"


class ActiveShard(NamedTuple, Generic[S]):
    """A loaded shard, and the `Driver` that runs the shard's commands.

    `end_offset` is the log end offset at the moment when loading finished, and `loaded_ms` is the monotonic time of
    that moment.
    """

    shard: S
    driver: Driver[Entry]
    end_offset: int
    loaded_ms: float


class _LedPartition(Generic[S]):
    """A partition that this broker leads."""

    __slots__ = ("active", "failures", "index", "loaded_ms", "partition", "state", "timer")

    def __init__(self, index: int, partition: CoordinatorPartition) -> None:
        self.index = index
        self.partition = partition
        self.state = ShardState.INITIAL
        self.active: ActiveShard[S] | None = None
        self.loaded_ms = 0.0
        self.failures = 0
        self.timer: Timer | None = None
        """The timer for the next load attempt or cleanup."""

    @property
    def is_behind(self) -> bool:
        return self.active is not None and self.partition.high_watermark < self.active.end_offset


class CoordinatorRuntime(Generic[S]):
    """Manages one coordinator's shards on this broker. `new_shard(index, partition)` creates an empty shard."""

    def __init__(
        self,
        settings: ShardSettings,
        new_shard: Callable[[int, CoordinatorPartition], S],
        runtime: Runtime,
        partition_count: Callable[[], int],
        image: Callable[[], MetadataImage],
    ) -> None:
        """Create a runtime that has no shards yet.

        `partition_count` returns how many partitions the coordinator's topic has, or will have when it is created. The
        count is frozen once this broker leads a partition, so keys never move while the broker runs.
        """
        self._settings, self._new_shard = settings, new_shard
        self._clock, self._kafka_clock = runtime.clock, runtime.kafka_clock
        self._count_partitions, self._image = partition_count, image
        self._partition_count = 0
        self._announced: MetadataImage | None = None
        """The latest metadata image that was passed to the shards.

        Newer images may be waiting until a shard has finished loading.
        """
        self._led: dict[int, _LedPartition[S]] = {}
        self._wanted: set[int] = set()
        """The partitions whose shards are loaded even if they are empty."""
        self._lane = Lane(runtime.steps)
        self.is_closed = False
        self.loads: deque[tuple[float, float]] = deque(maxlen=100)
        """The monotonic end time and the duration of each recent load."""

    # Leadership

    def on_leadership(self, index: int, partition: CoordinatorPartition) -> None:
        """Load the shard of a partition that this broker now leads."""
        self.on_resigned(index)
        self._partition_count = self._partition_count or self._count_partitions()
        led: _LedPartition[S] = _LedPartition(index, partition)
        self._led[index] = led
        if partition.is_empty and index not in self._wanted:
            led.state, led.loaded_ms = ShardState.UNUSED, self._clock.monotonic_ms()
            self.loads.append((led.loaded_ms, 0.0))
        else:
            self._lane.do(self._load(led))

    def load_even_if_empty(self, index: int) -> None:
        """Load a partition's shard without waiting for a request: now, and whenever this broker becomes its leader."""
        self._wanted.add(index)
        led = self._led.get(index)
        if led is not None and led.state is ShardState.UNUSED:
            led.state = ShardState.INITIAL
            self._lane.do(self._load(led))

    def on_resigned(self, index: int) -> None:
        """Unload the shard of a partition that this broker no longer leads. Pending requests get NOT_COORDINATOR."""
        led = self._led.pop(index, None)
        if led is None:
            return
        if led.timer is not None:
            led.timer.cancel()
        if led.active is not None:
            led.active.driver.close(errors.NOT_COORDINATOR)
            led.active.shard.unloaded(errors.NOT_COORDINATOR)

    def close(self) -> None:
        """Unload all shards when the broker shuts down."""
        self.is_closed = True
        self._lane.close()
        for index in list(self._led):
            self.on_resigned(index)

    def _load(self, led: _LedPartition[S]) -> Iterator[None]:
        if led.state is ShardState.INITIAL:
            led.state = ShardState.LOADING  # a FAILED shard stays FAILED, so that clients do not wait for each retry
        begun_ms = self._clock.monotonic_ms()
        shard = self._new_shard(led.index, led.partition)
        loading = load(shard, led.partition, self._settings)
        name = f"{self._settings.topic}-{led.index}"
        report_ms = LONG_LOAD_MS
        while self._is_led(led):
            took_ms = self._clock.monotonic_ms() - begun_ms
            if took_ms >= report_ms:
                log.info("loading %s has taken %.0f s so far; its clients have to wait", name, took_ms / 1000)
                report_ms = 2 * took_ms
            try:
                next(loading)
            except StopIteration as done:
                if took_ms >= LONG_LOAD_MS:
                    log.info("loaded %s in %.1f s", name, took_ms / 1000)
                led.loaded_ms = self._clock.monotonic_ms()
                self.loads.append((led.loaded_ms, led.loaded_ms - begun_ms))
                yield from self._activate(led, shard, done.value)
                return
            except Exception as error:
                self._retry(led, error)
                return
            yield

    def _retry(self, led: _LedPartition[S], error: Exception) -> None:
        led.state = ShardState.FAILED
        delay_ms = min(RETRY_MS * 2 ** min(led.failures, 10), RETRY_MS_MAX)
        led.failures += 1
        led.timer = self._clock.call_later(delay_ms, lambda: self._lane.do(self._load(led)))
        is_expected = isinstance(error, KafkaError | ProtocolError | OSError)
        log.error(
            "cannot load %s-%d, its clients have no coordinator; retrying in %d s: %s",
            self._settings.topic,
            led.index,
            delay_ms // 1000,
            error,
            exc_info=None if is_expected else error,
        )

    def _activate(self, led: _LedPartition[S], shard: S, end_offset: int) -> Work[None]:
        settings = self._settings
        shard_log = CoordinatorLog(led.partition, self._kafka_clock, settings.compression, shard.begin_batch)
        driver: Driver[Entry] = Driver(
            shard,
            shard_log,
            self._clock,
            end_offset,
            timeout_ms=settings.commit_timeout_ms,
            timer_clock=self._kafka_clock,
            client_code=coordinator_error,
        )
        led.active, led.state = ActiveShard(shard, driver, end_offset, led.loaded_ms), ShardState.ACTIVE
        if led.failures:
            log.info("loaded %s-%d after %d failed attempts", settings.topic, led.index, led.failures)
        self._schedule_cleanup(led, led.active)
        for command in shard.loaded(self._announced or self._image()):
            try:
                driver.run(command)
            except KafkaError as error:
                log.warning("a command after loading %s-%d failed: %s", settings.topic, led.index, error)
            yield
            if not self._is_led(led):
                return

    def _is_led(self, led: _LedPartition[S]) -> bool:
        return self._led.get(led.index) is led

    # Background work

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Pass a metadata change on to the shards, after any loads that are queued."""
        if self._announced is None:
            self._announced = delta.image
        self._lane.do(self._announce(delta, image))

    def _announce(self, delta: MetadataDelta, image: MetadataImage) -> Iterator[None]:
        self._announced = image
        for led in list(self._led.values()):
            if led.active is not None:
                yield from self._write(led, led.active.driver, led.active.shard.on_image(delta, image))

    def _schedule_cleanup(self, led: _LedPartition[S], active: ActiveShard[S]) -> None:
        def clean_up() -> None:
            self._lane.do(self._write(led, active.driver, active.shard.clean_up()))
            self._schedule_cleanup(led, active)

        led.timer = self._kafka_clock.call_later(self._settings.cleanup_interval_ms, clean_up)

    def clean_up_now(self) -> Reply[None]:
        """Run the periodic cleanup of all shards as soon as no shard is loading.

        The reply resolves when the cleanup's records have been appended.
        """

        def clean_up() -> Iterator[None]:
            for led in list(self._led.values()):
                if led.active is not None:
                    yield from self._write(led, led.active.driver, led.active.shard.clean_up())

        self._lane.do(clean_up())
        return self._lane.drained()

    def write_at(self, index: int, records: Iterable[CoordinatorRecord | None]) -> Iterator[None]:
        """Append records to the shard of partition `index`, in chunks. Do nothing if that shard is not active."""
        led = self._led.get(index)
        if led is not None and led.active is not None:
            yield from self._write(led, led.active.driver, records)

    def _write(
        self, led: _LedPartition[S], driver: Driver[Entry], records: Iterable[CoordinatorRecord | None]
    ) -> Iterator[None]:
        """Append records in chunks, stopping if this broker loses the partition's leadership."""
        if not self._is_led(led):
            return
        try:
            for _ in append_in_chunks(driver, records):
                yield
                if not self._is_led(led):
                    return
        except KafkaError as error:
            log.warning("cannot append cleanup records to %s-%d: %s", self._settings.topic, led.index, error)

    # Requests

    def partition_for(self, key: str) -> int:
        """Return the partition that stores the state of `key`."""
        return partition_for(key, self._partition_count or self._count_partitions())

    def shard(self, key: str) -> S:
        """Return the shard of `key`. Raises KafkaError if it is not active on this broker."""
        return self._find(key).shard

    @property
    def shards(self) -> list[S]:
        """All active shards. An unused partition has none."""
        return [led.active.shard for led in self._led.values() if led.active is not None]

    @property
    def shards_by_index(self) -> dict[int, S]:
        """All active shards, by their partition's index."""
        return {index: led.active.shard for index, led in self._led.items() if led.active is not None}

    @property
    def active(self) -> list[ActiveShard[S]]:
        """All active shards, with their drivers."""
        return [led.active for led in self._led.values() if led.active is not None]

    @property
    def loaded_indexes(self) -> list[int]:
        """The partitions whose whole state is in `shards`, including the empty ones."""
        return [led.index for led in self._led.values() if led.state in (ShardState.ACTIVE, ShardState.UNUSED)]

    @property
    def is_loading(self) -> bool:
        """Whether any shard is loading or queued for loading. Failed shards do not count."""
        return any(led.state in (ShardState.INITIAL, ShardState.LOADING) for led in self._led.values())

    def execute(self, key: str, command: Callable[[S], Decision[R, Entry]], failed: Callable[[int], R]) -> R | Reply[R]:
        """Run `command` on the shard of `key`. The response waits until the command's records are committed.

        On an error, the response is `failed(code)`.
        """
        return self.execute_at(partition_for(key, self._partition_count) if self._led else -1, command, failed)

    def execute_at(
        self, index: int, command: Callable[[S], Decision[R, Entry]], failed: Callable[[int], R]
    ) -> R | Reply[R]:
        """Run `command` like `execute`, but on the shard of partition `index`."""
        try:
            active = self._active(index)
            return active.driver.execute(partial(command, active.shard), failed)
        except KafkaError as error:
            return failed(error.code)

    def run(self, key: str, command: Callable[[S], Decision[R, Entry]]) -> None:
        """Run `command` without waiting for the commit. Raises KafkaError."""
        shard, driver, _, _ = self._find(key)
        driver.run(partial(command, shard))

    def read(self, key: str, query: Callable[[S], R], failed: Callable[[int], R]) -> R:
        """Run `query` on the shard of `key` without waiting. The query must read only committed state.

        While that state may be outdated (see `is_behind`), the result is `failed(COORDINATOR_LOAD_IN_PROGRESS)`.
        """
        if self.is_behind(key):
            return failed(errors.COORDINATOR_LOAD_IN_PROGRESS)
        try:
            return query(self.shard(key))
        except KafkaError as error:
            return failed(error.code)

    def is_behind(self, key: str) -> bool:
        """Return whether the shard of `key` may have older committed state than the previous coordinator showed to
        clients.

        That can happen after a failover, because the new leader's high watermark catches up with the previous leader's
        only once the followers have fetched.
        """
        led = self._led.get(partition_for(key, self._partition_count)) if self._led else None
        return led is not None and led.is_behind

    @property
    def can_list(self) -> bool:
        """Whether `shards` has all committed state, because no shard is loading or behind (see `is_behind`)."""
        return not self.is_loading and not any(led.is_behind for led in self._led.values())

    def _find(self, key: str) -> ActiveShard[S]:
        return self._active(partition_for(key, self._partition_count) if self._led else -1)

    def _active(self, index: int) -> ActiveShard[S]:
        led = self._led.get(index)
        if led is not None and led.active is not None:
            return led.active
        if led is not None and led.state is ShardState.UNUSED:
            shard = self._new_shard(index, led.partition)
            run_to_completion(self._activate(led, shard, led.partition.log_start_offset))
            return self._active(index)
        if self.is_closed:
            raise KafkaError(errors.COORDINATOR_NOT_AVAILABLE)
        if led is None or led.state is ShardState.FAILED:
            raise KafkaError(errors.NOT_COORDINATOR)
        raise KafkaError(errors.COORDINATOR_LOAD_IN_PROGRESS)
