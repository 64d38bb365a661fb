"""The incremental codecs give the same results as the regular ones for all messages, and no step is long."""

from __future__ import annotations

import gzip
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from klamm.kproto.catalog import message_class
from klamm.kproto.codec import EncodedElements, decode_in_steps, encode_in_steps, encode_struct
from klamm.kproto.codec_source import STEP_ELEMENTS, STEP_NUMBERS
from klamm.kproto.errors import ProtocolError
from klamm.kproto.messages.create_partitions import CreatePartitionsResponse
from klamm.kproto.messages.describe_groups import DescribeGroupsRequest, DescribeGroupsResponse
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.schema import Message, RecordBytes
from klamm.runtime.steps import run_to_completion

VECTORS = Path(__file__).parents[1] / "data" / "vectors"
NAMES = sorted(path.name.removesuffix(".jsonl.gz") for path in VECTORS.glob("*.jsonl.gz"))


def vectors(name: str) -> Iterator[tuple[int, bytes]]:
    for line in gzip.decompress((VECTORS / f"{name}.jsonl.gz").read_bytes()).splitlines():
        row = json.loads(line)
        yield row["version"], bytes.fromhex(row["hex"])


def written(message: Message, version: int) -> bytes:
    parts: list[RecordBytes] = []
    run_to_completion(encode_in_steps(message, parts, version))
    return b"".join(parts)


@pytest.mark.parametrize("name", NAMES)
def test_they_agree_with_the_usual_ones(name: str) -> None:
    cls = message_class(name)
    for version, data in vectors(name):
        message, end = run_to_completion(decode_in_steps(cls, data, 0, version))
        assert (message, end) == cls.decode_from(data, 0, version)
        assert written(message, version) == message.encode(version)
        if data:
            assert outcome(cls, data[:-1], version, in_steps=True) == outcome(cls, data[:-1], version, in_steps=False)


def outcome(cls: type[Message], data: bytes, version: int, *, in_steps: bool) -> Any:
    try:
        return (
            run_to_completion(decode_in_steps(cls, data, 0, version)) if in_steps else cls.decode_from(data, 0, version)
        )
    except ProtocolError as error:
        return str(error)


def test_steps_are_short_whatever_is_long() -> None:
    many = 10 * STEP_NUMBERS
    forgotten = FetchRequest.ForgottenTopic(topic="t", partitions=[7] * many)
    topics = [MetadataRequest.MetadataRequestTopic(name="t", topic_id=bytes(16)) for _ in range(1000)]
    for request, version, least in (
        (DescribeGroupsRequest(groups=["g"] * 1000), 5, 1000 // STEP_ELEMENTS),
        (MetadataRequest(topics=topics), 12, 1000 // STEP_ELEMENTS),
        (FetchRequest(forgotten_topics_data=[forgotten], max_wait_ms=0, min_bytes=0, topics=[]), 11, 9),
    ):
        data = request.encode(version)
        assert sum(1 for _ in decode_in_steps(type(request), data, 0, version)) >= least
        assert sum(1 for _ in encode_in_steps(request, [], version)) >= least


def test_unknown_tagged_fields_are_read_in_steps() -> None:
    request = DescribeGroupsRequest(groups=[])
    request.unknown_tagged_fields = [(tag, b"") for tag in range(1000)]  # type: ignore[misc]
    data = request.encode(5)
    work = decode_in_steps(DescribeGroupsRequest, data, 0, 5)
    assert sum(1 for _ in work) >= 1000 // STEP_ELEMENTS
    assert run_to_completion(decode_in_steps(DescribeGroupsRequest, data, 0, 5))[0] == request


def test_elements_that_were_encoded_before() -> None:
    rows = [
        DescribeGroupsResponse.DescribedGroup(
            error_code=0, group_id=str(i), group_state="", protocol_type="", protocol_data="", members=[]
        )
        for i in range(5)
    ]
    whole = DescribeGroupsResponse(groups=rows).encode(5)
    encoded = EncodedElements()
    encoded.add(2, b"".join(encode_struct(DescribeGroupsResponse, row, 5) for row in rows[:2]))
    encoded.add(3, b"".join(encode_struct(DescribeGroupsResponse, row, 5) for row in rows[2:]))
    response = DescribeGroupsResponse()
    response.groups = encoded  # type: ignore[assignment]
    assert written(response, 5) == whole
    assert encoded.size_bytes == sum(map(len, encoded.chunks))


@pytest.mark.parametrize("letter", ["x", "ä", "\U0001f600"])
def test_an_error_message_is_cut_to_fit(letter: str) -> None:
    row = CreatePartitionsResponse.CreatePartitionsTopicResult
    message = f"no topic {letter * 32767}"
    response = CreatePartitionsResponse(
        throttle_time_ms=0, results=[row(name="t", error_code=3, error_message=message)]
    )
    for version in (0, 2):
        (result,) = CreatePartitionsResponse.decode(response.encode(version), version).results
        assert result.error_code == 3
        assert result.error_message is not None
        assert result.error_message.endswith("...")
        assert message.startswith(result.error_message[:-3])
        assert 32760 <= len(result.error_message.encode()) <= 32767
