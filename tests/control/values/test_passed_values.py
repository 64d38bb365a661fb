"""Single values that `produce`, `where` and `decode` must get right, and the warnings about doubtful ones."""

import io
import json
import time
import urllib.request
from datetime import UTC, date, datetime
from decimal import Decimal
from itertools import count
from uuid import UUID

import fastavro
import pytest

from klamm.findings import Kind
from klamm.testing import Cluster, ControlError, ControlTimeoutError
from tests.finding_kinds import fails_with, finds
from tests.schemas.converting import Converter, logical, record

pytestmark = [
    pytest.mark.usefixtures("two_hours_east"),
    pytest.mark.filterwarnings("error::klamm.testing.KlammWarning"),
]

NOON = datetime(2026, 3, 4, 12, tzinfo=UTC)
TIMESTAMP = logical("long", "timestamp-millis")
MONEY = logical("bytes", "decimal", precision=9, scale=2)
PROTO = """syntax = "proto3";
import "google/protobuf/any.proto";
import "google/protobuf/timestamp.proto";
message Order {
  int64 order_id = 1; google.protobuf.Timestamp at = 2; State state = 3; bytes token = 4; optional int32 cups = 5;
  google.protobuf.Any more = 6;
}
enum State { OPEN = 0; PAID = 1; }"""
_numbers = count()


@pytest.fixture(scope="module")
def cluster():
    with Cluster(registry=True, control=True) as cluster:
        yield cluster


def post(url, body):
    request = urllib.request.Request(url, json.dumps(body).encode(), {"Content-Type": "application/json"})
    with urllib.request.urlopen(request) as response:
        return json.load(response), response.headers


def topic_with(cluster, schema, kind="AVRO"):
    topic, text = f"t{next(_numbers)}", schema if isinstance(schema, str) else json.dumps(schema)
    post(f"{cluster.registry_url}/subjects/{topic}-value/versions", {"schemaType": kind, "schema": text})
    return topic


def received(cluster, kind, value):
    """Return what a consumer gets for a field of this Avro type, after checking that `where` finds it."""
    topic = topic_with(cluster, record(f=kind))
    cluster.produce(topic, {"f": value}, value_schema="latest")
    (found,) = cluster.records(topic, where={"value": {"f": value}}, count=0)
    return fastavro.schemaless_reader(io.BytesIO(found.value[5:]), record(f=kind))["f"]


def offsets(cluster, topic, **where):
    return [each.offset for each in cluster.records(topic, where=where, count=0)]


KEPT = [
    (["null", "float", "double"], 52.520008123),
    (["null", "double", "long"], 2**53 + 1),
    (["null", "bytes", "string"], "café"),
    (["null", "string", "bytes"], b"\xff"),
    (["null", TIMESTAMP, "string"], NOON),
    ([record("A", at=TIMESTAMP), record("B", at="string")], {"at": "2026-03-04"}),
    (MONEY, Decimal("12.50")),
    (TIMESTAMP, NOON),
    ("double", float("inf")),
]


@pytest.mark.parametrize(("kind", "value"), KEPT, ids=repr)
def test_an_avro_value_arrives_unchanged_and_is_found(cluster, kind, value):
    assert repr(received(cluster, kind, value)) == repr(value)


@pytest.mark.parametrize(
    ("kind", "value", "expected"),
    [
        (MONEY, "12.5", Decimal("12.50")),
        (MONEY, 12.5, Decimal("12.50")),
        (TIMESTAMP, "2026-03-04T12:00:00", NOON),
        (["null", TIMESTAMP], 1772625600000, NOON),
        ("bytes", "\xff", b"\xff"),
        (["string", "bytes"], {"bytes": "a"}, b"a"),
        (["string", {"type": "map", "values": "string"}], ("map", {"string": "a"}), {"string": "a"}),
    ],
    ids=repr,
)
def test_a_documented_form_gets_no_warning(cluster, kind, value, expected):
    assert received(cluster, kind, value) == expected


@pytest.mark.parametrize(
    ("kind", "value", "message"),
    [
        (TIMESTAMP, datetime(2026, 3, 4, 12), "has no time zone, and is written as UTC"),
        (TIMESTAMP, date(2026, 3, 4), "the date is converted to Avro's timestamp-millis"),
        (TIMESTAMP, "1701011200000", "are read as 1701-01-12"),
        ("string", NOON, "the datetime is converted to Avro's string"),
        (MONEY, Decimal("12345678.90"), "exceeds the precision of 9 digits"),
        (logical("string", "uuid"), "a", "is not a UUID"),
        (["string", {"type": "map", "values": "string"}], {"string": "a"}, "fits both string and map"),
        ([record("A", n="double", note=["null", "string"]), record("B", n="long")], {"n": 1.0}, "fits both B and A"),
    ],
    ids=repr,
)
def test_a_misleading_conversion_gets_one_warning(cluster, kind, value, message):
    topic = topic_with(cluster, record(f=kind))
    with finds(Kind.CHANGED_VALUE, f"record 1 of {topic}: value.f", message) as caught:
        cluster.produce(topic, values=[{"f": value}] * 2, value_schema="latest")
    assert (len(caught), len(cluster.records(topic))) == (1, 2)


