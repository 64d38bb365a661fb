"""Kills a program that klamm has started if klamm itself is killed. POSIX only.

The watchdog is a shell that waits for its standard input to close, which also happens if klamm is killed. It starts
before the program, and then reads the program's process id. If klamm is killed before it has sent that id, the shell
runs this file, which finds the program by an environment variable.
"""

from __future__ import annotations

import contextlib
import os
import subprocess
import sys
from collections.abc import Callable, Mapping
from typing import Final

_VARIABLE: Final = "KLAMM_WATCHDOG"
_SCRIPT: Final = 'read -r target || exec "$@"; read -r line; kill -s KILL -- "$target"'
_SEARCHES_MAX: Final = 10
"""The search is repeated, because the program may start further processes meanwhile."""

Start = Callable[[Mapping[str, str]], subprocess.Popen[bytes]]
"""A function that starts a program with the given environment."""


class Watchdog:
    """Starts a program as `process`, and watches it until `close`. The constructor raises OSError.

    With `has_own_group`, the watchdog kills the program's whole process group.
    """

    def __init__(self, start: Start, environment: Mapping[str, str], *, has_own_group: bool) -> None:
        mark = os.urandom(16).hex()
        self._shell = subprocess.Popen(
            ["/bin/sh", "-c", _SCRIPT, "sh", sys.executable, "-P", __file__, mark],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )
        assert self._shell.stdin is not None
        try:
            self.process = start({**environment, _VARIABLE: mark})
        except Exception:
            self.close()
            raise
        self.target = -self.process.pid if has_own_group else self.process.pid
        """The argument for `os.kill`."""
        self._shell.stdin.write(b"%d\n" % self.target)
        self._shell.stdin.flush()

    def close(self) -> None:
        """Stop watching, and leave the program as it is."""
        with self._shell:
            self._shell.kill()


def _kill_marked(mark: str) -> int:
    """Kill the processes whose environment has `mark`, and return their number."""
    import psutil

    count = 0
    for process in psutil.process_iter():
        with contextlib.suppress(psutil.Error):
            if process.environ().get(_VARIABLE) == mark:
                process.kill()
                count += 1
    return count


if __name__ == "__main__":
    for _ in range(_SEARCHES_MAX):
        if _kill_marked(sys.argv[1]) == 0:
            break
