"""The services of `klamm explore`. A service that exits is restarted, as an orchestrator would do."""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection, Mapping
from typing import TYPE_CHECKING, Final

from klamm.explore import instances
from klamm.explore.processes import Processes, exit_of, title_of
from klamm.system import real_time
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.explore.observer import Observer
    from klamm.testing.applications.launches import CommandLaunch

_PROCESS_GONE_S: Final = 3.0
"""How long a shell's child must be missing to count as exited. A script briefly has no child between two commands."""


class Service(NamedTuple):
    """What the first clean run has shown of one service.

    - `owned` has its groups and transactional ids.
    - `finishes` says whether it has exited by itself with status 0.
    - `process_count` is the number of its child processes if its command is a shell, and otherwise 0.
    - `startup_s` is the time until its first request, if there are several services.
    """

    owned: Collection[str] = ()
    finishes: bool = False
    process_count: int = 0
    startup_s: float = 0


class CommandProcesses(Processes):
    """`launch` starts an instance of a service. `known` is empty in the very first run."""

    def __init__(
        self,
        observer: Observer,
        cancelled: threading.Event,
        launch: Callable[[str, int], CommandLaunch],
        known: Mapping[str, Service],
    ) -> None:
        super().__init__(observer, cancelled)
        self.launch = launch
        self._names = list(observer.options.services)
        self._known = known
        self._launches: dict[str, CommandLaunch] = {}
        self._complete_s: dict[str, float] = {}
        """When a service last had all its processes."""

    @property
    def launches(self) -> list[CommandLaunch]:
        return list(self._launches.values())

    @property
    def have_all_exited(self) -> bool:
        return all(each.ended.is_set() for each in self.launches)

    def start(self) -> None:
        for service in self._names:
            self.start_service(service)

    def start_service(self, service: str) -> None:
        self._cluster.note(f"klamm starts {title_of(service)}")
        self._observer.note_start(self._owned_by_others(service))
        self._complete_s.pop(service, None)
        self._launches[service] = self.launch(service, 1)

    def _owned_by_others(self, service: str) -> set[str]:
        """Return the groups and transactional ids of the other services that are running."""
        if not self._known:
            # The first run starts the services in turn, and ends at any exit. So all groups so far belong to others.
            return self._observer.groups
        others = [name for name, launch in self._launches.items() if name != service and not launch.ended.is_set()]
        return {each for name in others for each in self._known[name].owned}

    @property
    def have_finished(self) -> bool:
        return all(map(self._has_finished, self._names))

    def _has_finished(self, service: str) -> bool:
        """Return whether a service that is meant to exit by itself has done so."""
        launch = self._launches.get(service)
        if launch is None or not launch.ended.is_set() or launch.is_stopping:
            return False
        may_finish = not self._known or self._known[service].finishes
        return may_finish and launch.result == 0

    def restart_exited(self) -> None:
        for service, launch in self._launches.items():
            has_exited = self._lacks_a_process(service) or launch.ended.is_set()
            is_expected = launch.is_stopping or self._has_finished(service)
            if has_exited and not is_expected and self._may_restart.is_set():
                self._restart(service, launch)

    def _restart(self, service: str, launch: CommandLaunch) -> None:
        is_shell_running = not launch.ended.is_set()
        instances.kill(launch)
        ended = exit_of(service, launch)
        if is_shell_running:
            ended = ended._replace(how="an unknown status, below its shell")
        self._note_exit(ended, self._owned_by_others(service))
        if not self.is_crash_looping:
            self.start_service(service)

    def _lacks_a_process(self, service: str) -> bool:
        """Return whether a part of a service has exited, as `a` can in `sh -c 'a & b; wait'`."""
        usual_count = self._known.get(service, Service()).process_count
        if usual_count <= 1:  # a shell notices by itself when its only child exits
            return False
        now_s = real_time.monotonic()
        if self._launches[service].processes.shell_child_count() >= usual_count:
            self._complete_s[service] = now_s
        return now_s - self._complete_s.get(service, now_s) > _PROCESS_GONE_S
