"""Only the items that a rule matches get its error, and the server applies the others: in a broker and in the proxy."""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Iterator

import pytest

from compat.harness.waiting import wait_until
from klamm.faults.injected_errors import injected_response
from klamm.faults.items import items_of
from klamm.faults.rules import parse_rule
from klamm.kproto import apis, errors
from klamm.kproto.catalog import message_class
from klamm.kproto.message_summary import TopicNames, errors_in
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest
from klamm.kproto.messages.share_fetch import ShareFetchRequest
from klamm.kproto.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from klamm.kproto.records import Record, build_batch
from klamm.kproto.uuids import uuid_text
from klamm.server.network.api_table import served_apis
from klamm.server.network.routes import find_route
from klamm.testing import Cluster
from klamm.testing.wire import WireClient
from tests.control import members
from tests.proxy.conftest import Running
from tests.proxy.item_requests import ask, produce

INJECTED, SERVED = errors.UNSUPPORTED_FOR_MESSAGE_FORMAT, errors.SECURITY_DISABLED
ERROR = f"do=error,error={INJECTED}"
SMALL = {"offsets.topic.num.partitions": 1, "share.coordinator.state.topic.num.partitions": 1}


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(topics=["a:2", "b"], config=SMALL) as running:
        yield running


@pytest.fixture(params=["broker", "proxy"])
def connect(request, cluster):
    """Return a function that connects a client whose requests are subject to the given rules."""
    with contextlib.ExitStack() as stack:

        def connect(*rules, node=1, cluster=cluster):
            address = cluster.nodes[node].bootstrap_servers
            if request.param == "proxy":
                proxy = Running(address, list(map(parse_rule, rules)), form="none")
                stack.callback(proxy.stop)
                address = proxy.address
            else:
                for rule in rules:
                    cluster.fault(**{"times": 0, **dict(part.split("=") for part in rule.split(","))})
            return stack.enter_context(WireClient(address))

        yield connect


def test_the_batches_behind_a_producers_refused_first_one_are_refused_too(connect, cluster):
    client = connect("api=Produce,do=error,error=NOT_ENOUGH_REPLICAS,times=1", "api=Produce,do=delay,ms=1")

    def send(*rows):
        request = produce(*(("a", index) for index, _ in rows), acks=-1)
        for data, (_, number) in zip(request.topic_data[0].partition_data, rows, strict=True):
            record = Record(0, 1 << 40, None, b"%d" % number)
            data.records = build_batch([record], producer_id=7, producer_epoch=0, base_sequence=number)
        return [each.error_code for each in ask(client, request, 9).responses[0].partition_responses]

    refused = errors.NOT_ENOUGH_REPLICAS
    assert [send((0, 0)), send((0, 1), (1, 0)), send((0, 0)), send((0, 1))] == [[refused], [refused, 0], [0], [0]]
    assert [each.value for each in cluster.records("a", 0)] == [b"0", b"1"]


# -- all APIs --

WITH_ITEMS = {
    "partition": """Produce Fetch ListOffsets OffsetCommit OffsetFetch DeleteRecords OffsetForLeaderEpoch
        AddPartitionsToTxn WriteTxnMarkers TxnOffsetCommit AlterReplicaLogDirs ElectLeaders AlterPartitionReassignments
        OffsetDelete DescribeQuorum DescribeProducers ShareFetch ShareAcknowledge InitializeShareGroupState
        ReadShareGroupState WriteShareGroupState DeleteShareGroupState ReadShareGroupStateSummary
        DescribeShareGroupOffsets AlterShareGroupOffsets""",
    "topic": """Metadata CreateTopics DeleteTopics DescribeConfigs AlterConfigs CreatePartitions IncrementalAlterConfigs
        DescribeTopicPartitions DeleteShareGroupOffsets""",
    "group": """FindCoordinator DescribeGroups DeleteGroups ConsumerGroupDescribe ShareGroupDescribe
        StreamsGroupDescribe""",
    "transactional_id": "DescribeTransactions",
}
WITHOUT_ITEM_ERRORS = {"DescribeLogDirs", "ListPartitionReassignments", "ConsumerGroupHeartbeat"}
IDS = [bytes(15) + bytes([number]) for number in (1, 2)]
NAMES = list(map(uuid_text, IDS))
"""Each topic's name is the string form of its id."""


def doubled(cls, version, index=0):
    """Build a request with two elements in each array."""
    values = {}
    for field in cls.__schema__.fields:
        plain = {"string": NAMES, "uuid": IDS, "int32": [0, 1], "int64": [0, 1]}.get(field.type)
        if not field.exists_in(version) or field.name in ("forgotten_topics_data", "replica_id"):
            continue
        if field.array:
            values[field.name] = [doubled(field.struct, version, n) for n in (0, 1)] if field.struct else plain or []
        elif field.name in ("resource_type", "acks"):
            values[field.name] = 2
        elif plain:
            values[field.name] = plain[index]
    return cls(**values)


