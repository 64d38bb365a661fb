"""A drive of Windows, also below Linux, renames nothing that is open, and removes nothing that is read-only."""

from __future__ import annotations

import errno
import os
import stat
from pathlib import Path

import pytest

from klamm.kproto.records import Record, build_batch
from klamm.log.dirs.log_dirs import LogDirs
from klamm.log.disk.disk import RealDisk, RealFile
from klamm.log.log_config import LogConfig
from klamm.runtime.entropy import SeededEntropy
from klamm.runtime.io_thread import InlineIo
from klamm.runtime.runtime import Runtime
from tests.clock import FakeClock


class BusyDisk(RealDisk):
    def __init__(self) -> None:
        self.files: list[RealFile] = []

    def open(self, path: str, *, create: bool = False) -> RealFile:
        self.files.append(super().open(path, create=create))
        return self.files[-1]

    def rename(self, source: str, target: str) -> None:
        if any(f"{file.path}/".startswith(f"{source}/") and is_open(file) for file in self.files):
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), source)
        super().rename(source, target)


def is_open(file: RealFile) -> bool:
    try:
        return file.size() >= 0
    except OSError:
        return False


def test_retention_and_deletion_close_the_files_first(tmp_path: Path) -> None:
    io, clock = InlineIo(), FakeClock()
    dirs = LogDirs(
        [str(tmp_path)], disk=BusyDisk(), runtime=Runtime(clock), entropy=SeededEntropy(1), writer=io, flusher=io
    )
    dirs.open()
    dirs.format("cluster", 1)
    dirs.load()
    log, now_ms = dirs.create("t", 0, b"1" * 16, LogConfig({"retention.ms": 1})), clock.time_ms()
    for deleted in (1, 0):
        log.append_as_leader(memoryview(bytearray(build_batch([Record(0, now_ms, b"k", b"v")]))), 0, now_ms=now_ms)
        log.update_high_watermark(log.log_end_offset)
        assert log.delete_old_segments(now_ms + 10 * deleted) == deleted
    dirs.delete("t", 0)
    assert dirs.online and not (tmp_path / "t-0").exists()
    dirs.close()


def test_a_protected_file_is_removed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def unlink(path: str, usual=os.unlink) -> None:
        if not os.stat(path).st_mode & stat.S_IWUSR:
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), path)
        usual(path)

    disk, path = RealDisk(), f"{tmp_path}/snapshot"
    disk.write_atomic(path, b"a")
    disk.protect(path)
    with monkeypatch.context() as patched:
        patched.setattr(os, "unlink", unlink)
        disk.remove(path)
    assert not disk.exists(path)
