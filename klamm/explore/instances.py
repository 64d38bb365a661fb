"""The processes of the application in one run, and the user's shell commands around it."""

from __future__ import annotations

import os
import threading
from collections.abc import Mapping, Sequence
from typing import Final

from klamm.explore.options import Cancelled, ExploreError
from klamm.system import real_time
from klamm.testing.applications.launches import CommandLaunch

STOP_S: Final = 30.0
"""How long an application may take to exit after SIGTERM. This is the default of Kubernetes."""
_POLL_S: Final = 0.1


class Launcher:
    """Starts commands with a run's environment variables. `places` has the values of the placeholders.

    `shell_s` limits the time of a shell command.
    """

    def __init__(
        self, variables: Mapping[str, str], places: Mapping[str, str], cancelled: threading.Event, shell_s: float
    ) -> None:
        self._cancelled, self._shell_s = cancelled, shell_s
        self._environment, self._places = {"PYTHONUNBUFFERED": "1", **os.environ, **variables}, places
        self._launches: list[CommandLaunch] = []

    def start(self, command: Sequence[str], instance: int = 1) -> CommandLaunch:
        """Start the application. Raises ExploreError."""
        words = list(command)
        for name, value in {**self._places, "instance": str(instance)}.items():
            words = [word.replace(f"{{{name}}}", value) for word in words]
        return self._launch(words, {"KLAMM_INSTANCE": str(instance)})

    def run_shell(self, option: str, line: str) -> CommandLaunch:
        """Run the shell command of `option` to its end. Raises ExploreError if it does not end."""
        launch = self._launch(
            [os.environ.get("COMSPEC", "cmd"), "/c", line] if os.name == "nt" else ["/bin/sh", "-c", line], {}
        )
        if not self.wait(launch, self._shell_s):
            raise ExploreError(
                f"the command of {option} has not ended within {self._shell_s:g} s: raise --start-timeout"
            )
        return launch

    def wait(self, launch: CommandLaunch, timeout_s: float) -> bool:
        """Wait for a command to exit, and return whether it has. Raises Cancelled."""
        deadline_s = real_time.monotonic() + timeout_s
        while not launch.ended.wait(_POLL_S) and real_time.monotonic() < deadline_s:
            if self._cancelled.is_set():
                raise Cancelled
        return launch.ended.is_set()

    def _launch(self, words: Sequence[str], variables: Mapping[str, str]) -> CommandLaunch:
        try:
            launch = CommandLaunch(words, {**self._environment, **variables}, None, lambda _: None, copies_output=False)
        except OSError as error:
            raise ExploreError(f"cannot run {words[0]}: {error.strerror or error}") from None
        self._launches.append(launch)
        return launch

    def close(self) -> None:
        """Kill all commands that are still running."""
        for launch in self._launches:
            kill(launch)


def terminate(launch: CommandLaunch) -> None:
    """Send SIGTERM, without waiting."""
    if not launch.is_stopping:
        launch.is_stopping = True
        launch.interrupt()


def kill(launch: CommandLaunch) -> None:
    launch.is_stopping = True
    launch.kill()
    launch.ended.wait()
