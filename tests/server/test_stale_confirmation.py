"""The coordinator's confirmation of a partition does not outlive its transaction."""

import asyncio

import pytest

from compat.harness.waiting import eventually
from klamm.kproto import errors
from klamm.kproto.messages.end_txn import EndTxnRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.records import Record, build_batch
from tests.served_node import served_node


@pytest.mark.parametrize("is_local", [True, False], ids=["local coordinator", "remote coordinator"])
@pytest.mark.parametrize("topics", ["t", "tu"], ids=["small request", "general request"])
async def test_a_transaction_after_a_refused_batch_with_the_same_epoch(is_local, topics):
    """Produce v12 adds its partitions itself, and EndTxn v3 keeps the epoch."""
    async with served_node("metrics", **{"message.max.bytes": "1000"}) as node, asyncio.timeout(30):
        for name in topics:
            await node.create(name)
        await node.ask(FindCoordinatorRequest(key="x", key_type=1), 3)
        while (
            me := await node.ask(InitProducerIdRequest(transactional_id="x", transaction_timeout_ms=60_000), 4)
        ).error_code:
            await asyncio.sleep(0.01)
        producer, broker = {"producer_id": me.producer_id, "producer_epoch": me.producer_epoch}, node.node.broker
        if not is_local:
            broker.verification.confirms_here = lambda *_: False

        async def transaction(size, committed):
            batch = build_batch([Record(0, 0, None, bytes(size))], **producer, base_sequence=0, transactional=True)
            row = ProduceRequest.TopicProduceData
            data = [
                row(name=name, partition_data=[row.PartitionProduceData(index=0, records=batch)]) for name in topics
            ]
            produced = await node.ask(
                ProduceRequest(transactional_id="x", acks=-1, timeout_ms=9000, topic_data=data), 12
            )
            ended = await node.ask(EndTxnRequest(transactional_id="x", **producer, committed=committed), 3)
            await eventually(lambda: broker.transactions.runtime.shard("x").ending("x") is None)
            return produced.responses[0].partition_responses[0].error_code, ended.error_code

        assert await transaction(2000, committed=False) == (errors.MESSAGE_TOO_LARGE, errors.NONE)
        assert await transaction(10, committed=True) == (errors.NONE, errors.NONE)
        log = broker.replicas.get("t", 0).log
        assert log.last_stable_offset == log.log_end_offset == 3
