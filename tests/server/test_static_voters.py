"""A data directory without a voter set: Kafka then uses controller.quorum.voters."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.log.disk.memory_disk import MemoryDisk
from klamm.metadata.storage_format import StorageError
from tests.server.replication.failing_directories import create, start

VOTERS = {"controller.quorum.voters": "1@127.0.0.1:9093"}


async def test_the_error_without_voters_names_the_setting() -> None:
    disk: Any = MemoryDisk()
    node = await start(disk, **VOTERS)
    await create(node, "t", 1)
    await node.stop()
    with pytest.raises(StorageError, match=r"/first contains no voters .* controller\.quorum\.voters=1@localhost:9093"):
        await start(disk)
    node = await start(disk, **VOTERS)
    assert "t" in node.metadata.image.topics.by_name
    await node.stop()
