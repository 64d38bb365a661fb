"""Runs the controller's commands one at a time, and spreads a long command over several event loop iterations.

Other commands wait until a long command has finished. A command's records are always written atomically. If there are
more than RECORDS_PER_STEP records, they are written as a metadata transaction (KIP-868).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, TypeVar

from klamm.kproto.formats.metadata_records import AbortTransactionRecord, BeginTransactionRecord, EndTransactionRecord
from klamm.kproto.schema import Message
from klamm.log.state_machine import Decision, Driver, SetTimer, bound
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Scheduler, Work, in_parts
from klamm.system.collector import without_frames

R = TypeVar("R")
Command = Callable[[], Decision[R, Message] | Work[Decision[R, Message]]]
"""A command returns its decision, or a generator that computes the decision in steps."""

RECORDS_PER_STEP: Final = 500
_AGAIN_MS: Final = 10.0
_REASON_LENGTH_MAX: Final = 1000


class CommandQueue:
    """The queue that runs commands on the controller's `driver`."""

    def __init__(self, driver: Driver[Message], steps: Scheduler) -> None:
        self._driver, self._steps, self._clock = driver, steps, steps.clock
        self.times: deque[tuple[float, float]] = deque(maxlen=1000)
        """The (queue time, duration of the first step) of recent commands, in milliseconds."""
        self._is_running = self._is_draining = False
        self._waiting: deque[Callable[[], None]] = deque()
        """The commands that arrived while a long one was running."""

    def execute(self, command: Command[R]) -> R | Reply[R]:
        """Run `command` now, or queue it if a long command is running.

        Return its response, or a Reply if the response must wait. Raises KafkaError.
        """
        if self._is_busy:
            reply: Reply[R] = Reply()
            self._waiting.append(partial(self._execute_waiting, command, reply, self._clock.monotonic_ms()))
            return reply
        return self._execute_timed(command, 0.0)

    def _execute_timed(self, command: Command[R], waited_ms: float) -> R | Reply[R]:
        begun_ms = self._clock.monotonic_ms()
        try:
            return self._execute(command)
        finally:
            self.times.append((waited_ms, self._clock.monotonic_ms() - begun_ms))

    @property
    def _is_busy(self) -> bool:
        """Whether a new command has to wait: a long one is running, or others are waiting already."""
        return self._is_running or bool(self._waiting)

    def _execute(self, command: Command[R]) -> R | Reply[R]:
        decision = command()
        if isinstance(decision, Decision) and len(decision.records) <= RECORDS_PER_STEP:
            return self._commit(decision)
        self._is_running = True
        result = self._steps.begin(self._run_long(decision))
        if not isinstance(result, Reply):
            return result
        reply: Reply[R] = Reply()
        result.then(partial(_follow, reply))
        return reply

    def _execute_waiting(self, command: Command[R], reply: Reply[R], since_ms: float) -> None:
        try:
            _follow(reply, self._execute_timed(command, self._clock.monotonic_ms() - since_ms))
        except Exception as error:
            reply.resolve(without_frames(error))

    def _run_long(self, decision: Decision[R, Message] | Work[Decision[R, Message]]) -> Work[R | Reply[R]]:
        try:
            if not isinstance(decision, Decision):
                decision = yield from decision
            if len(decision.records) > RECORDS_PER_STEP:
                yield from self._write(decision.records)
                decision = Decision(decision.response, [EndTransactionRecord()], decision.timers, decision.settled)
            return self._commit(decision)
        finally:
            self._is_running = False
            self._drain()

    def _drain(self) -> None:
        """Run the waiting commands, one per step.

        This stops when a long command starts, and is called again when that command ends.
        """
        if not self._is_draining:
            self._is_draining = True
            self._steps.begin(self._run_waiting())

    def _run_waiting(self) -> Work[None]:
        try:
            while self._waiting and not self._is_running:
                self._waiting.popleft()()
                yield
        finally:
            self._is_draining = False

    def _write(self, records: Sequence[Message]) -> Work[None]:
        """Begin a metadata transaction, and append the records to it in chunks.

        The caller must end the transaction. If an error occurs, this method aborts the transaction.
        """
        is_begun = False
        try:
            for part in in_parts([BeginTransactionRecord(name="Large change"), *records], RECORDS_PER_STEP):
                self._append(part)
                is_begun = True
                yield
        except Exception as error:  # for example a record that cannot be encoded
            if is_begun:
                self._append([AbortTransactionRecord(reason=str(error)[:_REASON_LENGTH_MAX])])
            raise

    def _append(self, records: Sequence[Message]) -> None:
        self._driver.execute(lambda: Decision(None, records), lambda _: None)

    def _commit(self, decision: Decision[R, Message]) -> R | Reply[R]:
        timers = [self._timed(t) if isinstance(t, SetTimer) else t for t in decision.timers]
        decision = Decision(decision.response, decision.records, timers, decision.settled)
        return self._driver.execute(lambda: decision)

    def _timed(self, timer: SetTimer) -> SetTimer:
        """Wrap a timer so that its command is postponed while other commands are running or waiting."""

        def command() -> Decision[Any, Message]:
            if self._is_busy:
                return Decision(None, (), [self._timed(timer._replace(delay_ms=_AGAIN_MS))])
            decision = bound(timer.key, timer.command)()
            timers = [self._timed(t) if isinstance(t, SetTimer) else t for t in decision.timers]
            return Decision(decision.response, decision.records, timers, decision.settled)

        return timer._replace(command=command)


def _follow(reply: Reply[Any], result: Any) -> None:
    """Resolve `reply` with `result`. If `result` is itself a Reply, wait for its result first."""
    if isinstance(result, Reply):
        result.then(reply.resolve)
    else:
        reply.resolve(result)
