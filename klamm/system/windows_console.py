"""Stops a child process on Windows with Ctrl-C, because `Popen.terminate` kills the process there.

A JVM runs its shutdown hooks for Ctrl-C, but not for Ctrl-Break. Ctrl-C reaches all processes of a console, so the
child gets a console of its own, and a short-lived process attaches to that console to send the event.
"""

from __future__ import annotations

import ctypes
import logging
import subprocess
import sys
import threading
from collections.abc import Sequence
from typing import Any, Final

log = logging.getLogger(__name__)

_SEND_CTRL_C: Final = """
import ctypes, sys
kernel = ctypes.WinDLL("kernel32")
kernel.FreeConsole()
is_attached = kernel.AttachConsole(int(sys.argv[1])) and kernel.SetConsoleCtrlHandler(None, True)
sys.exit(0 if is_attached and kernel.GenerateConsoleCtrlEvent(0, 0) else 1)
"""
_KILL_AFTER_S: Final = 60.0


if sys.platform == "win32":

    class ConsoleProcess(subprocess.Popen[bytes]):
        """A child process with its own hidden console, so that `terminate` can send it Ctrl-C."""

        def __init__(self, command: Sequence[str], creationflags: int = 0, **options: Any) -> None:
            # A process in a new process group ignores Ctrl-C, and its children would inherit that.
            ctypes.WinDLL("kernel32").SetConsoleCtrlHandler(None, False)
            super().__init__(command, creationflags=creationflags | subprocess.CREATE_NO_WINDOW, **options)

        def terminate(self) -> None:
            """Send Ctrl-C. The child is killed if that fails, or if it still runs a minute later."""
            if self.poll() is not None:
                return
            sender = [sys.executable, "-I", "-c", _SEND_CTRL_C, str(self.pid)]
            if subprocess.call(sender, creationflags=subprocess.CREATE_NO_WINDOW):
                self._give_up("cannot get Ctrl-C")
                return
            timer = threading.Timer(_KILL_AFTER_S, self._give_up, ["has not exited after Ctrl-C"])
            timer.daemon = True
            timer.start()

        def _give_up(self, reason: str) -> None:
            if self.poll() is None:
                log.warning("process %d %s: killing it", self.pid, reason)
                self.kill()
