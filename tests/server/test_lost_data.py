"""When data is missing or changed at startup, the node keeps everything or refuses to start before changing a file."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from klamm.log.disk.checkpoint import HIGH_WATERMARK
from klamm.log.disk.memory_disk import MemoryDisk
from tests.server.filled_disk import METADATA, SEGMENT, ends, files, filled, refused
from tests.server.replication.failing_directories import append, create, start

pytestmark = pytest.mark.posix("a path in memory would get a drive")

ACCEPT = "/first/klamm.accept-loss"
STATIC = {
    "process.roles": "broker,controller",
    "node.id": "1",
    "controller.listener.names": "CONTROLLER",
    "listeners": "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
    "controller.quorum.voters": "1@127.0.0.1:9093",
}


@pytest.mark.parametrize("is_clean", [True, False])
@pytest.mark.parametrize(
    ("path", "why"),
    [
        ("/second", f"t-1: not found in /first, /second.*list it in log.dirs.*{ACCEPT}"),
        ("/second/t-1", f"t-1: not found.*Put the partition directories back.*{ACCEPT}"),
        ("/first", "/first, the directory of the metadata log, is empty"),
        (METADATA, "is missing or empty, but /first has data"),
        (f"{METADATA}/{SEGMENT}", "is missing or empty"),
    ],
)
async def test_something_is_missing_for_one_start(path: str, why: str, is_clean: bool) -> None:
    disk = await filled(is_clean=is_clean)
    disk.rename(path, "/away")
    await refused(disk, why)
    disk.rename("/away", path)
    assert await ends(disk) == [1, 1]


@pytest.mark.parametrize("voters", [{}, STATIC], ids=["dynamic", "static"])
@pytest.mark.parametrize(
    ("usual", "once", "why"),
    [
        ({}, {"log.dirs": "/first"}, "t-1: not found in /first,"),
        ({}, {"log.dirs": "/second"}, "is missing or empty, but /second has data"),
        ({}, {"log.dirs": "/second,/first"}, "set metadata.log.dir=/first"),
        ({}, {"metadata.log.dir": "/new/metadata"}, "set metadata.log.dir=/first"),
        ({"metadata.log.dir": "/metadata"}, {}, "set metadata.log.dir and log.dirs as before"),
        ({"metadata.log.dir": "/metadata"}, {"metadata.log.dir": "/metadata", "log.dirs": "/new"}, "t-0, t-1: not"),
    ],
)
async def test_a_setting_differs_for_one_start(usual: Any, once: Any, why: str, voters: Any) -> None:
    disk = await filled(**usual, **voters)
    await refused(disk, why, **once, **voters)
    assert await ends(disk, **usual, **voters) == [1, 1]


@pytest.mark.parametrize(
    "lose",
    [
        lambda disk: disk.remove_tree("/second"),
        lambda disk: disk.remove_tree("/second/t-1"),
        lambda disk: disk.remove(f"/second/t-1/{SEGMENT}"),
    ],
)
async def test_a_loss_is_accepted_once(lose: Callable[[Any], None]) -> None:
    disk = await filled()
    lose(disk)
    await refused(disk, ACCEPT)
    disk.write_atomic(ACCEPT, b"")
    assert await ends(disk) == [1, 0]
    assert await ends(disk) == [1, 0]
    disk.remove_tree("/first/t-0")
    await refused(disk, "t-0: not found")


async def test_lost_segments_are_recognized_after_a_crash() -> None:
    disk = await filled()
    await (await start(disk)).halt()
    disk.rename(f"/second/t-1/{SEGMENT}", f"/second/t-1/{SEGMENT}.quarantine")
    disk.make_directory(f"/second/t-1.{'0' * 32}-delete")  # an earlier topic of this name does not explain the loss
    await refused(disk, "t-1: not found.*with their segments")
    disk.write_atomic(ACCEPT, b"")
    assert await ends(disk) == [1, 0]


async def test_a_log_that_ends_below_its_high_watermark_is_reported(caplog: pytest.LogCaptureFixture) -> None:
    disk = await filled(is_clean=False)
    disk.write_atomic(f"/second/{HIGH_WATERMARK}", b"0\n1\nt 1 1\n")
    disk.remove(f"/second/t-1/{SEGMENT}")  # as a power cut can, because it was never synced
    assert await ends(disk) == [1, 0]
    assert [text for text in caplog.messages if "high watermark" in text] == [
        "/second/t-1 ends at offset 0, below its high watermark 1, as after a power failure or a deleted file"
    ]
    assert disk.size(f"/second/t-1/{SEGMENT}") == 0


async def test_a_partition_without_records_is_created_again() -> None:
    disk = await filled()
    node = await start(disk)
    await create(node, "empty", 1)
    path = node.broker.replicas.get("empty", 0).log.directory
    await node.stop()
    disk.remove_tree(path)
    assert await ends(disk) == [1, 1]


async def test_partitions_that_were_moved_by_hand_are_found() -> None:
    disk = await filled()
    disk.rename("/second/t-1", "/first/t-1")
    assert await ends(disk, **{"log.dirs": "/first"}) == [1, 1]


async def test_the_copy_with_records_counts_when_a_directory_is_back() -> None:
    disk = await filled()
    disk.write_atomic(ACCEPT, b"")
    assert await ends(disk, **{"log.dirs": "/first"}) == [1, 0]
    assert await ends(disk) == [1, 1]


async def test_an_empty_metadata_log_of_an_earlier_refusal_is_ignored() -> None:
    settings = {"metadata.log.dir": "/metadata"}
    disk = await filled(**settings)
    disk.make_directory(METADATA)
    disk.write_atomic(f"{METADATA}/{SEGMENT}", b"")
    await refused(disk, "is missing or empty")
    assert await ends(disk, **settings) == [1, 1]


async def test_an_older_metadata_log_sets_nothing_aside() -> None:
    disk: Any = MemoryDisk()
    await (await start(disk)).stop()
    older = [(path, data) for path, data in files(disk, METADATA)]
    node = await start(disk)
    await create(node, "t", 2)
    assert [append(node, n) for n in range(2)] == [0, 0]
    await node.stop()
    disk.rename(METADATA, "/newer")
    disk.make_directory(METADATA)
    for path, data in older:
        disk.write_atomic(path, data)
    await refused(disk, r"t-0, t-1: unknown to the metadata, because .* ends at offset \d+ instead of")
    # The user accepts the loss, and finds the newer log later.
    disk.write_atomic(ACCEPT, b"")
    await (await start(disk)).stop()
    assert not disk.exists("/first/t-0")
    disk.remove_tree(METADATA)
    disk.rename("/newer", METADATA)
    assert await ends(disk) == [1, 1]


@pytest.mark.parametrize(("appended", "expected"), [(0, [1, 1]), (2, [2, 1])])
async def test_a_stray_comes_back_unless_another_copy_has_records(appended: int, expected: list[int]) -> None:
    """An earlier version set partitions aside that the metadata had, and served empty ones."""
    disk, stray = await filled(), f"/first/t-0.{'a' * 32}-stray"
    disk.rename("/first/t-0", "/away")
    disk.write_atomic(ACCEPT, b"")
    node = await start(disk)
    assert [append(node, 0) for _ in range(appended)] == list(range(appended))
    await node.stop()
    disk.rename("/away", stray)
    assert await ends(disk) == expected
    assert disk.exists(stray) is bool(appended)


async def test_the_stray_of_a_deleted_topic_stays_aside() -> None:
    disk, other, stray = await filled(), await filled(), f"/first/t-0.{'a' * 32}-stray"
    disk.remove_tree("/first/t-0")
    disk.make_directory(stray)
    for path, data in files(other, "/first/t-0"):
        disk.write_atomic(path.replace("/first/t-0", stray), data)
    await refused(disk, "t-0: not found")


async def test_an_old_stray_does_not_stand_in_for_an_unmounted_directory() -> None:
    disk = await filled()
    stray = f"/first/t-1.{'0' * 32}-stray"
    disk.make_directory(stray)
    for name in disk.list_directory("/second/t-1"):
        disk.write_atomic(f"{stray}/{name}", disk.read(f"/second/t-1/{name}"))
    disk.rename("/second", "/away")
    await refused(disk, "t-1: not found.*mount or restore")
    disk.write_atomic(ACCEPT, b"")
    assert await ends(disk) == [1, 1]
