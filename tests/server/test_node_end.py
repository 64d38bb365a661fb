"""All work of a node ends when it stops or cannot start."""

from __future__ import annotations

import asyncio
import errno
import struct
from collections.abc import Callable
from typing import Any

import pytest

from compat.harness.ports import free_port
from klamm.kproto import apis
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.header import RequestHeader
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.records import Record, build_batch
from klamm.log.disk.memory_disk import MemoryDisk
from klamm.metadata import features
from klamm.metadata.features import VersionRange
from klamm.metadata.storage_format import StorageError
from klamm.runtime import steps
from klamm.runtime.clock import SystemClock, Timer
from klamm.runtime.network import Listening, TcpNetwork
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.formatting import format_directories
from klamm.server.node import Node

PARTITIONS = 200


def produce() -> bytes:
    """Return a Produce frame with a batch for each partition, large enough to be served in steps."""
    batch = build_batch([Record(0, 0, b"", bytes(500))])
    row = ProduceRequest.TopicProduceData
    rows = [row.PartitionProduceData(index=i, records=memoryview(batch)) for i in range(PARTITIONS)]
    request = ProduceRequest(acks=1, timeout_ms=1000, topic_data=[row(name="t", partition_data=rows)])
    header = RequestHeader(request_api_key=apis.PRODUCE, request_api_version=9, correlation_id=1, client_id="")
    frame = header.encode(2) + request.encode(9)
    return struct.pack(">i", len(frame)) + frame


@pytest.mark.parametrize("end", ["halt", "stop"])
async def test_a_long_request_writes_nothing_after_the_node_has_stopped(
    monkeypatch: pytest.MonkeyPatch, end: str
) -> None:
    """Another node may have opened the same logs."""
    monkeypatch.setattr(steps, "MS_PER_TURN", 0)
    config = BrokerConfig.load(profile="test", overrides={"listeners": "PLAINTEXT://127.0.0.1:0"})
    node = Node(config, disk=MemoryDisk())
    await node.start()
    topic = CreateTopicsRequest.CreatableTopic(
        name="t", num_partitions=PARTITIONS, replication_factor=1, assignments=[], configs=[]
    )
    node.metadata.submit(CreateTopicsRequest(topics=[topic], timeout_ms=1000))
    async with asyncio.timeout(20):
        while len(partitions := list(node.broker.replicas)) < PARTITIONS:
            await asyncio.sleep(0)
        host, _, port = node.bootstrap_servers.rpartition(":")
        _, writer = await asyncio.open_connection(host, int(port))
        writer.write(produce())
        while not (written := sum(partition.log.log_end_offset for partition in partitions)):
            await asyncio.sleep(0)
    assert written < PARTITIONS
    await getattr(node, end)()
    written = sum(partition.log.log_end_offset for partition in partitions)
    for _ in range(PARTITIONS):
        await asyncio.sleep(0)
    assert sum(partition.log.log_end_offset for partition in partitions) == written < PARTITIONS
    writer.close()


class Clock(SystemClock):
    """A clock that keeps a list of its pending calls."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__(loop)
        self.pending: dict[int, Callable[[], None]] = {}
        self._count = 0

    def call_later(self, delay_ms: float, callback: Callable[[], None]) -> Timer:
        self._count += 1
        number, pending = self._count, self.pending
        pending[number] = callback

        def run() -> None:
            del pending[number]
            callback()

        timer = super().call_later(delay_ms, run)

        class Cancelling:
            def cancel(self) -> None:
                pending.pop(number, None)
                timer.cancel()

        return Cancelling()


class TakenPort(TcpNetwork):
    """Another process binds the port for clients while the node starts."""

    async def listen(self, *arguments: Any, **options: Any) -> Listening:
        listening = await super().listen(*arguments, **options)

        async def refuse() -> None:
            raise OSError(errno.EADDRINUSE, "taken")

        listening.serve = refuse  # type: ignore[method-assign]
        return listening


async def test_a_start_that_fails_leaves_nothing_running() -> None:
    clock = Clock(asyncio.get_running_loop())
    config = BrokerConfig.load(profile="test", overrides={"listeners": "PLAINTEXT://127.0.0.1:0"})
    with pytest.raises(OSError, match="taken"):
        await Node(config, disk=MemoryDisk(), clock=clock, network=TakenPort()).start()
    assert list(clock.pending.values()) == []
    assert asyncio.all_tasks() == {asyncio.current_task()}


@pytest.mark.parametrize(
    ("name", "value", "reason"),
    [
        ("METADATA_VERSION_LATEST", 32, r"metadata\.version 4\.4-IV2; klamm reads 3\.7-IV2 to 4\.4-IV1"),
        (
            "SUPPORTED",
            {**features.SUPPORTED, features.SHARE_VERSION: VersionRange(0, 1)},
            r"the cluster has share\.version at level 2; klamm supports up to level 1",
        ),
    ],
)
async def test_a_broker_older_than_the_cluster_does_not_start(
    monkeypatch: pytest.MonkeyPatch, name: str, value: object, reason: str
) -> None:
    environ = {"CLUSTER_ID": "a2xhbW0tY29tcGF0LTAwMQ"}
    port = free_port()
    listeners = f"PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:{port}"
    common = {"controller.listener.names": "CONTROLLER", "controller.quorum.bootstrap.servers": f"127.0.0.1:{port}"}
    controller = Node(
        BrokerConfig.load(profile="test", environ=environ, overrides={"listeners": listeners, **common}),
        disk=MemoryDisk(),
    )
    await controller.start()
    own = {"node.id": "2", "process.roles": "broker", "listeners": "PLAINTEXT://127.0.0.1:0"}
    config, disk = BrokerConfig.load(profile="test", environ=environ, overrides={**common, **own}), MemoryDisk()
    format_directories(config, disk, cluster_id=config.cluster_id, is_standalone=False)
    monkeypatch.setattr(features, name, value)
    async with asyncio.timeout(20):
        with pytest.raises((StorageError, KafkaError), match=reason):
            await Node(config, disk=disk).start()
    await controller.stop()
    assert asyncio.all_tasks() == {asyncio.current_task()}
