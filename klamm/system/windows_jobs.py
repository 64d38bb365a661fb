"""Runs a program on Windows in a job object, which is that system's equivalent of a process group.

Unlike a search for child processes, a job also has the processes whose parent has exited.
"""

from __future__ import annotations

import ctypes
import os
import shutil
import sys
import weakref
from collections.abc import Mapping, Sequence
from ctypes import wintypes
from typing import Any, Final

from klamm.system import windows_console
from klamm.system.command_lines import join_command, through_cmd

assert sys.platform == "win32"

_KERNEL: Final = ctypes.WinDLL("kernel32", use_last_error=True)
_KERNEL.CreateJobObjectW.restype = wintypes.HANDLE
_CREATE_SUSPENDED: Final = 4
_KILL_ON_JOB_CLOSE: Final = 0x2000
_BASIC_ACCOUNTING: Final = 1
_EXTENDED_LIMITS: Final = 9
_BATCH_SUFFIXES: Final = (".bat", ".cmd")


class _Limits(ctypes.Structure):
    """JOBOBJECT_EXTENDED_LIMIT_INFORMATION."""

    _fields_ = (
        ("times", ctypes.c_int64 * 2),
        ("flags", wintypes.DWORD),
        ("process_limits", ctypes.c_size_t * 4),
        ("priorities", wintypes.DWORD * 2),
        ("io_counters", ctypes.c_uint64 * 6),
        ("memory_limits", ctypes.c_size_t * 4),
    )


class _Accounting(ctypes.Structure):
    """JOBOBJECT_BASIC_ACCOUNTING_INFORMATION."""

    _fields_ = (
        ("times", ctypes.c_int64 * 4),
        ("totals", wintypes.DWORD * 2),
        ("active_processes", wintypes.DWORD),
        ("terminated_processes", wintypes.DWORD),
    )


class JobProcess(windows_console.ConsoleProcess):
    """A program whose descendants all end with `kill`, or with this process. The constructor raises OSError."""

    def __init__(
        self, command: str | Sequence[str], *, env: Mapping[str, str], cwd: str | None, **options: Any
    ) -> None:
        import psutil

        if not isinstance(command, str) and (script := _batch_file(command[0], env.get("PATH", ""), cwd)):
            command = through_cmd(join_command([script, *command[1:]]))
        self._job = wintypes.HANDLE(_checked(_KERNEL.CreateJobObjectW(None, None)))
        weakref.finalize(self, _KERNEL.CloseHandle, self._job).atexit = False
        limits = _Limits(flags=_KILL_ON_JOB_CLOSE)
        _checked(
            _KERNEL.SetInformationJobObject(self._job, _EXTENDED_LIMITS, ctypes.byref(limits), ctypes.sizeof(limits))
        )
        # The program must not start a child before it is in the job.
        super().__init__(command, env=env, cwd=cwd, creationflags=_CREATE_SUSPENDED, **options)
        try:
            handle = wintypes.HANDLE(self._handle)  # type: ignore[attr-defined]
            _checked(_KERNEL.AssignProcessToJobObject(self._job, handle))
            psutil.Process(self.pid).resume()
        except BaseException:
            super().kill()
            raise

    def kill(self) -> None:
        _checked(_KERNEL.TerminateJobObject(self._job, 1))

    def has_processes(self) -> bool:
        counts = _Accounting()
        size = ctypes.sizeof(counts)
        _checked(_KERNEL.QueryInformationJobObject(self._job, _BASIC_ACCOUNTING, ctypes.byref(counts), size, None))
        return bool(counts.active_processes)


def _batch_file(program: str, search_path: str, directory: str | None) -> str | None:
    """Return the batch file that a name such as `npm` stands for, or None. Windows itself only tries `npm.exe`."""
    if shutil.which(f"{program}.exe"):
        return None
    names = [program + suffix for suffix in _BATCH_SUFFIXES]
    if program.lower().endswith(_BATCH_SUFFIXES):
        names = [program]
    folders = [directory or os.curdir]
    if not os.path.dirname(program):
        folders += search_path.split(os.pathsep)
    paths = (os.path.abspath(os.path.join(folder, name)) for folder in folders for name in names)
    return next(filter(os.path.isfile, paths), None)


def _checked(result: int | None) -> int:
    if not result:
        raise ctypes.WinError(ctypes.get_last_error())
    return result
