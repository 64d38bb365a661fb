"""Supports nodes that run inside a test's process.

It handles the descriptor limit, SIGPIPE, and children that the test forks.

A forked child inherits every socket, and keeps it open after the node has closed it. A client would then not see its
connection close, and a port would stay in use. So the child drops klamm's sockets before the fork returns.
"""

from __future__ import annotations

import os
import socket
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final, Protocol, TypeVar

from klamm.system.calls import SYSTEM
from klamm.system.descriptors import DESCRIPTORS, OPEN_MAX, raise_descriptor_limit

_FORK_TIMEOUT_S: Final = 2.0


class _Socket(Protocol):
    def fileno(self) -> int:
        """Return the descriptor, or -1 if the socket is closed."""


S = TypeVar("S", bound=_Socket)


class _Sharing:
    """Process-wide state. `count` is the number of clusters running in this process."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.count = 0
        self.former_limit = self.raised_limit = 0
        self.sockets: dict[int, _Socket] = {}
        """klamm's sockets by descriptor. A closed socket stays until its descriptor is reused."""
        self.forks: dict[int, tuple[socket.socket, socket.socket]] = {}
        """Maps the id of each thread that is forking to a socket pair, on which the parent waits until the child has
        dropped the sockets.
        """
        self.watches_forks = self.has_used_files = False


_STATE: Final = _Sharing()


@contextmanager
def sharing_process(*, uses_files: bool) -> Iterator[None]:
    """Prepare the process for a cluster that runs on the calling thread.

    The descriptor limit is raised until the last cluster has ended. SIGPIPE is blocked for the thread, because a write
    to a closed socket could otherwise kill the process: the program may have restored the signal's default action, and
    event loops write without MSG_NOSIGNAL.
    """
    with _STATE.lock:
        if sys.platform != "win32" and not _STATE.watches_forks:
            _STATE.watches_forks = True
            os.register_at_fork(before=_before_fork, after_in_parent=_await_child, after_in_child=_drop_sockets)
        limit = SYSTEM.descriptor_limit()
        if not _STATE.count or limit != _STATE.raised_limit:
            _STATE.former_limit = limit
        raise_descriptor_limit(OPEN_MAX)
        _STATE.raised_limit = SYSTEM.descriptor_limit()
        _STATE.has_used_files |= uses_files
        _STATE.count += 1
    try:
        with SYSTEM.without_sigpipe():
            yield
    finally:
        with _STATE.lock:
            _STATE.count -= 1
            if not _STATE.count:
                _STATE.sockets.clear()
                if _STATE.has_used_files:
                    DESCRIPTORS.reserve(0)
                if SYSTEM.descriptor_limit() == _STATE.raised_limit != _STATE.former_limit:
                    SYSTEM.set_descriptor_limit(_STATE.former_limit)


def keep_from_forks(own: S) -> S:
    """Register a socket so that forked children drop it, if a cluster runs in this process. Returns the socket."""
    if _STATE.count:
        _STATE.sockets[own.fileno()] = own
    return own


def _before_fork() -> None:
    if _STATE.sockets:
        with suppress(OSError):  # without free descriptors the parent does not wait
            _STATE.forks[threading.get_ident()] = socket.socketpair()


def _await_child() -> None:
    """Wait in the parent until the child has dropped the sockets, because the test may stop a node right away."""
    if (ends := _STATE.forks.pop(threading.get_ident(), None)) is not None:
        parent, child = ends
        child.close()
        with parent, suppress(OSError):
            parent.settimeout(_FORK_TIMEOUT_S)
            parent.recv(1)


def _drop_sockets() -> None:
    """Drop klamm's sockets in a forked child.

    Each descriptor is replaced by an unconnected socket instead of being closed, because the Python socket object that
    owns it will close it later.
    """
    _STATE.lock = threading.Lock()  # another thread may have held it
    inherited = [number for number, own in _STATE.sockets.items() if own.fileno() == number]
    if inherited:
        with socket.socket() as unconnected:
            for number in inherited:
                with suppress(OSError):  # a number above a limit that the test has lowered
                    os.dup2(unconnected.fileno(), number, inheritable=False)
    _STATE.sockets.clear()
    if (ends := _STATE.forks.pop(threading.get_ident(), None)) is not None:
        parent, child = ends
        with parent, child:
            child.send(b".")
