"""A control's timeout can cancel the start of a node just as the node becomes ready."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from klamm.control.call import ControlledCluster, admit_clients


def test_a_broker_that_is_ready_at_the_cancellation_admits_its_clients():
    node = AsyncMock(serving=SimpleNamespace(node_id=1, is_broker=True), is_ready=False)

    async def start():
        node.is_ready = True
        raise asyncio.CancelledError

    async def restart():
        await cluster.end_node(node, is_clean=False)
        await cluster.start_node(node)

    node.start = start
    cluster = ControlledCluster([node], clock=None)
    cluster.holds_restarted = True
    with pytest.raises(asyncio.CancelledError):
        asyncio.run(restart())
    node.call.assert_awaited_once_with(admit_clients, ())
    assert not cluster.down
