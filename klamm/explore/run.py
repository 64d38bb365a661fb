"""One run of the application, as the faults and the ending see it.

A run joins a feed (`feed.py`), the application's processes (`processes.py`) and an observer (`observer.py`). Its
subclasses supply these: `command_run.py` for `klamm explore`, and `under_pytest/run_in_test.py` for a test.
"""

from __future__ import annotations

import contextlib
import math
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Final

from klamm.explore.options import Cancelled
from klamm.explore.rules import Rules
from klamm.system import real_time

if TYPE_CHECKING:
    from klamm.explore.behaviour import Behaviour
    from klamm.explore.feed import Feed
    from klamm.explore.observer import Observer
    from klamm.explore.processes import Processes
    from klamm.explore.relay import Relay
    from klamm.schemas.record_json import DecodedRecord
    from klamm.testing.applications.launches import CommandLaunch

POLL_S: Final = 0.1
_SETTLED_S: Final = 0.3
"""How long an application that has committed its input gets for its last write, between two parts of the input."""


class Run(ABC):
    def __init__(self, observer: Observer, feed: Feed, processes: Processes) -> None:
        self.observer = observer
        self.feed = feed
        self.processes = processes
        self.cluster = observer.cluster
        self.options = observer.options
        self.behaviour = observer.behaviour
        self.rules = Rules(self.cluster, observer.names)
        self.relays: Mapping[str, Relay] = {}
        self.judged_ms = 0.0
        """When the fault was over, and the ending began."""
        self.blocked_s = 0.0
        """How long the application has waited for a silent dependency without giving up, or 0."""

    @abstractmethod
    def begin(self) -> None:
        """Let the first input arrive, and start the application."""

    def begin_with_backlog(self) -> None:
        """Begin like `begin`, but if klamm can choose, write the first records before the application starts."""
        self.begin()

    def begin_with_first_part(self) -> None:
        """Begin, and let the application finish the first part of its input. `feed.write_for_the_fault` must follow.

        The fault then meets several records at once, because an error at one may drop the others of its batch.
        """
        self.feed.reserve_for_the_fault()
        self.begin()
        self.settle()

    @abstractmethod
    def insert(self, topic: str, write: Callable[[], object]) -> bool:
        """Begin the run, and call `write` while some of the topic's input is still to come. Returns whether it has."""

    def restart(self) -> None:
        """Start the stopped application again, and send the last part of the input."""
        self.processes.start()

    @contextlib.contextmanager
    def outage(self) -> Iterator[None]:
        """Let the block cause and end an outage. A test's own calls wait until it is over."""
        with self.processes.without_restarts():
            yield

    @property
    def has_files(self) -> bool:
        """Whether the application has put a file into one of the run's directories."""
        return False

    def read_outside_output(self) -> Sequence[DecodedRecord]:
        """Return the rows of `--output`."""
        return ()

    def failed_check(self) -> CommandLaunch | None:
        """Run the command of `--check`, and return it if it has failed."""
        return None

    @abstractmethod
    def observe(self) -> Behaviour:
        """Return what the application has done in this run."""

    # -- waiting --

    @property
    @abstractmethod
    def has_finished(self) -> bool:
        """Whether the application has ended as it should, so that nothing more will happen."""

    @property
    def is_stuck(self) -> bool:
        """Whether the application keeps crashing, writes without end, or has made no progress for a long time."""
        return self.processes.is_crash_looping or self.observer.is_flooded or self.observer.is_out_of_patience

    def sleep(self, duration_s: float) -> None:
        if self.processes.cancelled.wait(duration_s):
            raise Cancelled

    def until(self, condition: Callable[[], object], timeout_s: float = math.inf) -> bool:
        """Watch the application until `condition` holds, and return whether it does.

        The wait also ends after `timeout_s`, and if the application has finished or is stuck.
        """
        deadline_s = real_time.monotonic() + timeout_s
        self.observer.renew_patience()
        while True:
            with self._watching():
                has_finished = self.has_finished
                self.observer.look()
                self.rules.update()
                if condition():
                    return True
                if has_finished:
                    return False
            if self.is_stuck or real_time.monotonic() > deadline_s:
                return False
            self.sleep(POLL_S)

    @abstractmethod
    def _watching(self) -> contextlib.AbstractContextManager[object]:
        """Return the context in which `until` looks at the cluster once."""

    def settle(self) -> None:
        self.until(self.is_settled)

    def is_settled(self) -> bool:
        """Guess whether the application is done with its input so far."""
        observer = self.observer
        has_begun = observer.has_fetched if self.behaviour.inputs else observer.has_written
        if not has_begun or not self.feed.is_delivered:
            return False
        if observer.has_committed and observer.quiet_s >= _SETTLED_S:
            return True
        # It may be waiting for a full batch.
        return observer.quiet_s >= self.behaviour.quiet_s(self.options) + self.behaviour.commit_delay_s
