"""Responses to requests that have failed as a whole have the error where Kafka's responses have it."""

from __future__ import annotations

import gzip
import json
from pathlib import Path
from typing import Any

import pytest

from klamm.kproto import apis, errors
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.messages.alter_client_quotas import AlterClientQuotasRequest
from klamm.kproto.messages.alter_configs import AlterConfigsRequest
from klamm.kproto.messages.alter_replica_log_dirs import AlterReplicaLogDirsRequest
from klamm.kproto.messages.create_partitions import CreatePartitionsRequest
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest
from klamm.kproto.messages.describe_groups import DescribeGroupsRequest
from klamm.kproto.messages.elect_leaders import ElectLeadersRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from klamm.kproto.messages.list_offsets import ListOffsetsRequest
from klamm.kproto.schema import Message
from klamm.server.network.api_table import served_apis
from klamm.server.network.error_responses import error_response
from klamm.server.network.routes import Route, find_route
from tests.server.network.sample_messages import codes, sample

DATA = Path(__file__).parents[2] / "data"
ERROR = KafkaError(errors.REQUEST_TIMED_OUT, "no response")
_Entry = AlterClientQuotasRequest.EntryData
_Election = ElectLeadersRequest.TopicPartitions


KAFKAS = [
    json.loads(line) for line in gzip.decompress((DATA / "error_responses.jsonl.gz").read_bytes()).decode().splitlines()
]
WITH_MORE = {apis.LIST_PARTITION_REASSIGNMENTS, apis.DESCRIBE_USER_SCRAM_CREDENTIALS}
"""APIs for which Kafka adds results without an error or without a name."""


@pytest.mark.parametrize("case", KAFKAS, ids=lambda case: f"{apis.APIS[case['api']].name} {case['version']}")
def test_errors_are_where_kafka_has_them(case: dict[str, Any]) -> None:
    key, version = case["api"], case["version"]
    route = find_route(key, apis.BROKER) or find_route(key, apis.CONTROLLER)
    assert route is not None
    request = route.request.decode(bytes.fromhex(case["request"]), version)
    response = error_response(route, version, KafkaError(errors.CLUSTER_AUTHORIZATION_FAILED), request)
    ours = without_messages(route.response.decode(response.encode(version), version))
    kafkas = without_messages(route.response.decode(bytes.fromhex(case["response"]), version))
    if key in WITH_MORE:
        assert ours.error_code == kafkas.error_code
    else:
        assert ours == kafkas


def without_messages(part: Any) -> Any:
    for field in part.__schema__.fields:
        value = getattr(part, field.name)
        if field.name == "error_message":
            part.error_message = None
        for inner in value if field.array and field.struct is not None and value else ():
            without_messages(inner)
    return part


def route_of(key: int) -> Route:
    served = find_route(key, apis.BROKER)
    assert served is not None
    return served


def deletion(version: int) -> DeleteTopicsRequest:
    if version < 6:
        return DeleteTopicsRequest(topic_names=["a", "b"], timeout_ms=1)
    state = DeleteTopicsRequest.DeleteTopicState
    by_name, by_id = state(name="a", topic_id=bytes(16)), state(name=None, topic_id=b"b" * 16)
    return DeleteTopicsRequest(topics=[by_name, by_id], timeout_ms=1)


def topics(version: int) -> CreateTopicsRequest:
    row = CreateTopicsRequest.CreatableTopic
    rows = [row(name=name, num_partitions=1, replication_factor=1, assignments=[], configs=[]) for name in "ab"]
    return CreateTopicsRequest(topics=rows, timeout_ms=1)


def partitions(version: int) -> CreatePartitionsRequest:
    row = CreatePartitionsRequest.CreatePartitionsTopic
    rows = [row(name=name, count=2, assignments=None) for name in "ab"]
    return CreatePartitionsRequest(topics=rows, timeout_ms=1, validate_only=False)


def configs(request: Any) -> Any:
    rows = [request.AlterConfigsResource(resource_type=2, resource_name=name, configs=[]) for name in "ab"]
    return request(resources=rows, validate_only=False)


def quotas(version: int) -> AlterClientQuotasRequest:
    rows = [_Entry(entity=[_Entry.EntityData(entity_type="user", entity_name=name)], ops=[]) for name in "ab"]
    return AlterClientQuotasRequest(entries=rows, validate_only=False)


@pytest.mark.parametrize("key, make, names", [
    (apis.CREATE_TOPICS, topics, lambda answer: [row.name for row in answer.topics]),
    (apis.CREATE_PARTITIONS, partitions, lambda answer: [row.name for row in answer.results]),
    (apis.ALTER_CONFIGS, lambda _: configs(AlterConfigsRequest),
     lambda answer: [row.resource_name for row in answer.responses]),
    (apis.INCREMENTAL_ALTER_CONFIGS, lambda _: configs(IncrementalAlterConfigsRequest),
     lambda answer: [row.resource_name for row in answer.responses]),
    (apis.ALTER_CLIENT_QUOTAS, quotas, lambda answer: [row.entity[0].entity_name for row in answer.entries]),
])  # fmt: skip
def test_each_thing_has_the_error(key: int, make: Any, names: Any) -> None:
    api = route_of(key)
    for version in range(api.api.low, api.api.high + 1):
        answer = refused(api, version, make(version))
        assert names(answer) == ["a", "b"]
        (rows,) = (value for value in vars_of(answer) if isinstance(value, list))
        assert {row.error_code for row in rows} == {errors.REQUEST_TIMED_OUT}


