"""Naming a package's times and bytes keeps what their plain strings do with a schema, and adds what those cannot."""

import json
import urllib.request

import pytest

from klamm.testing import Cluster

NANOS = "2026-03-04T12:00:00.123456789Z"
MILLIS = "2026-03-04T12:00:00.123Z"
TIMESTAMP_MILLIS = {"type": "long", "logicalType": "timestamp-millis"}
TIMESTAMP_NANOS = {"type": "long", "logicalType": "timestamp-nanos"}
PROTOBUF = 'syntax = "proto3"; message R { string f = 1; }'
CASES = [
    (TIMESTAMP_MILLIS, NANOS, MILLIS),
    (["null", TIMESTAMP_MILLIS], NANOS, MILLIS),
    (TIMESTAMP_NANOS, NANOS, NANOS),
    (["null", TIMESTAMP_NANOS], NANOS, NANOS),
    ("string", NANOS, NANOS),
    (["null", "string"], NANOS, NANOS),
    (["string", TIMESTAMP_MILLIS], MILLIS, MILLIS),
    ("bytes", "aGk=", "hi"),
    ("string", "aGk=", "aGk="),
    (["null", "string"], "aGk=", "aGk="),
    (["string", "bytes"], "aGk=", {"bytes": "hi"}),
    (PROTOBUF, "aGk=", "aGk="),
]


@pytest.fixture(scope="module")
def cluster():
    with Cluster(registry=True, control=True) as running:
        yield running


def post(url, **body):
    request = urllib.request.Request(url, json.dumps(body).encode(), {"Content-Type": "application/json"})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
        assert "Klamm-Warnings" not in response.headers, response.headers["Klamm-Warnings"]
        return json.load(response)


@pytest.mark.parametrize("index", range(len(CASES)))
def test_a_value_is_written_and_found_without_a_warning(cluster, index):
    kind, sent, stored = CASES[index]
    avro = json.dumps({"type": "record", "name": "R", "fields": [{"name": "f", "type": kind}]})
    schema = {"schemaType": "PROTOBUF", "schema": kind} if kind == PROTOBUF else {"schema": avro}
    post(f"{cluster.registry_url}/subjects/t{index}-value/versions", **schema)
    common = {"topic": f"t{index}", "types": {"times": [NANOS, MILLIS], "bytes": ["aGk="]}}
    post(f"{cluster.control_url}/control/produce", value={"f": sent}, value_schema="latest", **common)
    found = post(f"{cluster.control_url}/control/records", where={"value": {"f": sent}}, count=0, decode=True, **common)
    assert [record["value"] for record in found] == [{"f": stored}]


def test_bytes_are_found_in_a_string_field_of_one_of_several_event_types(cluster):
    events = [
        {"type": "record", "name": name, "fields": [{"name": "f", "type": "string"}, {"name": name, "type": "int"}]}
        for name in "ab"
    ]
    schema = {"type": "record", "name": "R", "fields": [{"name": "e", "type": events}]}
    post(f"{cluster.registry_url}/subjects/events-value/versions", schema=json.dumps(schema))
    common = {"topic": "events", "types": {"bytes": ["aGk="]}}
    post(f"{cluster.control_url}/control/produce", value={"e": {"f": "aGk=", "a": 1}}, value_schema="latest", **common)
    where = {"value": {"e": {"f": "aGk="}}}
    assert len(post(f"{cluster.control_url}/control/records", where=where, count=0, **common)) == 1


def test_bytes_are_not_found_in_a_bytes_field_that_holds_their_base64(cluster):
    schema = {"type": "record", "name": "R", "fields": [{"name": "f", "type": "bytes"}]}
    post(f"{cluster.registry_url}/subjects/twice-value/versions", schema=json.dumps(schema))
    cluster.produce("twice", {"f": b"aGk="}, value_schema="latest")
    query = {"topic": "twice", "types": {"bytes": ["aGk="]}, "where": {"value": {"f": "aGk="}}, "count": 0}
    assert post(f"{cluster.control_url}/control/records", **query) == []
