"""Responses of any size are encoded to the codec's bytes in few chunks, or become an error if they cannot be sent."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.kproto import apis, errors
from klamm.kproto.errors import ProtocolError
from klamm.kproto.messages.describe_groups import DescribeGroupsRequest, DescribeGroupsResponse
from klamm.kproto.messages.fetch import FetchResponse
from klamm.kproto.schema import Message
from klamm.runtime.steps import run_to_completion
from klamm.server.network import responses
from klamm.server.network.responses import encode_long_response, encode_response
from klamm.server.network.routes import Route, find_route

VERSION = 5
Group = DescribeGroupsResponse.DescribedGroup


@pytest.fixture
def groups() -> Route:
    route = find_route(apis.DESCRIBE_GROUPS, apis.BROKER)
    assert route is not None
    return route


def described(count: int, state: str = "Dead") -> DescribeGroupsResponse:
    rows = [
        Group(error_code=0, group_id=f"g{i}", group_state=state, protocol_type="", protocol_data="", members=[])
        for i in range(count)
    ]
    return DescribeGroupsResponse(groups=rows)


def body(chunks: Any) -> bytes:
    """Return the response body, without the size prefix and the flexible-version header."""
    data = b"".join(chunks)
    assert int.from_bytes(data[:4]) == len(data) - 4
    return data[9:]


@pytest.mark.parametrize("count", [0, 1, 127, 128, 129, 50_000])
def test_bytes_are_those_of_the_codec(groups: Route, count: int) -> None:
    response = described(count)
    chunks = run_to_completion(encode_long_response(response, groups, VERSION, 7, None))
    assert body(chunks) == response.encode(VERSION)
    assert len(chunks) <= 1 + count // 100


def test_a_long_response_takes_many_steps(groups: Route) -> None:
    work = encode_long_response(described(50_000), groups, VERSION, 7, None)
    assert sum(1 for _ in work) >= 50_000 // 128


def test_records_are_not_copied_between_small_fields() -> None:
    records = bytes(100_000)
    topic = FetchResponse.FetchableTopicResponse
    rows = [
        topic.PartitionData(partition_index=i, error_code=0, high_watermark=1, aborted_transactions=None, records=data)
        for i, data in enumerate([records, b"few", records, b"few", b"more"])
    ]
    response = FetchResponse(throttle_time_ms=0, responses=[topic(topic="t", partitions=rows)])
    chunks = encode_response(response, 11, 7, 0)
    assert b"".join(chunks)[8:] == response.encode(11)
    assert [chunk is records for chunk in chunks] == [False, True, False, True, False]


def test_what_cannot_be_encoded_becomes_an_error(groups: Route, caplog: pytest.LogCaptureFixture) -> None:
    request = DescribeGroupsRequest(groups=["a", "b"])
    chunks = run_to_completion(encode_long_response(described(2, state="x" * 40_000), groups, VERSION, 7, request))
    rows = DescribeGroupsResponse.decode(body(chunks), VERSION).groups
    assert [(row.group_id, row.error_code) for row in rows] == [("a", -1), ("b", -1)]
    assert "DescribeGroups version 5: the response cannot be encoded" in caplog.text


def test_a_response_that_is_too_large_becomes_an_error(groups: Route, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(responses, "RESPONSE_BYTES_MAX", 1_000_000)
    request: Message = DescribeGroupsRequest(groups=["a"] * 9)
    chunks = run_to_completion(encode_long_response(described(100_000), groups, VERSION, 7, request))
    rows = DescribeGroupsResponse.decode(body(chunks), VERSION).groups
    assert [row.error_code for row in rows] == [errors.INVALID_REQUEST] * 9


def test_an_error_that_cannot_be_encoded_either_closes_the_connection(groups: Route) -> None:
    request = DescribeGroupsRequest(groups=["x" * 40_000])
    with pytest.raises(ProtocolError):
        run_to_completion(encode_long_response(described(1, state="x" * 40_000), groups, VERSION, 7, request))
