"""The interface for calls that differ between operating systems. `SYSTEM` is the implementation for this one.

Each implementation is a module with these functions: `posix.py` for Linux, macOS and the BSDs, and `windows.py`.
Failures raise OSError.
"""

from __future__ import annotations

import sys
from typing import IO, TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    import asyncio
    import mmap
    import socket
    import subprocess
    from collections.abc import Callable, Mapping, Sequence
    from contextlib import AbstractContextManager


class System(Protocol):
    """The functions that each platform module provides."""

    # -- files --

    def native_path(self, path: str, is_tree: bool = False, /) -> str:
        """Convert a path so that Python's functions accept it, even if it is long or has a name that Windows reserves.

        If `is_tree` is set, the result is also valid as a prefix of all paths below it.
        """

    def open_file(self, path: str, flags: int, mode: int, /) -> int:
        """Open a file like `os.open`. It can be renamed and removed while open, and children do not inherit it."""

    def read_at(self, fd: int, size: int, position: int, /) -> bytes:
        """Read up to `size` bytes at `position`. Several threads may use the same descriptor concurrently."""

    def write_at(self, fd: int, data: bytes | bytearray | memoryview, position: int, /) -> int:
        """Write at `position`, and return the number of bytes written, which may be fewer than requested."""

    def truncate_file(self, fd: int, size: int, /) -> None: ...

    def extend_file(self, fd: int, size: int, /) -> None:
        """Extend a file with zeros, and reserve the space if the file system can."""

    def map_file(self, fd: int, size: int, /) -> mmap.mmap:
        """Map a file read-only. The mapping survives closing or removing the file. Raises ENODEV if unsupported."""

    def protect_file(self, path: str, /) -> None:
        """Make a file read-only."""

    def sync_file(self, fd: int, /) -> None:
        """Flush a file to disk, so that its content survives a power failure."""

    def sync_directory(self, path: str, /) -> None:
        """Flush a directory's entries to disk, if the file system supports that."""

    def has_full_syncs(self) -> bool:
        """Return whether a plain fsync leaves the data in the drive's cache, as on macOS."""

    def wait_for_full_syncs(self) -> None:
        """Wait until the full syncs that other threads are running now have ended."""

    def failed_full_syncs(self) -> Mapping[int, int]:
        """Return how many of this process's full syncs have had an I/O error so far, by device."""

    def send_file(self, fd: int, /) -> None:
        """Flush a file with a plain fsync. See `has_full_syncs`."""

    def send_directory(self, path: str, /) -> None:
        """Flush a directory's entries with a plain fsync, if the file system supports that."""

    def lock_file(self, fd: int, /) -> bool:
        """Take the lock with which Kafka claims a log directory. Returns False if another process holds it."""

    def unlock_file(self, fd: int, /) -> None: ...

    def is_locked(self, fd: int, /) -> bool:
        """Return whether another process holds the file's lock.

        The check never makes another process's `lock_file` fail.
        """

    # -- memory, sockets and limits --

    def reserve_memory(self, size: int, /) -> mmap.mmap:
        """Return a writable buffer whose pages only use memory once they are written to."""

    def peak_memory(self) -> int:
        """Return this process's peak resident set size in bytes."""

    def machine_memory(self) -> int:
        """Return the size of the physical memory in bytes."""

    def prepare_binding(self, unbound: socket.socket, is_shared: bool, /) -> None:
        """Set a socket's options before it is bound.

        The socket can then bind a port that still has closing connections, but not an address on which another socket
        listens. Several sockets can bind the same port if `is_shared` is set for all of them. Only Linux also refuses
        every overlapping address; see `overlapping.py`.
        """

    def descriptor_limit(self) -> int:
        """Return how many files and sockets this process may have open (the soft limit)."""

    def highest_descriptor_limit(self) -> int:
        """Return the hard limit for open files and sockets."""

    def set_descriptor_limit(self, limit: int, /) -> bool:
        """Set the soft limit for open files and sockets. Returns False if the system refuses."""

    # -- processes --

    STOP_SIGNALS: Sequence[int]
    """The signals that ask a process to exit, other than SIGINT."""

    def on_stop(
        self, loop: asyncio.AbstractEventLoop, stop: Callable[[], None], interrupt: Callable[[], None], /
    ) -> None:
        """Call `stop` when this process is asked to exit or its terminal is closed, and `interrupt` on Ctrl-C."""

    def on_user_signal(self, loop: asyncio.AbstractEventLoop, callback: Callable[[], object], /) -> None:
        """Call `callback` on SIGUSR1, or on its Windows substitute."""

    def on_break_key(self, loop: asyncio.AbstractEventLoop, callback: Callable[[], object], /) -> None:
        """Make Ctrl-Break call `callback` instead of the `on_stop` handler.

        This has an effect only on Windows, where the key is a substitute for SIGUSR1.
        """

    def send_user_signal(self, pid: int, /) -> None:
        """Trigger the `on_user_signal` callback of another process."""

    def spawn_python(
        self, arguments: Sequence[str], environment: Mapping[str, str], stderr: int | None = None, /
    ) -> subprocess.Popen[bytes]:
        """Start a child process that runs this Python interpreter, with pipes for stdin and stdout.

        Signals from the terminal, such as Ctrl-C, do not reach the child.
        """

    def resume(self, child: subprocess.Popen[bytes], /) -> None:
        """Let a child continue if a signal has suspended it."""

    def watch_pipe(self, loop: asyncio.AbstractEventLoop, fd: int, on_data: Callable[[bytes], None], /) -> None:
        """Call `on_data` on the event loop with the data read from a pipe, and with b"" at EOF."""

    def wait_readable(self, pipe: IO[bytes], seconds: float, /) -> bool:
        """Wait until a pipe has data or is at EOF. Returns False after `seconds`."""

    def wait_writable(self, stream: IO[str], seconds: float, /) -> bool:
        """Wait until a short write would not block. Returns False after `seconds`, and True if it cannot tell."""

    def disable_sigpipe(self, own: socket.socket, /) -> None:
        """Keep a socket from raising SIGPIPE on macOS, where `without_sigpipe` has no effect."""

    def without_sigpipe(self) -> AbstractContextManager[None]:
        """Make writes to a closed connection or pipe fail with EPIPE, regardless of the program's SIGPIPE handler.

        This applies to the calling thread until the block ends, and to the threads that it starts.
        """

    def has_parent(self, pid: int, /) -> bool:
        """Return whether this process's parent `pid` is still running."""


SYSTEM: System
if sys.platform == "win32":
    from klamm.system import windows

    SYSTEM = windows
else:
    from klamm.system import posix

    SYSTEM = posix
