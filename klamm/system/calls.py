"""The calls that differ between operating systems, named by purpose. `SYSTEM` has those of this one.

Each implementation is a module with these functions: `posix.py` for Linux, macOS and the BSDs, and `windows.py`.
Failures are OSError.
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
    """What an implementation provides."""

    # -- files --

    def native_path(self, path: str, is_tree: bool = False, /) -> str:
        """The form of a path for Python's functions, also if it is long or has a name that the system reserves.

        `is_tree`: also for all paths below it.
        """

    def open_file(self, path: str, flags: int, mode: int, /) -> int:
        """Like `os.open`. The file can be renamed and removed while it is open, and children do not inherit it."""

    def read_at(self, fd: int, size: int, position: int, /) -> bytes:
        """Read up to `size` bytes. Several threads may use one descriptor."""

    def write_at(self, fd: int, data: bytes | bytearray | memoryview, position: int, /) -> int:
        """Returns how many bytes were written, which may be only a part."""

    def truncate_file(self, fd: int, size: int, /) -> None: ...

    def extend_file(self, fd: int, size: int, /) -> None:
        """Extend a file with zeros, and reserve the space if the file system can."""

    def map_file(self, fd: int, size: int, /) -> mmap.mmap:
        """A read-only mapping that stays valid after the file is closed or removed. ENODEV if there is none."""

    def protect_file(self, path: str, /) -> None:
        """Make a file read-only."""

    def sync_file(self, fd: int, /) -> None:
        """Return when the content would survive a power cut."""

    def sync_directory(self, path: str, /) -> None:
        """The same for the names in a directory, if its file system can."""

    def lock_file(self, fd: int, /) -> bool:
        """Take the lock with which Kafka claims a directory. False if another process holds it."""

    def unlock_file(self, fd: int, /) -> None: ...

    def is_locked(self, fd: int, /) -> bool:
        """Whether another process holds that lock. No other process is refused because of this call."""

    # -- memory, sockets and limits --

    def reserve_memory(self, size: int, /) -> mmap.mmap:
        """A writable buffer in which only the pages that are written to use memory."""

    def peak_memory(self) -> int:
        """The most bytes that this process has had resident."""

    def machine_memory(self) -> int:
        """The bytes of physical memory."""

    def prepare_binding(self, unbound: socket.socket, is_shared: bool, /) -> None:
        """Let a socket take a port that has only closing connections left, but not one that a server listens on.

        Sockets with `is_shared` can have one port together.
        """

    def descriptor_limit(self) -> int:
        """How many files and sockets this process may have open."""

    def highest_descriptor_limit(self) -> int:
        """How far this process may raise that number."""

    def set_descriptor_limit(self, limit: int, /) -> bool:
        """False if the system refuses."""

    # -- processes --

    STOP_SIGNALS: Sequence[int]
    """The signals that ask a process to end, besides that of Ctrl-C."""

    def on_stop(
        self, loop: asyncio.AbstractEventLoop, stop: Callable[[], None], interrupt: Callable[[], None], /
    ) -> None:
        """Call `stop` when this process is asked to end or its terminal is closed, and `interrupt` for Ctrl-C."""

    def on_user_signal(self, loop: asyncio.AbstractEventLoop, callback: Callable[[], object], /) -> None:
        """Call `callback` for SIGUSR1, or what stands for it."""

    def on_break_key(self, loop: asyncio.AbstractEventLoop, callback: Callable[[], object], /) -> None:
        """After `on_stop`: Ctrl-Break calls `callback` instead. Only Windows has it, where users send no signals."""

    def send_user_signal(self, pid: int, /) -> None:
        """Have another process call the callback of its `on_user_signal`."""

    def spawn_python(
        self, arguments: Sequence[str], environment: Mapping[str, str], stderr: int | None = None, /
    ) -> subprocess.Popen[bytes]:
        """Start this Python with pipes for its standard input and output. The terminal's signals do not reach it."""

    def resume(self, child: subprocess.Popen[bytes], /) -> None:
        """Let a child continue if a signal has suspended it."""

    def watch_pipe(self, loop: asyncio.AbstractEventLoop, fd: int, on_data: Callable[[bytes], None], /) -> None:
        """Call `on_data` in the event loop with what a pipe has, and at its end with no bytes."""

    def wait_readable(self, pipe: IO[bytes], seconds: float, /) -> bool:
        """Wait until a pipe has data or has ended. False after `seconds`."""

    def disable_sigpipe(self, own: socket.socket, /) -> None:
        """Keep a socket from raising SIGPIPE on macOS, where `without_sigpipe` has no effect."""

    def without_sigpipe(self) -> AbstractContextManager[None]:
        """Make a write to a closed connection or pipe fail with EPIPE, whatever the program's action for SIGPIPE is.

        This applies to the calling thread until the block ends, and to the threads that it starts.
        """

    def has_parent(self, pid: int, /) -> bool:
        """Whether the process `pid`, which has started this one, is still running."""


SYSTEM: System
if sys.platform == "win32":
    from klamm.system import windows

    SYSTEM = windows
else:
    from klamm.system import posix

    SYSTEM = posix
