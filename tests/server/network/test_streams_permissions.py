"""What streams groups may do with topics that an authorizer protects. The texts are those of Kafka 4.4.0."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from klamm.kproto import errors
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.streams_group_describe import StreamsGroupDescribeRequest
from klamm.kproto.messages.streams_group_heartbeat import StreamsGroupHeartbeatRequest
from klamm.server.network.policies import Policies
from klamm.server.security.permissions import Operation
from tests.coordinators.streams.streams_harness import Topology, changelog, part, topology
from tests.server.network.policy_node import Client, Rules, client

__all__ = ["client"]
MISSING_INTERNAL = 3


async def join(client: Client, of: Topology) -> Any:
    """Return the response to a new member, once the coordinator has loaded its partition."""
    await client.ask(FindCoordinatorRequest(key="g", key_type=0), 3)
    request = StreamsGroupHeartbeatRequest(
        group_id="g", member_id="a", member_epoch=0, endpoint_information_epoch=-1, rebalance_timeout_ms=1000,
        process_id="p", client_tags=[], topology=of, active_tasks=[], standby_tasks=[], warmup_tasks=[],
    )  # fmt: skip
    async with asyncio.timeout(20):
        while True:
            response = await client.ask(request, 0)
            if response.error_code not in (errors.NOT_COORDINATOR, errors.COORDINATOR_LOAD_IN_PROGRESS):
                return response
            await asyncio.sleep(0.01)


def refuse(client: Client, *refuses: tuple[Operation, str | None]) -> None:
    client.node.broker.policies = Policies(authorizer=Rules(*refuses))


def missing(response: Any) -> list[str]:
    return [row.status_detail for row in response.status or () if row.status_code == MISSING_INTERNAL]


@pytest.mark.parametrize(
    "of",
    [
        topology(part("0", "open", "secret")),
        topology(part("0", "open", repartition_sink_topics=["secret"])),
        topology(part("0", repartition_source_topics=[changelog("secret", 1)])),
        topology(part("0", "open", state_changelog_topics=[changelog("secret")])),
    ],
)
async def test_every_topic_of_the_topology_must_be_visible(client: Client, of: Topology) -> None:
    assert (await join(client, of)).error_code == errors.NONE
    refuse(client, (Operation.DESCRIBE, "secret"))
    assert (await join(client, of)).error_code == errors.TOPIC_AUTHORIZATION_FAILED
    (group,) = (await client.ask(StreamsGroupDescribeRequest(group_ids=["g"]), 0)).groups
    assert (group.error_code, group.topology, group.members) == (errors.TOPIC_AUTHORIZATION_FAILED, None, [])
    assert group.error_message == "The described group uses topics that the client is not authorized to describe."


async def test_internal_topics_need_the_permission_to_create_them(client: Client) -> None:
    of = topology(part("0", "open", state_changelog_topics=[changelog(name) for name in ("c", "a", "b")]))
    refuse(client, (Operation.CREATE, "kafka-cluster"), (Operation.CREATE, "a"), (Operation.CREATE, "b"))
    for _ in range(2):  # not even the allowed one is created
        (detail,) = missing(await join(client, of))
        head, _, reason = detail.partition("; ")
        names = head.removeprefix("Internal topics are missing: ").split(", ")
        assert sorted(names) == ["a", "b", "c"]
        assert reason == f"Unauthorized to CREATE on topics {', '.join(name for name in names if name != 'c')}."
    refuse(client, (Operation.CREATE, "a"), (Operation.CREATE, "b"))  # the permission on the cluster suffices
    async with asyncio.timeout(20):
        while missing(await join(client, of)):
            await asyncio.sleep(0.01)


async def test_the_reason_of_a_failed_creation_is_in_the_status(
    client: Client, caplog: pytest.LogCaptureFixture
) -> None:
    of = topology(part("0", "open", state_changelog_topics=[changelog("bad", cleanup_policy="nonsense")]))
    assert missing(await join(client, of)) == ["Internal topics are missing: bad"]
    async with asyncio.timeout(20):
        while (details := missing(await join(client, of))) == ["Internal topics are missing: bad"]:
            await asyncio.sleep(0.01)
    await join(client, of)
    reason = "Invalid value nonsense for configuration cleanup.policy: String must be one of: compact, delete"
    assert details == [f"Internal topics are missing: bad; Creation failed: bad ({reason})."]
    assert [row.getMessage() for row in caplog.records].count(
        f"cannot create topic bad of a streams application: {reason}"
    ) == 1
