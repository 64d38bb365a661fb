"""Implements the interface in `calls.py` for Windows.

Python's own functions are not enough there: a file that they open cannot be renamed or removed, and there is no pread
or pwrite.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import io
import mmap
import msvcrt
import ntpath
import os
import re
import signal
import socket
import stat
import sys
import threading
from contextlib import AbstractContextManager, nullcontext
from ctypes import wintypes
from typing import IO, TYPE_CHECKING, Any, Final

from klamm.system import real_time

if TYPE_CHECKING:
    import asyncio
    import subprocess
    from collections.abc import Callable, Mapping, Sequence

assert sys.platform == "win32"

_KERNEL: Final = ctypes.WinDLL("kernel32", use_last_error=True)
_HANDLE, _DWORD, _BOOL, _TEXT = wintypes.HANDLE, wintypes.DWORD, wintypes.BOOL, wintypes.LPCWSTR
_POINTER: Final = wintypes.LPVOID
_ConsoleHandler: Final = ctypes.WINFUNCTYPE(_BOOL, _DWORD)


def _function(name: str, result: Any, *arguments: Any) -> Any:
    function = getattr(_KERNEL, name)
    function.restype, function.argtypes = result, arguments
    return function


_create_file = _function("CreateFileW", _HANDLE, _TEXT, _DWORD, _DWORD, _POINTER, _DWORD, _DWORD, _HANDLE)
_set_file_information = _function("SetFileInformationByHandle", _BOOL, _HANDLE, ctypes.c_int, _POINTER, _DWORD)
_lock_file = _function("LockFileEx", _BOOL, _HANDLE, _DWORD, _DWORD, _DWORD, _DWORD, _POINTER)
_unlock_file = _function("UnlockFileEx", _BOOL, _HANDLE, _DWORD, _DWORD, _DWORD, _POINTER)
_peek_pipe = _function("PeekNamedPipe", _BOOL, _HANDLE, _POINTER, _DWORD, _POINTER, _POINTER, _POINTER)
_read_file = _function("ReadFile", _BOOL, _HANDLE, _POINTER, _DWORD, _POINTER, _POINTER)
_open_process = _function("OpenProcess", _HANDLE, _DWORD, _BOOL, _DWORD)
_create_event = _function("CreateEventW", _HANDLE, _POINTER, _BOOL, _BOOL, _TEXT)
_open_event = _function("OpenEventW", _HANDLE, _DWORD, _BOOL, _TEXT)
_set_event = _function("SetEvent", _BOOL, _HANDLE)
_wait_for = _function("WaitForSingleObject", _DWORD, _HANDLE, _DWORD)
_close_handle = _function("CloseHandle", _BOOL, _HANDLE)
_set_console_handler = _function("SetConsoleCtrlHandler", _BOOL, _ConsoleHandler, _BOOL)
_process_memory = _function("K32GetProcessMemoryInfo", _BOOL, _HANDLE, _POINTER, _DWORD)
_machine_memory = _function("GlobalMemoryStatusEx", _BOOL, _POINTER)

_INVALID_HANDLE: Final = _HANDLE(-1).value
_THIS_PROCESS: Final = _HANDLE(-1)
_GENERIC_READ, _GENERIC_WRITE, _SYNCHRONIZE, _EVENT_MODIFY_STATE = 0x80000000, 0x40000000, 0x100000, 2
_SHARE_ALL: Final = 7
_OPEN_EXISTING, _OPEN_ALWAYS, _FILE_ATTRIBUTE_NORMAL = 3, 4, 0x80
_FILE_END_OF_FILE_INFO: Final = 6
_LOCK_AT_ONCE, _LOCK_EXCLUSIVE = 1, 2
_SHARING_VIOLATION, _LOCK_VIOLATION = 32, 33
_CANNOT_PEEK: Final = (1, 6, 50, 87)
"""PeekNamedPipe's errors for a stream that is not a Windows pipe, such as a Linux pipe under Wine."""
_WAIT_TIMEOUT, _INFINITE = 0x102, 0xFFFFFFFF
_CTRL_C, _CTRL_BREAK, _CTRL_CLOSE = 0, 1, 2

