"""On a case-insensitive file system, as on macOS and Windows, two partitions never share a directory."""

from __future__ import annotations

from typing import Any

import pytest

from compat.harness.waiting import eventually
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.log.dirs.log_dirs import LogDirs
from klamm.log.disk.memory_disk import MemoryDisk
from klamm.log.log_config import LogConfig
from klamm.metadata.storage_format import StorageError
from klamm.runtime.clock import StoppedClock
from klamm.runtime.entropy import SeededEntropy
from klamm.runtime.io_thread import InlineIo
from klamm.runtime.runtime import Runtime
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.node import Node
from tests.served_node import ServedNode
from tests.server.filled_disk import files


class CaselessDisk:
    """A disk that preserves the case of names but ignores it in lookups."""

    is_memory = True
    drive_cache = None

    def __init__(self, disk: MemoryDisk | None = None) -> None:
        self.stored = disk or MemoryDisk()

    def _find(self, path: str) -> str:
        found = ""
        for part in filter(None, path.split("/")):
            names = self.stored.list_directory(found or "/") if self.stored.is_directory(found or "/") else []
            found += "/" + next((name for name in names if name.lower() == part.lower()), part)
        return found or "/"

    def __getattr__(self, name: str) -> Any:
        def call(*arguments: Any, **options: Any) -> Any:
            found = [self._find(each) if isinstance(each, str) else each for each in arguments]
            return getattr(self.stored, name)(*found, **options)

        return call


async def start(disk: Any, **settings: str) -> ServedNode:
    overrides = {"listeners": "PLAINTEXT://127.0.0.1:0", "log.dirs": "/data", **settings}
    node = Node(BrokerConfig.load(profile="test", overrides=overrides), disk=disk)
    await node.start()
    return ServedNode(node, {})


async def stop(served: ServedNode) -> None:
    served.close()
    await served.node.stop()


async def created(served: ServedNode, *names: str) -> list[Any]:
    row = CreateTopicsRequest.CreatableTopic
    topics = [row(name=name, num_partitions=1, replication_factor=1, assignments=[], configs=[]) for name in names]
    return (await served.ask(CreateTopicsRequest(topics=topics, timeout_ms=5000))).topics


async def test_names_that_differ_only_in_case_are_refused() -> None:
    served = await start(CaselessDisk())
    first, second, own, internal = await created(served, "Pay", "pay", "__CLUSTER_METADATA", "__Consumer_offsets")
    (later,) = await created(served, "PAY")
    assert first.error_code == errors.NONE
    assert {each.error_code for each in (second, own, internal, later)} == {errors.INVALID_TOPIC_EXCEPTION}
    assert "'pay' collides with topic 'Pay': the file system of broker 1 ignores the case" in second.error_message
    assert (await created(served, "Pay"))[0].error_code == errors.TOPIC_ALREADY_EXISTS
    requested = [MetadataRequest.MetadataRequestTopic(name=name) for name in ("pAY", "New", "new")]
    response = await served.ask(MetadataRequest(topics=requested, allow_auto_topic_creation=True), 12)
    invalid = errors.INVALID_TOPIC_EXCEPTION
    assert [topic.error_code for topic in response.topics] == [invalid, errors.NONE, invalid]
    await stop(served)


async def test_the_name_is_free_after_a_deletion() -> None:
    disk = CaselessDisk()
    served = await start(disk)
    await served.create("Pay")
    await served.produce("Pay", b"a", b"b")
    await served.ask(DeleteTopicsRequest(topic_names=["Pay"], timeout_ms=5000), 5)
    await served.create("pay")
    await served.produce("pay", b"c")
    await stop(served)
    served = await start(disk)
    assert served.node.log_dirs.get("pay", 0).log_end_offset == 1
    await stop(served)


@pytest.mark.posix("a path in memory would get a drive")
async def test_the_controller_knows_of_the_file_system_of_another_broker() -> None:
    first = await start(MemoryDisk())
    endpoint = first.node.metadata.controller_endpoint
    joining = {
        "process.roles": "broker",
        "node.id": "2",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.bootstrap.servers": f"{endpoint.host}:{endpoint.port}",
    }
    disk = CaselessDisk()
    disk.make_directory("/data")
    identity = f"version=1\ncluster.id={first.node.broker.cluster_id}\nnode.id=2\n"
    disk.write_atomic("/data/meta.properties", identity.encode())
    second = await start(disk, **joining)
    assert "broker 2 ignores the case" in (await created(first, "Pay", "pay"))[1].error_message
    await stop(second)
    await stop(first)


async def test_both_names_work_where_case_counts_and_a_copy_of_them_is_refused() -> None:
    disk = MemoryDisk()
    served = await start(disk)
    for name, values in (("Pay", [b"a"]), ("pay", [b"b", b"c"])):
        await served.create(name)
        await served.produce(name, *values)
    await eventually(lambda: [served.node.log_dirs.get(name, 0).log_end_offset for name in ("Pay", "pay")] == [1, 2])
    await stop(served)
    copy = CaselessDisk()
    for path, data in files(disk):
        copy.make_directory(path) if data is None else copy.write_atomic(path, data)
    before = dict(files(copy.stored))
    with pytest.raises(StorageError, match="cannot hold both Pay-0 and pay-0"):
        await start(copy)
    assert dict(files(copy.stored)) == before


def test_a_broker_opens_no_directory_twice_whatever_the_controller_allows() -> None:
    disk: Any = CaselessDisk()
    io = InlineIo()
    dirs = LogDirs(
        ["/data"], disk=disk, runtime=Runtime(StoppedClock()), entropy=SeededEntropy(1), writer=io, flusher=io
    )
    dirs.open()
    dirs.format("cluster", 1)
    dirs.create("Pay", 0, b"1" * 16, LogConfig())
    disk.remove("/data/Pay-0/partition.metadata")  # it is written in the background
    with pytest.raises(KafkaError, match="ignores the case of names, and has Pay-0"):
        dirs.create("pay", 0, b"2" * 16, LogConfig())
    assert dirs.online