@pytest.mark.parametrize("text", ["52.520008123", "9007199254740993", "0.1"])
def test_commands_do_not_round_a_number_that_another_branch_keeps(text):
    codec = Converter("AVRO", ["float", "double", "long"])
    assert text in codec.read(codec.write(text))


def test_a_record_that_klamm_has_shown_gets_its_bytes_again(cluster):
    topic = topic_with(cluster, record(a=["bytes", "string"], b=["float", "double"]))
    cluster.produce(topic, {"a": b"a", "b": ("float", 0.1)}, value_schema="latest")
    lines, _ = post(f"{cluster.control_url}/control/records", {"topic": topic, "decode": True})
    cluster.produce(topic, records=lines)
    first, second = cluster.records(topic)
    assert first.value == second.value


def test_bytes_that_do_not_fit_are_refused_with_a_hint(cluster):
    topic = topic_with(cluster, {"type": "object"}, "JSON")
    for options in {}, {"value_schema": "latest"}, {"value_schema": "latest", "serialize": False}:
        with pytest.raises(ControlError, match=r"JSON cannot express.*; pass a string"):
            cluster.produce(topic, {"f": b"a"}, **options)
    with pytest.raises(ControlError, match=r"value\.token: expected bytes, not UUID"):
        cluster.produce(topic_with(cluster, PROTO, "PROTOBUF"), {"token": UUID(int=1)}, value_schema="latest")


def test_where_takes_each_form_of_a_protobuf_value(cluster):
    topic = topic_with(cluster, PROTO, "PROTOBUF")
    order = {"orderId": 7, "at": NOON, "state": 1, "token": b"\xff", "cups": 0}
    more = {"@type": "type.googleapis.com/Order", "orderId": 8}
    cluster.produce(topic, values=[order, {"more": more | {"cups": 1}}], value_schema="latest")
    for name, item in [*order.items(), ("order_id", "7"), ("state", "PAID"), ("token", "/w=="), ("more", None)]:
        assert offsets(cluster, topic, value={name: item}) == [0], name
    assert offsets(cluster, topic, value={"more": more}) == offsets(cluster, topic, value={"state": 0}) == [1]


def test_where_finds_a_time_that_confluents_serializer_has_cut_off(cluster):
    topic = topic_with(cluster, record(f=["null", TIMESTAMP]))
    cluster.produce(topic, values=[{"f": None}, {"f": NOON}], value_schema="latest")
    assert offsets(cluster, topic, value={"f": NOON.replace(microsecond=999)}) == [1]
    assert offsets(cluster, topic, value={"f": NOON.replace(microsecond=1000)}) == []


def test_where_finds_a_record_with_an_int_that_has_overflowed(cluster):
    narrow, wide = (record(f=["null", record("Inner", small=kind, name="string")]) for kind in ("int", "long"))
    topic, stream = topic_with(cluster, narrow), io.BytesIO()
    fastavro.schemaless_writer(stream, wide, {"f": {"small": 2**40, "name": "a"}})
    cluster.produce(topic, stream.getvalue(), value_schema="latest", serialize=False)
    assert offsets(cluster, topic, value={"f": {"small": 2**40, "name": "a"}}) == [0]


def test_where_reads_json_beside_a_header_with_an_unknown_schema(cluster):
    cluster.produce("headed", {"a": 1, "b": 2}, headers={"__value_schema_id": b"\0\0\1\0\0"})
    assert offsets(cluster, "headed", value={"a": 1}) == [0]


def test_where_compares_plain_json_exactly(cluster):
    texts = ["12345678901234567.88", "12345678901234567.89", "0.10000000000000001", "NaN", '"2026-03-04T12:00:00Z"']
    cluster.produce("plain", values=[f'{{"f": {text}}}' for text in texts], key='"a"')
    for offset, item in enumerate([Decimal(texts[0]), Decimal(texts[1]), 0.1, float("nan"), NOON]):
        assert offsets(cluster, "plain", key="a", value={"f": item}) == [offset]