def test_all_apis(connect, monkeypatch):
    """Each API's handler is replaced by one that returns a marker error for all items."""
    kinds = {name: kind for kind, names in WITH_ITEMS.items() for name in names.split()}
    matches = {
        kind: f"topic={NAMES[0]},partition=1" if kind == "partition" else f"{kind}={NAMES[0]}" for kind in WITH_ITEMS
    }
    client = connect(*(f"api={'|'.join(WITH_ITEMS[kind].split())},{match},{ERROR}" for kind, match in matches.items()))
    names, handled = TopicNames(), []

    def handle(broker, context, request):
        handled.append(items_of(request, names))
        return injected_response(request, apis.APIS[context.api_key], context.api_version, SERVED, at="topics")

    for api in served_apis(apis.BROKER):
        cls = message_class(f"{api.name}Request")
        if api.name not in kinds:
            assert len(items_of(doubled(cls, api.high), names)) == 1 or api.name in WITHOUT_ITEM_ERRORS, api.name
            continue
        monkeypatch.setattr(find_route(api.key, apis.BROKER), "handle", handle)
        monkeypatch.setattr(find_route(api.key, apis.BROKER), "handle_cached", None)
        rule = parse_rule(f"{matches[kinds[api.name]]},{ERROR}")
        for version in range(4 if api.key == apis.FIND_COORDINATOR else api.low, api.high + 1):
            request, case = doubled(cls, version), (api.name, version)
            items = items_of(request, names)
            others = [item for item in items if not rule.matches_item(item)]
            assert 0 < len(others) < len(items), case
            handled.clear()
            found = errors_in(ask(client, request, version), names)
            assert handled == [items if api.key == apis.FETCH else others], case
            expected = [errors.name_of(SERVED if item in others else INJECTED) for item in items]
            if api.key == apis.ALTER_REPLICA_LOG_DIRS:  # both directories name the same partitions
                expected = expected[:4]
            elif api.key == apis.SHARE_FETCH:  # the acknowledgements have an error of their own
                expected = [name for name in expected for _ in range(2)]
            assert [error.name for error in found] == expected, case


# -- with the real handlers --


ALL = ("a", 0), ("a", 1), ("b", 0)


def counts(cluster):
    return [len(cluster.records(*partition)) for partition in ALL]


@pytest.mark.parametrize(("more", "appended"), [("", [0, 1, 1]), (",forward=true", [1, 1, 1])])
def test_produce(cluster, connect, more, appended):
    client = connect(f"api=Produce,topic=a,partition=0,{ERROR}{more}")
    response = ask(client, produce(*ALL), 9)
    assert [row.error_code for topic in response.responses for row in topic.partition_responses] == [INJECTED, 0, 0]
    assert counts(cluster) == appended


def test_two_rules_for_one_request(cluster, connect):
    client = connect(f"topic=a,partition=0,times=1,{ERROR}", f"topic=a,times=1,do=error,error={SERVED}")
    for codes in [INJECTED, SERVED, 0], [0, 0, 0]:
        response = ask(client, produce(*ALL), 9)
        assert [row.error_code for topic in response.responses for row in topic.partition_responses] == codes
    assert counts(cluster) == [1, 1, 2]


def test_without_acknowledgements_the_connection_closes(cluster, connect):
    client = connect(f"api=Produce,topic=a,{ERROR}")
    with pytest.raises(ConnectionError):
        ask(client, produce(*ALL, acks=0), 9)
    cluster.wait(topic="b", records=1)
    assert counts(cluster) == [0, 0, 1]


def test_an_incremental_fetch(cluster, connect):
    client, topic = connect(f"api=Fetch,topic=a,partition=0,nth=2,{ERROR}"), FetchRequest.FetchTopic
    rows = [topic.FetchPartition(partition=index, partition_max_bytes=1000) for index in (0, 1)]
    session = ask(client, FetchRequest(session_epoch=0, topics=[topic(topic="a", partitions=rows)]), 12).session_id

    def fetched(epoch):
        request = FetchRequest(
            session_id=session, session_epoch=epoch, max_wait_ms=60_000, min_bytes=100 * (epoch == 1)
        )
        response = ask(client, request, 12)
        assert (response.error_code, response.session_id) == (0, session)
        return {row.partition_index: (row.error_code, bool(row.records)) for row in response.responses[0].partitions}

    ask(client, produce(("a", 1)), 9)
    assert fetched(1) == {0: (INJECTED, False), 1: (0, True)}
    ask(client, produce(("a", 0)), 9)
    assert fetched(2) == {0: (0, True), 1: (0, True)}


