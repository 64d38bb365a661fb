"""The real system clocks, even while a test in this process has frozen or mocked Python's `time` module.

freezegun and mocks replace the functions of the `time` module, and freezegun also replaces every module's references to
them. The functions here come from a second instance of the `time` module, so klamm can even be imported while time is
frozen.

This module can be passed as the `clock` of a blocking client, in place of `time`.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from importlib.machinery import BuiltinImporter, ModuleSpec
from typing import Final

_WINDOWS_EPOCH: Final = 116_444_736_000_000_000
"""The Unix epoch as a Windows FILETIME, in units of 100 ns since 1601."""
_CLOCK_REALTIME: Final = 0

_time = BuiltinImporter.create_module(ModuleSpec("time", None))
assert _time is not None
BuiltinImporter.exec_module(_time)

monotonic: Callable[[], float] = _time.perf_counter
"""A function that returns monotonic seconds.

It is not `time.monotonic`, because that has 16 ms steps on Windows before Python 3.13, and the library time-machine 2
patches it.
"""
RESOLUTION_S: Final[float] = _time.get_clock_info("perf_counter").resolution
sleep: Callable[[float], None] = _time.sleep
time_ns: Callable[[], int] = _time.time_ns
"""A function that returns the wall time in nanoseconds.

Always call it as `real_time.time_ns()` instead of importing the name, because `bypass_python` replaces it.
"""


def bypass_python() -> None:
    """Make `time_ns` call the C library directly from now on. Each call then takes about a microsecond.

    This is needed with time-machine, which patches the C function behind `time_ns` in every copy of the `time` module.
    """
    global time_ns
    import ctypes

    # PyDLL keeps the GIL. If it were released, a busy test could hold it for milliseconds.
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
