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
    has_terminal = _is_in_foreground()
    sent_by_terminal = (signal.SIGINT, signal.SIGQUIT) if has_terminal else ()
    numbers = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)
    # A signal that is ignored, as under nohup, must stay ignored in the command.
    former_handlers = {each: signal.getsignal(each) for each in numbers if signal.getsignal(each) != signal.SIG_IGN}
    early_signals: list[int] = []

    def start(environment: Mapping[str, str]) -> subprocess.Popen[bytes]:
        return subprocess.Popen(command, env=environment, process_group=None if has_terminal else 0, close_fds=False)

    def remember(number: int, frame: object) -> None:
        early_signals.append(number)

    def send(number: int) -> None:
        if watchdog.process.returncode is None:
            with contextlib.suppress(ProcessLookupError, PermissionError):  # macOS refuses a group of zombies
                os.kill(watchdog.target, number)

    def pass_on(number: int, frame: object) -> None:
        if number not in sent_by_terminal:
            send(number)

    try:
        for number in former_handlers:
            signal.signal(number, remember)
        watchdog = Watchdog(start, environ, has_own_group=not has_terminal)
        for number in former_handlers:
            signal.signal(number, pass_on)
        for early in early_signals:  # also Ctrl-C, because the command may not have existed yet
            send(early)
        status = watchdog.process.wait()
        watchdog.close()
    finally:
        for number, handler in former_handlers.items():
            signal.signal(number, handler)
    return 128 - status if status < 0 else status


def _is_in_foreground() -> bool:
    if sys.platform == "win32":
        raise OSError("Windows has no process groups")
    try:
        with open("/dev/tty", "rb", buffering=0) as terminal:
            return os.tcgetpgrp(terminal.fileno()) == os.getpgrp()
    except OSError:
        return False