def test_topics_are_named_as_in_the_request() -> None:
    api = route_of(apis.DELETE_TOPICS)
    for version in range(api.api.low, api.api.high + 1):
        rows = refused(api, version, deletion(version)).responses
        assert [(row.name, row.error_code) for row in rows] == [
            ("a", errors.REQUEST_TIMED_OUT), (None if version >= 6 else "b", errors.REQUEST_TIMED_OUT),
        ]  # fmt: skip
        assert version < 6 or rows[1].topic_id == b"b" * 16


def test_elections_have_the_error_at_the_top_from_version_1_on() -> None:
    api = route_of(apis.ELECT_LEADERS)
    request = ElectLeadersRequest(topic_partitions=[_Election(topic="a", partitions=[0, 7])], timeout_ms=1)
    (row,) = refused(api, 0, request).replica_election_results
    assert [(one.partition_id, one.error_code) for one in row.partition_result] == [(0, 7), (7, 7)]
    assert refused(api, 0, ElectLeadersRequest(topic_partitions=None, timeout_ms=1)).replica_election_results == []
    whole = refused(api, 1, request)
    assert whole.error_code == errors.REQUEST_TIMED_OUT and len(whole.replica_election_results) == 1


@pytest.mark.parametrize("key", [api.key for api in served_apis(apis.BROKER)])
def test_every_api_has_an_error_for_the_whole_request(key: int) -> None:
    """The request has one element in each array; the error is at the top or in each result."""
    api = route_of(key)
    for version in range(api.api.low, api.api.high + 1):
        if (key, version) in NO_ERROR:
            continue
        answer = refused(api, version, sample(api.request, version))
        assert errors.REQUEST_TIMED_OUT in set(codes(answer)), version


NO_ERROR = {(apis.DESCRIBE_LOG_DIRS, 1), (apis.DESCRIBE_LOG_DIRS, 2)}
"""Kafka's response is empty, too."""


def test_results_are_named_like_the_requested_things() -> None:
    """Results echo names and numbers, also within topics. Their other fields have "no value" markers."""
    groups = DescribeGroupsRequest(groups=["a", "b"])
    assert [row.group_id for row in refused(route_of(apis.DESCRIBE_GROUPS), 5, groups).groups] == ["a", "b"]
    keys = FindCoordinatorRequest(key_type=0, coordinator_keys=["a"])
    (row,) = refused(route_of(apis.FIND_COORDINATOR), 6, keys).coordinators
    assert (row.key, row.node_id, row.port, row.error_message) == ("a", -1, -1, "no response")
    asked = ListOffsetsRequest.ListOffsetsTopic
    partitions = [asked.ListOffsetsPartition(partition_index=i, timestamp=-1) for i in (3, 4)]
    request = ListOffsetsRequest(replica_id=-1, topics=[asked(name="t", partitions=partitions)])
    (topic,) = refused(route_of(apis.LIST_OFFSETS), 5, request).topics
    assert (topic.name, [(p.partition_index, p.offset) for p in topic.partitions]) == ("t", [(3, -1), (4, -1)])
    moved = AlterReplicaLogDirsRequest.AlterReplicaLogDir
    topics = [moved.AlterReplicaLogDirTopic(name=name, partitions=[7]) for name in "tu"]
    request_ = AlterReplicaLogDirsRequest(dirs=[moved(path="/a", topics=topics)])
    results = refused(route_of(apis.ALTER_REPLICA_LOG_DIRS), 2, request_).results
    assert [(r.topic_name, [p.partition_index for p in r.partitions]) for r in results] == [("t", [7]), ("u", [7])]


def test_a_response_without_a_fetch_session_has_no_results() -> None:
    route = route_of(apis.FETCH)
    request = sample(route.request, 12)
    request.session_id = 5
    assert refused(route, 12, request).session_id == 5
    gone = error_response(route, 12, KafkaError(errors.FETCH_SESSION_ID_NOT_FOUND), request)
    assert gone == route.response(error_code=errors.FETCH_SESSION_ID_NOT_FOUND)


def test_an_error_without_a_field_closes_the_connection() -> None:
    with pytest.raises(ProtocolError, match=r"CreateTopics failed .* has no field for the error"):
        error_response(route_of(apis.CREATE_TOPICS), 7, ERROR)


def refused(api: Route, version: int, request: Message) -> Any:
    """Return the error response as the client decodes it."""
    received = api.request.decode(request.encode(version), version)
    return api.response.decode(error_response(api, version, ERROR, received).encode(version), version)


def vars_of(answer: Message) -> list[Any]:
    return [getattr(answer, field.name) for field in answer.__schema__.fields]
