"""Implements the interface in `calls.py` for Linux, macOS and the BSDs."""

from __future__ import annotations

import errno
import fcntl
import mmap
import os
import resource
import select
import signal
import socket
import struct
import sys
import threading
from contextlib import contextmanager
from typing import IO, TYPE_CHECKING, Final

if TYPE_CHECKING:
    import asyncio
    import subprocess
    from collections.abc import Callable, Iterator, Mapping, Sequence

assert sys.platform != "win32"

# struct flock: Linux has (type, whence, start, length, owner), macOS and the BSDs (start, length, owner, type, whence).
# FreeBSD adds an int32 at the end.
_FLOCK_BYTES: Final = 32
_FLOCK_TYPE_AT: Final = 20 if sys.platform.startswith(("darwin", "freebsd", "openbsd", "netbsd", "dragonfly")) else 0
_SO_NOSIGPIPE: Final = 0x1022  # on macOS; the socket module lacks it
_failed_full_syncs: dict[int, int] = {}
_running_full_syncs: set[threading.Event] = set()
_INT16: Final = struct.Struct("h")
_UNSUPPORTED: Final = frozenset({errno.EINVAL, errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY, errno.ENOSYS})
"""The errors that mean the system or file system does not support an operation."""

# These have no wrapper, because every Produce and Fetch calls them.
read_at = os.pread
write_at = os.pwrite
truncate_file = os.ftruncate

_HANG_UP: Final = () if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN else (signal.SIGHUP,)
"""A tuple with SIGHUP, to add to the stop signals. It is empty if SIGHUP is ignored, as under `nohup`."""
STOP_SIGNALS: Sequence[int] = (signal.SIGTERM, *_HANG_UP)


def native_path(path: str, is_tree: bool = False) -> str:
    return path


def open_file(path: str, flags: int, mode: int) -> int:
    return os.open(path, flags, mode)


def extend_file(fd: int, size: int) -> None:
    allocate = getattr(os, "posix_fallocate", None)  # macOS does not have it
    if not (allocate and _if_supported(allocate, fd, 0, size)):
        os.ftruncate(fd, size)


def map_file(fd: int, size: int) -> mmap.mmap:
    return mmap.mmap(fd, size, prot=mmap.PROT_READ)


def protect_file(path: str) -> None:
    os.chmod(path, 0o400)


def sync_file(fd: int) -> None:
    """Flush a file to disk. On macOS this needs F_FULLFSYNC, because fsync leaves the data in the drive's cache."""
    full = getattr(fcntl, "F_FULLFSYNC", None)
    if full is None:
        os.fsync(fd)
        return
    ended = threading.Event()
    _running_full_syncs.add(ended)
    try:
        if not _if_supported(fcntl.fcntl, fd, full):
            os.fsync(fd)
    except OSError as error:
        if error.errno == errno.EIO:  # a full disk, for example, concerns only this file
            device = os.fstat(fd).st_dev
            _failed_full_syncs[device] = _failed_full_syncs.get(device, 0) + 1
        raise
    finally:
        _running_full_syncs.remove(ended)
        ended.set()


def sync_directory(path: str) -> None:
    _sync_directory(path, sync_file)


def has_full_syncs() -> bool:
    return hasattr(fcntl, "F_FULLFSYNC")


def wait_for_full_syncs() -> None:
    for ended in _running_full_syncs.copy():
        ended.wait()


def failed_full_syncs() -> Mapping[int, int]:
    return dict(_failed_full_syncs)


def send_file(fd: int) -> None:
    os.fsync(fd)


def send_directory(path: str) -> None:
    _sync_directory(path, send_file)


def _sync_directory(path: str, sync: Callable[[int], None]) -> None:
    fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        _if_supported(sync, fd)  # the shared folders of virtual machines cannot sync a directory
    finally:
        os.close(fd)


def _if_supported(operation: Callable[..., object], *arguments: object) -> bool:
    """Call `operation`, and return False if the system or file system does not support it."""
    try:
        operation(*arguments)
    except OSError as error:
        if error.errno not in _UNSUPPORTED:
            raise
        return False
    return True


def lock_file(fd: int) -> bool:
    try:
        _set_lock(fd, is_locked=True)
    except OSError as error:
        if error.errno not in (errno.EACCES, errno.EAGAIN):
            raise
        return False
    return True


def unlock_file(fd: int) -> None:
    _set_lock(fd, is_locked=False)


def is_locked(fd: int) -> bool:
    conflicting = fcntl.fcntl(fd, fcntl.F_GETLK, _whole_file(fcntl.F_WRLCK))
    return bool(_INT16.unpack_from(conflicting, _FLOCK_TYPE_AT)[0] != fcntl.F_UNLCK)


