"""Runs a user's command with this process's standard streams, for commands that wrap another one. POSIX only."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Mapping

from klamm.system.watchdog import Watchdog


def run_in_foreground(command: list[str], environ: Mapping[str, str]) -> int:
    """Run a command, pass signals on to it, and return its exit status as a shell does. Raises OSError.

    On a terminal, the command stays in this process group, so that it can read from the terminal and gets Ctrl-C
    directly. Otherwise it gets its own group, so that a signal reaches its child processes too.
    """
    if sys.platform == "win32":
        raise OSError("Windows has no process groups")
    has_terminal, early = _is_in_foreground(), list[int]()
    numbers = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)
    # A signal that is ignored, as under nohup, must stay ignored in the command.
    numbers_to_pass = [number for number in numbers if signal.getsignal(number) != signal.SIG_IGN]
    former = {number: signal.signal(number, lambda number, _: early.append(number)) for number in numbers_to_pass}

    def start(environment: Mapping[str, str]) -> subprocess.Popen[bytes]:
        return subprocess.Popen(command, env=environment, process_group=None if has_terminal else 0, close_fds=False)

    watchdog = Watchdog(start, environ, has_own_group=not has_terminal)
    process = watchdog.process

    def pass_on(number: int, frame: object = None) -> None:
        if process.returncode is None and not (has_terminal and number in (signal.SIGINT, signal.SIGQUIT)):
            with contextlib.suppress(ProcessLookupError, PermissionError):  # macOS refuses a group of zombies
                os.kill(watchdog.target, number)

    for number in numbers_to_pass:
        signal.signal(number, pass_on)
    for each in early:
        pass_on(each)
    status = process.wait()
    watchdog.close()
    for each, handler in former.items():
        signal.signal(each, handler)
    return 128 - status if status < 0 else status


def _is_in_foreground() -> bool:
    if sys.platform == "win32":
        raise OSError("Windows has no process groups")
    try:
        with open("/dev/tty", "rb", buffering=0) as terminal:
            return os.tcgetpgrp(terminal.fileno()) == os.getpgrp()
    except OSError:
        return False
