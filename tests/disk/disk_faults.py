"""The faults of a `FaultyDisk`: errors, short writes, flipped bits, slow syncs and power cuts."""

from __future__ import annotations

import errno
import fnmatch
import os
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, Literal, TypeAlias

Operation: TypeAlias = Literal[
    "open", "create", "read", "write", "truncate", "fsync", "fsync_directory", "rename", "remove", "make_directory",
    "list",
]  # fmt: skip
"""The operations that a fault can target.

`create` is an `open` call that creates the file. `read` includes calls of `view`, and `list` includes size and
existence checks.
"""

_CHANGES: Final = frozenset(("create", "write", "truncate", "rename", "remove", "make_directory"))


class PowerCut(BaseException):
    """Raised at the operation chosen by `cut_power_after`.

    It does not derive from Exception, so that `except Exception` does not catch it.
    """


@dataclass
class Fault:
    """A fault injected with `DiskFaults.fail`. `met` is the number of operations that the fault has made fail."""

    operation: Operation
    error: int
    path: str
    skip: int
    times: int | None
    after_bytes: int
    met: int = 0

    def strikes(self, operation: Operation, path: str) -> bool:
        if operation != self.operation or self.met == self.times or not fnmatch.fnmatchcase(path, self.path):
            return False
        if self.skip:
            self.skip -= 1
            return False
        self.met += 1
        return True


class DiskFaults:
    """Decides which operations of a disk fail."""

    def __init__(self, sleep: Callable[[float], object] | None = None) -> None:
        """Create a disk without faults.

        The callback `sleep(ms)` makes fsyncs slow. It can advance a test clock or really sleep.
        """
        self.is_read_only = False
        """If True, every change fails with EROFS."""
        self.capacity_bytes: int | None = None
        """The disk's capacity.

        Once the total size of all files reaches it, writes are cut short and fail with ENOSPC.
        """
        self.fsync_delay_ms = 0.0
        """How long each fsync waits."""
        self.counts: Counter[Operation] = Counter()
        """How often each operation was started."""
        self._sleep = sleep
        self._faults: list[Fault] = []
        self._until_cut = -1

    def fail(
        self,
        operation: Operation,
        error: int = errno.EIO,
        *,
        path: str = "*",
        skip: int = 0,
        times: int | None = 1,
        after_bytes: int = 0,
    ) -> Fault:
        """Make `operation` fail with the errno `error` on paths that match the glob pattern `path`.

        The first `skip` matching operations succeed, and the next `times` operations fail. If `times` is None, all
        later ones fail. A failed write still writes its first `after_bytes` bytes. A failed fsync persists only part of
        the file, and the rest is never persisted, even if the fsync is repeated.
        """
        fault = Fault(operation, error, path, skip, times, after_bytes)
        self._faults.append(fault)
        return fault

    def flip_reads(self, *, path: str = "*", skip: int = 0, times: int | None = 1) -> Fault:
        """Flip a bit in the result of reads from files that match `path`; the file itself does not change."""
        return self.fail("read", 0, path=path, skip=skip, times=times)

    def cut_power_after(self, operations: int) -> None:
        """Let the next `operations` operations succeed.

        Every later operation raises PowerCut, until `FaultyDisk.power_cut` is called.
        """
        self._until_cut = operations

    def heal(self) -> None:
        """Remove all faults and the capacity limit. Lost data stays lost."""
        self._faults.clear()
        self.capacity_bytes, self.is_read_only, self.fsync_delay_ms, self._until_cut = None, False, 0.0, -1

    def enter(self, operation: Operation, path: str) -> None:
        """Count an operation, and raise the injected error or PowerCut if one applies."""
        if self._until_cut >= 0:
            self._until_cut -= 1
            if self._until_cut < 0:
                self._until_cut = 0
                raise PowerCut(f"{operation} {path}")
        self.counts[operation] += 1
        if self.is_read_only and operation in _CHANGES:
            raise os_error(errno.EROFS, path)
        if operation in ("read", "write", "fsync"):
            return  # these may fail in part, so `FaultyFile` applies the fault
        fault = self.fault(operation, path)
        if fault is not None:
            raise os_error(fault.error, path)

    def fault(self, operation: Operation, path: str) -> Fault | None:
        """Return the fault that applies to this operation, if any, and count the hit."""
        return next((fault for fault in self._faults if fault.strikes(operation, path)), None)

    def wait(self) -> None:
        """Sleep for `fsync_delay_ms`."""
        if self._sleep is not None and self.fsync_delay_ms > 0:
            self._sleep(self.fsync_delay_ms)


def os_error(number: int, path: str) -> OSError:
    return OSError(number, os.strerror(number), path)
