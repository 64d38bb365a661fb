"""All `Disk` implementations behave alike. The real one also handles short writes and locks between processes."""

from __future__ import annotations

import errno
import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from klamm.log.disk.disk import Disk, LockedError, RealDisk
from klamm.log.disk.memory_disk import MemoryDisk
from klamm.system.calls import SYSTEM
from tests.disk.faulty_disk import FaultyDisk

DISKS: dict[str, Callable[[], Disk]] = {
    "real": RealDisk,
    "memory": MemoryDisk,
    "faulty": FaultyDisk,
    "faulty, in order": lambda: FaultyDisk(sector_bytes=4096, is_ordered=True),
}


@pytest.fixture(params=DISKS)
def place(request: pytest.FixtureRequest, tmp_path: Path) -> tuple[Disk, str]:
    disk = DISKS[request.param]()
    root = str(tmp_path) if isinstance(disk, RealDisk) else "/tmp/place"
    disk.make_directory(root)
    return disk, root


def test_file(place: tuple[Disk, str]) -> None:
    disk, root = place
    path = f"{root}/a"
    with pytest.raises(FileNotFoundError):
        disk.open(path)
    file = disk.open(path, create=True)
    file.pwrite(b"hello", 0)
    file.pwrite(memoryview(b"XY"), 1)
    file.pwrite(b"!", 7)
    assert file.size() == disk.size(path) == 8
    assert disk.read(path) == b"hXYlo\0\0!"
    assert file.pread(3, 1) == b"XYl" and file.pread(100, 6) == b"\0!" and file.pread(5, 100) == b""
    file.truncate(4)
    assert disk.read(path) == b"hXYl"
    file.truncate(6)
    file.preallocate(10)
    file.preallocate(3)
    assert disk.read(path) == b"hXYl" + bytes(6)
    file.fsync()
    file.close()
    disk.open(path, create=True).close()
    assert disk.size(path) == 10


def test_preallocated_space_in_memory_takes_none() -> None:
    file = MemoryDisk().open("/a", create=True)
    file.preallocate(1 << 50)
    file.pwrite(b"hello", 3)
    assert file.size() == 1 << 50 and file.pread(10, 0) == b"\0\0\0hello\0\0" and file.pread(2, 1 << 49) == b"\0\0"
    file.truncate(5)
    assert file.size() == 5 and file.pread(10, 0) == b"\0\0\0he"


@pytest.mark.posix("files are not mapped")
def test_a_view_outlives_the_file(place: tuple[Disk, str]) -> None:
    disk, root = place
    file = disk.open(f"{root}/a", create=True)
    assert bytes(file.view()) == b""
    file.pwrite(b"0123456789", 0)
    view = file.view()
    assert view.readonly
    file.close()
    disk.rename(f"{root}/a", f"{root}/b")
    disk.remove(f"{root}/b")
    assert bytes(view[3:6]) == b"345"


def test_names(place: tuple[Disk, str]) -> None:
    disk, root = place
    disk.make_directory(f"{root}/x/y")
    disk.make_directory(f"{root}/x/y")
    disk.write_atomic(f"{root}/x/y/f", b"1")
    disk.write_atomic(f"{root}/x/y/f", b"22")
    assert disk.list_directory(f"{root}/x/y") == ["f"]
    assert disk.is_directory(f"{root}/x") and not disk.is_directory(f"{root}/x/y/f")
    disk.rename(f"{root}/x", f"{root}/z")
    assert not disk.exists(f"{root}/x/y/f") and disk.read(f"{root}/z/y/f") == b"22"
    assert disk.list_directory(root) == ["z"]
    disk.write_atomic(f"{root}/g", b"3")
    disk.rename(f"{root}/g", f"{root}/z/y/f")
    assert disk.read(f"{root}/z/y/f") == b"3" and not disk.exists(f"{root}/g")
    disk.fsync_directory(f"{root}/z")
    disk.remove(f"{root}/none")
    disk.remove_tree(f"{root}/z")
    disk.remove_tree(f"{root}/z")
    assert disk.list_directory(root) == []
    with pytest.raises(FileNotFoundError):
        disk.open(f"{root}/z/f", create=True)
    total, usable = disk.space(root)
    assert 0 < usable <= total


