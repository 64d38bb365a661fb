"""Raises the file descriptor limit, and keeps a reserve of descriptors that client connections cannot use up.

Logs and fsyncs need descriptors, and running out of them must not be treated as a disk failure. If no descriptor is
free, opening a file takes one from the reserve, and closing a file refills the reserve. If the reserve is empty too,
threads other than the event loop wait and retry.
"""

from __future__ import annotations

import asyncio
import errno
import os
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final, TypeVar

from klamm.system.calls import SYSTEM

T = TypeVar("T")

USEFUL_MAX: Final = 1 << 20
"""The highest descriptor limit to ask for.

A higher limit is useless, and slows down programs that iterate over all descriptors.
"""
OPEN_MAX: Final = 10_240
"""The descriptor limit that every macOS allows. macOS may refuse a higher one even if the hard limit is infinite."""
_RESERVE_MAX: Final = 32
_PAUSE_S: Final = 0.05
_PAUSES_MAX: Final = 200


def raise_descriptor_limit(up_to: int = USEFUL_MAX) -> None:
    """Raise the soft limit towards the hard one, as Java does. The usual 256 or 1,024 are too few for a broker."""
    for wanted in (up_to, OPEN_MAX):
        limit = min(wanted, SYSTEM.highest_descriptor_limit())
        if limit <= SYSTEM.descriptor_limit() or SYSTEM.set_descriptor_limit(limit):
            return


def is_out_of_descriptors(error: BaseException | None) -> bool:
    """Return whether an error means that the process or the machine is out of file descriptors."""
    return isinstance(error, OSError) and error.errno in (errno.EMFILE, errno.ENFILE)


class Descriptors:
    """Opens and closes files, falling back on a reserve of descriptors.

    The reserve is empty until `reserve` is called.
    """

    def __init__(self) -> None:
        self._count = self._loans = 0
        self._spares: list[int] = []
        self._null = -1
        self._last_import = ""
        self._lock = threading.Lock()

    def reserve(self, count: int | None = None) -> None:
        """Reserve `count` file descriptors, by default an eighth of the process's limit and at most 32."""
        if count is None:
            count = min(_RESERVE_MAX, SYSTEM.descriptor_limit() // 8)
        with self._lock:
            self._count, self._last_import = count, ""
            self._fill()
            while len(self._spares) > count:
                os.close(self._spares.pop())
            if bool(count) != (self in sys.meta_path):
                # Replace the list: an import on another thread may be iterating over it, and would skip a finder.
                others = [finder for finder in sys.meta_path if finder is not self]
                sys.meta_path = [self, *others] if count else others

    def find_spec(self, name: str, path: object = None, target: object = None) -> None:
        """Close the reserved descriptors before a module is imported, if the import would otherwise find no free
        descriptor.

        This is an import hook: while there is a reserve, this object is the first finder in `sys.meta_path`. It never
        finds a module itself.
        """
        self._last_import = name
        try:
            os.close(os.dup(self._null))
        except OSError as error:
            while is_out_of_descriptors(error) and self._release():
                pass

    def _is_lent(self) -> bool:
        """Return whether the free descriptors must stay free. Python has a lock for a module until it is imported."""
        return bool(self._loans) or self._last_import in getattr(sys.modules["_frozen_importlib"], "_module_locks", ())

    def _fill(self) -> None:
        try:
            if self._null < 0:
                self._null = os.open(os.devnull, os.O_RDONLY)
            while len(self._spares) < self._count and not self._is_lent():
                self._spares.append(os.dup(self._null))
        except OSError:
            pass  # closing files refills the reserve

    def open(self, path: str, flags: int, mode: int = 0o644) -> int:
        """Open a file like `os.open`, using the reserve if necessary."""
        return self._do(lambda: SYSTEM.open_file(path, flags, mode))

    def use(self, call: Callable[[], T]) -> T:
        """Run `call`, which opens and closes files itself, using the reserve if necessary. Returns its result."""
        result = self._do(call)
        if len(self._spares) < self._count:
            with self._lock:
                self._fill()
        return result

    @contextmanager
    def lend(self) -> Iterator[None]:
        """Close all reserved descriptors during a block that needs descriptors and cannot be retried.

        Other threads may take some of the freed descriptors meanwhile.
        """
        with self._lock:
            self._loans += 1
            while self._spares:
                os.close(self._spares.pop())
        try:
            yield
        finally:
            with self._lock:
                self._loans -= 1
                if self._count:
                    self._fill()

    def _do(self, call: Callable[[], T]) -> T:
        """Run `call`, and retry with reserved descriptors if none is free. Raises EMFILE only if those do not help."""
        pauses = 0
        while True:
            try:
                return call()
            except OSError as error:
                if not is_out_of_descriptors(error) or not self._count:
                    raise
                if self._release():
                    continue
                # The event loop must not wait, because it may be the one that has to close connections.
                if pauses == _PAUSES_MAX or asyncio._get_running_loop() is not None:
                    raise
            pauses += 1
            threading.Event().wait(_PAUSE_S)

    def _release(self) -> bool:
        """Close one reserved descriptor, so that the process can use it."""
        with self._lock:
            if not self._spares:
                return False
            os.close(self._spares.pop())
            return True

    def close(self, fd: int) -> None:
        """Close a file. Its descriptor is reserved again if the reserve is not full."""
        with self._lock:
            if len(self._spares) < self._count and self._null >= 0 and not self._is_lent():
                os.dup2(self._null, fd, inheritable=False)  # atomic: no other thread can get the number in between
                self._spares.append(fd)
                return
        os.close(fd)


DESCRIPTORS: Final = Descriptors()
"""The only instance of `Descriptors`.

There is only one because the descriptor limit applies to all nodes in the process.
"""
importing: Final = DESCRIPTORS.lend
"""A context manager for imports that a running node cannot retry.

`find_spec` frees the reserved descriptors for any import that needs them, but they are reserved again only when a file
is closed. `with importing():` reserves them again at once. Each use takes up to 64 system calls, so do not use it for
ordinary requests.
"""
