"""What share groups may do with topics that an authorizer protects."""

from __future__ import annotations

import asyncio
from typing import Any

from klamm.kproto import errors
from klamm.kproto.messages.alter_share_group_offsets import AlterShareGroupOffsetsRequest
from klamm.kproto.messages.delete_share_group_offsets import DeleteShareGroupOffsetsRequest
from klamm.kproto.messages.describe_share_group_offsets import DescribeShareGroupOffsetsRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from klamm.server.network.policies import Policies
from klamm.server.security.permissions import Operation
from tests.server.network.policy_node import Client, Rules, client

__all__ = ["client"]

AlteredTopic = AlterShareGroupOffsetsRequest.AlterShareGroupOffsetsRequestTopic
DeletedTopic = DeleteShareGroupOffsetsRequest.DeleteShareGroupOffsetsRequestTopic
DescribedGroup = DescribeShareGroupOffsetsRequest.DescribeShareGroupOffsetsRequestGroup
TOPICS = ("open", "secret")


def refuse(client: Client, *refuses: tuple[Operation, str | None]) -> None:
    client.node.broker.policies = Policies(authorizer=Rules(*refuses))


async def alter(client: Client) -> Any:
    """Set a start offset of both topics, once the coordinator has read its partition."""
    await client.ask(FindCoordinatorRequest(key="g", key_type=0), 3)
    rows = [AlteredTopic.AlterShareGroupOffsetsRequestPartition(partition_index=0, start_offset=5)]
    topics = [AlteredTopic(topic_name=name, partitions=rows) for name in TOPICS]
    async with asyncio.timeout(20):
        while True:
            response = await client.ask(AlterShareGroupOffsetsRequest(group_id="g", topics=topics), 0)
            if response.error_code not in (errors.NOT_COORDINATOR, errors.COORDINATOR_LOAD_IN_PROGRESS):
                return response
            await asyncio.sleep(0.01)


async def described(client: Client, topics: Any = None) -> dict[str, int]:
    """Return the error codes of partition 0 by topic."""
    groups = [DescribedGroup(group_id="g", topics=topics)]
    (group,) = (await client.ask(DescribeShareGroupOffsetsRequest(groups=groups), 1)).groups
    return {topic.topic_name: topic.partitions[0].error_code for topic in group.topics}


async def test_offsets_of_protected_topics(client: Client) -> None:
    refuse(client, (Operation.READ, "secret"))
    codes = {topic.topic_name: topic.partitions[0].error_code for topic in (await alter(client)).responses}
    assert codes == {"open": errors.NONE, "secret": errors.TOPIC_AUTHORIZATION_FAILED}
    refuse(client)
    await alter(client)
    assert await described(client) == {"open": errors.NONE, "secret": errors.NONE}
    refuse(client, (Operation.DESCRIBE, "secret"))
    assert await described(client) == {"open": errors.NONE}
    named = [DescribedGroup.DescribeShareGroupOffsetsRequestTopic(topic_name=name, partitions=[0]) for name in TOPICS]
    assert await described(client, named) == {"open": errors.NONE, "secret": errors.TOPIC_AUTHORIZATION_FAILED}
    refuse(client, (Operation.READ, "secret"))
    topics = [DeletedTopic(topic_name=name) for name in TOPICS]
    response = await client.ask(DeleteShareGroupOffsetsRequest(group_id="g", topics=topics), 0)
    codes = {topic.topic_name: topic.error_code for topic in response.responses}
    assert codes == {"open": errors.NONE, "secret": errors.TOPIC_AUTHORIZATION_FAILED}
    refuse(client)
    assert await described(client) == {"secret": errors.NONE}


async def test_members_need_all_their_topics(client: Client) -> None:
    refuse(client, (Operation.DESCRIBE, "secret"))
    request = ShareGroupHeartbeatRequest(
        group_id="g", member_id="a", member_epoch=0, subscribed_topic_names=list(TOPICS)
    )
    assert (await client.ask(request, 1)).error_code == errors.TOPIC_AUTHORIZATION_FAILED
