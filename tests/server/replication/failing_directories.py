"""A node with two log directories that the test can make fail."""

from __future__ import annotations

import asyncio
import errno
import os
from typing import Any

from compat.harness.waiting import eventually
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.records import Record, build_batch
from klamm.kproto.schema import Message
from klamm.log.disk.memory_disk import MemoryDisk
from klamm.runtime.reply import Reply
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.node import Node


class FailingDisk(MemoryDisk):
    """Atomic writes below the paths in `broken` fail."""

    def __init__(self) -> None:
        super().__init__()
        self.broken: set[str] = set()

    def write_atomic(self, path: str, data: bytes) -> None:
        if any(path.startswith(broken + "/") for broken in self.broken):
            raise OSError(errno.EIO, os.strerror(errno.EIO), path)
        super().write_atomic(path, data)


DIRS = ("/first", "/second")


async def start(disk: FailingDisk, **overrides: str) -> Node:
    settings = {"listeners": "PLAINTEXT://127.0.0.1:0", "log.dirs": ",".join(DIRS), **overrides}
    node = Node(BrokerConfig.load(profile="test", overrides=settings), disk=disk)
    await node.start()
    return node


async def create(node: Node, name: str, partitions: int) -> None:
    row = CreateTopicsRequest.CreatableTopic
    topic = row(name=name, num_partitions=partitions, replication_factor=1, assignments=[], configs=[])
    request = CreateTopicsRequest(topics=[topic], timeout_ms=1000, validate_only=False)
    await decided(node, request)
    await eventually(lambda: sum(partition.topic == name for partition in node.broker.replicas) == partitions)


async def decided(node: Node, request: Message) -> None:
    answer = node.metadata.submit(request)
    await asyncio.wait_for(answer.future(), 10) if isinstance(answer, Reply) else answer


def partition(node: Node, name: str, index: int) -> Any:
    return node.metadata.image.topics.by_name[name].partitions[index]


def in_directory(node: Node, path: str) -> list[int]:
    return sorted(
        index for (name, index), log in node.log_dirs.logs.items() if name == "t" and log.log_dir.path == path
    )


def append(node: Node, index: int) -> int:
    batch = memoryview(bytearray(build_batch([Record(0, node.clock.time_ms(), b"k", b"v")], base_offset=0)))
    return int(node.broker.replicas.get("t", index).append(batch, node.clock.time_ms()).base_offset)
