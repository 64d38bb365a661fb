"""The API of a running console: topics, records, groups and exports."""

from __future__ import annotations

import base64
import json

import pytest

from tests.console.running import Console
from tests.served_node import served_node


def values(found: dict[str, list[dict[str, dict[str, str]]]]) -> list[str]:
    return [row["value"]["text"] for row in found["records"]]


def test_topics(console: Console) -> None:
    console.post("topics", name="a-topic", partitions=3, settings={"retention.ms": "5000"})
    console.post("records", topic="a-topic", value="x", copies=10)
    (row,) = console.get("topics", search="A-TOPIC")["topics"]
    assert (row["name"], row["partitions"], row["records"], row["internal"]) == ("a-topic", 3, 10, False)
    assert row["size"] > 0 and row["last"] > 0
    described = console.get("topic", name="a-topic", offset=1, limit=1)
    assert [part["index"] for part in described["rows"]] == [1]
    own = [row["name"] for row in console.get("topic/settings", name="a-topic")["settings"] if row["own"]]
    assert own == ["retention.ms"]
    console.post("topic/settings", name="a-topic", settings={"retention.ms": None})
    assert not any(row["own"] for row in console.get("topic/settings", name="a-topic")["settings"])
    console.post("topic/partitions", name="a-topic", partitions=5)
    assert console.get("topic", name="a-topic")["partitions"] == 5
    console.post("topic/delete", name="a-topic")
    assert console.get("topics", search="a-topic")["total"] == 0


@pytest.mark.parametrize("policy", ["delete", "compact"])
def test_a_topic_is_emptied_with_its_settings_kept(console: Console, policy: str) -> None:
    name = f"emptied-{policy}"
    console.post("topics", name=name, partitions=2, settings={"cleanup.policy": policy})
    for step in ("empty", "recreate"):
        console.post("records", topic=name, key="k", value="x", copies=5)
        console.post(f"topic/{step}", name=name)
        assert console.get("records", topic=name)["records"] == []
        own = {row["name"]: row["value"] for row in console.get("topic/settings", name=name)["settings"] if row["own"]}
        assert own == {"cleanup.policy": policy}
    assert console.get("topic", name=name)["partitions"] == 2


def test_a_text_in_braces_is_the_number_only_in_copies(console: Console) -> None:
    console.post("topics", name="templates")
    console.post("records", topic="templates", value="{{n}}", headers=[["{{n}}", "{{n}}"]])
    console.post("records", topic="templates", value="{{n}}", headers=[["h", "{{n}}"]], copies=2)
    found = console.get("records", topic="templates", start="oldest")
    assert values(found) == ["{{n}}", "0", "1"]
    assert [row["headers"][0][1] for row in found["records"]] == ["{{n}}"] * 3


def test_copies_that_are_only_together_too_large(console: Console) -> None:
    console.post("topics", name="large", settings={"max.message.bytes": "5000"})
    assert console.post("records", topic="large", value="x" * 3000, copies=600)["offset"] == 599
    assert console.refusal("records", topic="large", value="x" * 5000, copies=2)[0] == 409


def test_records_from_both_ends_and_from_positions(console: Console) -> None:
    console.post("topics", name="ordered", partitions=3)
    for number in range(12):
        console.post(
            "records",
            topic="ordered",
            value=str(number),
            partition=number % 3,
            allow=["retention"],
            timestamp=1000 + number,
        )
    numbers = [str(number) for number in range(12)]
    assert values(console.get("records", topic="ordered")) == numbers[::-1]
    assert values(console.get("records", topic="ordered", start="oldest")) == numbers
    assert values(console.get("records", topic="ordered", start="time:1007")) == numbers[7:]
    assert values(console.get("records", topic="ordered", start="time:1900-01-01")) == numbers
    assert values(console.get("records", topic="ordered", start="offset:3")) == numbers[9:]
    assert values(console.get("records", topic="ordered", partitions="1,1", limit=2)) == ["10", "7"]
    assert values(console.get("records", topic="ordered", partitions="1", limit=2)) == ["10", "7"]
    found = console.get("records", topic="ordered", limit=5)
    assert (values(found), found["complete"]) == (numbers[:6:-1], False)


def test_records_of_many_partitions(console: Console) -> None:
    """The first page reads only the partitions that have its records."""
    console.post("topics", name="wide", partitions=60)
    for number in range(60):
        console.post(
            "records",
            topic="wide",
            value=str(number),
            partition=(7 * number) % 60,
            allow=["retention"],
            timestamp=1000 + number,
        )
    assert values(console.get("records", topic="wide", limit=3)) == ["59", "58", "57"]
    assert values(console.get("records", topic="wide", limit=3, start="oldest")) == ["0", "1", "2"]
    assert values(console.get("records", topic="wide", limit=2, start="time:1030")) == ["30", "31"]


