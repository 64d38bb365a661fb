"""The base for state machines that are replicated through a log.

A command decides which records to write. The records are then appended and applied, and the command's response waits
until they are committed. A state machine does no I/O, and gets time and randomness only from injected objects. The
`Driver` owns the log, the timers and the pending responses.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Hashable, Sequence
from functools import partial
from itertools import islice
from typing import Any, Final, Generic, Protocol, TypeAlias, TypeVar

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.runtime.clock import Clock, Timer
from klamm.runtime.reply import Reply
from klamm.runtime.timers import Timers
from klamm.tuples import NamedTuple

log = logging.getLogger(__name__)

R = TypeVar("R")
R2 = TypeVar("R2")
Rec = TypeVar("Rec")
RecIn = TypeVar("RecIn", contravariant=True)

_EXPIRY_STEP_MS: Final = 50.0


class BatchTooLargeError(KafkaError):
    """The log refused records that do not fit one batch."""


Command: TypeAlias = "Callable[[], Decision[Any, Any]]"


class KeyedCommand(NamedTuple):
    """A timer command that receives its timer's key, so that thousands of timers can share one object."""

    run: Callable[[Any], Decision[Any, Any]]


class SetTimer(NamedTuple):
    """Run `command` through the driver after `delay_ms`. Replaces an earlier timer with the same key."""

    key: Hashable
    delay_ms: float
    command: Command | KeyedCommand


class CancelTimer(NamedTuple):
    """Cancel the timer with that key, if there is one."""

    key: Hashable


def bound(key: Hashable, command: Command | KeyedCommand) -> Command:
    """Return a timer's command as a callable without arguments."""
    return partial(command.run, key) if isinstance(command, KeyedCommand) else command


class Decision(Generic[R, Rec]):
    """The result of a command: a response, the records that implement the command, and timers to set or cancel.

    - `response` may itself be a pending Reply, for example if a member waits for the rest of its group. The driver then
      waits for that Reply after the commit.
    - `settled(code)` is called with NONE when the records are committed, or with an error code if the log refuses them.
      It is never called after the driver is closed. If it returns a decision, the driver executes that decision.
    - If `is_atomic` is False, records that do not fit into one batch are split into several batches.
    - `lasting_timers` are set even if the log refuses the records.
    """

    __slots__ = ("is_atomic", "lasting_timers", "records", "response", "settled", "timers")

    def __init__(
        self,
        response: R | Reply[R],
        records: Sequence[Rec] = (),
        timers: Sequence[SetTimer | CancelTimer] = (),
        settled: Callable[[int], Decision[Any, Rec] | None] | None = None,
        is_atomic: bool = True,
        lasting_timers: Sequence[SetTimer | CancelTimer] = (),
    ) -> None:
        self.response = response
        self.records = records
        self.timers = timers
        self.settled = settled
        self.is_atomic = is_atomic
        self.lasting_timers = lasting_timers

    def map(self, shape: Callable[[R], R2]) -> Decision[R2, Rec]:
        """Return a copy of this decision whose response is `shape(response)`. The response must not be a Reply."""
        assert not isinstance(self.response, Reply)
        response = shape(self.response)
        return Decision(response, self.records, self.timers, self.settled, self.is_atomic, self.lasting_timers)


class StateMachine(Protocol[RecIn]):
    """State that is rebuilt by applying the records of a log in order."""

    def apply(self, record: RecIn) -> None:
        """Apply a record. This is the only method that changes persisted state, and it must accept every record."""
        ...


class RecordLog(Protocol[RecIn]):
    """A state machine's log: `__cluster_metadata` over Raft, or one partition of a coordinator's topic."""

    def append(self, records: Sequence[RecIn]) -> int:
        """Append one atomic batch, and return the next offset. Raises KafkaError, including BatchTooLargeError."""
        ...

    @property
    def high_watermark(self) -> int:
        """All records below this offset are committed."""
        ...

    def on_commit(self, callback: Callable[[int], None]) -> None:
        """Call `callback(high_watermark)` whenever the high watermark advances."""
        ...


class _Parked(NamedTuple):
    """A response (`reply`) or a decision's callback (`settled`) that waits for the high watermark."""

    end_offset: int
    deadline_ms: float
    decision: Decision[Any, Any]
    reply: Reply[Any] | None
    failed: Callable[[int], Any] | None


