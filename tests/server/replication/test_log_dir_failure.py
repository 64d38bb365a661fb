"""Log directories of a whole node fail: clients, metadata, and when the node stops."""

from __future__ import annotations

import asyncio
import errno
import threading
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from compat.harness.waiting import eventually
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.uuids import UNASSIGNED_DIR
from klamm.log.disk.disk import RealDisk
from klamm.log.partition import recovery
from klamm.server.broker_lifecycle import BrokerLifecycle
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.node import Node
from tests.server.replication.failing_directories import (
    DIRS,
    FailingDisk,
    append,
    create,
    decided,
    in_directory,
    partition,
    start,
)

pytestmark = pytest.mark.posix("a path in memory would get a drive")


@pytest.fixture
async def node() -> AsyncIterator[Node]:
    node = await start(FailingDisk())
    yield node
    if not node.failed.done():
        await node.stop()


async def test_directories_of_new_partitions_are_reported(node: Node) -> None:
    await create(node, "t", 6)
    assert {partition(node, "t", n).directories for n in range(6)} == {(UNASSIGNED_DIR,)}
    await eventually(lambda: all(partition(node, "t", n).directories != (UNASSIGNED_DIR,) for n in range(6)))
    for path in DIRS:
        known = {partition(node, "t", n).directories for n in in_directory(node, path)}
        assert known == {(node.log_dirs.directory_ids[path],)} and len(in_directory(node, path)) == 3


async def test_one_directory_fails(node: Node) -> None:
    await create(node, "t", 4)
    await eventually(lambda: partition(node, "t", 3).directories != (UNASSIGNED_DIR,))
    ids = dict(node.log_dirs.directory_ids)
    lost, kept = in_directory(node, "/second"), in_directory(node, "/first")
    woken = []
    node.broker.replicas.get("t", lost[0]).waiters[lambda: woken.append(True)] = None
    node.log_dirs.directories[1].fail(OSError(errno.EIO, "Input/output error"))
    await eventually(lambda: all(not partition(node, "t", n).has_leader for n in lost))
    assert woken
    broker = node.metadata.image.cluster.brokers[node.node_id]
    assert broker.log_dirs == (ids["/first"],) and not broker.fenced
    for index in lost:
        row = partition(node, "t", index)
        assert (row.isr, row.elr, row.last_known_elr) == ((), (node.node_id,), (node.node_id,))
        for look_up in (
            lambda index=index: node.broker.replicas.get("t", index),
            lambda index=index: node.broker.replicas.by_id(node.metadata.image.topics.by_name["t"].topic_id, index),
        ):
            with pytest.raises(KafkaError) as caught:
                look_up()
            assert caught.value.code == errors.KAFKA_STORAGE_ERROR
    assert [append(node, index) for index in kept] == [0, 0]
    await create(node, "u", 3)
    assert {log.log_dir.path for (name, _), log in node.log_dirs.logs.items() if name == "u"} == {"/first"}
    assert not node.failed.done()


async def test_the_directory_is_back_after_a_restart() -> None:
    disk = FailingDisk()
    node = await start(disk)
    await create(node, "t", 4)
    await eventually(lambda: partition(node, "t", 3).directories != (UNASSIGNED_DIR,))
    assert [append(node, n) for n in range(4)] == [0] * 4
    lost = in_directory(node, "/second")
    node.log_dirs.directories[1].fail(OSError(errno.EIO, "Input/output error"))
    await eventually(lambda: not partition(node, "t", lost[-1]).has_leader)
    await node.stop()
    node = await start(disk)
    assert [append(node, n) for n in range(4)] == [1] * 4
    assert all(partition(node, "t", n).leader == node.node_id for n in range(4))
    await node.stop()


