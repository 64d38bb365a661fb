"""What administrators of transactions see of topics that an authorizer protects."""

from __future__ import annotations

import asyncio
from typing import Any

from klamm.kproto import errors
from klamm.kproto.messages.add_partitions_to_txn import AddPartitionsToTxnRequest, AddPartitionsToTxnTopic
from klamm.kproto.messages.describe_transactions import DescribeTransactionsRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.server.network.policies import Policies
from klamm.server.security.permissions import Operation
from tests.server.network.policy_node import Client, Rules, client

__all__ = ["client"]


async def open_transaction(client: Client, *topics: str) -> None:
    """Begin a transaction of the transactional id "t"."""
    await client.ask(FindCoordinatorRequest(key="t", key_type=1), 3)
    producer: Any = None
    async with asyncio.timeout(20):
        while producer is None or producer.error_code != errors.NONE:
            producer = await client.ask(InitProducerIdRequest(transactional_id="t", transaction_timeout_ms=60_000), 4)
            await asyncio.sleep(0.01)
    response = await client.ask(
        AddPartitionsToTxnRequest(
            v3_and_below_transactional_id="t",
            v3_and_below_producer_id=producer.producer_id,
            v3_and_below_producer_epoch=producer.producer_epoch,
            v3_and_below_topics=[AddPartitionsToTxnTopic(name=topic, partitions=[0]) for topic in topics],
        ),
        3,
    )
    rows = [row.partition_error_code for t in response.results_by_topic_v3_and_below for row in t.results_by_partition]
    assert rows == [errors.NONE] * len(topics)


async def test_hidden_topics_are_left_out(client: Client) -> None:
    await open_transaction(client, "open", "secret")

    async def described() -> list[str]:
        (state,) = (await client.ask(DescribeTransactionsRequest(transactional_ids=["t"]), 0)).transaction_states
        assert (state.error_code, state.transaction_state) == (errors.NONE, "Ongoing")
        return [topic.topic for topic in state.topics]

    assert await described() == ["open", "secret"]
    client.node.broker.policies = Policies(authorizer=Rules((Operation.DESCRIBE, "secret")))
    assert await described() == ["open"]
