"""Startup does not discard or take over the only copy of the metadata."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.log.disk.memory_disk import MemoryDisk
from tests.server.filled_disk import METADATA, SEGMENT, ends, filled, refused
from tests.server.replication.failing_directories import start

pytestmark = pytest.mark.posix("a path in memory would get a drive")


async def test_an_unreadable_snapshot_does_not_replace_the_log() -> None:
    disk = await filled()
    records = disk.read(f"{METADATA}/{SEGMENT}")
    snapshot = f"{METADATA}/{1000:020}-{9:010}.checkpoint"
    disk.write_atomic(snapshot, b"damaged")
    with pytest.raises(Exception, match=r"\.checkpoint"):
        await start(disk)
    assert disk.read(f"{METADATA}/{SEGMENT}") == records
    disk.remove(snapshot)
    assert await ends(disk) == [1, 1]


async def test_a_metadata_log_without_meta_properties_is_not_formatted() -> None:
    disk: Any = MemoryDisk()
    settings = {"log.dirs": "/first"}
    node = await start(disk, **settings)
    await node.stop()
    disk.remove("/first/meta.properties")
    await refused(disk, "contains data .* but no meta.properties", **settings)
