"""Clients that lose a permission while they are using it."""

from __future__ import annotations

import asyncio
from typing import Any

from klamm.client.sasl_login import SaslLogin
from klamm.kproto import errors
from klamm.kproto.messages.create_acls import CreateAclsRequest
from klamm.kproto.messages.delete_acls import DeleteAclsRequest
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.initialize_share_group_state import InitializeShareGroupStateRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.messages.share_fetch import ShareFetchRequest
from klamm.kproto.records import Record, build_batch
from klamm.kproto.uuids import uuid_text
from klamm.metadata.image.acls import ALL, ALLOW, ANY, LITERAL
from klamm.server.security.permissions import ResourceType
from tests.server.security.protected_node import RULES, topic_for_alice
from tests.server.security.sasl_clients import Client, broker


async def revoke(admin: Client) -> None:
    of_topics = DeleteAclsRequest.DeleteAclsFilter(
        resource_type_filter=ResourceType.TOPIC, resource_name_filter=None, pattern_type_filter=ANY,
        principal_filter=None, host_filter=None, operation=ANY, permission_type=ANY,
    )  # fmt: skip
    (deleted,) = (await admin.ask(DeleteAclsRequest(filters=[of_topics]))).filter_results
    assert len(deleted.matching_acls) == 1


async def test_a_producer() -> None:
    async with broker(**RULES) as node:
        admin, alice = (Client(node, SaslLogin("PLAIN", *who)) for who in (("admin", "secret"), ("alice", "pw")))
        row = ProduceRequest.TopicProduceData
        topic_id = await topic_for_alice(admin)

        async def produce() -> int:
            batch = memoryview(build_batch([Record(0, 0, b"", b"value")]))
            part = row.PartitionProduceData(index=0, records=batch)
            request = ProduceRequest(
                acks=1, timeout_ms=1000, topic_data=[row(topic_id=topic_id, partition_data=[part])]
            )
            response = await alice.ask(request)
            code: int = response.responses[0].partition_responses[0].error_code
            return code

        assert [await produce() for _ in range(3)] == [0, 0, 0]
        await revoke(admin)
        assert await produce() == errors.TOPIC_AUTHORIZATION_FAILED


async def test_a_transactional_id_needs_its_own_permission() -> None:
    async with broker(**RULES, **{"allow.everyone.if.no.acl.found": "true"}) as node:
        admin, alice = (Client(node, SaslLogin("PLAIN", *who)) for who in (("admin", "secret"), ("alice", "pw")))
        row, codes = ProduceRequest.TopicProduceData, []
        topic_id = await topic_for_alice(admin)
        rule = CreateAclsRequest.AclCreation(
            resource_type=ResourceType.TRANSACTIONAL_ID, resource_name="x", resource_pattern_type=LITERAL,
            principal="User:bob", host="*", operation=ALL, permission_type=ALLOW,
        )  # fmt: skip
        assert (await admin.ask(CreateAclsRequest(creations=[rule]))).results[0].error_code == 0
        for transactional_id, is_transactional in [(None, False)] * 2 + [("x", False), ("x", True)]:
            producer = {"producer_id": 1, "producer_epoch": 0, "base_sequence": 0} if is_transactional else {}
            batch = build_batch([Record(0, 0, b"", b"value")], transactional=is_transactional, **producer)
            topics = [row(topic_id=topic_id, partition_data=[row.PartitionProduceData(index=0, records=batch)])]
            request = ProduceRequest(transactional_id=transactional_id, acks=1, timeout_ms=1000, topic_data=topics)
            codes.append((await alice.ask(request)).responses[0].partition_responses[0].error_code)
        assert codes == [0, 0] + [errors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED] * 2


