"""An empty result of `where` fails or warns if the filter looks mistaken, and only then."""

import json
from datetime import UTC, datetime
from decimal import Decimal
from itertools import count
from urllib.request import Request, urlopen

import pytest

from compat.features.commands.in_process import klamm
from klamm.control import filter_survey
from klamm.testing import Cluster, ControlTimeoutError, ExpectationError, KlammWarning
from tests.schemas.converting import logical, record

pytestmark = pytest.mark.filterwarnings("error::klamm.testing.KlammWarning")

NOON = datetime(2026, 3, 4, 12, tzinfo=UTC)
ID = "0f8fad5b-d9cb-469f-a165-70867728950e"
NUMBERS = count()


@pytest.fixture(scope="module")
def cluster():
    with Cluster(registry=True) as cluster:
        yield cluster


@pytest.fixture
def topic(cluster):
    cluster.create_topic(name := f"t{next(NUMBERS)}")
    return name


def register(cluster, subject, schema, kind="AVRO"):
    body = {"schemaType": kind, "schema": schema if isinstance(schema, str) else json.dumps(schema)}
    url, headers = f"{cluster.registry_url}/subjects/{subject}/versions", {"Content-Type": "application/json"}
    urlopen(Request(url, json.dumps(body).encode(), headers)).close()


def doubt(cluster, topic, **where):
    """Return the warning or the failure of a filter that finds nothing, or ""."""
    try:
        assert cluster.records(topic, where=where, count=0) == []
    except (KlammWarning, ExpectationError) as error:
        return str(error)
    return ""


@pytest.mark.parametrize(
    ("stored", "wanted", "fails"),
    [
        ([{"status": "paid"}], {"stauts": "paid"}, True),
        ([{"cups": "2"}], {"cups": 2}, False),
        ([{"payload": {"reason": "late"}}], {"reason": "late"}, False),
        (["{oops"], {"status": "paid"}, False),
    ],
)
def test_only_a_mistyped_field_fails(cluster, topic, stored, wanted, fails):
    cluster.produce(topic, values=stored)
    with pytest.raises(ExpectationError if fails else KlammWarning):
        cluster.records(topic, where={"value": wanted}, count=0)


@pytest.mark.parametrize(
    ("stored", "wanted"),
    [
        ("12.50", Decimal("12.5")),
        ("7", 7),
        (7, "7"),
        ("true", True),
        ("2026-03-04T12:00:00Z", "2026-03-04T13:00:00+01:00"),
        ("2026-03-04 12:00:00", NOON),
        ("2026-03-04T12:00:00.123Z", NOON.replace(microsecond=123456)),
        (int(NOON.timestamp() * 1000), NOON),
        (ID, ID.upper()),
        ('{"a": 1, "b": 2}', {"a": 1}),
        ({"a": 1, "b": 2}, '{"a": 1}'),
        ([{"n": "1"}], [{"n": 1}]),
    ],
    ids=repr,
)
def test_the_value_in_another_form_is_named(cluster, topic, stored, wanted):
    cluster.produce(topic, values=[{"f": None}, {"f": stored}])
    assert f"at offset 1 of {topic}-0; pass the value in the form" in doubt(cluster, topic, value={"f": wanted})


@pytest.mark.parametrize(
    ("stored", "wanted", "meant"),
    [
        ({"status": "paid"}, {"staus": "failed"}, "value.status"),
        ({"status": "paid"}, {"statos": "paid"}, "value.status"),
        ({"order_id": 1}, {"orderId": 2}, "value.order_id"),
        ({"customer": {"id": 1}}, {"custmer": {"id": 1}}, "value.customer"),
        ({"items": [{"name": "tea"}]}, {"items": [{"nmae": "tea"}]}, "value.items[0].name"),
    ],
    ids=repr,
)
def test_a_misspelt_field_is_named(cluster, topic, stored, wanted, meant):
    cluster.produce(topic, stored)
    assert f"did you mean {meant}?" in doubt(cluster, topic, value=wanted)


