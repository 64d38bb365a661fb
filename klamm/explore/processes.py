"""Stops, kills and restarts the application of a run, and records its exits."""

from __future__ import annotations

import contextlib
import threading
import traceback
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final

from klamm.control.tracking.crash_output import last_error
from klamm.control.tracking.timeline import Event
from klamm.explore import instances
from klamm.explore.history import abort_transactions, add_event, transactional_ids
from klamm.explore.observer import STARTUP_FACTOR
from klamm.explore.options import APPLICATION
from klamm.proxy.secrets import redact
from klamm.system.processes import status_text
from klamm.testing import ControlError
from klamm.testing.applications.launches import CommandLaunch, Launch
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.explore.observer import Observer

_CRASHES_MAX: Final = 3
"""A service that exits this often without making progress is in a crash loop."""
_OUTPUT_LINES: Final = 20
_STALLED_STOP_S: Final = 5.0
"""Enough to flush a partial batch on a busy machine."""


class Exit(NamedTuple):
    """An exit of a service that klamm has not caused. `how` is a status or an exception, such as "status 1"."""

    service: str
    how: str
    lines: list[str]
    is_error: bool
    progress: int = 0
    """The observer's measure of progress at that time."""


def exit_of(service: str, launch: Launch) -> Exit:
    if isinstance(launch, CommandLaunch):
        return Exit(service, status_text(launch.result), _last_lines(launch), launch.result != 0)
    lines = "".join(traceback.format_exception(launch.error)).splitlines()[-_OUTPUT_LINES:]
    return Exit(service, type(launch.error).__name__, lines, True)


def _last_lines(launch: CommandLaunch) -> list[str]:
    """Return a command's last lines. A long stack trace pushes its exception out of them, so that is repeated last."""
    lines = launch.last_lines()
    error = last_error(redact(launch.output_end))
    if error and lines[-1:] != [error]:
        lines.append(error)
    return lines


def title_of(service: str) -> str:
    return "the application" if service == APPLICATION else f"the service {service}"


class Processes(ABC):
    """The application's services. Under pytest, a service can also be a function or a task."""

    def __init__(self, observer: Observer, cancelled: threading.Event) -> None:
        self._observer = observer
        self._cluster = observer.cluster
        self.cancelled = cancelled
        self.exits: list[Exit] = []
        self.was_signalled = False
        """Whether klamm has stopped or killed the application in this run."""
        self.can_blame = True
        """Whether it is the application's fault if it makes no progress."""
        self._may_restart = threading.Event()
        self._may_restart.set()

    @property
    @abstractmethod
    def launches(self) -> Sequence[Launch]:
        """The latest start of each service."""

    @property
    def can_restart(self) -> bool:
        return True

    @property
    def have_all_exited(self) -> bool:
        """Whether nothing is left that could send a request. A test may always have clients of its own."""
        return False

    @abstractmethod
    def start(self) -> None:
        """Start the services again after `stop` or `kill`."""

    def last_output(self) -> list[str]:
        commands = [each for each in self.launches if isinstance(each, CommandLaunch)]
        return [line for command in commands for line in _last_lines(command)]

    def terminate(self) -> None:
        """Send SIGTERM to the application, without waiting."""
        self.was_signalled = True
        running = [each for each in self.launches if not each.ended.is_set() and not each.is_stopping]
        if running:
            add_event(self._cluster, Event.SIGNALLED, "klamm sends SIGTERM to the application")
        for launch in running:
            instances.terminate(launch)

    def stop(self, *, is_stalled: bool = False) -> bool:
        """Stop the application, and return whether SIGTERM was enough."""
        self.terminate()
        have_exited = [self.await_end(launch, is_stalled=is_stalled) for launch in self.launches]
        self._clean_up()
        return all(have_exited)

    def await_end(self, launch: Launch, *, is_stalled: bool = False) -> bool:
        """Wait for a process that has got SIGTERM, and kill it if it does not exit. Returns whether it has exited.

        A process that `is_stalled` often hangs in its shutdown too, so it gets only a few times its usual time.
        """
        behaviour = self._observer.behaviour
        timeout_s = instances.STOP_S
        if behaviour.ignores_sigterm:
            timeout_s = self._observer.options.quiet_s
        elif is_stalled and isinstance(launch, CommandLaunch):
            timeout_s = min(timeout_s, _STALLED_STOP_S + STARTUP_FACTOR * behaviour.stop_s)
        has_exited = instances.wait(launch, timeout_s, self.cancelled)
        if isinstance(launch, CommandLaunch):
            instances.kill(launch)
        return has_exited

    def kill(self) -> None:
        """Kill all services, as if their machine had failed."""
        self.was_signalled = True
        for launch in self.launches:
            if isinstance(launch, CommandLaunch):
                instances.kill(launch)
        add_event(self._cluster, Event.SIGNALLED, "klamm kills the application")
        self._clean_up()

    def expel(self, spared: Iterable[str] = ()) -> None:
        self._observer.read_requests()
        for group in sorted(self._observer.groups.difference(spared)):
            with contextlib.suppress(ControlError):  # the group has no members
                self._cluster.expel(group)

    def _clean_up(self, spared: Iterable[str] = ()) -> None:
        """End the sessions and transactions of dead processes, instead of waiting for their timeouts.

        `spared` has the groups and transactional ids of the services that are still running.
        """
        self.expel(spared)
        abort_transactions(self._cluster, transactional_ids(self._cluster).difference(spared))

    def _note_exit(self, ended: Exit, spared: Iterable[str] = ()) -> None:
        self.exits.append(ended._replace(progress=self._observer.progress))
        add_event(self._cluster, Event.EXITED, f"{title_of(ended.service)} has exited with {ended.how}")
        self._clean_up(spared)
        self._observer.look()

    @property
    def is_crash_looping(self) -> bool:
        counts = Counter(each.service for each in self.exits if each.progress == self._observer.progress)
        return max(counts.values(), default=0) >= _CRASHES_MAX

    @contextlib.contextmanager
    def without_restarts(self) -> Iterator[None]:
        """Restart an application that exits only after the block, so that a lasting fault causes no crash loop."""
        self._may_restart.clear()
        try:
            yield
        finally:
            self._may_restart.set()
        self._observer.restart_timers()
