"""Runs a user's program together with the processes that it starts, and makes sure that none of them outlives klamm."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from typing import Any, Final

from klamm.system.watchdog import Watchdog

_SHELLS: Final = frozenset({"sh", "bash", "busybox", "dash", "zsh"})


class ProcessTree:
    """A program in its own process group. The constructor raises OSError.

    `output` is a pipe with the program's standard output and standard error. On Windows, only the program itself is
    stopped, and it survives if this process is killed.
    """

    def __init__(self, command: Sequence[str], environment: Mapping[str, str], directory: str | None = None) -> None:
        options: dict[str, Any] = {
            "cwd": directory,
            "stdin": subprocess.DEVNULL,
            "stdout": subprocess.PIPE,
            "stderr": subprocess.STDOUT,
            "start_new_session": True,
        }
        self._watchdog: Watchdog | None = None
        if sys.platform == "win32":
            from klamm.system.windows_console import ConsoleProcess

            self._process = ConsoleProcess(command, env=environment, **options)
        else:
            self._watchdog = Watchdog(
                lambda marked: subprocess.Popen(command, env=marked, **options), environment, has_own_group=True
            )
            self._process = self._watchdog.process
        assert self._process.stdout is not None
        self.pid = self._process.pid
        self.output = self._process.stdout
        self._is_over = False

    def terminate(self) -> None:
        """Ask the processes to exit, with SIGTERM, or on Windows with Ctrl-C."""
        if sys.platform == "win32":
            self._process.terminate()
        else:
            self._signal(signal.SIGTERM)

    def kill(self) -> None:
        if sys.platform == "win32":
            self._process.kill()
        else:
            self._signal(signal.SIGKILL)

    def wait(self) -> int:
        """Wait until the program has exited, and return its exit status. Call `close` afterwards."""
        return self._process.wait()

    def has_processes(self) -> bool:
        """Return whether a process of the group still exists, for example the child of a shell that has exited."""
        return sys.platform != "win32" and self._signal(0)

    def shell_child_count(self) -> int:
        """Return the number of running child processes if the program is a shell, and otherwise 0. Needs /proc."""
        try:
            program = os.path.basename(os.readlink(f"/proc/{self.pid}/exe"))
        except OSError:
            return 0
        if program not in _SHELLS:
            return 0
        statuses = (_status_of(name) for name in os.listdir("/proc") if name.isdigit())
        return sum(state != "Z" and parent == self.pid for state, parent in statuses)

    def close(self) -> None:
        """Kill the processes that are left."""
        self.kill()
        self._is_over = True
        if self._watchdog is not None:
            self._watchdog.close()

    def _signal(self, number: int) -> bool:
        if sys.platform != "win32" and not self._is_over:  # afterwards, another process may get the id
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(self.pid, number)
                return True
        return False


def _status_of(pid: str) -> tuple[str, int]:
    """Return a process's state and the id of its parent, or empty values if they are unknown."""
    try:
        with open(f"/proc/{pid}/stat", errors="replace") as file:
            state, parent = file.read().rpartition(")")[2].split()[:2]
    except (OSError, ValueError):
        return "", 0
    return state, int(parent)