@pytest.mark.parametrize(
    ("stored", "wanted"),
    [
        ([{"status": "paid"}], {"status": "failed"}),
        ([{"status": "paid"}], {"reason": "fraud"}),
        ([{"status": "paid"}, {"staus": "open"}], {"staus": "paid"}),
        ([{"items": ["tea"]}], {"item": "tea"}),
        ([{"uid": 1}], {"id": 2}),
        ([{"line1": "a"}], {"line2": "a"}),
        ([{"substatus": "paid"}], {"status": "paid"}),
        ([{"is_sent": True}], {"is_seen": True}),
        ([{"id": "007"}], {"id": 7}),
        ([{"id": 1, "n": "2"}, {"id": 2, "n": 2}], {"id": 3, "n": 2}),
        ([{"at": "2026-03-04T12:00:00Z", "id": 1}], {"at": NOON, "id": 2}),
        ([None], {"id": 1}),
    ],
    ids=repr,
)
def test_a_correct_check_for_absence_is_quiet(cluster, topic, stored, wanted):
    cluster.produce(topic, values=stored)
    assert doubt(cluster, topic, value=wanted) == ""


@pytest.mark.parametrize(
    ("stored", "wanted", "text", "meant"),
    [
        ({"status": "paid"}, {"stauts": "sent"}, "value.stauts=sent", "status"),
        ({"payload": {"reason": "fraud"}}, {"reason": "fraud"}, "value.reason=fraud", "payload.reason"),
        ({"status": "canceled"}, {"status": "cancelled"}, "value.status=cancelled", "canceled"),
        ({"id": ID}, {"id": ID.replace("-", "")}, f"value.id={ID.replace('-', '')}", ID),
        ({"items": [{"sku": "a"}]}, {"items": {"sku": "a"}}, "value.items.sku=a", "a list"),
        ({"body": '{"n": 1}'}, {"body": {"n": 2}}, "value.body.n=2", "JSON"),
        ({"items": ["tea"]}, {"item": "tea"}, "value.item=tea", None),
    ],
    ids=repr,
)
def test_where_and_a_command_find_the_same_cause(cluster, topic, stored, wanted, text, meant):
    cluster.produce(topic, values=[stored] * 2)
    done = klamm("consume", topic, "--exit", "--filter", text, "-b", cluster.bootstrap_servers)
    if meant is None:
        assert (doubt(cluster, topic, value=wanted), done.status) == ("", 0)
    else:
        assert meant in doubt(cluster, topic, value=wanted) and meant in done.err


def test_one_record_in_another_form_is_not_hidden_by_others(cluster, topic):
    cluster.produce(topic, values=[{"id": 1, "n": "2"}, {"id": 2, "n": 2}])
    assert "does not match '2' at offset 0" in doubt(cluster, topic, value={"id": 1, "n": 2})


def test_keys_and_headers(cluster, topic):
    cluster.produce(topic, "a", key="1", headers=[("trace-id", "x"), ("source", '"web"')])
    assert doubt(cluster, topic, key="1", value="b") == doubt(cluster, topic, headers={"error": "x"}) == ""
    assert "did you mean headers.trace-id?" in doubt(cluster, topic, headers={"traceId": "x"})
    assert """does not match '"web"'""" in doubt(cluster, topic, headers={"source": "web"})


def test_json_as_text_finds_the_same_json(cluster, topic):
    register(cluster, f"{topic}-value", {"type": "object"}, "JSON")
    cluster.produce(topic, values=[b'{"b":2,"a":1}', b'{"a":1,"b":2,"c":3}'])
    cluster.produce(topic, {"a": 1, "b": 2}, value_schema="latest")
    assert [each.offset for each in cluster.records(topic, where={"value": '{"a": 1, "b": 2}'})] == [0, 2]
    assert doubt(cluster, topic, value=b'{"a": 1, "b": 2}') == ""


def test_a_value_in_another_letter_case_or_one_level_deeper(cluster, topic):
    cluster.produce(topic, {"kind": "refund", "payload": {"reason": "fraud"}})
    assert "does not match 'refund'" in doubt(cluster, topic, value={"kind": "REFUND"})
    assert "did you mean value.payload.reason" in doubt(cluster, topic, value={"reason": "fraud"})
    assert doubt(cluster, topic, value={"reason": "late"}) == ""