_POLL_S: Final = 0.02
_OPEN_ATTEMPTS: Final = 50
_LOCK_ATTEMPTS: Final = 5
_SHORT_PATH_MAX: Final = 247
"""The maximum length of a path that needs no long-path prefix.

Windows allows 259 characters, but a directory's path must leave room for a short file name.
"""
_DEVICE_NAME: Final = re.compile(r"\\(con|prn|aux|nul|com\d|lpt\d)(\.|\\|$)", re.IGNORECASE)
_DESCRIPTORS_MAX: Final = 8192
"""The limit on file descriptors in Windows' C runtime. Sockets do not count towards it."""
_CURSOR_LOCKS: Final = tuple(threading.Lock() for _ in range(64))
"""The locks that make a seek and the following read or write atomic.

They are needed because threads share a file's position.
"""

STOP_SIGNALS: Sequence[int] = (signal.SIGTERM, signal.SIGBREAK)


# -- files --


def native_path(path: str, is_tree: bool = False) -> str:
    if path.startswith("\\\\?\\") or not ntpath.splitdrive(path)[0]:
        return path
    plain = ntpath.normpath(path + "/" if path.endswith(":") else path)
    if not (is_tree or len(plain) > _SHORT_PATH_MAX or _DEVICE_NAME.search(plain)):
        return plain
    return f"\\\\?\\UNC{plain[1:]}" if plain.startswith("\\\\") else f"\\\\?\\{plain}"


def open_file(path: str, flags: int, mode: int) -> int:
    access = {os.O_RDONLY: _GENERIC_READ, os.O_WRONLY: _GENERIC_WRITE, os.O_RDWR: _GENERIC_READ | _GENERIC_WRITE}
    wanted, disposition = access[flags & 3], _OPEN_ALWAYS if flags & os.O_CREAT else _OPEN_EXISTING
    for _ in range(_OPEN_ATTEMPTS):
        handle = _create_file(native_path(path), wanted, _SHARE_ALL, None, disposition, _FILE_ATTRIBUTE_NORMAL, None)
        if handle != _INVALID_HANDLE:
            break
        if ctypes.get_last_error() != _SHARING_VIOLATION:
            raise _last_error(path)
        real_time.sleep(_POLL_S)  # a virus scanner or backup has the file open briefly
    else:
        raise OSError(errno.EBUSY, "in use by another program", path)
    try:
        fd = msvcrt.open_osfhandle(handle, os.O_NOINHERIT)  # in binary mode
    except OSError:
        _close_handle(handle)
        raise
    if flags & os.O_TRUNC:
        try:
            truncate_file(fd, 0)
        except OSError:
            os.close(fd)
            raise
    return fd


def read_at(fd: int, size: int, position: int) -> bytes:
    with _CURSOR_LOCKS[fd % len(_CURSOR_LOCKS)]:
        os.lseek(fd, position, os.SEEK_SET)
        return os.read(fd, size)


def write_at(fd: int, data: bytes | bytearray | memoryview, position: int) -> int:
    with _CURSOR_LOCKS[fd % len(_CURSOR_LOCKS)]:
        os.lseek(fd, position, os.SEEK_SET)
        return os.write(fd, data)


def truncate_file(fd: int, size: int) -> None:
    """Set a file's size.

    `os.ftruncate` is not used, because it would move the file position, and would extend the file by writing zeros.
    """
    end = ctypes.c_int64(size)
    if not _set_file_information(msvcrt.get_osfhandle(fd), _FILE_END_OF_FILE_INFO, ctypes.byref(end), 8):
        raise _last_error()


extend_file = truncate_file


def map_file(fd: int, size: int) -> mmap.mmap:
    raise OSError(errno.ENODEV, "a mapped file could not be shortened or removed")


def protect_file(path: str) -> None:
    """Do nothing. If the file were made read-only, other programs could not remove its directory on Windows."""


def sync_file(fd: int) -> None:
    os.fsync(fd)


def sync_directory(path: str) -> None:
    """Do nothing, like Kafka on Windows.

    A directory cannot be opened there, and NTFS journals directory entries anyway.
    """


def has_full_syncs() -> bool:
    return False


def wait_for_full_syncs() -> None:
    pass


def failed_full_syncs() -> Mapping[int, int]:
    return {}


send_file = sync_file
send_directory = sync_directory


def lock_file(fd: int) -> bool:
    for _ in range(_LOCK_ATTEMPTS):
        if _try_lock(fd, _LOCK_EXCLUSIVE):
            return True
        real_time.sleep(_POLL_S)  # another process's `is_locked` holds it briefly
    return False


def unlock_file(fd: int) -> None:
    if not _unlock_file(msvcrt.get_osfhandle(fd), 0, 1, 0, ctypes.byref(_locked_byte())):
        raise _last_error()


