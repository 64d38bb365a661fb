"""Positions, record timestamps, filters and Avro values read an ISO 8601 time in the same way."""

from __future__ import annotations

import json

import pytest

from klamm.client.positions import parse_time
from klamm.kproto.records import Record
from klamm.record_tools.deserializers import Decoders, ShownRecord
from klamm.record_tools.filter_compiler import parse_filter
from klamm.runtime.steps import run_to_completion
from klamm.schemas.avro.logical import time_number
from klamm.schemas.lookup import Schemas
from klamm.schemas.record_json import from_object

MIDNIGHT_MS, HOUR_MS = 1_718_409_600_000, 3_600_000


def matches(text: str, stored: str) -> bool:
    record_filter = parse_filter(text)
    assert record_filter is not None
    record = Record(0, 0, None, json.dumps({"at": stored}).encode())
    return run_to_completion(ShownRecord("t", 0, record, Decoders(Schemas(None))).evaluate(record_filter.test))


@pytest.mark.parametrize(
    ("text", "hours", "in_utc"),
    [
        ("2024-06-15+09:00", -9, "2024-06-14T15:00Z"),
        ("2024-06-15+0900", -9, "2024-06-14T15:00Z"),
        ("2024-06-15-05:00", 5, "2024-06-15T05:00Z"),
        ("2024-06-15", 0, "2024-06-15T00:00Z"),
        ("2024-06-15T18:00", 18, "2024-06-15T18:00Z"),
        ("2024-06-15T18:00:00.000+09:00", 9, "2024-06-15T09:00Z"),
    ],
)
def test_every_route_reads_the_same_time(text: str, hours: int, in_utc: str) -> None:
    time_ms = MIDNIGHT_MS + hours * HOUR_MS
    assert parse_time(text) == time_ms
    assert from_object({"value": None, "timestamp": text}).timestamp_ms == time_ms
    assert matches(f"value.at={text}", in_utc)
    assert matches(f"value.at={in_utc}", text)
    assert time_number("timestamp-millis", text) == time_ms


def test_no_route_takes_minutes_for_a_fraction_of_a_second() -> None:
    text = "2024-06-15T18.30"
    with pytest.raises(ValueError, match="has a fraction, but no seconds"):
        parse_time(text)
    with pytest.raises(ValueError, match="a time such as"):
        from_object({"value": None, "timestamp": text})
    assert not matches(f"value.at={text}", "2024-06-15T18:00:00.3Z")
