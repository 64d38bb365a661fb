"""Disks are replaced, removed from log.dirs or added again: their partitions are served again."""

from __future__ import annotations

import errno
import os
from collections.abc import AsyncIterator
from typing import Any

import pytest

from compat.harness.waiting import eventually
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats import metadata_records as m
from klamm.kproto.uuids import UNASSIGNED_DIR
from klamm.log.disk.memory_disk import MemoryDisk
from klamm.server.node import Node
from klamm.server.replication import replicas
from klamm.server.replication.partition import Partition
from tests.server.replication.failing_directories import DIRS, append, create, in_directory, partition, start
from tests.server.replication.replication_harness import TOPIC_ID, ReplicationHarness, batch

pytestmark = pytest.mark.posix("a path in memory would get a drive")


async def stopped(disk: Any) -> tuple[list[int], list[int]]:
    """Run a node with a record in each of four partitions and stop it. Return the partitions in each directory.

    The next startup accepts the loss of records.
    """
    node = await start(disk)
    await create(node, "t", 4)
    await eventually(lambda: all(partition(node, "t", n).directories != (UNASSIGNED_DIR,) for n in range(4)))
    assert [append(node, n) for n in range(4)] == [0] * 4
    kept, lost = (in_directory(node, path) for path in DIRS)
    await node.stop()
    assert len(kept) == len(lost) == 2
    disk.write_atomic("/first/klamm.accept-loss", b"")
    return kept, lost


async def serves(node: Node, kept: list[int], lost: list[int]) -> None:
    """Check that all partitions have a leader, and that only the lost ones are empty."""
    await eventually(lambda: all(partition(node, "t", n).has_leader for n in range(4)))
    await eventually(lambda: len(node.broker.replicas.followed) == 0)
    assert [append(node, n) for n in kept] == [1] * len(kept)
    assert [append(node, n) for n in lost] == [0] * len(lost)


async def test_a_replaced_disk() -> None:
    disk: Any = MemoryDisk()
    kept, lost = await stopped(disk)
    disk.remove_tree("/second")
    node = await start(disk)
    await serves(node, kept, lost)
    await node.stop()


async def test_a_directory_taken_out_of_log_dirs_and_put_back() -> None:
    disk: Any = MemoryDisk()
    kept, lost = await stopped(disk)
    node = await start(disk, **{"log.dirs": "/first"})
    await serves(node, kept, lost)
    await eventually(lambda: len({partition(node, "t", n).directories for n in range(4)}) == 1)
    await node.stop()
    node = await start(disk)
    assert in_directory(node, "/first") == [0, 1, 2, 3], "the metadata knows which copy is the replica"
    assert [append(node, n) for n in range(4)] == [2 if n in kept else 1 for n in range(4)]
    strays = [name for name in disk.list_directory("/second") if name.endswith("-stray")]
    assert len(strays) == 2, "nothing is deleted"
    await node.stop()


@pytest.fixture
async def harness() -> AsyncIterator[ReplicationHarness]:
    harness = ReplicationHarness()
    yield harness
    await harness.stop()


async def test_a_broker_with_a_failed_disk_takes_a_reassigned_partition(harness: ReplicationHarness) -> None:
    await harness.start(2, dirs=("/a", "/b"))
    harness.create([1])
    await harness[1].produced(batch(3))
    harness[2].log_dirs.directories[1].fail(OSError(errno.EIO, "Input/output error"))
    await eventually(lambda: len(harness[2].log_dirs.directory_ids) == 1)
    harness.change(replicas=[1, 2], adding_replicas=[2], directories=[harness.partition().directory(1), UNASSIGNED_DIR])
    await eventually(lambda: harness.partition().isr == (1, 2))
    assert harness[2].log().log_dir.path == "/a" and harness[2].log().log_end_offset == 3


async def test_a_start_with_a_failed_disk(harness: ReplicationHarness) -> None:
    """New partitions go to a healthy directory. Those that may be on the failed one stay offline."""
    await harness.start(2, dirs=("/a", "/b"))
    await harness[2].stop()
    harness.create([1, 2], partitions=2)
    harness.assign(2, 1, harness[2].log_dirs.directory_ids["/b"])
    harness[2].disk.write_atomic("/b/meta.properties", b"version=7\n")
    await harness.start_broker(harness[2])
    assert harness[2].log(0).log_dir.path == "/a" and harness[2].log_dirs.get("t", 1) is None
    assert harness[2].replicas.moves.move("t", 0, "/b", None) == errors.KAFKA_STORAGE_ERROR


async def test_a_partition_is_opened_when_descriptors_are_available(
    harness: ReplicationHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(replicas, "_RETRY_MS", 10.0)
    await harness.start(1, dirs=("/a", "/b"))
    listed, disk = harness[1].disk.list_directory, harness[1].disk
    refused: list[str] = []

    def list_directory(path: str) -> list[str]:
        if len(refused) < 3 and path.endswith(("-0", "-1")):
            refused.append(path)
            raise OSError(errno.EMFILE, os.strerror(errno.EMFILE), path)
        return listed(path)

    disk.list_directory = list_directory  # type: ignore[method-assign]
    harness.create([1], partitions=2)
    assert (await harness[1].produced(batch(1))).error_code == errors.NOT_LEADER_OR_FOLLOWER, "to be tried again"
    await eventually(lambda: len(harness[1].log_dirs.logs) == 2)
    assert len(refused) == 3 and len(harness[1].log_dirs.directory_ids) == 2
    assert [(await harness[1].produced(batch(1), index=n)).base_offset for n in range(2)] == [0, 0]


@pytest.mark.parametrize("error", [KafkaError(errors.KAFKA_STORAGE_ERROR, "its disk fails"), ValueError("a fault")])
async def test_an_error_of_one_partition_does_not_stop_metadata_changes(
    harness: ReplicationHarness, error: Exception, caplog: pytest.LogCaptureFixture
) -> None:
    await harness.start(1)

    def listener(partition: Partition, leads: bool) -> None:
        if partition.index == 1:
            raise error

    harness[1].replicas.on_leadership(listener)
    harness.create([1], partitions=3)
    assert sorted(partition.index for partition in harness[1].replicas) == [0, 1, 2]
    assert "cannot apply the metadata to t-1" in caplog.text
    assert ("Traceback" in caplog.text) is isinstance(error, ValueError)
    assert harness[1].replicas.applied_offset(1 << 60) == 1 << 60
    harness.publish(m.RemoveTopicRecord(topic_id=TOPIC_ID))
    assert not harness[1].log_dirs.logs
