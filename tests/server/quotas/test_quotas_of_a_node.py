"""Every kind of client quota, on a running node."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.kproto import errors
from klamm.kproto.messages.alter_client_quotas import AlterClientQuotasRequest
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.metadata import MetadataRequest
from tests.served_node import ServedNode, served_node

Entry = AlterClientQuotasRequest.EntryData


async def use(node: ServedNode, key: str) -> Any:
    """Send a request that counts against the quota, and return the response."""
    topic_id = (await node.ask(MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name="t")]))).topics[0]
    if key == "producer_byte_rate":
        return await node.produce("t", bytes(5000))
    if key == "consumer_byte_rate":
        topic = FetchRequest.FetchTopic
        part = topic.FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1 << 20)
        fetched = topic(topic_id=topic_id.topic_id, partitions=[part])
        return await node.ask(FetchRequest(max_wait_ms=0, min_bytes=0, topics=[fetched], forgotten_topics_data=[]))
    if key == "controller_mutation_rate":
        new = CreateTopicsRequest.CreatableTopic
        rows = [new(name=f"n{use.calls}", num_partitions=10, replication_factor=1, assignments=[], configs=[])]
        use.calls += 1  # type: ignore[attr-defined]
        return await node.ask(CreateTopicsRequest(topics=rows, timeout_ms=5000))
    return await node.ask(MetadataRequest(topics=None))


use.calls = 0  # type: ignore[attr-defined]


@pytest.mark.settings("controller.quota.window.num", "controller.quota.window.size.seconds")
@pytest.mark.settings("consumer_byte_rate", "controller_mutation_rate", of="client-quota")
@pytest.mark.settings("producer_byte_rate", "request_percentage", of="client-quota")
@pytest.mark.parametrize(
    ("key", "rate"),
    [("producer_byte_rate", 4000), ("consumer_byte_rate", 4000), ("controller_mutation_rate", 4),
     ("request_percentage", 0.01)],
)  # fmt: skip
async def test_a_client_over_its_quota_waits(key: str, rate: float) -> None:
    windows = {"quota.window.num": "2", "quota.window.size.seconds": "1"}
    mutations = {"controller.quota.window.num": "2", "controller.quota.window.size.seconds": "1"}
    async with served_node(**windows, **mutations) as node:
        await node.create("t")
        await node.produce("t", bytes(5000))
        entity = [Entry.EntityData(entity_type="client-id", entity_name="test")]
        ops = [Entry.OpData(key=key, value=rate, remove=False)]
        await node.ask(AlterClientQuotasRequest(entries=[Entry(entity=entity, ops=ops)], validate_only=False))
        for _ in range(3):
            if throttle_ms := (await use(node, key)).throttle_time_ms:
                break
        assert 0 < throttle_ms < 10_000, "the windows are those of the settings"


async def test_a_fetch_over_the_quota_has_no_records() -> None:
    async with served_node() as node:
        await node.create("t")
        await node.produce("t", bytes(50_000))
        entity = [Entry.EntityData(entity_type="client-id", entity_name="test")]
        ops = [Entry.OpData(key="consumer_byte_rate", value=100, remove=False)]
        await node.ask(AlterClientQuotasRequest(entries=[Entry(entity=entity, ops=ops)], validate_only=False))
        response = await use(node, "consumer_byte_rate")
        assert response.throttle_time_ms > 0
        assert len(response.responses[0].partitions[0].records) == 0


async def test_a_limit_for_new_connections_is_no_work_for_requests() -> None:
    async with served_node("rest") as node:
        for kind, key, has_quotas in (("ip", "connection_creation_rate", False), ("user", "producer_byte_rate", True)):
            entity = [Entry.EntityData(entity_type=kind, entity_name=None)]
            ops = [Entry.OpData(key=key, value=1e6, remove=False)]
            await node.ask(AlterClientQuotasRequest(entries=[Entry(entity=entity, ops=ops)], validate_only=False))
            assert (node.node.broker.policies is not None) is has_quotas


@pytest.mark.parametrize(("version", "codes"), [(7, [0, errors.THROTTLING_QUOTA_EXCEEDED]), (5, [0, 0])])
async def test_topics_over_the_quota_are_refused_if_the_client_knows_the_error(version: int, codes: list[int]) -> None:
    async with served_node() as node:
        entity = [Entry.EntityData(entity_type="client-id", entity_name="test")]
        ops = [Entry.OpData(key="controller_mutation_rate", value=0.1, remove=False)]
        await node.ask(AlterClientQuotasRequest(entries=[Entry(entity=entity, ops=ops)], validate_only=False))
        new = CreateTopicsRequest.CreatableTopic
        rows = [new(name=n, num_partitions=5, replication_factor=1, assignments=[], configs=[]) for n in "ab"]
        response = await node.ask(CreateTopicsRequest(topics=rows, timeout_ms=5000), version)
        assert [row.error_code for row in response.topics] == codes
        assert response.throttle_time_ms > 0