def test_lock(place: tuple[Disk, str]) -> None:
    disk, root = place
    lock = disk.lock(f"{root}/.lock")
    for _ in range(2):
        with pytest.raises(LockedError):
            disk.lock(f"{root}/.lock")
    lock.release()
    lock.release()
    disk.lock(f"{root}/.lock").release()


def test_lock_holds_against_another_process(tmp_path: Path) -> None:
    disk, path = RealDisk(), f"{tmp_path}/.lock"
    lock = disk.lock(path)
    with pytest.raises(LockedError):
        disk.lock(path)  # must not release the lock of this process
    program = "import sys; from klamm.log.disk.disk import RealDisk; RealDisk().lock(sys.argv[1])"
    result = subprocess.run([sys.executable, "-c", program, path], capture_output=True, text=True, check=False)
    assert "LockedError" in result.stderr
    lock.release()
    result = subprocess.run([sys.executable, "-c", program, path], capture_output=True, text=True, check=False)
    assert result.returncode == 0


def test_short_writes_go_on(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    pwrite = SYSTEM.write_at
    monkeypatch.setattr(SYSTEM, "write_at", lambda fd, data, at: pwrite(fd, bytes(data)[:3], at))
    file = RealDisk().open(f"{tmp_path}/a", create=True)
    file.pwrite(memoryview(b"0123456789"), 2)
    assert file.pread(20, 0) == b"\0\x000123456789"
    monkeypatch.setattr(SYSTEM, "write_at", lambda fd, data, at: 0)
    with pytest.raises(OSError, match="0 bytes"):
        file.pwrite(b"x", 0)
    file.close()


@pytest.mark.posix("directories are neither synced nor replaced")
def test_what_is_missing_or_of_another_kind_is_refused(place: tuple[Disk, str]) -> None:
    disk, root = place
    disk.make_directory(f"{root}/full")
    disk.open(f"{root}/full/f", create=True).close()
    disk.make_directory(f"{root}/d")
    for look in (disk.read, disk.size, disk.list_directory, disk.fsync_directory, disk.modified_ms):
        with pytest.raises(FileNotFoundError):
            look(f"{root}/none")
    with pytest.raises(FileNotFoundError):
        disk.rename(f"{root}/none", f"{root}/x")
    with pytest.raises(FileNotFoundError):
        disk.rename(f"{root}/d", f"{root}/none/x")
    with pytest.raises(OSError):
        disk.rename(f"{root}/d", f"{root}/full")
    with pytest.raises(FileNotFoundError):
        disk.write_atomic(f"{root}/none/x", b"")
    disk.make_directory(f"{root}/e")
    disk.rename(f"{root}/e", f"{root}/d")
    assert disk.list_directory(root) == ["d", "full"] and disk.list_directory(f"{root}/full") == ["f"]


@pytest.mark.posix("an open file is not replaced")
def test_an_open_file_goes_with_its_bytes_not_its_name(place: tuple[Disk, str]) -> None:
    disk, root = place
    file = disk.open(f"{root}/a", create=True)
    file.pwrite(b"first", 0)
    disk.rename(f"{root}/a", f"{root}/b")
    disk.write_atomic(f"{root}/a", b"another")
    file.pwrite(b"!", 5)
    assert disk.read(f"{root}/b") == b"first!" and disk.read(f"{root}/a") == b"another"
    disk.write_atomic(f"{root}/b", b"replaced")
    assert file.pread(10, 0) == b"first!" and disk.read(f"{root}/b") == b"replaced"
    file.truncate(2)
    file.truncate(4)
    assert file.pread(10, 0) == b"fi\0\0" and file.size() == 4
    file.close()


def test_modification_times(place: tuple[Disk, str]) -> None:
    disk, root = place
    disk.write_atomic(f"{root}/a", b"1")
    disk.set_modified_ms(f"{root}/a", 1_700_000_000_123)
    assert disk.modified_ms(f"{root}/a") == 1_700_000_000_123


@pytest.mark.posix("files are not made read-only")
def test_a_protected_file_can_be_read_and_removed(place: tuple[Disk, str]) -> None:
    disk, root = place
    disk.write_atomic(f"{root}/a", b"123")
    disk.protect(f"{root}/a")
    assert (disk.read(f"{root}/a"), disk.read_part(f"{root}/a", 1, 5)) == (b"123", b"23")
    if isinstance(disk, FaultyDisk):
        with pytest.raises(PermissionError):
            disk.open(f"{root}/a")
    if isinstance(disk, RealDisk):
        assert os.stat(f"{root}/a").st_mode & 0o777 == 0o400
    disk.remove(f"{root}/a")
    with pytest.raises(OSError):
        disk.protect(f"{root}/a")


def test_the_root_can_be_synced_and_listed(place: tuple[Disk, str]) -> None:
    disk, _ = place
    disk.fsync_directory("/")
    assert disk.list_directory("/")


@pytest.mark.posix("imitates the lock of the JVM with fcntl")
def test_the_lock_outlives_other_descriptors_and_conflicts_with_that_of_the_jvm(tmp_path: Path) -> None:
    path = tmp_path / ".lock"
    lock = RealDisk().lock(str(path))
    path.read_bytes()  # as a test does that copies its data directory
    os.link(path, tmp_path / "other")
    with pytest.raises(LockedError):
        RealDisk().lock(f"{tmp_path}/other")
    jvm = "import fcntl, sys; fcntl.lockf(open(sys.argv[1], 'w'), fcntl.LOCK_EX | fcntl.LOCK_NB)"
    command = [sys.executable, "-c", jvm, str(path)]
    assert b"BlockingIOError" in subprocess.run(command, capture_output=True, check=False).stderr
    lock.release()
    subprocess.run(command, check=True)


def refusing(code: int) -> Callable[..., None]:
    def call(*_: object) -> None:
        raise OSError(code, os.strerror(code))

    return call


@pytest.mark.parametrize("allocate", [None, refusing(errno.EOPNOTSUPP), refusing(errno.EINVAL)])
def test_preallocation_without_the_call(allocate: object, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "posix_fallocate", allocate, raising=False)
    file = RealDisk().open(f"{tmp_path}/a", create=True)
    file.preallocate(100)
    assert file.pread(200, 0) == bytes(100)
    file.close()


@pytest.mark.posix("imitates macOS")
@pytest.mark.parametrize(("code", "expected"), [(0, ["full"] * 3), (errno.ENOTSUP, ["full", "fsync"] * 3)])
def test_syncs_flush_the_cache_of_the_drive_on_macos(
    code: int, expected: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    import fcntl

    calls = []

    def full(fd: int, command: int) -> None:
        calls.append("full" if command == 51 else "other")
        if code:
            refusing(code)()

    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", full)
    monkeypatch.setattr(os, "fsync", lambda _: calls.append("fsync"))
    RealDisk().write_atomic(f"{tmp_path}/a", b"a")
    file = RealDisk().open(f"{tmp_path}/a")
    file.fsync()
    assert calls == expected
    monkeypatch.setattr(fcntl, "fcntl", refusing(errno.EIO))
    with pytest.raises(OSError, match="Input/output error"):
        file.fsync()
    file.close()


@pytest.mark.posix("directories are never synced")
def test_a_directory_that_cannot_be_synced(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    import fcntl

    monkeypatch.delattr(fcntl, "F_FULLFSYNC", raising=False)
    monkeypatch.setattr(os, "fsync", refusing(errno.EINVAL))
    RealDisk().fsync_directory(str(tmp_path))
    monkeypatch.setattr(os, "fsync", refusing(errno.EIO))
    with pytest.raises(OSError, match="Input/output error"):
        RealDisk().fsync_directory(str(tmp_path))
