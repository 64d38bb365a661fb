"""During a controlled shutdown, a broker keeps coordinating its groups until their partitions have a new leader."""

from __future__ import annotations

import asyncio

import pytest

from klamm.kproto import errors
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from klamm.kproto.messages.heartbeat import HeartbeatRequest
from klamm.launch.spec import ClusterSpec
from klamm.server.broker_lifecycle import BrokerLifecycle
from klamm.testing.wire import WireClient
from tests.coordinators.group_harness import result
from tests.served_node import started_node


async def test_groups_are_served_during_the_controlled_shutdown(monkeypatch: pytest.MonkeyPatch) -> None:
    codes = []

    def ask() -> None:
        request = HeartbeatRequest(group_id="g", generation_id=1, member_id="m")
        codes.append(result(node.broker.groups.heartbeat(request)).error_code)

    async def controlled_shutdown(lifecycle: BrokerLifecycle) -> None:
        ask()

    def find() -> FindCoordinatorResponse:
        with WireClient(node.bootstrap_servers) as client:
            return client.ask(FindCoordinatorRequest(key="g"), 3, FindCoordinatorResponse)

    monkeypatch.setattr(BrokerLifecycle, "controlled_shutdown", controlled_shutdown)
    async with started_node(ClusterSpec()) as started:
        node = started.node
        assert (await asyncio.to_thread(find)).error_code == errors.NONE
    ask()
    assert codes == [errors.UNKNOWN_MEMBER_ID, errors.COORDINATOR_NOT_AVAILABLE]