async def test_a_fetch_without_a_session() -> None:
    async with broker(**RULES) as node:
        admin, alice = (Client(node, SaslLogin("PLAIN", *who)) for who in (("admin", "secret"), ("alice", "pw")))
        topic = FetchRequest.FetchTopic
        part = topic.FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1 << 20)
        named = [topic(topic_id=await topic_for_alice(admin), partitions=[part])]

        async def fetch(replica_id: int = -1) -> int:
            state = FetchRequest.ReplicaState(replica_id=replica_id)
            response = await alice.ask(FetchRequest(replica_state=state, max_wait_ms=0, min_bytes=1, topics=named))
            return int(response.error_code or response.responses[0].partitions[0].error_code)

        assert [await fetch() for _ in range(3)] == [0, 0, 0]
        assert await fetch(replica_id=2) == errors.CLUSTER_AUTHORIZATION_FAILED
        await revoke(admin)
        assert await fetch() == errors.TOPIC_AUTHORIZATION_FAILED


async def test_a_fetch_session() -> None:
    async with broker(**RULES) as node:
        admin, alice = (Client(node, SaslLogin("PLAIN", *who)) for who in (("admin", "secret"), ("alice", "pw")))
        topic = FetchRequest.FetchTopic
        part = topic.FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1 << 20)
        named = [topic(topic_id=await topic_for_alice(admin), partitions=[part])]

        async def fetch(session_id: int, epoch: int, topics: list[Any], client: Client = alice) -> Any:
            request = FetchRequest(
                max_wait_ms=0, min_bytes=0, session_id=session_id, session_epoch=epoch, topics=topics,
                forgotten_topics_data=[],
            )  # fmt: skip
            return await client.ask(request)

        first = await fetch(0, 0, named)
        assert first.session_id and first.responses[0].partitions[0].error_code == 0
        of_another = await fetch(first.session_id, 1, [], admin)
        assert of_another.error_code == errors.FETCH_SESSION_ID_NOT_FOUND, "it would read with the rights of alice"
        assert (await fetch(first.session_id, 1, [])).error_code == 0
        await revoke(admin)
        assert (await fetch(first.session_id, 2, [])).error_code == errors.FETCH_SESSION_ID_NOT_FOUND
        again = await fetch(0, 0, named)
        assert again.responses[0].partitions[0].error_code == errors.TOPIC_AUTHORIZATION_FAILED


async def test_a_share_session() -> None:
    async with broker(**RULES) as node:
        admin, alice = (Client(node, SaslLogin("PLAIN", *who)) for who in (("admin", "secret"), ("alice", "pw")))
        topic_id = await topic_for_alice(admin)
        find = FindCoordinatorRequest(key_type=2, coordinator_keys=[f"g:{uuid_text(topic_id)}:0"])
        state = InitializeShareGroupStateRequest.InitializeStateData
        part = state.PartitionData(partition=0, state_epoch=0, start_offset=0)
        begin = InitializeShareGroupStateRequest(group_id="g", topics=[state(topic_id=topic_id, partitions=[part])])
        async with asyncio.timeout(20):
            while (await admin.ask(find)).coordinators[0].error_code:
                await asyncio.sleep(0.05)
            while (await admin.ask(begin)).results[0].partitions[0].error_code:
                await asyncio.sleep(0.05)
        topic = ShareFetchRequest.FetchTopic
        named = [
            topic(topic_id=topic_id, partitions=[topic.FetchPartition(partition_index=0, acknowledgement_batches=[])])
        ]

        async def fetch(epoch: int) -> list[int]:
            request = ShareFetchRequest(
                group_id="g", member_id="m", share_session_epoch=epoch, max_wait_ms=0, min_bytes=0, max_records=10,
                batch_size=10, topics=[] if epoch else named, forgotten_topics_data=[],
            )  # fmt: skip
            response = await alice.ask(request)
            assert response.error_code == 0
            return [row.error_code for found in response.responses for row in found.partitions]

        assert [await fetch(0), await fetch(1)] == [[0], []]
        await revoke(admin)
        assert [await fetch(2), await fetch(3)] == [[errors.TOPIC_AUTHORIZATION_FAILED], []]