def test_the_survey_goes_on_only_while_a_term_is_in_doubt(cluster, topic, monkeypatch):
    monkeypatch.setattr(filter_survey, "_SAMPLE", 2)
    cluster.produce(topic, values=[{"n": 1, "total": "1.00"}] * 5 + [{"n": "2", "total": "2.00"}])
    assert "offset 5" in doubt(cluster, topic, value={"total": 2})
    assert doubt(cluster, topic, value={"n": 2}) == ""


@pytest.mark.parametrize("process", [False, True])
def test_a_timeout_names_the_doubt(process):
    with Cluster(process=process) as cluster:
        cluster.produce("t", {"status": "paid", "at": "2026-03-04 12:00:00"})
        with pytest.raises(ControlTimeoutError, match=r"0 of 1 matching records.*did you mean value.status"):
            cluster.records("t", where={"value": {"staus": "paid"}}, timeout=0)
        assert "does not match '2026-03-04 12:00:00'" in doubt(cluster, "t", value={"at": NOON})


def test_a_json_schema_forbids_fields_and_values_but_requires_none(cluster, topic):
    def event(kind, **others):
        properties = {"id": {"type": "integer"}, "kind": {"const": kind}, **others}
        return {"properties": properties, "required": list(properties), "additionalProperties": False}

    schema = {"required": ["id"], "oneOf": [event("made"), event("lost", kinds={"type": "string"})]}
    register(cluster, f"{topic}-value", schema, "JSON")
    for _ in ("an empty topic", "a topic with a record"):
        assert "fits no schema" in doubt(cluster, topic, value={"kind": "MADE"})
        assert "no property 'reason'" in doubt(cluster, topic, value={"reason": "x"})
        assert doubt(cluster, topic, value={"id": 2}) == doubt(cluster, topic, value={"kinds": "made"}) == ""
        cluster.produce(topic, {"id": 1, "kind": "made"}, value_schema="latest")
    cluster.produce(topic, b'{"id": 1}')
    assert doubt(cluster, topic, value={"reason": "x"}) == ""


@pytest.mark.parametrize("strategy", ["{topic}-{name}", "{name}"])
def test_an_absent_event_type_is_normal(cluster, topic, strategy):
    made, lost = f"Made_{topic}", f"Lost_{topic}"
    register(cluster, strategy.format(topic=topic, name=made), record(made, id="int"))
    register(cluster, f"{topic}-dlq-value", record("Other", id="int", reason="string"))
    cluster.produce(topic, {"id": 1}, value_schema=strategy.format(topic=topic, name=made))
    assert "has no field reason" in doubt(cluster, topic, value={"reason": "fraud"})
    register(cluster, strategy.format(topic=topic, name=lost), record(lost, id="int", reason=["null", "string"]))
    assert doubt(cluster, topic, value={"reason": "fraud"}) == ""
    assert "fits no record" in doubt(cluster, topic, value={"reason": 1})


def test_avro_is_checked_where_no_record_has_a_value(cluster, topic):
    items = {"type": "array", "items": record("Item", name="string")}
    money, moment = logical("bytes", "decimal", precision=9, scale=2), logical("long", "timestamp-millis")
    register(cluster, f"{topic}-value", record(id="int", items=items, total=money, at=["null", moment]))
    cluster.produce(topic, {"id": 1, "items": [], "total": Decimal("12.5"), "at": NOON}, value_schema="latest")
    assert "value.items[0]: Item has no field nam" in doubt(cluster, topic, value={"items": [{"nam": "tea"}]})
    assert doubt(cluster, topic, value={"id": 2, "total": 12.5, "at": NOON.replace(microsecond=5)}) == ""
    assert 'R has no field ids. To go on anyway: allow=["filter"]' in doubt(cluster, topic, value={"ids": 1})


def test_protobuf_has_other_messages_and_json_names(cluster, topic):
    text = 'syntax = "proto3"; message Made { int32 order_id = 1; } message Lost { string reason = 1; }'
    register(cluster, f"{topic}-value", text, "PROTOBUF")
    assert "fits no schema" in doubt(cluster, topic, value={"reasn": "x"})
    cluster.produce(topic, {"order_id": 1}, value_schema="latest")
    assert doubt(cluster, topic, value={"reason": "x"}) == doubt(cluster, topic, value={"orderId": 2}) == ""