def test_a_filter_searches_the_whole_topic(console: Console) -> None:
    console.post("topics", name="searched", partitions=2)
    console.post("records", topic="searched", value='{"number": {{n}}}', copies=3000)
    found = console.get("records", topic="searched", filter="value.number=1234")
    assert (values(found), found["complete"]) == (['{"number": 1234}'], True)
    answer = console.ask("/api/records/stream?topic=searched&filter=value.number%3D7")
    events = dict(event.removeprefix("event: ").split("\ndata: ") for event in answer.body.decode().split("\n\n")[:-1])
    assert json.loads(events["rows"])[0]["value"]["text"] == '{"number": 7}'
    assert json.loads(events["done"]) == {"complete": True}


def test_misspelt_parameters_are_refused_before_any_change(console):
    assert console.refusal("topics", name="misspelt", configs={"cleanup.policy": "compact"})[0] == 400
    console.post("topics", name="misspelt")
    console.post("records", topic="misspelt", key="a")
    moving = {"group": "misspelt", "topic": "misspelt", "to": "latest"}
    for path, body in (
        ("topic/empty", {"name": "misspelt", "partition": 0}),
        ("topic/delete", {"name": "misspelt", "dry_run": True}),
        ("topic/delete?preview=true", {"name": "misspelt"}),
        ("group/offsets", moving | {"dry_run": True}),
        ("group/offsets", moving | {"preview": "True"}),
        ("records", {"topic": "misspelt", "key": "a", "vaule": "x"}),
        ("records", {"topic": "misspelt", "value": "x", "partiton": 2}),
    ):
        assert console.refusal(path, **body)[0] == 400
    assert len(console.get("records", topic="misspelt")["records"]) == 1
    assert console.ask("/api/group?id=misspelt").status == 404
    for query in ("records?topic=misspelt&filtre=y", "export?topic=misspelt&partition=0"):
        assert console.ask(f"/api/{query}").status == 400
    assert console.ask("/api/export?topic=misspelt&partitions=9").status == 404


def test_each_route_with_a_filter_returns_its_warnings(console):
    console.post("topics", name="doubted")
    console.post("topics", name="doubted-copy")
    doubted = {"topic": "doubted", "filter": "größe=7"}
    (warning,) = console.get("records", **doubted)["warnings"]
    assert "`größe=7` as plain text" in warning
    assert console.post("records/copy", **doubted, to="doubted-copy", dry_run=True)["warnings"] == [warning]
    query = "topic=doubted&filter=gr%C3%B6%C3%9Fe%3D7"
    assert json.loads(console.ask(f"/api/records/stream?{query}").body.rpartition(b"data: ")[2])["warnings"] == [
        warning
    ]
    assert json.loads(console.ask(f"/api/export?{query}").headers["Warning"].removeprefix("299 klamm ")) == warning


def test_formats_and_raw_bytes(console: Console) -> None:
    console.post("topics", name="formats")
    for kind, text in (("long", "-3"), ("hex", "00 ff 10"), ("base64", "aGk="), ("null", "")):
        console.post("records", topic="formats", key="k", value={"format": kind, "text": text})
    rows = console.get("records", topic="formats", start="oldest")["records"]
    shown = [(row["value"]["kind"], row["value"]["text"]) for row in rows]
    assert shown == [("long", "-3"), ("bytes", "00 ff 10"), ("text", "hi"), ("null", "")]
    record = console.get("record", topic="formats", partition=0, offset=1)
    assert record["raw"] == {"key": "aw==", "value": "AP8Q", "headers": []}
    assert console.refusal("records", topic="formats", value={"format": "long", "text": "x"})[0] == 400


def test_values_with_a_schema(console: Console) -> None:
    fields = [{"name": "id", "type": "long"}, {"name": "name", "type": ["null", "string"], "default": None}]
    schema = {"schema": json.dumps({"type": "record", "name": "User", "fields": fields})}
    schema_id = console.post("registry/subjects/with-schema-value/versions", **schema)["id"]
    console.post("topics", name="with-schema")
    value = {"format": "schema", "schema": schema_id, "text": '{"id": 42, "name": "Zoë"}'}
    console.post("records", topic="with-schema", value=value)
    (row,) = console.get("records", topic="with-schema", filter="value.id=42")["records"]
    assert (row["value"]["kind"], row["value"]["text"]) == ("avro", '{"id": 42, "name": "Zoë"}')
    status, message = console.refusal("records", topic="with-schema", value={**value, "text": '{"id": "x"}'})
    assert (status, "value.id: expected long" in message) == (400, True)


