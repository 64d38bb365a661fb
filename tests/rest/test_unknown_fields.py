"""A field in the wrong place never becomes a null, and a field without effect is refused."""

import json

import pytest

from klamm.testing import Cluster
from tests.console.running import Console

SCHEMA = {"type": "record", "name": "Order", "fields": [{"name": "item", "type": "int"}]}


@pytest.fixture(scope="module")
def cluster():
    with Cluster(http=True, topics=["orders", "deleted"], process=False) as running:
        send(running, "/subjects/orders-value/versions", {"schema": json.dumps(SCHEMA)})
        yield running


def send(cluster, path, body, method="POST"):
    """Send a request. `V3` in the path stands for the cluster's v3 path."""
    service = Console({"console": cluster.rest_url})
    cluster_id = service.ask("/v3/clusters").json["data"][0]["cluster_id"]
    path = path.replace("V3", f"/v3/clusters/{cluster_id}")
    return service.ask(path, json.dumps(body).encode(), method, Content_Type="application/json")


@pytest.mark.parametrize(
    "record",
    [
        {"value": {"item": 7}},
        {"value": {"item": None}},
        {"value": {"type": "STRING", "subject": "Hello"}},
        {"value": {"type": "JSON", "value": {"item": 7}}},
        {"key": {"type": "STRING", "value": "k"}, "value": {"data": {"item": 7}}},
        {"value": {"data": {"item": 7}}, "headers": [{"name": "trace", "data": "AA=="}]},
    ],
)
def test_misplaced_content_is_refused(cluster, record):
    result = send(cluster, "V3/topics/orders/records", record).json
    assert result["error_code"] == 400
    assert "has the unused field" in result["message"]
    assert cluster.records("orders") == []


def test_a_tombstone_can_still_be_written(cluster):
    for value in (None, {"type": "JSON"}, {"type": "JSON", "data": None}, {"type": "JSON", "schema_id": None}):
        assert send(cluster, "V3/topics/deleted/records", {"value": value}).json["error_code"] == 200
    assert [record.value for record in cluster.records("deleted")] == [None] * 4


@pytest.mark.parametrize(
    ("method", "path", "body", "field"),
    [
        ("POST", "V3/topics", {"topic_name": "new", "partitions": 3, "replicas": 1}, "partitions"),
        ("PATCH", "V3/topics/orders", {"partitions_count": 2, "validate_only": True}, "validate_only"),
        ("PUT", "V3/topics/orders/configs/segment.ms", {"value": 600000, "unit": "s"}, "unit"),
        ("POST", "V3/topics/orders/configs:alter", {"data": [{"name": "segment.ms", "value": 700000, "op": 1}]}, "op"),
        ("POST", "V3/topics/orders/records", {"value": {"type": "JSON", "data": 1, "schema_id": 1}}, "schema_id"),
        ("POST", "/topics/other", {"value_schema_id": 1, "records": [{"value": 1}]}, "value_schema_id"),
    ],
)
def test_a_field_without_effect_is_refused(cluster, method, path, body, field):
    result = send(cluster, path, body, method).json
    assert result["error_code"] == 400 and f"the field '{field}'" in result["message"]
    topics = send(cluster, "V3/topics", None, "GET").json["data"]
    assert {each["topic_name"]: each["partitions_count"] for each in topics if each["topic_name"][0] != "_"} == {
        "orders": 1,
        "deleted": 1,
    }
    assert cluster.records("orders") == []


def test_a_setting_can_be_returned_as_it_was_read(cluster):
    path = "V3/topics/deleted/configs/segment.ms"
    assert send(cluster, path, send(cluster, path, None, "GET").json | {"value": 600000}, "PUT").status == 204