def is_locked(fd: int) -> bool:
    if not _try_lock(fd, 0):
        return True
    unlock_file(fd)
    return False


def _try_lock(fd: int, kind: int) -> bool:
    if _lock_file(msvcrt.get_osfhandle(fd), kind | _LOCK_AT_ONCE, 0, 1, 0, ctypes.byref(_locked_byte())):
        return True
    if ctypes.get_last_error() != _LOCK_VIOLATION:
        raise _last_error()
    return False


class _Overlapped(ctypes.Structure):
    _fields_ = (("internal", _POINTER * 2), ("offset", ctypes.c_uint64), ("event", _HANDLE))


def _locked_byte() -> _Overlapped:
    """Return the position of the byte that klamm locks in a lock file.

    It is far beyond the file's end, because locked bytes cannot be read on Windows. The lock still conflicts with
    Kafka's, because Java locks all offsets.
    """
    return _Overlapped(offset=1 << 40)


def _last_error(path: str | None = None) -> OSError:
    code = ctypes.get_last_error()
    return OSError(0, ctypes.FormatError(code).rstrip("."), path, code)


# -- memory, sockets and limits --


def reserve_memory(size: int) -> mmap.mmap:
    return mmap.mmap(-1, size)


def peak_memory() -> int:
    counters = (ctypes.c_size_t * 9)()  # PROCESS_MEMORY_COUNTERS: two 32-bit fields, then PeakWorkingSetSize
    if not _process_memory(_THIS_PROCESS, counters, ctypes.sizeof(counters)):
        raise _last_error()
    return int(counters[1])


def machine_memory() -> int:
    status = (ctypes.c_uint64 * 8)(64)  # MEMORYSTATUSEX: its size and the load, then ullTotalPhys
    if not _machine_memory(status):
        raise _last_error()
    return int(status[1])


def prepare_binding(unbound: socket.socket, is_shared: bool) -> None:
    """Make the socket bind its port either shared or exclusively.

    SO_REUSEADDR is set only for shared binding, because on Windows it allows binding a port that is in use. Otherwise
    it is not needed, because closing connections never block a port on Windows.
    """
    unbound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR if is_shared else socket.SO_EXCLUSIVEADDRUSE, 1)


def descriptor_limit() -> int:
    return _DESCRIPTORS_MAX


highest_descriptor_limit = descriptor_limit


def set_descriptor_limit(limit: int) -> bool:
    return False


# -- processes --

_console_handlers: Final[list[object]] = []
"""Keeps the ctypes callbacks alive, because Windows calls them until the process exits."""


def on_stop(loop: asyncio.AbstractEventLoop, stop: Callable[[], None], interrupt: Callable[[], None]) -> None:
    _on_console_events(loop, {_CTRL_C: interrupt, _CTRL_BREAK: stop, _CTRL_CLOSE: stop})


def on_break_key(loop: asyncio.AbstractEventLoop, callback: Callable[[], object]) -> None:
    _on_console_events(loop, {_CTRL_BREAK: callback})


def _on_console_events(loop: asyncio.AbstractEventLoop, callbacks: Mapping[int, Callable[[], object]]) -> None:
    def handle(event: int) -> bool:
        """Handle a console event such as Ctrl-C. Windows calls this on a new thread.

        Returning False passes the event on to the handlers that were registered earlier.
        """
        if event not in callbacks or loop.is_closed():
            return False
        loop.call_soon_threadsafe(callbacks[event])
        if event == _CTRL_CLOSE:
            threading.Event().wait()  # Windows ends the process when this returns, or after five seconds
        return True

    _console_handlers.append(_ConsoleHandler(handle))
    _set_console_handler(_console_handlers[-1], True)


def on_user_signal(loop: asyncio.AbstractEventLoop, callback: Callable[[], object]) -> None:
    event = _create_event(None, False, False, _event_name(os.getpid()))
    if not event:
        raise _last_error()

    def wait() -> None:
        while _wait_for(event, _INFINITE) == 0 and not loop.is_closed():
            loop.call_soon_threadsafe(callback)

    threading.Thread(target=wait, name="klamm-signal", daemon=True).start()


def send_user_signal(pid: int) -> None:
    event = _open_event(_EVENT_MODIFY_STATE, False, _event_name(pid))
    if not event:
        raise _last_error()
    _set_event(event)
    _close_handle(event)


