"""A whole node is interrupted while the metadata names a move's target, and the source has later records."""

from __future__ import annotations

import errno
import tarfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from compat.harness.waiting import eventually
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.log.dirs import future_log
from klamm.log.disk.log_dir import FileInUse
from klamm.metadata.storage_format import StorageError
from klamm.server.node import Node
from klamm.server.replication import directory_reports
from tests.disk.faulty_disk import FaultyDisk
from tests.server.replication.failing_directories import append, create, in_directory, partition, start

pytestmark = pytest.mark.posix("a path in memory would get a drive")

SETTINGS = {"metadata.log.dir": "/metadata"}
NO_DELAY = {"log.segment.delete.delay.ms": "0"}
SOURCE = "/first"
TARGET = "/second"


def left_by_release() -> Any:
    """Return the disk of klamm 0.3 after a clean stop, with 5 records in the source and 3 in the registered copy."""
    disk = FaultyDisk()
    with tarfile.open(Path(__file__).parents[2] / "data/interrupted_move.tar.gz") as archive:
        for member in archive:
            file = archive.extractfile(member)
            assert file is not None
            disk.make_directory("/" + member.name.rpartition("/")[0])
            disk.write_atomic("/" + member.name, file.read())
    return disk


@asynccontextmanager
async def running(disk: Any, **settings: str) -> AsyncIterator[Node]:
    node = await start(disk, **SETTINGS, **settings)
    try:
        yield node
    finally:
        await node.stop()


def is_registered(node: Node, path: str) -> bool:
    return bool(partition(node, "t", 0).directories == (node.log_dirs.directory_ids[path],))


async def end_in(node: Node, path: str) -> int:
    """Wait until the partition is registered and led in `path`, and return its end offset."""
    replicas = node.broker.replicas
    await eventually(lambda: in_directory(node, path) and is_registered(node, path) and replicas.leads("t", 0))
    return replicas.get("t", 0).log.log_end_offset


async def move_until_registered(node: Node) -> None:
    await create(node, "t", 1)
    append(node, 0)
    with mock.patch.object(future_log, "take_place", side_effect=FileInUse(errors.KAFKA_STORAGE_ERROR)):
        assert node.broker.replicas.move("t", 0, TARGET) == errors.NONE
        await eventually(lambda: is_registered(node, TARGET))
    append(node, 0)


async def test_the_move_of_a_release_finishes() -> None:
    async with running(left_by_release()) as node:
        assert await end_in(node, TARGET) == 5


@pytest.mark.parametrize("path", [SOURCE, f"{SOURCE}/t-0", TARGET])
async def test_a_directory_is_offline_at_startup(path: str) -> None:
    disk = left_by_release()
    disk.fail("list", path=path, times=None)
    for _ in range(2):
        async with running(disk) as node:
            await eventually(lambda: not partition(node, "t", 0).has_leader)
            assert node.log_dirs.get("t", 0) is None
            registered = partition(node, "t", 0).directories[0]
    disk.heal()
    async with running(disk) as node:
        assert await end_in(node, TARGET) == 5
        assert registered in node.log_dirs.directory_ids.values(), "an unknown id would mean a replaced disk"


async def test_the_copy_replaces_an_unmounted_source_only_if_the_loss_is_accepted() -> None:
    disk = left_by_release()
    disk.remove_tree(SOURCE)
    with pytest.raises(StorageError, match=r"t-0: not found.*mount or restore"):
        await start(disk, **SETTINGS)
    disk.write_atomic("/metadata/klamm.accept-loss", b"")
    async with running(disk) as node:
        assert await end_in(node, TARGET) == 3


async def test_a_registered_copy_replaces_a_deleted_source() -> None:
    disk = left_by_release()
    disk.remove_tree(f"{SOURCE}/t-0")
    async with running(disk) as node:
        assert await end_in(node, TARGET) == 3


@pytest.mark.parametrize("is_repeated_at_once", [True, False])
async def test_a_cancelled_move_restores_the_metadata_and_can_be_repeated(is_repeated_at_once: bool) -> None:
    async with running(FaultyDisk()) as node:
        await move_until_registered(node)
        assert node.broker.replicas.move("t", 0, SOURCE) == errors.NONE
        if not is_repeated_at_once:
            assert await end_in(node, SOURCE) == 2
        assert node.broker.replicas.move("t", 0, TARGET) == errors.NONE
        assert await end_in(node, TARGET) == 2


async def cancel_without_a_report(node: Node) -> None:
    await move_until_registered(node)
    with mock.patch.object(directory_reports, "send_assignments") as send:
        send.side_effect = KafkaError(errors.REQUEST_TIMED_OUT)
        assert node.broker.replicas.move("t", 0, SOURCE) == errors.NONE
        await eventually(lambda: send.call_count >= 2)


async def left_by_an_unreported_cancellation() -> FaultyDisk:
    disk = FaultyDisk()
    async with running(disk, **NO_DELAY) as node:
        await cancel_without_a_report(node)
        with mock.patch.object(directory_reports, "send_assignments", side_effect=KafkaError(errors.REQUEST_TIMED_OUT)):
            await node.stop()
    return disk


async def test_the_source_is_offline_after_an_unreported_cancellation() -> None:
    disk = await left_by_an_unreported_cancellation()
    disk.fail("list", path=SOURCE, times=None)
    async with running(disk) as node:
        assert node.log_dirs.get("t", 0) is None
    disk.heal()
    async with running(disk) as node:
        assert await end_in(node, SOURCE) == 2


async def test_the_source_is_unmounted_after_an_unreported_cancellation() -> None:
    disk = await left_by_an_unreported_cancellation()
    disk.remove_tree(SOURCE)
    with pytest.raises(StorageError, match=r"t-0: not found.*mount or restore"):
        async with running(disk):
            pass


async def test_a_cancelled_copy_is_removed_once_the_report_is_accepted() -> None:
    disk = FaultyDisk()
    async with running(disk, **NO_DELAY) as node:
        await cancel_without_a_report(node)
        await eventually(lambda: not any(name.startswith("t-0") for name in disk.list_directory(TARGET)))
        assert await end_in(node, SOURCE) == 2


async def test_the_source_fails() -> None:
    disk = FaultyDisk()
    async with running(disk) as node:
        await move_until_registered(node)
        node.log_dirs.directories[0].fail(OSError(errno.EIO, "broken"))
        await eventually(lambda: not partition(node, "t", 0).has_leader)
    async with running(disk) as node:
        assert await end_in(node, TARGET) == 2


async def test_the_target_fails() -> None:
    async with running(FaultyDisk()) as node:
        await move_until_registered(node)
        node.log_dirs.directories[1].fail(OSError(errno.EIO, "broken"))
        assert await end_in(node, SOURCE) == 2
        assert partition(node, "t", 0).has_leader
