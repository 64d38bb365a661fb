"""The processes of the application in one run, and the user's shell commands around it."""

from __future__ import annotations

import os
import re
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from klamm.explore.options import VARIABLES, Cancelled, ExploreError, Options
from klamm.system import real_time
from klamm.system.command_lines import through_cmd
from klamm.testing.applications.launches import CommandLaunch, Launch

STOP_S: Final = 30.0
"""How long an application may take to exit after SIGTERM. This is the default of Kubernetes."""
_POLL_S: Final = 0.1


class Launcher:
    """Starts commands with a run's environment variables. `shell_s` limits the time of a shell command.

    A command's `places` has the values of its placeholders.
    """

    def __init__(
        self, options: Options, variables: Mapping[str, str], cancelled: threading.Event, shell_s: float
    ) -> None:
        self._options = options
        self._cancelled = cancelled
        self._shell_s = shell_s
        self._environment = {"PYTHONUNBUFFERED": "1", **os.environ, **variables}
        self._launches: list[CommandLaunch] = []
        self._lock = threading.Lock()
        self._is_closed = False

    def start(self, command: Sequence[str], places: Mapping[str, str], **variables: str) -> CommandLaunch:
        """Start a service. Raises ExploreError."""
        return self._launch([_filled(word, places) for word in command], places, variables)

    def run_shell(
        self, option: str, line: str, places: Mapping[str, str], *, to_file: Path | None = None
    ) -> CommandLaunch:
        """Run the shell command of `option` to its end. Raises ExploreError if it does not end.

        With `to_file`, the standard output goes there, so that the launch has only the standard error.
        """
        line = _filled(line, places)
        command = through_cmd(line) if os.name == "nt" else ["/bin/sh", "-c", line]
        launch = self._launch(command, places, {}, to_file)
        if not wait(launch, self._shell_s, self._cancelled):
            kill(launch)
            raise ExploreError(
                f"the command of {option} has not ended within {self._shell_s:g} s: raise --start-timeout"
            )
        return launch

    def _launch(
        self,
        command: str | Sequence[str],
        places: Mapping[str, str],
        own: Mapping[str, str],
        to_file: Path | None = None,
    ) -> CommandLaunch:
        variables = {f"KLAMM_{name.upper()}": places[name] for name in VARIABLES if name in places}
        variables |= {**own, **{name: _filled(value, places) for name, value in self._options.variables.items()}}
        with self._lock:  # the items of --input are sent from another thread
            if self._is_closed:
                raise Cancelled
            try:
                launch = CommandLaunch(
                    command,
                    self._environment | variables,
                    self._options.directory,
                    lambda _: None,
                    copies_output=False,
                    to_file=to_file,
                )
            except OSError as error:
                program = "cmd.exe" if isinstance(command, str) else command[0]
                raise ExploreError(f"cannot run {program}: {error.strerror or error}") from None
            self._launches = [*(each for each in self._launches if not each.ended.is_set()), launch]
        return launch

    def close(self) -> None:
        """Kill all commands that are still running."""
        with self._lock:
            self._is_closed = True
        for launch in self._launches:
            kill(launch)


def _filled(text: str, places: Mapping[str, str]) -> str:
    """Replace the placeholders. Other text in braces stays, and so does a shell's `${port}`."""
    return re.sub(r"(?<!\$)\{([\w:.-]+)\}", lambda match: places.get(match[1], match[0]), text)


def wait(launch: Launch, timeout_s: float, cancelled: threading.Event) -> bool:
    """Wait for a process or function to end, and return whether it has. Raises Cancelled."""
    deadline_s = real_time.monotonic() + timeout_s
    while not launch.ended.wait(_POLL_S) and real_time.monotonic() < deadline_s:
        if cancelled.is_set():
            raise Cancelled
    return launch.ended.is_set()


def terminate(launch: Launch) -> None:
    """Send SIGTERM, without waiting."""
    if not launch.is_stopping:
        launch.is_stopping = True
        launch.interrupt()


def kill(launch: CommandLaunch) -> None:
    launch.is_stopping = True
    launch.kill()
    launch.ended.wait()