class Driver(Generic[Rec]):
    """Runs a state machine on a log: appends records, applies them, and delays each response until its records are
    committed.

    A command that writes no records may still have read uncommitted state, so its response waits for the earlier
    records. If `timeout_ms` is given, no response waits longer than that. After a timeout the records stay applied, and
    may still be committed.
    """

    def __init__(
        self,
        machine: StateMachine[Rec],
        log: RecordLog[Rec],
        clock: Clock,
        end_offset: int | None = None,
        applied: Callable[[], None] | None = None,
        timeout_ms: float | None = None,
        timer_clock: Clock | None = None,
        client_code: Callable[[int], int] = lambda code: code,
    ) -> None:
        """Attach a state machine to its log.

        - `end_offset` is the offset up to which `machine` has replayed the log, if that is beyond the high watermark.
        - `applied` is called after each batch is applied.
        - `clock` is the real time, which is used for `timeout_ms`.
        - `timer_clock` drives the machine's timers, and defaults to `clock`.
        - `client_code` translates the driver's error codes before `execute` passes them to `failed`.
        """
        self._machine, self._log, self._clock, self._applied = machine, log, clock, applied
        self._end = log.high_watermark if end_offset is None else end_offset
        self._known_committed = -1
        """The latest value of `_end` that is known to be committed.

        It is cached so that commands do not have to read the log's high watermark every time.
        """
        self._timeout_ms, self._client_code = timeout_ms, client_code
        self._parked: deque[_Parked] = deque()
        self._expired = 0
        """The number of entries at the front of `_parked` that have timed out."""
        self._expiry: Timer | None = None
        self._resolved: deque[tuple[Reply[Any], Any]] = deque()
        """The (reply, result) pairs to resolve once no command is running."""
        self._is_resolving = False
        self._timers = Timers(timer_clock or clock, self._fire)
        self._closed: int = errors.NONE
        self._busy = False
        log.on_commit(self._committed)

    def execute(
        self, command: Callable[[], Decision[R, Rec]], failed: Callable[[int], R] | None = None
    ) -> R | Reply[R]:
        """Run `command` now. Return its response, or a Reply if the response must wait.

        Raises KafkaError if the command or the append fails. A waiting response fails if the driver is closed or the
        wait times out (REQUEST_TIMED_OUT). The reply then resolves with `failed(code)`, or with a KafkaError if
        `failed` is None.
        """
        if self._closed:
            raise KafkaError(self._closed)
        decision = self._run(command)
        response = decision.response
        if self._end == self._known_committed or self._is_committed():
            if not isinstance(response, Reply):
                return response
            if response.is_resolved:
                return response.result()
            reply: Reply[R] = Reply()
            response.then(partial(self._resolve_soon, reply))
            return reply
        reply = Reply()
        if self._closed:  # the command has closed the driver, for example because a controller resigned in its append
            self._fail(_Parked(self._end, 0.0, decision, reply, failed), self._closed)
            self._resolve_all()
            return reply
        deadline_ms = 0.0
        if self._timeout_ms is not None:
            deadline_ms = self._clock.monotonic_ms() + self._timeout_ms
            if self._expiry is None:
                self._expiry = self._clock.call_later(self._timeout_ms, self._expire)
        self._parked.append(_Parked(self._end, deadline_ms, decision, reply, failed))
        return reply

    def run(self, command: Callable[[], Decision[R, Rec]]) -> Decision[R, Rec]:
        """Run `command` now, without waiting for the commit. Raises KafkaError if the command or the append fails."""
        if self._closed:
            raise KafkaError(self._closed)
        return self._run(command)

    def continue_at(self, end_offset: int) -> None:
        """Make later responses wait until `end_offset` is committed.

        Call this after appending and applying records without the driver.
        """
        self._end = end_offset

    @property
    def timers(self) -> Timers[Hashable, Command | KeyedCommand]:
        """The timers that commands have set."""
        return self._timers

    def close(self, code: int) -> None:
        """Cancel the timers, and fail every pending response with `code`."""
        self._closed = code
        self._timers.close()
        if self._expiry is not None:
            self._expiry.cancel()
        while self._parked:
            self._fail(self._parked.popleft(), code)
        self._resolve_all()

    def _is_committed(self) -> bool:
        if self._log.high_watermark < self._end:
            return False
        self._known_committed = self._end
        return True

    def _expire(self) -> None:
        """Fail the responses that have timed out. These are at the front of `_parked`, which is ordered by deadline."""
        self._expiry = None
        now_ms = self._clock.monotonic_ms()
        for parked in islice(self._parked, self._expired, None):
            if parked.deadline_ms > now_ms:
                # Deadlines close together share a timer: each expiry goes over the whole queue.
                delay_ms = max(parked.deadline_ms - now_ms, _EXPIRY_STEP_MS)
                self._expiry = self._clock.call_later(delay_ms, self._expire)
                break
            self._expired += 1
            self._fail(parked, errors.REQUEST_TIMED_OUT)
        self._resolve_all()

    def _run(self, command: Callable[[], Decision[R, Rec]]) -> Decision[R, Rec]:
        # An append may advance the high watermark at once; what waits for that is resolved after the command.
        is_nested, self._busy = self._busy, True
        try:
            decision = command()
            if decision.records or decision.timers or decision.settled:
                self._carry_out(decision)
            elif decision.lasting_timers:  # the only part of a heartbeat's decision
                self._set_all(decision.lasting_timers)
        finally:
            self._busy = is_nested
            if self._parked or self._resolved:
                self._committed(self._log.high_watermark)
        return decision

    def _carry_out(self, decision: Decision[Any, Rec]) -> None:
        if decision.records:
            try:
                self._append(decision.records, decision.is_atomic)
            except KafkaError as error:
                if self._closed:
                    raise
                self._set_all(decision.lasting_timers)
                if decision.settled is not None:
                    self._follow_up(decision.settled(error.code))
                raise
            if self._closed:
                return
        if decision.timers:
            self._set_all(decision.timers)
        if decision.lasting_timers:
            self._set_all(decision.lasting_timers)
        if decision.settled is not None:
            self._parked.append(_Parked(self._end, 0.0, decision, None, None))

    def _append(self, records: Sequence[Rec], is_atomic: bool) -> None:
        """Append the records and apply them, splitting a non-atomic batch that is too large."""
        try:
            self._end = self._log.append(records)
        except BatchTooLargeError:
            if is_atomic or len(records) == 1:
                raise
            middle = len(records) // 2
            self._append(records[:middle], is_atomic)
            self._append(records[middle:], is_atomic)
            return
        for record in records:
            self._machine.apply(record)
        if self._applied is not None:
            self._applied()

    def _follow_up(self, decision: Decision[Any, Rec] | None) -> None:
        if decision is not None:
            try:
                self._carry_out(decision)
            except KafkaError as error:
                log.warning("cannot append the records that follow an earlier command: %s", error)

    def _committed(self, high_watermark: int) -> None:
        if self._busy:
            return
        while self._parked and self._parked[0].end_offset <= high_watermark:
            _, _, decision, reply, _ = self._parked.popleft()
            if self._expired:
                self._expired -= 1
            if reply is not None:
                self._follow(reply, decision.response)
            elif decision.settled is not None:
                self._busy = True
                try:
                    self._follow_up(decision.settled(errors.NONE))
                finally:
                    self._busy = False
                high_watermark = self._log.high_watermark
        self._resolve_all()

    # Replies. Their callbacks may run further commands, so they are resolved one by one after the current command.

    def _follow(self, reply: Reply[Any], response: Any) -> None:
        """Resolve `reply` with `response`. If `response` is itself a pending Reply, wait for its result first."""
        if isinstance(response, Reply):
            response.then(partial(self._resolve_soon, reply))
        else:
            self._resolved.append((reply, response))

    def _resolve_soon(self, reply: Reply[Any], result: Any) -> None:
        self._resolved.append((reply, result))
        if not self._busy:
            self._resolve_all()

    def _resolve_all(self) -> None:
        if self._busy or self._is_resolving:
            return
        self._is_resolving = True
        try:
            while self._resolved:
                reply, result = self._resolved.popleft()
                reply.resolve(result)
        finally:
            self._is_resolving = False

    def _fail(self, parked: _Parked, code: int) -> None:
        if parked.reply is not None:
            result = KafkaError(code) if parked.failed is None else parked.failed(self._client_code(code))
            self._resolved.append((parked.reply, result))

    # Timers

    def _set_all(self, timers: Sequence[SetTimer | CancelTimer]) -> None:
        for timer in timers:
            if isinstance(timer, SetTimer):
                key, delay_ms, command = timer
                self._timers.set(key, delay_ms, command)
            else:
                self._timers.cancel(timer.key)

    def _fire(self, key: Hashable, command: Command | KeyedCommand) -> None:
        if not self._closed:
            try:
                self._run(bound(key, command))
            except KafkaError as error:
                log.warning("a timed command (%s) failed: %s", key, error)
