"""A `StagedDisk` reads like a disk that has been changed, but changes that disk only at the commit."""

from __future__ import annotations

import errno
import os
import random
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from klamm.log.disk.disk import LockedError, RealDisk
from klamm.log.disk.memory_disk import MemoryDisk
from klamm.log.disk.staged_disk import StagedDisk
from klamm.system.calls import SYSTEM

PATHS = ["/d/a", "/d/b", "/d/c"]


def files(disk: Any) -> dict[str, bytes]:
    return {name: disk.read(f"/d/{name}") for name in disk.list_directory("/d")}


def change(disk: Any, seed: int) -> object:
    """Make one random change, and return what it has read, or its error."""
    draw = random.Random(seed)
    path, other, position, data = *draw.sample(PATHS, 2), draw.randrange(12), draw.randbytes(draw.randrange(1, 6))
    kind = draw.choice(["replace", "rename", "remove", "write", "truncate", "preallocate", "write after a rename"])
    try:
        if kind == "replace":
            return disk.write_atomic(path, data)
        if kind == "rename":
            return disk.rename(path, other)
        if kind == "remove":
            return disk.remove(path)
        with closing(disk.open(path, create=draw.random() < 0.5)) as file:
            if kind == "write after a rename":
                disk.rename(*draw.sample([path, other], 2))
            if kind in ("truncate", "preallocate"):
                getattr(file, kind)(position)
            else:
                file.pwrite(data, position)
            return file.size(), file.pread(draw.randrange(9), draw.randrange(12)), disk.exists(other)
    except FileNotFoundError:
        return "not found"


def test_random_changes_have_the_same_results_as_on_the_disk_itself() -> None:
    for run in range(150):
        real = MemoryDisk()
        real.make_directory("/d")
        for path in PATHS[:2]:
            real.write_atomic(path, path.encode() * 2)
        before, model, staged = files(real), real.copy(), StagedDisk(real)
        for seed in range(run * 12, run * 12 + 12):
            if seed % 12 == 9:
                assert files(real) == before
                staged.commit()
                assert files(real) == files(model)
            assert change(staged, seed) == change(model, seed)
            assert files(staged) == files(model)


def test_a_failure_in_a_dispensable_directory_drops_only_its_changes() -> None:
    real = MemoryDisk()
    real.make_directory("/dd")
    staged = StagedDisk(real)
    for path in ("/d/missing", "/dd/a"):
        staged.write_atomic(path, b"x")
    assert {path: error.errno for path, error in staged.commit(["/d"]).items()} == {"/d": errno.ENOENT}
    assert real.read("/dd/a") == b"x"


@pytest.mark.posix("Windows cannot remove an open file")
def test_a_lock_file_that_was_removed_meanwhile_locks_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path, lock_file = str(tmp_path / ".lock"), SYSTEM.lock_file

    def lock_after_a_refusal(fd: int) -> bool:
        os.remove(path)
        Path(path).touch()  # by a third node, which locks it next
        return lock_file(fd)

    monkeypatch.setattr(SYSTEM, "lock_file", lock_after_a_refusal)
    with pytest.raises(LockedError):
        RealDisk().lock(path)
