"""Runs a user's program together with the processes that it starts, and makes sure that none of them outlives klamm."""

from __future__ import annotations

import codecs
import contextlib
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from typing import IO, Any, Final

from klamm.system.watchdog import Watchdog

_CHUNK_BYTES: Final = 8192
_SHELLS: Final = frozenset({"sh", "bash", "busybox", "dash", "zsh"})


class ProcessTree:
    """A program in its own process group. The constructor raises OSError.

    On Windows, `command` can also be a whole command line. With `stdout`, the standard output goes to that file.
    """

    def __init__(
        self,
        command: str | Sequence[str],
        environment: Mapping[str, str],
        directory: str | None = None,
        stdout: IO[bytes] | None = None,
    ) -> None:
        options: dict[str, Any] = {
            "cwd": directory,
            "stdin": subprocess.DEVNULL,
            "stdout": subprocess.PIPE,
            "stderr": subprocess.STDOUT,
            "start_new_session": True,
        }
        if stdout is not None:
            options |= {"stdout": stdout, "stderr": subprocess.PIPE}
        self._watchdog: Watchdog | None = None
        if sys.platform == "win32":
            from klamm.system.windows_jobs import JobProcess

            self._process = JobProcess(command, env=environment, **options)
        else:
            self._watchdog = Watchdog(
                lambda marked: subprocess.Popen(command, env=marked, **options), environment, has_own_group=True
            )
            self._process = self._watchdog.process
        self.pid = self._process.pid
        self._is_over = False

    def read_output(self) -> Iterator[str]:
        """Yield what the processes print, until all have closed their standard output and standard error."""
        pipe = self._process.stdout or self._process.stderr
        assert pipe is not None
        decoder = codecs.getincrementaldecoder("utf-8")("replace")
        if sys.platform == "win32":
            decoder.errors = "klamm.code_page"
            codecs.register_error(decoder.errors, _decode_with_code_page)
        with pipe:
            while data := pipe.read1(_CHUNK_BYTES):  # type: ignore[attr-defined]
                yield decoder.decode(data)
        yield decoder.decode(b"", final=True)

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
        if sys.platform == "win32":
            return self._process.has_processes()
        return self._signal(0)

    def shell_child_count(self) -> int:
        """Return the number of running child processes if the program is a shell, and otherwise 0."""
        import psutil

        if sys.platform == "win32" or self._process.returncode is not None:
            return 0
        try:
            program = psutil.Process(self.pid)
            if os.path.basename(program.exe()) not in _SHELLS:
                return 0
            children = program.children()
        except (psutil.Error, OSError):
            return _shell_child_count_from_ps(self.pid)
        count = 0
        for child in children:
            with contextlib.suppress(psutil.Error):  # it has just exited
                if child.status() != psutil.STATUS_ZOMBIE:
                    count += 1
        return count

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


def _decode_with_code_page(error: UnicodeError) -> tuple[str, int]:
    """Decode the rest of a line that is not UTF-8. On Windows, Python and Java print in the ANSI code page."""
    assert isinstance(error, UnicodeDecodeError)
    rest = error.object[error.start :].partition(b"\n")[0]
    return rest.decode("mbcs", "replace"), error.start + len(rest)


def _shell_child_count_from_ps(shell_pid: int) -> int:
    """Ask `ps`, for a system on which psutil cannot read the process table. Returns 0 if that fails too."""
    command = ["ps", "-A", "-o", "pid=", "-o", "ppid=", "-o", "stat=", "-o", "comm="]
    try:
        table = subprocess.check_output(command, stderr=subprocess.DEVNULL, errors="replace")
    except (OSError, subprocess.CalledProcessError):
        return 0
    rows = re.findall(r"(?m)^ *(\d+) +(\d+) +(\S+) +(.*)", table)
    if not any(int(pid) == shell_pid and os.path.basename(name) in _SHELLS for pid, _, _, name in rows):
        return 0
    return sum(int(parent) == shell_pid and not state.startswith("Z") for _, parent, state, _ in rows)
