"""Error responses for every API and version can be encoded, and have the error where clients expect it."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.faults.injected_errors import inject_error, injected_response
from klamm.kproto import errors
from klamm.kproto.apis import APIS
from klamm.kproto.catalog import message_class
from klamm.kproto.message_summary import TopicNames, errors_in
from klamm.kproto.schema import Struct

CASES = [(key, version) for key, api in APIS.items() for version in range(api.low, api.high + 1)]
WITHOUT = {
    "DescribeLogDirs",  # up to version 2 only the directories, which the request does not name, have errors
    "ElectLeaders",  # version 0
}
"""APIs for which, in some version, an error can only be injected into the server's response."""


def filled(cls: type[Struct], version: int) -> Any:
    """Build a request with one item in each array."""
    values: dict[str, Any] = {}
    for field in cls.__schema__.fields:
        if not (field.exists_in(version) or field.tagged_in(version)):
            continue
        if field.struct is not None:
            one = filled(field.struct, version)
            values[field.name] = [one] if field.array else one
        elif field.array:
            values[field.name] = [{"string": "item", "uuid": bytes(15) + b"\x01"}.get(field.type, 7)]
        elif field.type == "string":
            values[field.name] = f"the-{field.name}"
        elif field.type in ("int32", "int16") and field.tag < 0:
            values[field.name] = 7
        elif field.type == "uuid":
            values[field.name] = bytes(15) + b"\x02"
    return cls(**values)


@pytest.mark.parametrize("code", [errors.CLUSTER_AUTHORIZATION_FAILED, errors.UNKNOWN_TOPIC_OR_PARTITION])
@pytest.mark.parametrize(("key", "version"), CASES, ids=lambda n: APIS[n].name if n in APIS else str(n))
def test_the_error_is_in_the_response(key: int, version: int, code: int) -> None:
    api = APIS[key]
    request = filled(message_class(f"{api.name}Request"), version)
    answer = injected_response(request, api, version, code)
    if answer is None:
        assert api.name in WITHOUT
        return
    cls = message_class(f"{api.name}Response")
    read = cls.decode(answer.encode(version), version)
    found = errors_in(read, TopicNames())
    assert found
    assert {error.name for error in found} == {errors.name_of(code)}


def responded(name: str, version: int, code: int, **values: Any) -> Any:
    api = next(api for api in APIS.values() if api.name == name)
    answer = injected_response(message_class(f"{name}Request")(**values), api, version, code)
    assert answer is not None
    return message_class(f"{name}Response").decode(answer.encode(version), version)


def test_produce_by_partition() -> None:
    cls: Any = message_class("ProduceRequest").TopicProduceData  # type: ignore[attr-defined]
    rows = [cls(name=name, partition_data=[cls.PartitionProduceData(index=i, records=b"x") for i in parts])
            for name, parts in (("a", (0, 2)), ("b", (1,)))]  # fmt: skip
    answer = responded("Produce", 9, errors.NOT_LEADER_OR_FOLLOWER, acks=1, timeout_ms=1, topic_data=rows)
    found = [(t.name, p.index, p.error_code, p.base_offset) for t in answer.responses for p in t.partition_responses]
    assert found == [("a", 0, 6, -1), ("a", 2, 6, -1), ("b", 1, 6, -1)]


def test_fetch_keeps_its_session_and_partitions_have_their_errors() -> None:
    cls: Any = message_class("FetchRequest").FetchTopic  # type: ignore[attr-defined]
    topic = cls(topic_id=bytes(15) + b"\x05", partitions=[cls.FetchPartition(partition=3)])
    answer = responded("Fetch", 17, errors.OFFSET_OUT_OF_RANGE, session_id=99, topics=[topic])
    assert (answer.error_code, answer.session_id) == (0, 99)
    assert answer.responses[0].topic_id == topic.topic_id
    assert [(p.partition_index, p.error_code) for p in answer.responses[0].partitions] == [(3, 1)]
    answer = responded("Fetch", 17, errors.OFFSET_OUT_OF_RANGE, session_id=99, topics=[])
    assert (answer.error_code, answer.responses) == (1, [])
    answer = responded("Fetch", 17, errors.FETCH_SESSION_ID_NOT_FOUND, session_id=99, topics=[topic])
    assert (answer.error_code, answer.responses[0].partitions[0].error_code) == (70, 70)


def test_metadata_of_topics() -> None:
    cls: Any = message_class("MetadataRequest").MetadataRequestTopic  # type: ignore[attr-defined]
    answer = responded("Metadata", 12, errors.LEADER_NOT_AVAILABLE, topics=[cls(name="t")])
    assert [(t.name, t.error_code, t.partitions) for t in answer.topics] == [("t", 5, [])]


def test_groups() -> None:
    assert responded("Heartbeat", 4, errors.REBALANCE_IN_PROGRESS, group_id="g").error_code == 27
    answer = responded("JoinGroup", 9, errors.COORDINATOR_LOAD_IN_PROGRESS, group_id="g")
    assert (answer.error_code, answer.generation_id, answer.members) == (14, -1, [])
    (found,) = responded("FindCoordinator", 4, errors.COORDINATOR_NOT_AVAILABLE, coordinator_keys=["g"]).coordinators
    assert (found.key, found.error_code, found.node_id, found.port) == ("g", 15, -1, -1)
    (group,) = responded("DescribeGroups", 5, errors.NOT_COORDINATOR, groups=["g"]).groups
    assert (group.group_id, group.error_code) == ("g", 16)


def test_offsets_of_partitions() -> None:
    cls: Any = message_class("OffsetCommitRequest").OffsetCommitRequestTopic  # type: ignore[attr-defined]
    topic = cls(name="t", partitions=[cls.OffsetCommitRequestPartition(partition_index=4, committed_offset=9)])
    answer = responded("OffsetCommit", 8, errors.ILLEGAL_GENERATION, group_id="g", topics=[topic])
    assert [(p.partition_index, p.error_code) for p in answer.topics[0].partitions] == [(4, 22)]


def test_an_error_in_a_response_of_the_server() -> None:
    response: Any = message_class("FetchResponse")
    row = response.FetchableTopicResponse
    part = row.PartitionData(partition_index=0, error_code=0, high_watermark=5, records=b"abc")
    answer = response(responses=[row(topic="t", partitions=[part])])
    assert inject_error(answer, errors.NOT_LEADER_OR_FOLLOWER) == 1
    assert (answer.error_code, part.error_code, part.records) == (0, 6, b"")


@pytest.mark.parametrize(
    ("name", "code"),
    [
        ("OffsetFetch", errors.TOPIC_AUTHORIZATION_FAILED),
        ("OffsetDelete", errors.GROUP_SUBSCRIBED_TO_TOPIC),
        ("ShareAcknowledge", errors.INVALID_RECORD_STATE),
        ("Fetch", errors.UNSUPPORTED_COMPRESSION_TYPE),
        ("ElectLeaders", errors.ELECTION_NOT_NEEDED),
        ("AlterPartitionReassignments", errors.NO_REASSIGNMENT_IN_PROGRESS),
    ],
)
def test_an_error_of_a_partition_is_nowhere_else(name, code):
    api = next(api for api in APIS.values() if api.name == name)
    response = injected_response(filled(message_class(f"{name}Request"), api.high), api, api.high, code)
    assert len(errors_in(response, TopicNames())) == 1
    assert not any(each.error_code for each in (response, *getattr(response, "groups", ())))