def _set_lock(fd: int, *, is_locked: bool) -> None:
    """Take or release a file lock that conflicts with the POSIX lock that Kafka's JVM takes.

    The lock should belong to the open file, not to the process. On macOS and the BSDs this is `flock`, which conflicts
    with POSIX locks there. On Linux `flock` does not conflict with them, so an OFD lock is used.

    A plain POSIX lock is only the fallback, because the process loses it when it closes any descriptor of the file, for
    example when a test copies its data directory.
    """
    how = fcntl.LOCK_EX | fcntl.LOCK_NB if is_locked else fcntl.LOCK_UN
    if sys.platform == "linux":
        request = _whole_file(fcntl.F_WRLCK if is_locked else fcntl.F_UNLCK)
        is_done = hasattr(fcntl, "F_OFD_SETLK") and _if_supported(fcntl.fcntl, fd, fcntl.F_OFD_SETLK, request)
    else:
        is_done = _if_supported(fcntl.flock, fd, how)
    if not is_done:
        fcntl.lockf(fd, how)


def _whole_file(lock_type: int) -> bytes:
    """Build a `struct flock` that covers the whole file."""
    request = bytearray(_FLOCK_BYTES)
    _INT16.pack_into(request, _FLOCK_TYPE_AT, lock_type)
    return bytes(request)


def reserve_memory(size: int) -> mmap.mmap:
    return mmap.mmap(-1, size, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)


def peak_memory() -> int:
    unit = 1 if sys.platform == "darwin" else 1024
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * unit


def machine_memory() -> int:
    return os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")


def prepare_binding(unbound: socket.socket, is_shared: bool) -> None:
    disable_sigpipe(unbound)  # accepted sockets inherit it
    unbound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    if is_shared and hasattr(socket, "SO_REUSEPORT"):
        unbound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)


def descriptor_limit() -> int:
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return 1 << 62 if soft == resource.RLIM_INFINITY else soft


def highest_descriptor_limit() -> int:
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    return 1 << 62 if hard == resource.RLIM_INFINITY else hard


def set_descriptor_limit(limit: int) -> bool:
    try:
        _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard_limit))
    except (OSError, ValueError):
        return False
    return True


def on_stop(loop: asyncio.AbstractEventLoop, stop: Callable[[], None], interrupt: Callable[[], None]) -> None:
    for number in STOP_SIGNALS:
        loop.add_signal_handler(number, stop)
    loop.add_signal_handler(signal.SIGINT, interrupt)


def on_user_signal(loop: asyncio.AbstractEventLoop, callback: Callable[[], object]) -> None:
    loop.add_signal_handler(signal.SIGUSR1, callback)


def on_break_key(loop: asyncio.AbstractEventLoop, callback: Callable[[], object]) -> None:
    """Do nothing, because POSIX terminals have no Ctrl-Break."""


def send_user_signal(pid: int) -> None:
    os.kill(pid, signal.SIGUSR1)


def spawn_python(
    arguments: Sequence[str], environment: Mapping[str, str], stderr: int | None = None
) -> subprocess.Popen[bytes]:
    from subprocess import PIPE, Popen  # most nodes never need it

    command = [sys.executable, *arguments]
    return Popen(command, stdin=PIPE, stdout=PIPE, stderr=stderr, env=environment, start_new_session=True)


def resume(child: subprocess.Popen[bytes]) -> None:
    child.send_signal(signal.SIGCONT)


def watch_pipe(loop: asyncio.AbstractEventLoop, fd: int, on_data: Callable[[bytes], None]) -> None:
    def read() -> None:
        try:
            data = os.read(fd, 65536)
        except BlockingIOError:
            return
        except OSError:
            data = b""  # a reset socket is closed, too
        if not data:
            loop.remove_reader(fd)
        on_data(data)

    loop.add_reader(fd, read)


def wait_readable(pipe: IO[bytes], seconds: float) -> bool:
    polling = select.poll()  # select() refuses descriptors from 1,024 on
    polling.register(pipe, select.POLLIN)
    return bool(polling.poll(max(seconds, 0) * 1000))


def wait_writable(stream: IO[str], seconds: float) -> bool:
    polling = select.poll()
    try:
        polling.register(stream, select.POLLOUT)
    except (OSError, TypeError):  # a stream in memory
        return True
    return bool(polling.poll(seconds * 1000))


def disable_sigpipe(own: socket.socket) -> None:
    if sys.platform == "darwin":
        own.setsockopt(socket.SOL_SOCKET, _SO_NOSIGPIPE, 1)


@contextmanager
def without_sigpipe() -> Iterator[None]:
    if sys.platform == "darwin":  # macOS signals the whole process, so blocking it per thread is useless
        yield
    else:
        former = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGPIPE])
        try:
            yield
        finally:
            if signal.SIGPIPE not in former:
                signal.sigtimedwait([signal.SIGPIPE], 0)  # discard it, or it would be delivered now
                signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGPIPE])


def has_parent(pid: int) -> bool:
    return os.getppid() == pid  # an orphan gets another parent
