"""The calls that differ between operating systems, named by purpose. `SYSTEM` has those of this one.

Each implementation is a module with these functions: `posix.py` for Linux, macOS and the BSDs. Failures are OSError.
"""

from __future__ import annotations

import sys
from typing import IO, TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    import mmap
    import socket
    import subprocess
    from collections.abc import Mapping, Sequence


class System(Protocol):
    """What an implementation provides."""

    # -- files --

    def open_file(self, path: str, flags: int, mode: int, /) -> int:
        """Like `os.open`. The file can be renamed and removed while it is open, and children do not inherit it."""

    def read_at(self, fd: int, size: int, position: int, /) -> bytes:
        """Read up to `size` bytes. Several threads may use one descriptor."""

    def write_at(self, fd: int, data: bytes | bytearray | memoryview, position: int, /) -> int:
        """Returns how many bytes were written, which may be only a part."""

    def extend_file(self, fd: int, size: int, /) -> None:
        """Extend a file with zeros, and reserve the space if the file system can."""

    def map_file(self, fd: int, size: int, /) -> mmap.mmap:
        """A read-only mapping that stays valid after the file is closed or removed."""

    def replace_open_file(self, source: str, target: str, /) -> None:
        """Rename a file or directory atomically, replacing a file. Both may be open."""

    def sync_file(self, fd: int, /) -> None:
        """Return when the content would survive a power cut."""

    def sync_directory(self, path: str, /) -> None:
        """The same for the names in a directory, if its file system can."""

    def lock_file(self, fd: int, /) -> bool:
        """Take the lock with which Kafka claims a directory. False if another process holds it."""

    def unlock_file(self, fd: int, /) -> None: ...

    def is_locked(self, fd: int, /) -> bool:
        """Whether another process holds that lock. Does not take it, so that no other process is refused."""

    # -- memory, sockets and limits --

    def reserve_memory(self, size: int, /) -> mmap.mmap:
        """A writable buffer in which only the pages that are written to use memory."""

    def peak_memory(self) -> int:
        """The most bytes that this process has had resident."""

    def machine_memory(self) -> int:
        """The bytes of physical memory."""

    def allow_rebinding(self, unbound: socket.socket, /) -> None:
        """Let a socket take a port that has only closing connections left, but not one that a server listens on."""

    def allow_sharing(self, unbound: socket.socket, /) -> None:
        """Let several sockets that ask for it bind one port, if the system can."""

    def descriptor_limit(self) -> int:
        """How many files and sockets this process may have open."""

    def raise_descriptor_limit(self, limit: int, /) -> bool:
        """Raise that number towards `limit`, as far as the process may. False if the system refuses."""

    # -- worker processes --

    def spawn_worker(self, command: Sequence[str], environment: Mapping[str, str], /) -> subprocess.Popen[bytes]:
        """Start a child with pipes for its standard input and output. A Ctrl-C in the terminal does not reach it."""

    def wait_readable(self, pipe: IO[bytes], seconds: float, /) -> bool:
        """Wait until a pipe has data or has ended. False after `seconds`."""

    def has_parent(self, pid: int, /) -> bool:
        """Whether the process `pid`, which has started this one, is still running."""


SYSTEM: System
if sys.platform == "win32":
    raise ImportError("klamm does not run on Windows yet; use WSL or the container image")
else:
    from klamm.system import posix

    SYSTEM = posix
