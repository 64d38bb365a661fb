"""Runs the shards of one kind of coordinator: one for each partition of its topic that this broker leads.

The runtime loads a shard's log, finds the shard for a key, runs commands, and appends, applies and commits their
records. It knows nothing of what a shard keeps.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from enum import Enum
from functools import partial
from typing import TYPE_CHECKING, Final, Generic, TypeVar

from klamm.coordinators.runtime.chunked_append import write_in_portions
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
from klamm.runtime.steps import Lane
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.runtime.runtime import Runtime

log = logging.getLogger(__name__)

R = TypeVar("R")
S = TypeVar("S", bound=Shard)

RETRY_MS: Final = 1000.0
"""The pause after the first failed attempt to load a shard. It doubles with each further one."""
RETRY_MS_MAX: Final = 300000.0


class ShardState(Enum):
    """INITIAL: waits for its turn to load. FAILED: the log could not be read, and will be tried again."""

    INITIAL = "initial"
    LOADING = "loading"
    ACTIVE = "active"
    FAILED = "failed"


class Active(NamedTuple, Generic[S]):
    """A shard that has been loaded, from the log up to `end_offset`, at the monotonic time `loaded_ms`."""

    shard: S
    driver: Driver[Entry]
    end_offset: int
    loaded_ms: float


class _Led(Generic[S]):
    """A partition that this broker leads."""

    __slots__ = ("active", "failures", "index", "partition", "state", "timer")

    def __init__(self, index: int, partition: CoordinatorPartition) -> None:
        self.index = index
        self.partition = partition
        self.state = ShardState.INITIAL
        self.active: Active[S] | None = None
        self.failures = 0
        self.timer: Timer | None = None
        """The next attempt to load, or the next cleanup."""


class CoordinatorRuntime(Generic[S]):
    """The shards of one broker. `new_shard(index, partition)` creates an empty one."""

    def __init__(
        self,
        settings: ShardSettings,
        new_shard: Callable[[int, CoordinatorPartition], S],
        runtime: Runtime,
        partition_count: Callable[[], int],
        image: Callable[[], MetadataImage],
    ) -> None:
        """`partition_count` returns how many partitions the topic has, or will have when it is created.

        The number is fixed once this broker leads a partition: keys do not move while it runs.
        """
        self._settings, self._new_shard = settings, new_shard
        self._clock, self._kafka_clock = runtime.clock, runtime.kafka_clock
        self._count_partitions, self._image = partition_count, image
        self._partition_count = 0
        self._announced: MetadataImage | None = None
        """The last image that the shards have been passed. Later ones may be queued behind a load."""
        self._led: dict[int, _Led[S]] = {}
        self._lane = Lane(runtime.steps)
        self.is_closed = False
        self.loads: deque[tuple[float, float]] = deque(maxlen=100)
        """The last ones: when each ended in monotonic time, and how long it took."""

    # Leadership

    def on_leadership(self, index: int, partition: CoordinatorPartition) -> None:
        """This broker has become the leader of a partition: load its shard."""
        self.on_resigned(index)
        self._partition_count = self._partition_count or self._count_partitions()
        led: _Led[S] = _Led(index, partition)
        self._led[index] = led
        self._lane.do(self._load(led))

    def on_resigned(self, index: int) -> None:
        """This broker leads the partition no longer: unload its shard. Clients have to find the new coordinator."""
        led = self._led.pop(index, None)
        if led is None:
            return
        if led.timer is not None:
            led.timer.cancel()
        if led.active is not None:
            led.active.driver.close(errors.NOT_COORDINATOR)
            led.active.shard.unloaded(errors.NOT_COORDINATOR)

    def close(self) -> None:
        """The broker stops."""
        self.is_closed = True
        self._lane.close()
        for index in list(self._led):
            self.on_resigned(index)

    def _load(self, led: _Led[S]) -> Iterator[None]:
        if led.state is ShardState.INITIAL:
            led.state = ShardState.LOADING  # a failed one stays so: its clients are not to wait for each attempt
        begun_ms = self._clock.monotonic_ms()
        shard = self._new_shard(led.index, led.partition)
        loading = load(shard, led.partition, self._settings)
        while self._is_led(led):
            try:
                next(loading)
            except StopIteration as done:
                ended_ms = self._clock.monotonic_ms()
                self.loads.append((ended_ms, ended_ms - begun_ms))
                yield from self._activate(led, shard, done.value)
                return
            except Exception as error:
                self._retry(led, error)
                return
            yield

    def _retry(self, led: _Led[S], error: Exception) -> None:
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

    def _activate(self, led: _Led[S], shard: S, end_offset: int) -> Iterator[None]:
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
        led.active, led.state = Active(shard, driver, end_offset, self._clock.monotonic_ms()), ShardState.ACTIVE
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

    def _is_led(self, led: _Led[S]) -> bool:
        return self._led.get(led.index) is led

    # Work without a request

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """The metadata has changed."""
        if self._announced is None:
            self._announced = delta.image
        self._lane.do(self._announce(delta, image))

    def _announce(self, delta: MetadataDelta, image: MetadataImage) -> Iterator[None]:
        self._announced = image
        for led in list(self._led.values()):
            if led.active is not None:
                yield from self._write(led, led.active.driver, led.active.shard.on_image(delta, image))

    def _schedule_cleanup(self, led: _Led[S], active: Active[S]) -> None:
        def clean_up() -> None:
            self._lane.do(self._write(led, active.driver, active.shard.clean_up()))
            self._schedule_cleanup(led, active)

        led.timer = self._kafka_clock.call_later(self._settings.cleanup_interval_ms, clean_up)

    def clean_up_now(self) -> Reply[None]:
        """Clean up all shards, after those that are loading. Resolves when the records are appended."""

        def clean_up() -> Iterator[None]:
            for led in list(self._led.values()):
                if led.active is not None:
                    yield from self._write(led, led.active.driver, led.active.shard.clean_up())

        self._lane.do(clean_up())
        return self._lane.drained()

    def _write(
        self, led: _Led[S], driver: Driver[Entry], records: Iterable[CoordinatorRecord | None]
    ) -> Iterator[None]:
        """Append in portions, while this broker leads the partition."""
        if not self._is_led(led):
            return
        try:
            for _ in write_in_portions(driver, records):
                yield
                if not self._is_led(led):
                    return
        except KafkaError as error:
            log.warning("cannot append cleanup records to %s-%d: %s", self._settings.topic, led.index, error)

    # Requests

    def partition_for(self, key: str) -> int:
        """The partition that keeps the state of a key."""
        return partition_for(key, self._partition_count or self._count_partitions())

    def shard(self, key: str) -> S:
        """The shard of a key. Raises KafkaError if it is not active here."""
        return self._find(key).shard

    @property
    def shards(self) -> list[S]:
        """All active shards."""
        return [led.active.shard for led in self._led.values() if led.active is not None]

    @property
    def active(self) -> list[Active[S]]:
        """The same with their drivers."""
        return [led.active for led in self._led.values() if led.active is not None]

    @property
    def is_loading(self) -> bool:
        """Whether a shard is not active yet. A failed one does not count."""
        return any(led.state in (ShardState.INITIAL, ShardState.LOADING) for led in self._led.values())

    def execute(self, key: str, command: Callable[[S], Decision[R, Entry]], failed: Callable[[int], R]) -> R | Reply[R]:
        """Run `command` on the shard of a key. The response waits for the commit. `failed(code)` is that of errors."""
        return self.execute_at(partition_for(key, self._partition_count) if self._led else -1, command, failed)

    def execute_at(
        self, index: int, command: Callable[[S], Decision[R, Entry]], failed: Callable[[int], R]
    ) -> R | Reply[R]:
        """The same on the shard of a partition."""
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
        """The result of a query, at once: it has to read what is committed."""
        try:
            return query(self.shard(key))
        except KafkaError as error:
            return failed(error.code)

    def is_behind(self, key: str) -> bool:
        """Whether `read` may return an earlier state than the last coordinator did.

        The high watermark of a new leader rises to that of the last one with the first fetches of its followers.
        """
        led = self._led.get(partition_for(key, self._partition_count)) if self._led else None
        return led is not None and led.active is not None and led.partition.high_watermark < led.active.end_offset

    def _find(self, key: str) -> Active[S]:
        return self._active(partition_for(key, self._partition_count) if self._led else -1)

    def _active(self, index: int) -> Active[S]:
        led = self._led.get(index)
        if led is not None and led.active is not None:
            return led.active
        if self.is_closed:
            raise KafkaError(errors.COORDINATOR_NOT_AVAILABLE)
        if led is None or led.state is ShardState.FAILED:
            raise KafkaError(errors.NOT_COORDINATOR)
        raise KafkaError(errors.COORDINATOR_LOAD_IN_PROGRESS)