def test_a_value_that_is_nested_too_deeply_for_json(console: Console) -> None:
    schema_id = console.post("registry/subjects/deep-value/versions", schema="{}", schemaType="JSON")["id"]
    console.post("topics", name="deep")
    data = b"\0" + schema_id.to_bytes(4, "big") + b"[" * 100_000
    console.post("records", topic="deep", value={"format": "base64", "text": base64.b64encode(data).decode()})
    (row,) = console.get("records", topic="deep")["records"]
    assert "nested too deeply" in row["value"]["problem"]


def test_offsets_of_a_group(console: Console) -> None:
    console.post("topics", name="read", partitions=2)
    console.post("records", topic="read", value="x", copies=20)
    preview = console.post("group/offsets", group="a/group", topic="read", to="latest", preview=True)
    assert [(row["before"], row["after"]) for row in preview["offsets"]] == [(None, 10), (None, 10)]
    console.post("group/offsets", group="a/group", topic="read", to="offset:4")
    console.post("group/offsets", group="a/group", topic="read", to="by:-1", partitions=[1])
    group = console.get("group", id="a/group")
    rows = [(row["partition"], row["committed"], row["lag"]) for row in group["partitions"]]
    assert (rows, group["lag"], group["state"]) == ([(0, 4, 6), (1, 3, 7)], 13, "Empty")
    assert group["partitions"][0]["lag_ms"] >= 0
    assert [row["id"] for row in console.get("groups", topic="read")["groups"]] == ["a/group"]
    console.post("group/forget", group="a/group", topic="read")
    assert console.get("groups", topic="read")["groups"] == []
    status, message = console.refusal("group/delete", group="none")
    assert (status, "GROUP_ID_NOT_FOUND" in message) == (409, True)


def test_export(console: Console) -> None:
    console.post("topics", name="exported")
    console.post("records", topic="exported", key="=1+1", value='{"a": 1}', allow=["retention"], timestamp=0)
    text = console.ask("/api/export?topic=exported&format=csv").body.decode("utf-8-sig")
    assert text.splitlines()[1] == '0,0,1970-01-01T00:00:00.000+00:00,"\'=1+1","{""a"": 1}","",text,json,,'
    (line,) = console.ask("/api/export?topic=exported&format=jsonl").body.splitlines()
    assert json.loads(line)["value"] == {"a": 1}


@pytest.mark.parametrize(
    "path",
    [
        "/api/none",
        "/api/records",
        "/api/records?topic=none",
        "/api/records?topic=__x&limit=-1",
        "/api/records?topic=x&start=then",
        "/api/records?topic=x&start=time:soon",
        "/api/records?topic=x&filter=%22open",
        "/api/record?topic=x&partition=a&offset=0",
        "/api/topics?sort=colour",
        "/api/live",
        "/api/broker/settings?id=7",
        "/api/acls?resource_type=table",
        "/api/transactions?topic=none&partition=0&offsets=1",
        "/api/export?topic=none",
        "/console/assets/../api.py",
    ],
)
def test_invalid_requests_get_a_reason(console: Console, path: str) -> None:
    answer = console.ask(path)
    if answer.status == 200:  # a stream reports its error as an event
        assert b"event: error" in answer.body
    else:
        assert 400 <= answer.status < 500
        assert len(answer.body) > 20


@pytest.mark.parametrize(
    ("method", "path", "allowed"),
    [
        ("GET", "/api/topic/delete", "POST"),
        ("POST", "/api/groups", "GET, HEAD"),
        ("DELETE", "/api/topics", "GET, HEAD, POST"),
        ("PUT", "/api/export?topic=x", "GET, HEAD"),
        ("POST", "/console/topics", "GET, HEAD"),
    ],
)
def test_another_method_is_refused(console: Console, method: str, path: str, allowed: str) -> None:
    answer = console.ask(path, None, method, Content_Type="application/json")
    assert (answer.status, answer.headers["Allow"]) == (405, allowed)


async def test_the_defaults_and_checks_of_the_broker_apply() -> None:
    async with served_node(**{"log.cleanup.policy": "compact", "delete.topic.enable": "false"}) as node:
        await node.create("t")
        by_console = await node.http("POST", "/api/topic/delete", {"name": "t"}, {"content-type": "application/json"})
        by_rest = await node.http("DELETE", f"/v3/clusters/{node.node.broker.cluster_id}/topics/t")
        assert (by_console.status, by_rest.status) == (409, 400)
        assert b"deletion is disabled" in by_console.body and b"deletion is disabled" in by_rest.body
        (row,) = json.loads((await node.http("GET", "/api/topics")).body)["topics"]
        assert (row["name"], row["compacted"]) == ("t", True)
