"""Retention never deletes schemas, even if someone else creates or reconfigures `_schemas`."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest

from compat.harness.waiting import eventually
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.records import Record, build_batch
from klamm.log.disk.memory_disk import MemoryDisk
from klamm.metadata.image.image import TOPIC_RESOURCE
from klamm.registry.service import _may_delete
from tests.served_node import ServedNode, served_node

TOPIC = "_schemas"
YEAR_MS = 365 * 86_400_000


@asynccontextmanager
async def running(disk: MemoryDisk, *, has_registry: bool) -> AsyncIterator[ServedNode]:
    async with served_node("registry" if has_registry else "metrics", disk=disk, **{"num.partitions": "3"}) as served:
        yield served


async def create(disk: MemoryDisk, configs: dict[str, str], partitions: int = 1) -> None:
    row = CreateTopicsRequest.CreatableTopic
    rows = [row.CreatableTopicConfig(name=name, value=value) for name, value in configs.items()]
    topic = row(name=TOPIC, num_partitions=partitions, replication_factor=1, assignments=[], configs=rows)
    async with running(disk, has_registry=False) as served:
        await served.ask(CreateTopicsRequest(topics=[topic], timeout_ms=5000))


async def register(served: ServedNode, kind: str) -> Any:
    headers = {"content-type": "application/json"}
    return await served.http("POST", f"/subjects/{kind}/versions", {"schema": f'"{kind}"'}, headers, "registry")


def policy(served: ServedNode) -> str | None:
    return served.node.metadata.image.config(TOPIC_RESOURCE, TOPIC).get("cleanup.policy")


def deleted_in_a_year(served: ServedNode) -> int:
    return served.node.log_dirs.get(TOPIC, 0).delete_old_segments(served.node.clock.time_ms() + YEAR_MS)


async def test_a_client_that_requests_the_topic_creates_it_compacted() -> None:
    async with running(MemoryDisk(), has_registry=False) as served:
        requested = [MetadataRequest.MetadataRequestTopic(name=TOPIC)]
        response = await served.ask(MetadataRequest(topics=requested, allow_auto_topic_creation=True), 12)
        assert (len(response.topics[0].partitions), policy(served)) == (1, "compact")


@pytest.mark.parametrize(
    "configs",
    [
        {},
        {"cleanup.policy": "compact,delete"},
        {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "1"},
    ],
    ids=str,
)
async def test_a_topic_with_retention_becomes_compacted(configs: dict[str, str]) -> None:
    disk = MemoryDisk()
    await create(disk, configs)
    async with running(disk, has_registry=True) as served:
        assert (await register(served, "int")).status == 200
        await eventually(lambda: policy(served) == "compact")
    async with running(disk, has_registry=False) as served:
        assert deleted_in_a_year(served) == 0


async def test_a_later_change_deletes_nothing_and_is_undone() -> None:
    async with running(MemoryDisk(), has_registry=True) as served:
        assert (await register(served, "int")).status == 200
        deleted = []
        served.node.metadata.add_publisher(lambda *_: deleted.append((policy(served), deleted_in_a_year(served))))
        row = IncrementalAlterConfigsRequest.AlterConfigsResource
        change = row.AlterableConfig(name="cleanup.policy", config_operation=0, value="delete")
        resource = row(resource_type=TOPIC_RESOURCE, resource_name=TOPIC, configs=[change])
        for _ in range(2):
            await served.ask(IncrementalAlterConfigsRequest(resources=[resource]))
            await eventually(lambda: policy(served) == "compact")
        assert deleted == [("delete", 0), ("compact", 0)] * 2


async def test_records_in_another_partition_stop_changes() -> None:
    disk = MemoryDisk()
    await create(disk, {"cleanup.policy": "compact"}, partitions=2)
    async with running(disk, has_registry=True) as served:
        assert (await register(served, "int")).status == 200
        batch = memoryview(build_batch([Record(0, served.node.clock.time_ms(), b"k", b"v")]))
        data = ProduceRequest.TopicProduceData.PartitionProduceData(index=1, records=batch)
        topics = [ProduceRequest.TopicProduceData(name=TOPIC, partition_data=[data])]
        await served.ask(ProduceRequest(acks=-1, timeout_ms=5000, topic_data=topics), 12)
        refused = await register(served, "long")
        assert refused.status == 500 and b"_schemas-1 has records" in refused.body
        assert (await served.http("GET", "/subjects", service="registry")).body == b'["int"]'


@pytest.mark.parametrize("unlimited", ["-1", " -1", "-01"])
def test_unlimited_retention_is_recognized_in_any_spelling(unlimited: str) -> None:
    assert not _may_delete({"cleanup.policy": "delete", "retention.ms": unlimited, "retention.bytes": unlimited})
