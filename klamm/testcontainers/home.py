"""The endpoint's own files: its socket, the containers' folders, and the volumes."""

from __future__ import annotations

import contextlib
import hashlib
import os
import shutil
import socket
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from klamm.system.calls import SYSTEM

_PARENT_BYTES_MAX: Final = 70
"""The longest path of a temporary directory that leaves room for a socket, whose path can have 103 bytes."""


class Home:
    """The endpoint's folders. As a `PortMap`, it makes the HTTP server listen on the Unix socket."""

    def __init__(self, scratch: Path, volumes: Path, bound: socket.socket) -> None:
        self.scratch = scratch
        """A folder that is deleted when the endpoint stops."""
        self.volumes = volumes
        self._bound = bound

    def sockets(self, port: int) -> tuple[int, list[socket.socket]]:
        return port, [self._bound]

    def address(self, host: str, port: int) -> tuple[str, int]:
        return host, port


@contextlib.contextmanager
def temporary_home() -> Iterator[Home]:
    parent = None if len(os.fsencode(tempfile.gettempdir())) <= _PARENT_BYTES_MAX else "/tmp"
    with tempfile.TemporaryDirectory(prefix="klamm-", dir=parent, ignore_cleanup_errors=True) as name:
        folder = Path(name)
        yield Home(folder, folder / "volumes", _bind(folder / "docker.sock"))


@contextlib.contextmanager
def lasting_home(path: Path) -> Iterator[Home]:
    """Use the socket at `path`. Its volumes are elsewhere, because a reboot empties the usual folders for sockets."""
    path = path.parent.resolve() / path.name
    data_home = Path(os.environ.get("XDG_DATA_HOME") or Path.home() / ".local/share").absolute()
    folder = data_home / "klamm/endpoints" / hashlib.sha256(os.fsencode(path)).hexdigest()[:16]
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    with open(folder / "lock", "ab") as lock:
        if not SYSTEM.lock_file(lock.fileno()):
            raise OSError("another klamm is serving there")
        record = folder / "socket"
        _remove_own_socket(path, record)
        if os.path.lexists(path):
            raise OSError("the file exists, and klamm has not made it. Remove it, or choose another path")
        scratch = folder / "scratch"
        shutil.rmtree(scratch, ignore_errors=True)  # a killed endpoint has left it
        scratch.mkdir(exist_ok=True)
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        bound = _bind(path)
        record.write_bytes(_identity(path))
        try:
            yield Home(scratch, folder / "volumes", bound)
        finally:
            _remove_own_socket(path, record)
            shutil.rmtree(scratch, ignore_errors=True)


def _bind(path: Path) -> socket.socket:
    """Create a socket for this user only. Nobody can connect before it listens."""
    if sys.platform == "win32":
        raise OSError("Windows has no Unix sockets")
    bound = socket.socket(socket.AF_UNIX)
    bound.bind(str(path))
    path.chmod(0o600)
    return bound


def _identity(path: Path) -> bytes:
    status = path.lstat()
    return os.fsencode(f"{path}\n{status.st_ino} {status.st_mtime_ns}\n")


def _remove_own_socket(path: Path, record: Path) -> None:
    with contextlib.suppress(FileNotFoundError):
        if path.is_socket() and _identity(path) == record.read_bytes():
            path.unlink()
