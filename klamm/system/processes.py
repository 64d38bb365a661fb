"""Signals, child processes and the pipe to the parent process.

A pipe closes when the parent ends, also if it is killed: the system closes its descriptors. Reading such a pipe also
notices a parent that ended before klamm began to watch.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import signal
import stat
import subprocess
import sys
import threading
from collections.abc import Callable, Sequence
from typing import IO, Final, TextIO

from klamm.system.calls import SYSTEM

log = logging.getLogger(__name__)

STANDARD_INPUT: Final = 0
STOPPED_BEFORE_ITS_HANDLER: Final = -signal.SIGTERM
"""The exit status of a process that was asked to stop before it had called `on_stop`."""
_COMMAND_BYTES_MAX: Final = 1 << 16


# -- this process --


def on_stop(stop: Callable[[], None], interrupt: Callable[[], None] | None = None) -> None:
    """Call `stop` in the running event loop when the system asks this process to end, and `interrupt` for Ctrl-C."""
    SYSTEM.on_stop(asyncio.get_running_loop(), stop, interrupt or stop)


def interrupt_on_stop() -> None:
    """For a program without an event loop: a request to stop raises KeyboardInterrupt, as Ctrl-C does."""
    for number in SYSTEM.STOP_SIGNALS:
        signal.signal(number, signal.default_int_handler)


def on_user_signal(callback: Callable[[], object]) -> None:
    """Call `callback` in the running event loop for `SYSTEM.send_user_signal`."""
    SYSTEM.on_user_signal(asyncio.get_running_loop(), callback)


def has_parent_pipe() -> bool:
    """Whether the standard input is a pipe or a socket. Anything else does not close with the parent."""
    try:
        mode = os.fstat(STANDARD_INPUT).st_mode
    except OSError:
        return False
    return stat.S_ISFIFO(mode) or stat.S_ISSOCK(mode)


def watch_parent(
    on_line: Callable[[bytes], None],
    on_closed: Callable[[], None],
    descriptor: int = STANDARD_INPUT,
    *,
    line_bytes_max: int | None = _COMMAND_BYTES_MAX,
) -> None:
    """Pass on each line of the parent's pipe, and at last its end, in the running event loop.

    A line longer than `line_bytes_max` is dropped whole, with a warning. None means no limit.
    """
    pieces: list[bytes] = []
    size = 0

    def add(piece: bytes) -> bool:
        nonlocal size
        size += len(piece)
        if is_kept := line_bytes_max is None or size <= line_bytes_max:
            pieces.append(piece)
        return is_kept

    def on_data(data: bytes) -> None:
        nonlocal size
        if not data:
            log.info("the program that started klamm has ended or closed its pipe: stopping")
            on_closed()
        *ends, rest = data.split(b"\n")
        for end in ends:
            if add(end):
                on_line(b"".join(pieces).strip())
            else:
                log.warning("ignoring a line of %d bytes from the program that started klamm", size)
            pieces.clear()
            size = 0
        add(rest)

    SYSTEM.watch_pipe(asyncio.get_running_loop(), descriptor, on_data)


def take_standard_output() -> TextIO:
    """The standard output for the caller alone. What other code prints goes to the standard error from now on."""
    own = os.dup(1)
    os.dup2(2, 1)
    return open(own, "w", encoding="utf-8")


# -- its children --


class ChildProcess:
    """A Python program that gets lines on its standard input, and responds on its standard output. Raises OSError.

    `on_message` and then `on_exit` are called in the running event loop. `on_output` gets the lines of the standard
    error, on another thread. Threads read the pipes, because the subprocesses of event loops take over SIGCHLD, which
    in a test process belongs to the user.
    """

    def __init__(
        self,
        arguments: Sequence[str],
        on_message: Callable[[bytes], None],
        on_output: Callable[[bytes], None],
        on_exit: Callable[[int], None],
    ) -> None:
        self._loop, self._on_exit = asyncio.get_running_loop(), on_exit
        # Ctrl-C goes to the parent only, which stops its children in order.
        self._process = SYSTEM.spawn_python(arguments, os.environ, subprocess.PIPE)
        self.pid = self._process.pid
        self._watcher = threading.Thread(
            target=self._watch, args=(on_message, on_output), name="klamm-child", daemon=True
        )
        self._watcher.start()

    def send(self, line: str, *, resumes: bool = True) -> None:
        """Write a line to the child, unless it has ended. With `resumes`, a suspended child continues and reads it."""
        pipe = self._process.stdin
        if pipe is None or pipe.closed:
            return
        if resumes:
            SYSTEM.resume(self._process)
        with contextlib.suppress(OSError):  # the pipe is broken
            pipe.write(f"{line}\n".encode())
            pipe.flush()

    def kill(self) -> None:
        """End the child at once, unless it has ended."""
        self._process.kill()

    def _watch(self, on_message: Callable[[bytes], None], on_output: Callable[[bytes], None]) -> None:
        copying = threading.Thread(
            target=_read_lines, args=(self._process.stderr, on_output), name="klamm-child", daemon=True
        )
        copying.start()
        _read_lines(self._process.stdout, lambda line: self._in_loop(lambda: on_message(line)))
        copying.join()
        self._process.wait()
        self._in_loop(self._finish)

    def _in_loop(self, callback: Callable[[], None]) -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(callback)

    def _finish(self) -> None:
        self._watcher.join()
        assert self._process.stdin is not None
        with contextlib.suppress(OSError):
            self._process.stdin.close()
        self._on_exit(self._process.returncode)


def spawn_server(command: Sequence[str], directory: os.PathLike[str], log: IO[bytes]) -> subprocess.Popen[bytes]:
    """Start a program whose `terminate` asks it to shut down cleanly. Its output goes to `log`. Raises OSError."""
    popen: Callable[..., subprocess.Popen[bytes]] = subprocess.Popen
    if sys.platform == "win32":
        from klamm.system.windows_console import ConsoleProcess

        popen = ConsoleProcess
    return popen(command, cwd=directory, stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT)


def _read_lines(pipe: IO[bytes] | None, on_line: Callable[[bytes], None]) -> None:
    assert pipe is not None
    with pipe:
        for line in pipe:
            on_line(line.rstrip(b"\r\n"))


def status_text(status: int) -> str:
    """How a child has ended: "status 3", or the name of a signal."""
    if status >= 0:
        return f"status {status}"
    try:
        return signal.Signals(-status).name
    except ValueError:
        return f"signal {-status}"
