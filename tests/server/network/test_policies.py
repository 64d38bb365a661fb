"""Authorization, quotas and faults: a whole node whose policies the tests set."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import Any, NamedTuple

import pytest

from klamm.kproto import apis, errors
from klamm.kproto.apis import APIS
from klamm.kproto.messages.api_versions import ApiVersionsRequest
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.describe_cluster import DescribeClusterRequest
from klamm.kproto.messages.describe_groups import DescribeGroupsRequest
from klamm.kproto.messages.describe_topic_partitions import DescribeTopicPartitionsRequest
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.heartbeat import HeartbeatRequest
from klamm.kproto.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.list_groups import ListGroupsRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.messages.offset_commit import OffsetCommitRequest
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.records import Record, build_batch
from klamm.kproto.request import RequestContext
from klamm.kproto.schema import Message
from klamm.server.network.api_table import ROWS, served_apis
from klamm.server.network.policies import Policies
from klamm.server.network.routes import find_route
from klamm.server.quotas.throttle import Quota, Usage
from klamm.server.security.permissions import Operation
from tests.server.handlers.acl_examples import FILTER, RULE
from tests.server.network.policy_node import TOPICS, Client, Rules
from tests.server.network.policy_node import client as client
from tests.server.network.sample_messages import codes, sample

DENIED = {
    errors.TOPIC_AUTHORIZATION_FAILED, errors.GROUP_AUTHORIZATION_FAILED, errors.CLUSTER_AUTHORIZATION_FAILED,
    errors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
}  # fmt: skip


def produce(*topics: str, acks: int = 1) -> ProduceRequest:
    row = ProduceRequest.TopicProduceData
    batch = memoryview(build_batch([Record(0, 0, b"", b"value")]))
    return ProduceRequest(
        acks=acks,
        timeout_ms=1000,
        topic_data=[row(name=t, partition_data=[row.PartitionProduceData(index=0, records=batch)]) for t in topics],
    )


def log_ends(client: Client) -> dict[str, int]:
    return {p.topic: p.log.log_end_offset for p in client.node.broker.replicas if p.topic in TOPICS}


def results(response: Any) -> dict[str, int]:
    return {row.name: row.partition_responses[0].error_code for row in response.responses}


class TestAuthorization:
    @pytest.fixture(autouse=True)
    def _client(self, client: Client) -> None:
        self.client = client

    def refuse(self, *refuses: tuple[Operation, str | None]) -> Rules:
        rules = Rules(*refuses)
        self.client.node.broker.policies = Policies(authorizer=rules)
        return rules

    async def test_nothing_is_appended_without_permission(self) -> None:
        self.refuse((Operation.WRITE, "secret"))
        for version in (8, 9, 12):  # from 9 on small requests take the fast path
            assert results(await self.client.ask(produce("secret"), version)) == {"secret": 29}
        assert results(await self.client.ask(produce("open"), 9)) == {"open": 0}
        assert results(await self.client.ask(produce("open", "secret"), 9)) == {"open": 0, "secret": 29}
        assert log_ends(self.client) == {"open": 2, "secret": 0}

    async def test_small_requests_by_topic_id_are_checked_each_time(self) -> None:
        self.refuse((Operation.WRITE, "secret"))
        ids = {name: topic.topic_id for name, topic in self.client.node.broker.metadata.image.topics.by_name.items()}
        for name, code in 2 * [("open", 0), ("secret", 29), ("unknown", errors.UNKNOWN_TOPIC_ID)]:
            request = produce("")
            request.topic_data[0].topic_id = ids.get(name, b"?" * 16)
            assert results(await self.client.ask(request, 13)) == {"": code}
        assert log_ends(self.client) == {"open": 2, "secret": 0}

    @pytest.mark.parametrize(
        ("key", "needed"),
        [
            (apis.DELETE_RECORDS, Operation.DELETE), (apis.DELETE_GROUPS, Operation.DELETE),
            (apis.CREATE_PARTITIONS, Operation.ALTER), (apis.CREATE_ACLS, Operation.ALTER),
            (apis.DELETE_ACLS, Operation.ALTER), (apis.ALTER_USER_SCRAM_CREDENTIALS, Operation.ALTER),
            (apis.ALTER_PARTITION_REASSIGNMENTS, Operation.ALTER), (apis.ELECT_LEADERS, Operation.ALTER),
            (apis.UPDATE_FEATURES, Operation.ALTER), (apis.UNREGISTER_BROKER, Operation.ALTER),
            (apis.ALTER_REPLICA_LOG_DIRS, Operation.ALTER), (apis.ALTER_CLIENT_QUOTAS, Operation.ALTER_CONFIGS),
            (apis.ALTER_CONFIGS, Operation.ALTER_CONFIGS), (apis.INCREMENTAL_ALTER_CONFIGS, Operation.ALTER_CONFIGS),
        ],
    )  # fmt: skip
    async def test_a_change_needs_its_own_operation(self, key: int, needed: Operation) -> None:
        """No other operation suffices, and no other is needed."""
        version = APIS[key].high
        request = sample(find_route(key, apis.BROKER).request, version)
        if key == apis.CREATE_ACLS:
            request.creations = [request.AclCreation(**RULE)]
        elif key == apis.DELETE_ACLS:
            request.filters = [request.DeleteAclsFilter(**FILTER)]
        for refused, is_denied in (({needed}, True), (set(Operation) - {needed}, False)):
            self.refuse(*((operation, None) for operation in refused))
            assert bool(set(codes(await self.client.ask(request, version))) & DENIED) is is_denied

    async def test_a_cursor_names_no_topic_if_all_requested_ones_are_refused(self) -> None:
        self.refuse((Operation.DESCRIBE, None))
        topics = [DescribeTopicPartitionsRequest.TopicRequest(name="secret")]
        response = await self.client.ask(DescribeTopicPartitionsRequest(topics=topics, response_partition_limit=1), 0)
        assert ([(row.name, row.error_code) for row in response.topics], response.next_cursor) == (
            [("secret", 29)],
            None,
        )

    async def test_fields_of_other_versions_are_not_checked(self) -> None:
        """Such fields have their default value, an empty name."""
        self.refuse((Operation.DESCRIBE, ""))
        response = await self.client.ask(FindCoordinatorRequest(coordinator_keys=["g"]), 4)
        assert not set(codes(response)) & DENIED

    async def test_the_creator_of_a_topic_sees_its_settings_only_with_permission(self) -> None:
        self.refuse((Operation.DESCRIBE_CONFIGS, "a"))
        rows = [CreateTopicsRequest.CreatableTopic(name=name, num_partitions=1, replication_factor=1) for name in "ab"]
        response = await self.client.ask(CreateTopicsRequest(topics=rows, timeout_ms=1000), 7)
        shown = {row.name: (row.topic_config_error_code, bool(row.configs)) for row in response.topics}
        assert shown == {"a": (29, False), "b": (0, True)}

    async def test_refused_acks_0_closes_the_connection(self) -> None:
        self.refuse((Operation.WRITE, "secret"))
        await self.client.send(produce("secret", acks=0), 9)
        with pytest.raises(asyncio.IncompleteReadError):
            await self.client.receive(apis.PRODUCE, 9)

    async def test_a_refused_topic_is_in_no_fetch_session(self) -> None:
        await self.client.ask(produce("open", "secret"), 9)
        row = FetchRequest.FetchTopic

        def fetch(*topics: str, session: tuple[int, int] = (0, 0)) -> FetchRequest:
            partitions = [row.FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1000)]
            rows = [row(topic=topic, partitions=partitions) for topic in topics]
            return FetchRequest(
                replica_id=-1, max_wait_ms=0, min_bytes=1, session_id=session[0], session_epoch=session[1], topics=rows
            )

        self.refuse((Operation.READ, "secret"))
        response = await self.client.ask(fetch("open", "secret"), 12)
        (opened,), (refused,) = (topic.partitions for topic in response.responses)
        assert (opened.error_code, refused.error_code, refused.partition_index) == (0, 29, 0)
        assert len(opened.records) > 0 and refused.records == b""
        assert response.session_id == 0
        session_id = (await self.client.ask(fetch("open"), 12)).session_id
        assert session_id
        response = await self.client.ask(fetch("secret", session=(session_id, 1)), 12)
        assert response.error_code == errors.FETCH_SESSION_ID_NOT_FOUND

    @pytest.mark.parametrize("version", [0, 1, 9, 12])
    async def test_metadata_has_only_topics_that_the_client_may_describe(self, version: int) -> None:
        everything = MetadataRequest(topics=None if version else [])

        async def listed(request: MetadataRequest) -> dict[str, int]:
            return {row.name: row.error_code for row in (await self.client.ask(request, version)).topics}

        assert await listed(everything) == {"open": 0, "secret": 0}
        self.refuse((Operation.DESCRIBE, "secret"))
        assert await listed(everything) == {"open": 0}
        named = MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name=name) for name in TOPICS])
        assert await listed(named) == {"open": 0, "secret": 29}
        self.refuse((Operation.DESCRIBE, None))
        assert await listed(everything) == {}
        assert await listed(named) == {"open": 29, "secret": 29}
        named.topics.pop()
        assert await listed(named) == {"open": 29}, "an empty rest of the request does not mean all topics"

    async def test_topics_are_created_only_with_permission(self) -> None:
        self.refuse((Operation.CREATE, "new"), (Operation.CREATE, "kafka-cluster"))
        topics = [MetadataRequest.MetadataRequestTopic(name=name) for name in ("open", "new", "other")]
        response = await self.client.ask(MetadataRequest(topics=topics), 9)
        assert {row.name: row.error_code for row in response.topics} == {"open": 0, "new": 29, "other": 0}
        self.refuse((Operation.CREATE, None))
        response = await self.client.ask(MetadataRequest(topics=topics[:1]), 9)
        assert [row.error_code for row in response.topics] == [0], "it exists already"
        row = CreateTopicsRequest.CreatableTopic
        rows = [row(name=name, num_partitions=1, replication_factor=1, assignments=[], configs=[]) for name in "ab"]
        rules = self.refuse((Operation.CREATE, "a"), (Operation.CREATE, "kafka-cluster"))
        response = await self.client.ask(CreateTopicsRequest(topics=rows, timeout_ms=1000), 7)
        assert {row.name: row.error_code for row in response.topics} == {"a": 29, "b": 0}
        assert rules.principals == {"User:ANONYMOUS"}
        self.refuse((Operation.CREATE, "a"))  # the permission on the cluster suffices
        response = await self.client.ask(CreateTopicsRequest(topics=rows[:1], timeout_ms=1000), 7)
        assert [row.error_code for row in response.topics] == [0]

    async def test_groups_and_their_topics(self) -> None:
        await self.client.ask(FindCoordinatorRequest(key="g", key_type=0), 3)
        topic = OffsetCommitRequest.OffsetCommitRequestTopic
        partition = topic.OffsetCommitRequestPartition(partition_index=0, committed_offset=3, committed_metadata="")
        commit = OffsetCommitRequest(
            group_id="g",
            generation_id_or_member_epoch=-1,
            member_id="",
            topics=[topic(name=name, partitions=[partition]) for name in TOPICS],
        )
        group = OffsetFetchRequest.OffsetFetchRequestGroup
        asked = [group.OffsetFetchRequestTopics(name=name, partition_indexes=[0]) for name in TOPICS]

        async def offsets(version: int, topics: Any, *groups: str) -> dict[str, tuple[int, dict[str, tuple[int, int]]]]:
            request = OffsetFetchRequest(groups=[group(group_id=g, topics=topics) for g in groups])
            return {
                row.group_id: (
                    row.error_code,
                    {t.name: (t.partitions[0].committed_offset, t.partitions[0].error_code) for t in row.topics},
                )
                for row in (await self.client.ask(request, version)).groups
            }

        async with asyncio.timeout(20):
            while set(codes(await self.client.ask(commit, 8))) != {0}:
                await asyncio.sleep(0.01)
        self.refuse((Operation.READ, "secret"), (Operation.DESCRIBE, "secret"), (Operation.DESCRIBE, "h"))
        response = await self.client.ask(commit, 8)
        assert {row.name: row.partitions[0].error_code for row in response.topics} == {"open": 0, "secret": 29}
        assert await offsets(8, asked, "g", "h") == {"g": (0, {"open": (3, 0), "secret": (-1, 29)}), "h": (30, {})}
        assert await offsets(8, None, "g") == {"g": (0, {"open": (3, 0)})}
        assert [row.group_id for row in (await self.client.ask(ListGroupsRequest(), 4)).groups] == ["g"]
        self.refuse((Operation.DESCRIBE, "g"), (Operation.DESCRIBE, "kafka-cluster"), (Operation.READ, "g"))
        assert (await self.client.ask(ListGroupsRequest(), 4)).groups == []
        assert (await self.client.ask(HeartbeatRequest(group_id="g"), 4)).error_code == 30
        assert set(codes(await self.client.ask(commit, 8))) == {30}

    async def test_elements_of_long_requests_are_checked_one_by_one(self) -> None:
        names = [f"g{number}" for number in range(300)]
        self.refuse(*((Operation.DESCRIBE, name) for name in names[::3]))
        response = await self.client.ask(DescribeGroupsRequest(groups=names), 6)
        assert {row.group_id for row in response.groups if row.error_code == 30} == set(names[::3])
        assert sorted(row.group_id for row in response.groups) == sorted(names)

    async def test_settings_are_protected_by_what_they_belong_to(self) -> None:
        resource = IncrementalAlterConfigsRequest.AlterConfigsResource
        change = resource.AlterableConfig(name="retention.ms", config_operation=0, value="5000")
        settings = [("open", 2), ("secret", 2), ("", 4)]
        request = IncrementalAlterConfigsRequest(
            validate_only=True,
            resources=[resource(resource_type=kind, resource_name=name, configs=[change]) for name, kind in settings],
        )
        self.refuse((Operation.ALTER_CONFIGS, "secret"), (Operation.ALTER_CONFIGS, "kafka-cluster"))
        response = await self.client.ask(request, 1)
        assert {row.resource_name: row.error_code for row in response.responses} == {"open": 0, "secret": 29, "": 31}

    async def test_only_allowed_operations_are_shown(self) -> None:
        """The operations are a bit mask, and the cached encoding of a topic has all bits set."""
        metadata = MetadataRequest(
            topics=None, include_topic_authorized_operations=True, include_cluster_authorized_operations=True
        )
        everything = await self.client.ask(metadata, 9)
        self.refuse((Operation.WRITE, "secret"), (Operation.ALTER, "kafka-cluster"))
        response = await self.client.ask(metadata, 9)
        before = {row.name: row.topic_authorized_operations for row in everything.topics}
        assert {row.name: row.topic_authorized_operations for row in response.topics} == {
            "open": before["open"], "secret": before["secret"] - (1 << Operation.WRITE)
        }  # fmt: skip
        operations = everything.cluster_authorized_operations - (1 << Operation.ALTER)
        assert response.cluster_authorized_operations == operations
        assert (await self.client.ask(MetadataRequest(topics=None), 9)).cluster_authorized_operations == -(2**31)
        metadata.topics = [MetadataRequest.MetadataRequestTopic(name="secret")]
        metadata.include_cluster_authorized_operations = False
        (secret,) = (await self.client.ask(metadata, 9)).topics
        assert secret.topic_authorized_operations == before["secret"] - (1 << Operation.WRITE)
        self.refuse((Operation.DESCRIBE, "kafka-cluster"))
        cluster = DescribeClusterRequest(include_cluster_authorized_operations=True)
        assert (await self.client.ask(cluster, 1)).cluster_authorized_operations == 0

    async def test_write_access_to_any_topic_suffices_for_a_producer_id(self) -> None:
        request = InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=1, producer_id=-1)
        self.refuse((Operation.IDEMPOTENT_WRITE, None))
        assert (await self.client.ask(request, 3)).error_code == 0
        self.refuse((Operation.IDEMPOTENT_WRITE, None), (Operation.WRITE, "kafka-cluster"))
        assert (await self.client.ask(request, 3)).error_code == 0
        self.refuse((Operation.IDEMPOTENT_WRITE, None), (Operation.WRITE, None))
        assert (await self.client.ask(request, 3)).error_code == errors.CLUSTER_AUTHORIZATION_FAILED

    async def test_every_api_is_protected(self) -> None:
        """This checks every version, with one element in each array."""
        listing = {apis.LIST_GROUPS, apis.LIST_TRANSACTIONS}
        self.refuse(*((operation, None) for operation in Operation))
        for api in served_apis(apis.BROKER):
            route = find_route(api.key, apis.BROKER)
            assert route is not None
            for version in range(api.low, api.high + 1):
                request: Any = sample(route.request, version)
                if api.key == apis.PRODUCE:
                    request.acks = 1
                if (api.key, version) == (apis.DELETE_TOPICS, 6):
                    request.topics[0].name = "t"
                if api.key in (apis.SHARE_FETCH, apis.SHARE_ACKNOWLEDGE):
                    request.group_id = "g"
                response = await self.client.ask(request, version)
                is_refused = bool(set(codes(response)) & DENIED)
                has_code = (api.key, version) not in {(apis.DESCRIBE_LOG_DIRS, 1), (apis.DESCRIBE_LOG_DIRS, 2)}
                is_protected = bool(ROWS[api.key].access) and api.key not in listing and has_code
                assert is_refused is is_protected, (api.name, version)


class Throttled(NamedTuple):
    quota: Quota
    request_bytes: int
    response: type[Any]


class Limits:
    """Quotas that throttle every client for `wait_ms`."""

    def __init__(self, wait_ms: int) -> None:
        self.wait_ms = wait_ms
        self.seen: list[Throttled] = []
        self.times_ms: list[float] = []

    def limits(self, context):
        return True

    def throttle_ms(self, quota: Quota, context: RequestContext, usage: Usage) -> int:
        self.seen.append(Throttled(quota, usage.request_bytes, type(usage.response)))
        self.times_ms.append(usage.time_ms)
        return self.wait_ms


def requests() -> Iterator[tuple[Message, int, Quota]]:
    yield produce("open"), 9, Quota.PRODUCE  # the response is encoded already
    yield produce("open", "secret"), 9, Quota.PRODUCE
    yield ApiVersionsRequest(client_software_name="a", client_software_version="1"), 3, Quota.REQUEST
    yield FetchRequest(replica_id=-1, max_wait_ms=1, min_bytes=1), 12, Quota.FETCH
    yield CreateTopicsRequest(topics=[], timeout_ms=1), 7, Quota.CONTROLLER_MUTATION


@pytest.mark.parametrize(("request_", "version", "quota"), list(requests()))
async def test_clients_over_their_quota_are_throttled(
    client: Client, request_: Message, version: int, quota: Quota
) -> None:
    limits = Limits(100)
    client.node.broker.policies = Policies(quotas=limits)
    start = asyncio.get_running_loop().time()
    response = await client.ask(request_, version)
    assert response.throttle_time_ms == 100
    assert limits.seen[0].quota is quota
    assert [seen.quota for seen in limits.seen[1:]] == [Quota.REQUEST] * (quota is Quota.CONTROLLER_MUTATION)
    assert limits.seen[0].request_bytes > len(request_.encode(version))
    assert limits.times_ms[0] > 0
    limits.wait_ms = 0
    assert (await client.ask(request_, version)).throttle_time_ms == 0
    assert asyncio.get_running_loop().time() - start > 0.09
