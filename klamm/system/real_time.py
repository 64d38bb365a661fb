"""The system's clocks, also while a test in this process has frozen or replaced those of Python.

freezegun and mocks replace the functions in the module `time`, and freezegun also every module's references to them.
The functions here are those of a second instance of that module, so klamm can even be imported while time is frozen.
This module can stand in for `time` as the clock of a blocking client.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from importlib.machinery import BuiltinImporter, ModuleSpec
from typing import Final

_WINDOWS_EPOCH: Final = 116_444_736_000_000_000
"""1970 in the unit of Windows: 100 ns since 1601."""
_CLOCK_REALTIME: Final = 0

_time = BuiltinImporter.create_module(ModuleSpec("time", None))
assert _time is not None
BuiltinImporter.exec_module(_time)

monotonic: Callable[[], float] = _time.perf_counter
"""Seconds. On Windows `time.monotonic` has steps of 16 ms before Python 3.13, and time-machine 2 replaces it."""
RESOLUTION_S: Final[float] = _time.get_clock_info("perf_counter").resolution
sleep: Callable[[float], None] = _time.sleep
time_ns: Callable[[], int] = _time.time_ns
"""The wall time. Look it up for each call: `bypass_python` replaces it."""


def bypass_python() -> None:
    """Read the wall time from the system's library from now on, which takes a microsecond.

    time-machine replaces the C function behind `time_ns`, in all instances of the module.
    """
    global time_ns
    import ctypes

    # PyDLL keeps the interpreter's lock, which a busy test would give back only after milliseconds.
    if sys.platform == "win32":
        read, file_time = ctypes.PyDLL("kernel32").GetSystemTimeAsFileTime, ctypes.c_int64 * 1

        def now_ns() -> int:
            read(now := file_time())
            return int(now[0] - _WINDOWS_EPOCH) * 100

    else:
        read, timespec = ctypes.PyDLL(None).clock_gettime, ctypes.c_long * 2

        def now_ns() -> int:
            read(_CLOCK_REALTIME, now := timespec())
            return int(now[0] * 1_000_000_000 + now[1])

    time_ns = now_ns