def test_where_warns_of_what_it_cannot_look_into(cluster):
    cluster.produce("jobs", records=[{"key": "a", "value": {"status": "done"}}, {"key": "b", "value": b"\xff"}])
    assert offsets(cluster, "jobs", value={"status": "done"}) == [0]
    assert offsets(cluster, "jobs", key="a", value={"status": "failed"}) == []
    with fails_with(Kind.DOUBTFUL_FILTER, "offset 1 of jobs-0"):
        offsets(cluster, "jobs", value={"status": "failed"})
    cluster.produce("jobs", repr({"status": "done"}))
    with fails_with(Kind.DOUBTFUL_FILTER, "offset 1 of jobs-0 and 1 more"):
        offsets(cluster, "jobs", value={"status": "done"})
    assert len(cluster.records("jobs", where={"value": {"status": "done"}})) == 1


def test_where_fails_if_it_fits_no_schema(cluster):
    topic = topic_with(cluster, record(cups="long"))
    cluster.produce(topic, values=[{"cups": 1}, None], value_schema="latest")
    with pytest.raises(AssertionError, match="value: R has no field cup"):
        offsets(cluster, topic, value={"cup": 1})
    with pytest.raises(ControlTimeoutError, match=r"value\.cups: expected long, not '1'"):
        cluster.records(topic, where={"value": {"cups": "1"}}, timeout=0)
    assert offsets(cluster, topic, value=b"other bytes") == []
    cluster.produce(topic, {"cup": 2}, value_schema="none")
    assert offsets(cluster, topic, value={"cup": 1}) == []


def test_a_key_in_bytes_matches_only_those_bytes(cluster):
    cluster.produce("keys", records=[{"key": key, "value": "v"} for key in (b"1", b"1.0", b'"1"')])
    assert offsets(cluster, "keys", key=b"1") == [0]
    assert offsets(cluster, "keys", key=1) == [0, 1]


def test_short_json_in_utf_16_is_decoded(cluster):
    cluster.produce("short", values=["{}".encode("utf-16"), "1".encode("utf-16"), "[]".encode("utf-16-le")])
    assert [each.value for each in cluster.records("short", decode="json")] == [{}, 1, []]


def test_decoded_json_keeps_null_and_binary_numbers_apart(cluster):
    values = [None, b"null", (49).to_bytes(4, "big"), '{"a": 1}'.encode("utf-16")]
    cluster.produce("users", values=values)
    records = cluster.records("users", decode="json")
    assert [each.value for each in records] == [None, None, values[2], {"a": 1}]
    assert records[1].error == "the value is JSON's null, which is not a tombstone"


@pytest.mark.parametrize(
    ("kind", "call"),
    [
        (Kind.TIME_UNIT, lambda cluster, time: cluster.requests(since=time)),
        (Kind.TIME_UNIT, lambda cluster, time: cluster.report(since=time)),
        (Kind.TIME_UNIT, lambda cluster, time: cluster.events(unasked_since=time)),
        (Kind.TIME_UNIT, lambda cluster, time: cluster.produce("times", "a", timestamp=time)),
        (
            Kind.CHANGED_VALUE,
            lambda cluster, time: cluster.produce("times", records=[{"value": "a", "timestamp": time}]),
        ),
        (Kind.DOUBTFUL_FILTER, lambda cluster, time: cluster.records("times", where={"timestamp": time + 1}, count=0)),
    ],
    ids=["requests", "report", "events", "produce", "records of produce", "where"],
)
def test_seconds_in_place_of_milliseconds_get_a_warning(cluster, kind, call):
    cluster.produce("times", "a")
    for milliseconds in 0, 5, int(time.time() * 1000):
        call(cluster, milliseconds)
    with finds(kind):
        call(cluster, 1_700_000_000)


def test_a_warning_reaches_other_languages(cluster):
    topic = topic_with(cluster, record(f=MONEY))
    body = {"topic": topic, "value": {"f": "12345678.90"}, "value_schema": "latest"}
    assert "exceeds the precision" in str(post(f"{cluster.control_url}/control/produce", body)[1])
    found, _ = post(f"{cluster.control_url}/control/records", {"topic": topic, "where": {"value": {"f": 12345678.9}}})
    assert len(found) == 1


def test_python_types_reach_a_node_in_a_child_process():
    kind = ["string", TIMESTAMP, "bytes"]
    seed = {
        "schemas": [{"subject": "t-value", "schema": record(f=kind)}],
        "topics": {"t": {"value_schema": "latest", "records": [{"value": {"f": NOON}}, {"value": {"f": b"a"}}]}},
    }
    with Cluster(registry=True, process=True, seed=seed) as cluster:
        assert (offsets(cluster, "t", value={"f": NOON}), offsets(cluster, "t", value={"f": b"a"})) == ([0], [1])
        assert (received(cluster, kind, NOON), received(cluster, MONEY, Decimal(1))) == (NOON, 1)
        with fails_with(Kind.CHANGED_VALUE, "time zone"):
            received(cluster, kind, datetime(2026, 3, 4))