def _event_name(pid: int) -> str:
    return f"klamm-{pid}"


def spawn_python(
    arguments: Sequence[str], environment: Mapping[str, str], stderr: int | None = None
) -> subprocess.Popen[bytes]:
    from subprocess import CREATE_NEW_PROCESS_GROUP, CREATE_NO_WINDOW, PIPE, Popen  # most nodes never need it

    # A virtual environment's python.exe is a launcher, and the real interpreter would briefly survive killing it.
    python = getattr(sys, "_base_executable", sys.executable)
    if ntpath.normcase(python) != ntpath.normcase(sys.executable):
        environment = {**environment, "__PYVENV_LAUNCHER__": sys.executable}
    flags = CREATE_NEW_PROCESS_GROUP | CREATE_NO_WINDOW  # a separate console, so it survives the parent's being closed
    return Popen([python, *arguments], stdin=PIPE, stdout=PIPE, stderr=stderr, env=environment, creationflags=flags)


def resume(child: subprocess.Popen[bytes]) -> None:
    """Do nothing, because Windows has no signal that suspends a process."""


def watch_pipe(loop: asyncio.AbstractEventLoop, fd: int, on_data: Callable[[bytes], None]) -> None:
    """Watch a pipe by polling it.

    Polling is needed because a blocking read would stall every other call that touches the pipe, which even loading a
    library does.
    """
    while _is_readable(fd):
        if ctypes.get_last_error() in _CANNOT_PEEK:
            threading.Thread(target=_copy_pipe, args=(loop, fd, on_data), name="klamm-parent", daemon=True).start()
            return
        on_data(data := _read_pipe(fd))
        if not data:
            return
    loop.call_later(_POLL_S, watch_pipe, loop, fd, on_data)


def _copy_pipe(loop: asyncio.AbstractEventLoop, fd: int, on_data: Callable[[bytes], None]) -> None:
    with contextlib.suppress(RuntimeError):  # the loop is closed
        while data := _read_pipe(fd):
            loop.call_soon_threadsafe(on_data, data)
        loop.call_soon_threadsafe(on_data, b"")


def _read_pipe(fd: int) -> bytes:
    """Read from a pipe with ReadFile. `os.read` is not used, because it would hold a C runtime lock while it waits."""
    buffer, size = ctypes.create_string_buffer(65536), _DWORD()
    _read_file(msvcrt.get_osfhandle(fd), buffer, len(buffer), ctypes.byref(size), None)
    return buffer.raw[: size.value]


def wait_readable(pipe: IO[bytes], seconds: float) -> bool:
    deadline = real_time.monotonic() + seconds
    while not _is_readable(pipe.fileno()):
        if (left := deadline - real_time.monotonic()) <= 0:
            return False
        real_time.sleep(min(left, _POLL_S))
    return True


def wait_writable(stream: IO[str], seconds: float) -> bool:
    """Return True, because Windows has no call that waits for room in a pipe."""
    return True


def disable_sigpipe(own: socket.socket) -> None:
    """Do nothing, because Windows has no SIGPIPE."""


def without_sigpipe() -> AbstractContextManager[None]:
    return nullcontext()


def _is_readable(fd: int) -> bool:
    """Return whether a pipe has data or is at EOF."""
    size = _DWORD()
    ctypes.set_last_error(0)
    return not _peek_pipe(msvcrt.get_osfhandle(fd), None, 0, None, ctypes.byref(size), None) or size.value > 0


class _OutputPipe(io.FileIO):
    def write(self, data: Any, /) -> int:
        try:
            return super().write(data)
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise
            raise BrokenPipeError(errno.EPIPE, os.strerror(errno.EPIPE)) from None


def report_closed_output() -> None:
    """Make stdout raise BrokenPipeError instead of "Invalid argument" when its reader has exited."""
    old = sys.stdout
    if old is sys.__stdout__ and isinstance(old, io.TextIOWrapper) and stat.S_ISFIFO(os.fstat(old.fileno()).st_mode):
        old.flush()
        pipe = io.BufferedWriter(_OutputPipe(old.fileno(), "w", closefd=False))
        sys.stdout = io.TextIOWrapper(pipe, old.encoding, old.errors, line_buffering=old.write_through)


def has_parent(pid: int) -> bool:
    process = _open_process(_SYNCHRONIZE, False, pid)
    if not process:
        return False
    try:
        return bool(_wait_for(process, 0) == _WAIT_TIMEOUT)
    finally:
        _close_handle(process)
