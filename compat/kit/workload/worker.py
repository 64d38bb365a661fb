"""The base class of load test clients. Each client has its own thread and its own connections."""

from __future__ import annotations

import random
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import Final, NamedTuple

from compat.history.anomalies import Event, Kind
from compat.history.ledger import Ledger, now
from compat.kit.guard.rules import Refused
from compat.kit.workload.connections import Connections, Context, Failure, Pending, Topic
from compat.kit.workload.schedule import Cancelled
from klamm.kproto import errors

_FAILURES_MAX: Final = 4
"""A client gives up after this many non-retriable errors without a success. Errors during a restart are ignored."""
_PAUSE_S: Final = 0.05
"""The maximum of the random pause that a client makes between two iterations of its work."""
_NOT_A_BUG: Final = ("AUTHORIZATION", "AUTHENTICATION", "POLICY", "QUOTA", "UNSUPPORTED", "GROUP_MAX_SIZE")
"""An error whose name contains one of these can result from the server's configuration, so it is not reported."""


class Scene(NamedTuple):
    """What all clients of one load test share: the server details, the topic, and the record of what was sent.

    The clients' group ids and transactional ids begin with the topic's name.
    """

    context: Context
    topic: Topic
    ledger: Ledger


class Worker(threading.Thread, ABC):
    """A workload client: a thread that calls `round` repeatedly until the load is over, and then calls `finish`.

    `rounds` counts the successful rounds. If the client could not complete its work, `gap` says why.
    """

    rounds_needed = 4
    """How many calls to `round` must succeed before the load may end.

    If the server is restarted, this many must succeed both before and after the restart.
    """
    holds_across_restart = False
    """Whether this client keeps work open across the restart, such as a transaction.

    If so, the restart is delayed until the client sets `is_holding`.
    """
    is_holding = False

    def __init__(self, scene: Scene, name: str, *, is_old: bool = False, wait_s: float = 0) -> None:
        super().__init__(name=name, daemon=True)
        self.scene, self.rounds, self.gap = scene, 0, ""
        self._context, self._topic, self._ledger = scene
        self._schedule = scene.context.schedule
        self._connections = Connections(scene.context, name, scene.topic, is_old=is_old, wait_s=wait_s)
        self._random = random.Random(name)
        self._apis_before_restart: set[str] = set()
        self.last_failure: Failure | None = None
        """The most recent failed request, or None if a call to `round` has succeeded since."""

    @property
    def is_broken_by_restart(self) -> bool:
        """Whether the client could not finish because an API that worked before the server restart now fails."""
        failure = self.last_failure
        if not self.gap or failure is None or failure.time_s < self._schedule.restart_ended_s:
            return False
        return failure.api in self._apis_before_restart and not failure.may_be_slowness

    @property
    def unanswered(self) -> Pending | None:
        return self._connections.unanswered

    def note_restart(self) -> None:
        self._apis_before_restart = self._connections.working_apis.copy()

    def run(self) -> None:
        try:
            self._repeat()
            self.finish()
        except (Failure, Refused) as error:
            self.gap = f"{self.name} gave up: {error}"
            self.last_failure = error if isinstance(error, Failure) else None
        except Cancelled:
            self.gap = "the workload ended early"
        except Exception as error:  # a server can send anything, and the other clients must still get their verdict
            self.gap = f"{self.name} could not use a response: {error!r}"
        finally:
            self._connections.cut()

    def _repeat(self) -> None:
        failures, succeeded_s = 0, time.monotonic()
        while self.goes_on():
            try:
                self.round()
                self.rounds, failures, succeeded_s = self.rounds + 1, 0, time.monotonic()
                self.last_failure = None
            except Failure as failure:
                failures += not (failure.is_retriable or self._schedule.is_restarting)
                self.last_failure = failure
                if failures >= _FAILURES_MAX or self._schedule.is_overdue(succeeded_s):
                    raise
                self._schedule.pause(_PAUSE_S)
            self._schedule.pause(self._random.uniform(0, _PAUSE_S))

    def goes_on(self) -> bool:
        return not self._schedule.load_is_over.is_set()

    @abstractmethod
    def round(self) -> None:
        """Do one iteration of this client's work, such as one transaction. Raises Failure if a request fails."""

    def finish(self) -> None:
        """Do any final work or checks after the load has ended. Raises Failure if a request fails."""

    def _hold_until_restart(self) -> None:
        self.is_holding = True
        self._schedule.wait_for_restart()

    def _was_undisturbed_since(self, since_s: float) -> bool:
        return self._connections.disturbed_s < since_s and not self._schedule.has_restarted_since(since_s)

    def _blame(self, failure: Failure, history: Sequence[Event]) -> None:
        """Report an anomaly if the server rejected a valid request with a non-retriable error.

        The caller must have ruled out a timeout and a leader change. Nothing is reported if the API has never succeeded
        for this client: the server may simply lack the feature, which the kit's test cases diagnose better.
        """
        if failure.code is None or failure.is_retriable or failure.api not in self._connections.working_apis:
            return
        if not any(part in errors.name_of(failure.code) for part in _NOT_A_BUG):
            self._ledger.report(Kind.REJECTED_REQUEST, lambda: [*history, now(f"{self.name}: {failure}")])


class SingleTask(Worker):
    """A load test client that does its work only once: it stops as soon as one call to `round` has succeeded."""

    rounds_needed = 1

    def goes_on(self) -> bool:
        return not self.rounds
