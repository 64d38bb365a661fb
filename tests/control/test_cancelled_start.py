"""A control's timeout leaves no node half started, even if the node becomes ready at that moment."""

import asyncio
from types import SimpleNamespace

import pytest

from klamm.control.call import ControlledCluster
from klamm.control.disruptions.nodes import NodeStarts
from klamm.runtime.clock import StoppedClock


class LateNode:
    """A node that becomes ready at the timeout. Killing it takes more loop iterations the higher its id is."""

    def __init__(self, node_id):
        self.serving, self.is_ready = SimpleNamespace(node_id=node_id), False
        self.launched = asyncio.Event()

    async def start(self):
        self.launched.set()
        try:
            await asyncio.Future()
        finally:
            self.is_ready = True

    async def kill(self):
        for _ in range(10 * self.serving.node_id):
            await asyncio.sleep(0)
        self.is_ready = False


def test_cancelled_starts_kill_all_their_nodes():
    async def scenario():
        nodes = [LateNode(1), LateNode(2)]
        cluster, starts = ControlledCluster(nodes, StoppedClock()), NodeStarts()
        for node in nodes:
            starts.begin(cluster, node)
            await node.launched.wait()
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0):
                await starts.finish(nodes)
        return [node.is_ready for node in nodes]

    assert asyncio.run(scenario()) == [False, False]
