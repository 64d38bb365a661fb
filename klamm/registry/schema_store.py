"""Executes the registry's commands one at a time, on the leader of `_schemas`."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.log.state_machine import Driver
from klamm.registry.errors import SCHEMA_TOO_LARGE, RegistryError
from klamm.registry.operations import Operations, Result
from klamm.registry.records import RegistryRecord
from klamm.registry.reserved_ids import ReservedIds
from klamm.registry.schemas_log import SchemasLog
from klamm.registry.state import RegistryState
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Lane
from klamm.system.collector import without_frames
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.coordinators.runtime.coordinator_log import CoordinatorPartition
    from klamm.runtime.clock import Timer
    from klamm.runtime.runtime import Runtime

log = logging.getLogger(__name__)

Command = Callable[[Operations, int], Result]

WAIT_MS: Final = 10_000.0
"""How long a request waits while the topic is created or loaded."""
COMMIT_MS: Final = 10_000.0
LONG_BYTES: Final = 16384
_BODY_FACTOR: Final = 3
"""The largest accepted ratio of a request's size to the maximum record size.

A request can be larger than its record because of comments, indentation and escapes.
"""
_RECORD_BYTES: Final = 1 << 20
MANY_SUBJECTS: Final = 500
_RETRY_MS: Final = 1000.0


def size_error(body_bytes: int, batch_bytes_max: int) -> RegistryError | None:
    """Return an error if a request is too large to parse, and None otherwise."""
    bytes_max = _BODY_FACTOR * max(batch_bytes_max, _RECORD_BYTES)
    if body_bytes <= bytes_max:
        return None
    hint = f"a request can have up to {bytes_max} bytes: raise max.message.bytes of the topic _schemas"
    return RegistryError(SCHEMA_TOO_LARGE, f"The schema is too large; {hint}")


class _Waiting(NamedTuple):
    command: Command
    is_long: bool
    body_bytes: int
    reply: Reply[Any]


class _LeaderState:
    """The state that is loaded from the `_schemas` partition, valid while this node is its leader."""

    def __init__(self, partition: CoordinatorPartition, cluster_id: str, reserved: ReservedIds) -> None:
        self.partition = partition
        self.log = SchemasLog(partition)
        self.state = RegistryState(reserved)
        self.operations = Operations(self.state, cluster_id)
        self.driver: Driver[RegistryRecord] | None = None
        """The `Driver` that executes commands on the state and appends their records. None until the log is loaded."""
        self.is_loading = True


class SchemaStore:
    """The `Store` on the leader of `_schemas`.

    Slow commands run on a worker thread. No other command runs in the meantime, so the state cannot change under them.
    """

    def __init__(self, runtime: Runtime, cluster_id: str = "") -> None:
        self._runtime, self._clock, self._cluster_id = runtime, runtime.clock, cluster_id
        self._lane = Lane(runtime.steps)
        self._led: _LeaderState | None = None
        self._waiting: deque[_Waiting] = deque()
        self._is_deciding = False
        self._retry: Timer | None = None
        self.reserved_ids = ReservedIds()

    @property
    def is_active(self) -> bool:
        """Whether this node leads the topic, and has loaded it."""
        return self._led is not None and self._led.driver is not None

    def schema_counts(self) -> tuple[dict[str, int], dict[str, int]] | None:
        """Count all versions and soft-deleted versions by schema type.

        Returns None unless this node has loaded the topic as leader.
        """
        if self._led is None or self._led.driver is None:
            return None
        return self._led.state.counts()

    def used_ids(self) -> ReservedIds | None:
        """Return the ids of all schemas; None unless this node leads the topic and has loaded it."""
        return None if self._led is None or self._led.is_loading else self._led.state.used_ids()

    def on_leadership(self, partition: CoordinatorPartition) -> None:
        self._led = _LeaderState(partition, self._cluster_id, self.reserved_ids)
        self._lane.do(self._load(self._led))

    def on_resigned(self) -> None:
        """Drop the state after losing leadership.

        Queued commands wait for a while, in case this node is elected again.
        """
        led, self._led = self._led, None
        if self._retry is not None:
            self._retry.cancel()
        if led is not None and led.driver is not None:
            led.driver.close(errors.NOT_LEADER_OR_FOLLOWER)
        for waiting in self._waiting:  # commands queued while this node was leader have no timeout yet
            self._clock.call_later(WAIT_MS, partial(self._expire, waiting))

    def close(self) -> None:
        self.on_resigned()
        self._lane.close()
        while self._waiting:
            self._waiting.popleft().reply.resolve(KafkaError(errors.NOT_COORDINATOR, "this node is stopping"))

    def execute(
        self, command: Command, *, body_bytes: int = 0, parses: bool = False, reads_all: bool = False
    ) -> Any | Reply[Any]:
        """Execute a command as described at `Store.execute`."""
        led = self._led
        # Even a small schema can be slow: it may reference large ones, need many comparisons, or import a library.
        is_long = parses or body_bytes > LONG_BYTES
        is_long |= reads_all and led is not None and len(led.state.subjects) > MANY_SUBJECTS
        if not (is_long or self._waiting or self._is_deciding or led is None or self._is_behind(led)):
            assert led.driver is not None
            operations, now_ms = led.operations, self._runtime.kafka_clock.time_ms()
            return led.driver.execute(lambda: command(operations, now_ms))
        waiting = _Waiting(command, is_long, body_bytes, Reply())
        self._waiting.append(waiting)
        if not self.is_active:
            self._clock.call_later(WAIT_MS, lambda: self._expire(waiting))
        self._continue()
        return waiting.reply

    def _is_behind(self, led: _LeaderState) -> bool:
        return led.is_loading or led.log.has_unread_records()

    def _expire(self, waiting: _Waiting) -> None:
        if waiting in self._waiting and not self.is_active:
            self._waiting.remove(waiting)
            waiting.reply.resolve(KafkaError(errors.NOT_COORDINATOR, "this node does not lead the topic _schemas"))

    def _continue(self) -> None:
        """Execute queued commands until one has to move to the worker thread."""
        while self._waiting and not self._is_deciding and (led := self._led) is not None and not led.is_loading:
            if led.log.has_unread_records():
                led.is_loading = True
                self._lane.do(self._load(led))
                return
            waiting = self._waiting.popleft()
            if error := size_error(waiting.body_bytes, led.partition.batch_bytes_max):
                waiting.reply.resolve(error)
            elif waiting.is_long:
                self._decide(waiting, led)
                return
            else:
                now_ms = self._runtime.kafka_clock.time_ms()
                self._finish(waiting, led, partial(waiting.command, led.operations, now_ms))

    def _decide(self, waiting: _Waiting, led: _LeaderState) -> None:
        """Run a slow command on the worker thread, then append its records on the event loop."""
        now_ms = self._runtime.kafka_clock.time_ms()
        self._is_deciding = True

        def decided(decision: Result | Exception) -> None:
            self._is_deciding = False
            if isinstance(decision, Exception):
                waiting.reply.resolve(decision)
            elif led is not self._led:
                waiting.reply.resolve(KafkaError(errors.NOT_COORDINATOR, "the leader of _schemas has changed"))
            elif led.log.has_unread_records():
                self._waiting.appendleft(waiting)
            else:
                self._finish(waiting, led, lambda: decision)
            self._continue()

        self._runtime.in_thread(lambda: waiting.command(led.operations, now_ms), "registry").then(decided)

    def _finish(self, waiting: _Waiting, led: _LeaderState, decide: Callable[[], Result]) -> None:
        assert led.driver is not None
        try:
            result = led.driver.execute(decide)
        except Exception as error:
            waiting.reply.resolve(without_frames(error))
            return
        if isinstance(result, Reply):
            result.then(waiting.reply.resolve)
        else:
            waiting.reply.resolve(result)

    def _load(self, led: _LeaderState) -> Iterator[None]:
        loading = led.log.load(led.state)
        while led is self._led:
            try:
                next(loading)
            except StopIteration:
                led.driver = led.driver or Driver(led.state, led.log, self._clock, timeout_ms=COMMIT_MS)
                led.driver.continue_at(led.log.end_offset)
                led.is_loading = False
                self._continue()
                return
            except (KafkaError, ProtocolError, OSError) as error:
                log.error("cannot load _schemas, the Schema Registry is not available; retrying: %s", error)
                if led.driver is not None:
                    self.on_resigned()
                    led = self._led = _LeaderState(led.partition, self._cluster_id, self.reserved_ids)
                self._retry = self._clock.call_later(_RETRY_MS, partial(self._reload, led))
                return
            yield

    def _reload(self, led: _LeaderState) -> None:
        if led is self._led:
            self.on_leadership(led.partition)