async def test_the_directory_of_the_metadata_fails(node: Node) -> None:
    node.log_dirs.directories[0].fail(OSError(errno.EIO, "Input/output error"))
    reason = await asyncio.wait_for(node.failed, 10)
    assert "/first" in reason and "metadata" in reason and "Input/output error" in reason
    await node.halt()
    disk: Any = node.log_dirs.disk
    assert not any(disk.exists(f"{path}/.kafka_cleanshutdown") for path in DIRS)
    for path in DIRS:
        disk.lock(f"{path}/.lock").release()


async def test_a_checkpoint_that_fails_takes_its_directory_offline(node: Node) -> None:
    await create(node, "t", 4)
    disk: Any = node.log_dirs.disk
    disk.broken.add("/second")
    node.log_dirs.checkpoint_high_watermarks()
    lost = in_directory(node, "/second")
    await eventually(lambda: len(in_directory(node, "/second")) == 0)
    with pytest.raises(KafkaError):
        node.broker.replicas.get("t", lost[0])


async def test_a_topic_is_recreated_while_a_directory_is_offline(node: Node) -> None:
    from klamm.kproto.messages.delete_topics import DeleteTopicsRequest

    await create(node, "t", 2)
    (lost,) = in_directory(node, "/second")
    node.log_dirs.directories[1].fail(OSError(errno.EIO, "Input/output error"))
    await eventually(lambda: not in_directory(node, "/second"))
    request = DeleteTopicsRequest(
        topics=[DeleteTopicsRequest.DeleteTopicState(name="t", topic_id=bytes(16))], timeout_ms=1000
    )
    await decided(node, request)
    await create(node, "t", 2)
    assert append(node, lost) == 0 and in_directory(node, "/first") == [0, 1]


@pytest.mark.settings("log.dir.failure.timeout.ms")
async def test_a_directory_failure_that_cannot_be_reported(monkeypatch: Any) -> None:
    node = await start(FailingDisk(), **{"log.dir.failure.timeout.ms": "50", "broker.heartbeat.interval.ms": "10"})

    async def refuse(*_: Any) -> None:
        raise KafkaError(errors.NOT_CONTROLLER)

    monkeypatch.setattr(BrokerLifecycle, "report_offline", refuse)
    node.log_dirs.directories[1].fail(OSError(errno.EIO, "Input/output error"))
    assert "has not accepted the report of failed log directory" in await asyncio.wait_for(node.failed, 10)
    await node.halt()


async def test_a_start_is_interrupted_during_recovery(tmp_path: Path, monkeypatch: Any) -> None:
    """On Ctrl-C in a long recovery, the current logs are completed, no others are started, and none is marked clean."""

    def make() -> Node:
        settings = {"listeners": "PLAINTEXT://127.0.0.1:0", "log.dirs": str(tmp_path / "data")}
        return Node(BrokerConfig.load(profile="test", overrides=settings), disk=RealDisk())

    node = make()
    await node.start()
    await create(node, "t", 5)
    assert [append(node, n) for n in range(5)] == [0] * 5
    await node.halt()
    opened = recovery.open_log
    at_work, go_on = threading.Event(), threading.Event()
    count = []

    def slow(log_dir: Any, path: str, *args: Any, **kwargs: Any) -> Any:
        if "__cluster_metadata" not in path:
            count.append(path)
            at_work.set()
            assert go_on.wait(10)
        return opened(log_dir, path, *args, **kwargs)

    monkeypatch.setattr(recovery, "open_log", slow)
    node = make()
    starting = asyncio.ensure_future(node.start())
    await eventually(at_work.is_set)
    starting.cancel()
    threading.Timer(0.1, go_on.set).start()
    with pytest.raises(asyncio.CancelledError):
        await starting
    assert 0 < len(count) <= 2  # one per thread
    assert not (tmp_path / "data/.kafka_cleanshutdown").exists()
    monkeypatch.undo()
    node = make()
    seen: list[tuple[int, int]] = []
    await node.start(lambda done, total: seen.append((done, total)))
    assert [append(node, n) for n in range(5)] == [1] * 5 and seen[-1] == (5, 5)
    await node.stop()
