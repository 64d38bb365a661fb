"""A Produce request that adds its partitions to a transaction also writes a record to `__transaction_state`."""

import asyncio
from contextlib import nullcontext

from klamm.client.wire_client import WireClient
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.produce import ProduceRequest, ProduceResponse
from tests.server.read_events import Peer, plain_node
from tests.server.transaction_requests import TransactionScenarios


class WatchedTransactions(TransactionScenarios):
    """Sends each Produce request over a socket, which native code serves without returning to Python."""

    woken = 0

    async def _counted(self, peer, request, version):
        assert isinstance(request, ProduceRequest)
        partition = self._served.node.broker.replicas.get("__transaction_state", 0)
        row = FetchRequest.FetchTopic.FetchPartition(
            partition=0, fetch_offset=partition.log.log_end_offset, partition_max_bytes=1000
        )
        topics = [FetchRequest.FetchTopic(topic="__transaction_state", partitions=[row])]
        watcher = Peer(self._served)
        watcher.send(watcher.frame(FetchRequest(max_wait_ms=600_000, min_bytes=1, max_bytes=1000, topics=topics), 11))
        assert not watcher.has_response
        response = await asyncio.to_thread(self.client.ask, request, version, ProduceResponse)
        assert (await asyncio.wait_for(watcher.response(), 10)).responses[0].partitions[0].records
        self.woken += 1
        return response


async def test_that_record_wakes_a_waiting_fetch():
    async with plain_node(None, **{"transaction.state.log.num.partitions": "1"}) as served:
        scenarios = WatchedTransactions(served, nullcontext(), 4)
        with WireClient(served.node.bootstrap_servers) as scenarios.client:
            await scenarios.version_2(1)
    assert scenarios.woken == 4