def test_a_consumer_reads_the_other_partition(cluster):
    with members.member(cluster, topic="a") as consumer:
        cluster.wait(group="g")
        with cluster.fault("error", times=0, api="Fetch", partition=0, error="OFFSET_NOT_AVAILABLE") as fault:
            cluster.wait(fault=fault)
            members.produce(cluster, "a", b"0")
            members.produce(cluster, "a", b"1", partition=1)
            assert wait_until(lambda: consumer.values) == [b"1"]
        wait_until(lambda: consumer.values == [b"1", b"0"])


def test_a_share_fetch_acquires_nothing_of_a_failed_partition(cluster, connect):
    client, alter = connect(f"api=ShareFetch,topic=a,partition=0,nth=2,{ERROR}"), IncrementalAlterConfigsRequest
    config = alter.AlterConfigsResource.AlterableConfig(name="share.auto.offset.reset", value="earliest")
    ask(client, alter(resources=[alter.AlterConfigsResource(resource_type=32, resource_name="g", configs=[config])]), 1)
    ask(client, message_class("FindCoordinatorRequest")(key="g"), 3)
    topic_id = (
        ask(client, MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name="a")]), 12).topics[0].topic_id
    )
    beat = ShareGroupHeartbeatRequest(group_id="g", member_id=NAMES[0], member_epoch=0, subscribed_topic_names=["a"])

    def is_assigned():
        response = ask(client, beat, 1)
        beat.member_epoch = response.member_epoch
        return response.assignment and response.assignment.topic_partitions

    wait_until(is_assigned)
    topic, epochs = ShareFetchRequest.FetchTopic, itertools.count()

    def fetched(*partitions, wait_ms=0):
        rows = [topic(topic_id=topic_id, partitions=[topic.FetchPartition(partition_index=i)]) for i in partitions]
        limits = {"max_wait_ms": wait_ms, "min_bytes": 1, "max_records": 10, "batch_size": 10}
        request = ShareFetchRequest(
            group_id="g", member_id=NAMES[0], share_session_epoch=next(epochs), topics=rows, **limits
        )
        response = ask(client, request, 1)
        assert response.error_code == 0
        rows = [row for each in response.responses for row in each.partitions]
        return {
            row.partition_index: row.error_code or [one.delivery_count for one in row.acquired_records] for row in rows
        }

    fetched(0, 1, wait_ms=200)
    ask(client, produce(("a", 0)), 9)
    assert fetched(wait_ms=60_000) == {0: INJECTED}
    cluster.clear()
    assert fetched(wait_ms=20_000) == {0: [1]}


def test_a_forwarded_request(connect):
    with Cluster(brokers=1, controllers=1) as cluster:
        client = connect(f"api=CreateTopics,topic=b,{ERROR}", cluster=cluster)
        rows = [CreateTopicsRequest.CreatableTopic(name=name, num_partitions=1, replication_factor=1) for name in "abc"]
        response = ask(client, CreateTopicsRequest(topics=rows, timeout_ms=30_000), 7)
        assert [(row.name, row.error_code) for row in response.topics] == [("a", 0), ("b", INJECTED), ("c", 0)]
        wait_until(lambda: cluster.topics() == ["a", "c"])


def test_metadata_keeps_its_brokers(cluster, connect):
    client = connect("api=Metadata,topic=new,do=error,error=TOPIC_AUTHORIZATION_FAILED")
    response = ask(client, MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name="new")]), 12)
    assert (len(response.brokers), [row.error_code for row in response.topics]) == (1, [29])
    assert cluster.topics() == ["a", "b"]


def test_an_error_of_a_coordinator_is_for_the_group(connect):
    client = connect("api=OffsetFetch,group=g,topic=a,do=error,error=NOT_COORDINATOR")
    ask(client, message_class("FindCoordinatorRequest")(key="g"), 3)
    group = OffsetFetchRequest.OffsetFetchRequestGroup
    topics = [group.OffsetFetchRequestTopics(name=name, partition_indexes=[0]) for name in "ab"]
    response = ask(client, OffsetFetchRequest(groups=[group(group_id=name, topics=topics) for name in "gh"]), 8)
    assert [(row.error_code, len(row.topics)) for row in response.groups] == [(errors.NOT_COORDINATOR, 0), (0, 2)]


@pytest.mark.parametrize(("node", "code"), [(1, INJECTED), (2, 0)])
def test_the_proxy_learns_the_nodes(cluster, node, code):
    proxy = Running(cluster.bootstrap_servers, [parse_rule(f"api=Produce,node={node},{ERROR}")])
    with contextlib.ExitStack() as stack:
        stack.callback(proxy.stop)
        client = stack.enter_context(WireClient(proxy.address))
        ask(client, MetadataRequest(topics=[]), 12)
        assert ask(client, produce(("a", 0)), 9).responses[0].partition_responses[0].error_code == code
