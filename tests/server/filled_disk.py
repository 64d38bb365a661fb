"""The disk of a node that has written records, and the check that a startup refuses it without a change."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from compat.harness.waiting import eventually
from klamm.kproto.uuids import UNASSIGNED_DIR
from klamm.log.disk.checkpoint import HIGH_WATERMARK
from klamm.log.disk.memory_disk import MemoryDisk
from klamm.metadata.storage_format import StorageError
from klamm.server.node import Node
from tests.server.replication.failing_directories import append, create, in_directory, partition, start

METADATA = "/first/__cluster_metadata-0"
SEGMENT = "00000000000000000000.log"


def files(disk: MemoryDisk, directory: str = "") -> Iterator[tuple[str, bytes | None]]:
    for name in disk.list_directory(directory or "/"):
        path = f"{directory}/{name}"
        yield path, None if disk.is_directory(path) else disk.read(path)
        if disk.is_directory(path):
            yield from files(disk, path)


async def filled(*, is_clean: bool = True, **settings: str) -> Any:
    """Return the disk of a node that has run twice, with one record each in /first/t-0 and /second/t-1."""
    disk: Any = MemoryDisk()
    node = await start(disk, **settings)
    await node.stop()
    node = await start(disk, **settings, **{"replica.high.watermark.checkpoint.interval.ms": "3600000"})
    await create(node, "t", 2)
    await eventually(lambda: all(partition(node, "t", n).directories != (UNASSIGNED_DIR,) for n in range(2)))
    assert [append(node, n) for n in range(2)] == [0, 0]
    assert in_directory(node, "/first") == [0]
    await eventually(lambda: node.log_dirs.directories[1].read_checkpoint(HIGH_WATERMARK))
    await (node.stop() if is_clean else node.halt())
    return disk


async def ends(disk: Any, **settings: str) -> list[int]:
    """Start and stop the node. Returns the end offsets of t."""
    node: Node = await start(disk, **settings)
    await eventually(lambda: sum(each.topic == "t" for each in node.broker.replicas) == 2)
    found = [node.broker.replicas.get("t", n).log.log_end_offset for n in range(2)]
    await node.stop()
    return found


async def refused(disk: Any, why: str, **settings: str) -> None:
    before = dict(files(disk))
    for _ in range(2):
        with pytest.raises(StorageError, match=why):
            await start(disk, **settings)
        assert dict(files(disk)) == before
