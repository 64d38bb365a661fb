"""Signals, child processes and the pipe to the parent process.

A child notices that its parent has exited by reading EOF from the pipe. This works even if the parent was killed, or
exited before the child began to watch the pipe.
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
from collections.abc import Callable, Mapping, Sequence
from typing import IO, Final, TextIO

from klamm.system import real_time
from klamm.system.calls import SYSTEM

log = logging.getLogger(__name__)

STANDARD_INPUT: Final = 0
STOPPED_BEFORE_ITS_HANDLER: Final = -signal.SIGTERM
"""The exit status of a process that received SIGTERM before it had called `on_stop`."""
_COMMAND_BYTES_MAX: Final = 1 << 16


# -- this process --


def on_stop(stop: Callable[[], None], interrupt: Callable[[], None] | None = None) -> None:
    """Call `stop` on the running event loop when this process is asked to exit, and `interrupt` on Ctrl-C."""
    SYSTEM.on_stop(asyncio.get_running_loop(), stop, interrupt or stop)


def interrupt_on_stop() -> None:
    """Make stop signals raise KeyboardInterrupt like Ctrl-C, for programs without an event loop."""
    for number in SYSTEM.STOP_SIGNALS:
        signal.signal(number, signal.default_int_handler)


def interrupt_once_on_stop() -> None:
    """Like `interrupt_on_stop`, but ignore a stop signal that follows another within a second.

    `timeout` signals both its child and the child's process group, and the second signal would abort the clean-up.
    """
    ignored_until_s = 0.0

    def interrupt(*_: object) -> None:
        nonlocal ignored_until_s
        if real_time.monotonic() >= ignored_until_s:
            ignored_until_s = real_time.monotonic() + 1
            raise KeyboardInterrupt

    for number in SYSTEM.STOP_SIGNALS:
        signal.signal(number, interrupt)


def collect_stop_signals() -> list[int]:
    """Return a list to which Ctrl-C and each stop signal is added from now on.

    This is safer than KeyboardInterrupt, which is lost if it is raised in a finalizer.
    """
    received: list[int] = []
    for number in (signal.SIGINT, *SYSTEM.STOP_SIGNALS):
        signal.signal(number, lambda number, _: received.append(number))
    return received


def on_user_signal(callback: Callable[[], object]) -> None:
    """Call `callback` on the running event loop when another process calls `SYSTEM.send_user_signal`."""
    SYSTEM.on_user_signal(asyncio.get_running_loop(), callback)


def has_parent_pipe() -> bool:
    """Return whether stdin is a pipe or a socket. Other kinds of stdin are not closed when the parent exits."""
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
    """Call `on_line` for each line from the parent's pipe, and `on_closed` at EOF, on the running event loop.

    A line longer than `line_bytes_max` is dropped with a warning. None means no limit.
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
    """Return a private copy of stdout. Whatever other code prints to stdout from now on goes to stderr."""
    own = os.dup(1)
    os.dup2(2, 1)
    return open(own, "w", encoding="utf-8")


# -- child processes --


class ChildProcess:
    """A child Python process that exchanges lines over stdin and stdout. The constructor raises OSError.

    `on_message` receives each stdout line, and `on_exit` is called last. Both are called on the running event loop.
    `on_output` receives the stderr lines, on another thread.

    The pipes are read by threads instead of an asyncio subprocess, because asyncio would take over SIGCHLD, and in a
    test process that signal belongs to the user's code.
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
        """Write a line to the child, unless it has exited. With `resumes`, a suspended child is resumed first."""
        pipe = self._process.stdin
        if pipe is None or pipe.closed:
            return
        if resumes:
            SYSTEM.resume(self._process)
        with contextlib.suppress(OSError):  # the pipe is broken
            pipe.write(f"{line}\n".encode())
            pipe.flush()

    def kill(self) -> None:
        """Kill the child, unless it has exited."""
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


def spawn_server(
    command: Sequence[str], directory: os.PathLike[str], log: IO[bytes], environment: Mapping[str, str] | None = None
) -> subprocess.Popen[bytes]:
    """Start a program in such a way that `Popen.terminate` asks it to shut down cleanly, even on Windows.

    Its output goes to `log`. Raises OSError.
    """
    popen: Callable[..., subprocess.Popen[bytes]] = subprocess.Popen
    if sys.platform == "win32":
        from klamm.system.windows_console import ConsoleProcess

        popen = ConsoleProcess
    return popen(
        command, cwd=directory, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT
    )


def _read_lines(pipe: IO[bytes] | None, on_line: Callable[[bytes], None]) -> None:
    assert pipe is not None
    with pipe:
        for line in pipe:
            on_line(line.rstrip(b"\r\n"))


def status_text(status: int) -> str:
    """Describe a child's exit status, such as "status 3" or "SIGKILL"."""
    if status >= 0:
        return f"status {status}"
    try:
        return signal.Signals(-status).name
    except ValueError:
        return f"signal {-status}"
