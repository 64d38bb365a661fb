"""Round trips of values through the REST API and the console, compared with confluent-kafka's serializers."""

import base64
import csv
import io
import json
import urllib.error
import urllib.request
import warnings
from datetime import UTC, datetime
from decimal import Decimal
from itertools import count
from types import SimpleNamespace
from urllib.parse import urlencode
from uuid import UUID

import fastavro
import pytest
from google.protobuf import (
    any_pb2,
    descriptor_pb2,
    descriptor_pool,
    duration_pb2,
    json_format,
    message_factory,
    struct_pb2,
    text_format,
    timestamp_pb2,
    wrappers_pb2,
)
from google.type import money_pb2
from hypothesis import given
from hypothesis import strategies as st

from klamm.testing import Cluster
from tests.schemas.converting import logical, record

with warnings.catch_warnings(action="ignore"):  # of the libraries that it imports
    from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
    from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
    from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
    from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
    from confluent_kafka.serialization import MessageField, SerializationContext

TOPICS = (f"topic{number}" for number in count())


def b64(data):
    return base64.b64encode(data).decode()


class Services:
    def __init__(self, cluster):
        self.cluster = cluster
        self.cluster_id = self.json("rest", "/v3/clusters")["data"][0]["cluster_id"]

    def ask(self, service, path, body=None, method=None, kind="json"):
        """The status and the text. A `body` of bytes is sent as it is."""
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        url = getattr(self.cluster, f"{service}_url").removesuffix("/console/") + path
        request = urllib.request.Request(url, data, {"Content-Type": f"application/{kind}"}, method=method)
        try:
            with urllib.request.urlopen(request, timeout=60) as response:
                return response.status, response.read().decode()
        except urllib.error.HTTPError as error:
            with error:
                return error.code, error.read().decode()

    def json(self, *arguments, **more):
        status, text = self.ask(*arguments, **more)
        assert status == 200, text
        return json.loads(text)

    def topic(self):
        self.cluster.create_topic(name := next(TOPICS))
        return name

    def register(self, subject, kind, schema, **more):
        text = schema if isinstance(schema, str) else json.dumps(schema)
        return self.json("registry", f"/subjects/{subject}/versions", {"schemaType": kind, "schema": text, **more})

    def send(self, topic, kind, text, schema_id=None):
        """By version 2, with the value as it is written in `text`."""
        body = f'{{"value_schema_id": {json.dumps(schema_id)}, "records": [{{"value": {text}}}]}}'
        return self.ask("rest", f"/topics/{topic}", body.encode(), kind=f"vnd.kafka.{kind}.v2+json")

    def put(self, topic, data, headers=()):
        """Returns the record as the console shows it."""
        raw = [[name, {"format": "base64", "text": b64(value)}] for name, value in headers]
        value = None if data is None else {"format": "base64", "text": b64(data)}
        offset = self.json("console", "/api/records", {"topic": topic, "value": value, "headers": raw})["offset"]
        return self.json("console", f"/api/record?topic={topic}&partition=0&offset={offset}")

    def last(self, topic, form="binary"):
        """The bytes of the last value, or its JSON as a text."""
        line = self.ask("rest", f"/topics/{topic}/records?from=-1&format={form}")[1]
        if form == "binary":
            return base64.b64decode(json.loads(line)["value"])
        return line.partition(',"value":')[2].rpartition(',"headers":')[0]

    def encoded(self, row, **changes):
        """The bytes for the value of a row of the console."""
        value = {"format": "schema", **row["value"], **changes}
        headers = [[name, {"format": "base64", "text": data}] for name, data in row["raw"]["headers"]]
        body = {"topic": row["topic"], "value": value, "headers": headers}
        return base64.b64decode(self.json("console", "/api/records/encode", body)["value"])

    def offsets(self, topic, text):
        query = urlencode({"topic": topic, "filter": text, "start": "oldest"})
        return [row["offset"] for row in self.json("console", f"/api/records?{query}")["records"]]


@pytest.fixture(scope="module")
def services():
    with Cluster(registry=True, rest=True, console=True) as cluster:
        yield Services(cluster)


@pytest.fixture(scope="module")
def client(services):
    with SchemaRegistryClient({"url": services.cluster.registry_url}) as registry:
        yield registry


def prefixed(schema, data):
    return b"\0" + schema["id"].to_bytes(4, "big") + data


def check_all_ways(services, peer, kind, value, standard):
    """klamm's forms of the serializer's record, and the standard JSON, are the same value for the deserializer."""
    context = SerializationContext(peer.topic, MessageField.VALUE)
    data = peer.serializer(value, context)
    row, schema_id = services.put(peer.topic, data), int.from_bytes(data[1:5], "big")
    assert row["value"]["schema"] == schema_id, row
    assert services.encoded(row, like=b64(data)) == data
    assert peer.deserializer(services.encoded(row), context) == value
    for text in (services.last(peer.topic, "auto"), services.last(peer.topic, "readable"), standard):
        status, response = services.send(peer.topic, kind, text, schema_id)
        assert status == 200, response
        assert peer.deserializer(services.last(peer.topic), context) == value


TEXT = st.text(max_size=8)
LONG = st.integers(-(1 << 63), (1 << 63) - 1)
MOMENT = st.datetimes(datetime(1900, 1, 1), datetime(2200, 1, 1), timezones=st.just(UTC))
ORDER = record(
    "shop.Order",
    id="long",
    ratio="float",
    note=["null", "string", {"type": "map", "values": "double"}],
    data="bytes",
    price=logical("bytes", "decimal", precision=30, scale=4),
    day=["null", logical("int", "date")],
    at=logical("long", "timestamp-micros"),
    clock=logical("long", "time-micros"),
    uuid=logical("string", "uuid"),
    items={"type": "array", "items": record("Item", kind={"type": "enum", "name": "Kind", "symbols": ["A", "B"]})},
)
ORDERS = st.fixed_dictionaries(
    {
        "id": LONG,
        "ratio": st.floats(width=32, allow_nan=False, allow_infinity=False),
        "note": st.none() | TEXT | st.dictionaries(TEXT | st.just("string"), st.floats(-1e300, 1e300), max_size=2),
        "data": st.binary(max_size=8),
        "price": st.integers(-(10**24), 10**24).map(lambda units: Decimal(f"{units}e-4")),
        "day": st.none() | st.dates(),
        "at": MOMENT,
        "clock": st.times(),
        "uuid": st.uuids(),
        "items": st.lists(st.fixed_dictionaries({"kind": st.sampled_from("AB")}), max_size=2),
    }
)


@pytest.fixture(scope="module")
def avro(services, client):
    serializer, deserializer = AvroSerializer(client, json.dumps(ORDER)), AvroDeserializer(client)
    return SimpleNamespace(topic=services.topic(), serializer=serializer, deserializer=deserializer)


@given(value=ORDERS)
def test_avro_beside_confluent_kafka(services, avro, value):
    standard = io.StringIO()
    fastavro.json_writer(standard, fastavro.parse_schema(ORDER), [value])
    check_all_ways(services, avro, "avro", value, standard.getvalue())


def event_class():
    kinds = {"at": "Timestamp", "took": "Duration", "count": "UInt64Value", "more": "Struct", "inner": "Any"}
    known = (timestamp_pb2, duration_pb2, wrappers_pb2, struct_pb2, any_pb2, money_pb2)
    fields = " ".join(
        f'field {{ name: "{name}" number: {number} type_name: ".google.protobuf.{kind}" }}'
        for number, (name, kind) in enumerate(kinds.items(), 10)
    )
    text = f"""name: "event.proto" package: "shop" syntax: "proto3"
        dependency: {json.dumps([module.DESCRIPTOR.name for module in known])}
        message_type {{ name: "Event" {fields}
          field {{ name: "order_id" number: 1 type: TYPE_SINT64 }}
          field {{ name: "ratios" number: 2 type: TYPE_FLOAT label: LABEL_REPEATED }}
          field {{ name: "raw_data" number: 3 type: TYPE_BYTES oneof_index: 0 }}
          field {{ name: "is_paid" number: 4 type: TYPE_BOOL oneof_index: 0 }}
          field {{ name: "tags" number: 5 type_name: "TagsEntry" label: LABEL_REPEATED }}
          field {{ name: "price" number: 6 type_name: ".google.type.Money" }}
          oneof_decl {{ name: "either" }}
          nested_type {{ name: "TagsEntry" options {{ map_entry: true }}
            field {{ name: "key" number: 1 type: TYPE_INT64 }} field {{ name: "value" number: 2 type: TYPE_STRING }} }}
        }}"""
    pool = descriptor_pool.DescriptorPool()
    for module in known:
        pool.AddSerializedFile(module.DESCRIPTOR.serialized_pb)
    file = pool.AddSerializedFile(text_format.Parse(text, descriptor_pb2.FileDescriptorProto()).SerializeToString())
    return message_factory.GetMessageClass(file.message_types_by_name["Event"])


def trees(numbers):
    leaves = st.none() | st.booleans() | numbers | TEXT
    names = TEXT | st.sampled_from(["fields", "string_value"])
    return st.recursive(
        leaves, lambda inner: st.lists(inner, max_size=2) | st.dictionaries(names, inner, max_size=2), max_leaves=4
    )


EVENT = event_class()
EVENTS = st.fixed_dictionaries(
    {},
    optional={
        "orderId": LONG.map(str),
        "ratios": st.lists(st.floats(-1e30, 1e30) | st.just("-Infinity"), max_size=3),
        "tags": st.dictionaries(LONG.map(str), TEXT, max_size=3),
        "price": st.fixed_dictionaries({"currencyCode": TEXT, "units": LONG}),
        "at": MOMENT.map(datetime.isoformat),
        "took": st.integers(-(10**12), 10**12).map(lambda nanos: f"{Decimal(nanos).scaleb(-9):f}s"),
        "count": st.integers(0, (1 << 64) - 1).map(str),
        "more": st.dictionaries(st.sampled_from("abc"), trees(st.floats(-1e300, 1e300)), max_size=2),
        "inner": st.just({"@type": "type.googleapis.com/google.protobuf.Duration", "value": "1s"}),
    },
)


@pytest.fixture(scope="module")
def protobuf(services, client):
    serializer, deserializer = ProtobufSerializer(EVENT, client), ProtobufDeserializer(EVENT)
    return SimpleNamespace(topic=services.topic(), serializer=serializer, deserializer=deserializer)


@given(fields=EVENTS, either=st.sampled_from([{}, {"isPaid": False}, {"rawData": "+/8="}]))
def test_protobuf_beside_confluent_kafka(services, protobuf, fields, either):
    pool = EVENT.DESCRIPTOR.file.pool
    value = json_format.ParseDict(fields | either, EVENT(), descriptor_pool=pool)
    check_all_ways(services, protobuf, "protobuf", value, json_format.MessageToJson(value, descriptor_pool=pool))


@pytest.fixture(scope="module")
def json_schema(services, client):
    schema = {"title": "Row", "type": "object", "properties": {"id": {"type": "integer", "minimum": 0}}}
    schema |= {"required": ["id"]}
    serializer, deserializer = JSONSerializer(json.dumps(schema), client), JSONDeserializer(json.dumps(schema))
    return SimpleNamespace(topic=services.topic(), serializer=serializer, deserializer=deserializer)


@given(value=st.fixed_dictionaries({"id": st.integers(0, 1 << 62), "more": trees(LONG | st.floats(-1e300, 1e300))}))
def test_json_schema_beside_confluent_kafka(services, json_schema, value):
    check_all_ways(services, json_schema, "jsonschema", value, json.dumps(value))


def test_a_value_that_breaks_its_json_schema_is_refused(services):
    topic = services.topic()
    schema = services.register(f"{topic}-value", "JSON", {"required": ["a"]})
    status, text = services.send(topic, "jsonschema", '{"b": 1}', schema["id"])
    assert (status, "'a' is a required property" in text) == (422, True)
    value = {"format": "schema", "schema": schema["id"], "text": "{}"}
    assert services.ask("console", "/api/records", {"topic": topic, "value": value})[0] == 400
    assert services.offsets(topic, "") == []


@pytest.mark.parametrize("text", ['{"a":12345678901234567.89,"b":[1e400,-0,0.10]}', '"\\ud800"'])
def test_json_keeps_its_digits_and_characters(services, text):
    topic = services.topic()
    services.send(topic, "json", text)
    assert (services.last(topic), services.last(topic, "auto")) == (text.encode(), text)
    path = f"/v3/clusters/{services.cluster_id}/topics/{topic}/records"
    services.ask("rest", path, f'{{"value": {{"type": "JSON", "data": [{text}]}}}}'.encode())
    assert services.last(topic) == f"[{text}]".encode()
    data = prefixed(services.register(f"{topic}-value", "JSON", {}), text.encode())
    assert services.encoded(services.put(topic, data)) == data


def test_a_schema_that_a_header_names(services, client):
    topic, headers = services.topic(), []
    serializer = ProtobufSerializer(EVENT, client, {"schema.id.serializer": header_schema_id_serializer})
    data = serializer(EVENT(order_id=7), SerializationContext(topic, MessageField.VALUE, headers))
    row = services.put(topic, data, headers)
    assert (row["value"]["message"], services.last(topic, "auto")) == ("shop.Event", '{"order_id":7}')
    assert services.offsets(topic, "order_id") == services.offsets(topic, "value.order_id=7") == [0]
    assert services.encoded(row, text='{"order_id": 8}') == EVENT(order_id=8).SerializeToString()


def test_each_context_has_its_own_ids(services):
    first, second = services.topic(), services.topic()
    for context, topic in (("east", first), ("west", second)):
        item = record("Item", **{context: "string"})
        services.register(f":.{context}:item", "AVRO", item)
        references = [{"name": "Item", "subject": "item", "version": 1}]
        schema = services.register(f":.{context}:{topic}-value", "AVRO", record(item="Item"), references=references)
        assert schema["id"] == 2
        row = services.put(topic, prefixed(schema, b"\x02x"))
        assert (row["value"]["text"], row["value"]["subject"]) == (f'{{"item": {{"{context}": "x"}}}}', f":.{context}:")
        assert services.send(topic, "avro", services.last(topic, "auto"), 2)[0] == 200
        assert services.last(topic) == services.encoded(row) == prefixed(schema, b"\x02x")


def test_an_id_can_get_another_schema(services):
    topic = services.topic()
    subject = f"{topic}-value"
    for name in ("a", "b"):
        services.json("registry", f"/mode/{subject}", {"mode": "IMPORT"}, "PUT")
        schema = services.register(subject, "AVRO", record(**{name: "int"}), id=5000, version=1)
        assert services.put(topic, prefixed(schema, b"\x02"))["value"]["text"] == f'{{"{name}": 1}}'
        assert services.last(topic, "auto") == f'{{"{name}":1}}'
        for query in ("", "?permanent=true"):
            services.json("registry", f"/subjects/{subject}{query}", method="DELETE")


def test_strategies_for_subjects(services):
    topic = services.topic()

    def subject(name, strategy):
        schema = json.dumps(record(name, a="int"))
        value = {"type": "AVRO", "subject_name_strategy": strategy, "schema": schema, "data": {"a": 1}}
        path = f"/v3/clusters/{services.cluster_id}/topics/{topic}/records"
        result = services.json("rest", path, {"value": value})
        return result["value"]["subject"] if "value" in result else result["message"]

    assert [subject(name, "TOPIC_RECORD_NAME") for name in ("x.A", "x.B")] == [f"{topic}-x.A", f"{topic}-x.B"]
    assert subject("x.A", "RECORD_NAME") == "x.A"
    assert "must be one of TOPIC_NAME" in subject("x.A", "NAME")
    offers = services.json("console", f"/api/topic/schemas?name={topic}")["value"]
    assert [(each["subject"], each["example"]) for each in offers] == [(f"{topic}-x.{n}", '{"a": 0}') for n in "AB"]


def test_a_record_keeps_its_message_and_what_its_schema_lacks(services):
    topic = services.topic()
    text = 'syntax = "proto3"; message A { message B { bool paid = 1; } }'
    schema = services.register(f"{topic}-value", "PROTOBUF", text)
    row = services.put(topic, data := prefixed(schema, b"\x04\0\0" + b"\x10\x05"))
    assert (row["value"]["message"], row["value"]["text"]) == ("A.B", '{"paid": false, "2": 5}')
    assert services.offsets(topic, "value.paid=false") == [0]
    assert services.encoded(row, like=b64(data), message=None) == data
    assert services.encoded(row, like=b64(data), message=None, text='{"paid": true}') == data[:-2] + b"\x08\x01"


def test_dates_and_decimals_are_filtered_as_such(services):
    topic = services.topic()
    fields = record(day=logical("int", "date"), price=logical("bytes", "decimal", precision=9, scale=2))
    schema = services.register(f"{topic}-value", "AVRO", fields)
    for day, price in (("2019-12-31", 9.5), ("2024-10-04", 10)):
        services.send(topic, "avro", json.dumps({"day": day, "price": price}), schema["id"])
    for text in ("value.day>2020-01-01", "value.day=20000", "value.price>9.50", "value.price=10", "2024-10"):
        assert services.offsets(topic, text) == [1], text


@pytest.mark.parametrize(
    ("decoder", "data", "kind", "text"),
    [
        ("auto", b"[INFO] order 17 was paid", "text", "[INFO] order 17 was paid"),
        ("auto", b' {"a": 1}', "json", ' {"a": 1}'),
        ("short", b"\xff\xfe", "short", "-2"),
        ("int", b"abcd", "int", "1633837924"),
        ("float", b"\x3d\xcc\xcc\xcd", "float", "0.1"),
        ("double", b"\xff\xf0" + bytes(6), "double", "-Infinity"),
        ("uuid", bytes(16), "uuid", str(UUID(int=0))),
        ("base64", b"a", "base64", "YQ=="),
        ("text", b"\0\0\0\x01", "text", "\0\0\0\x01"),
    ],
)
def test_a_decoder_and_its_format(services, decoder, data, kind, text):
    services.put(topic := services.topic(), data)
    query = urlencode({"topic": topic, "value_decoder": decoder, "filter": f"value:{text.split()[0]}"})
    (row,) = services.json("console", f"/api/records?{query}")["records"]
    assert row["value"] == {"kind": kind, "text": text, "size": len(data)}
    assert services.json("console", "/api/records/encode", {"value": {"format": kind, "text": text}})["value"] == b64(
        data
    )


def test_a_decoder_that_does_not_fit_says_so(services):
    services.put(topic := services.topic(), b"abc")
    (row,) = services.json("console", f"/api/records?topic={topic}&value_decoder=long")["records"]
    assert (row["value"]["text"], row["value"]["problem"]) == ("abc", "this is not long: it has 3 bytes, not 8")
    assert services.ask("console", f"/api/records?topic={topic}&key_decoder=xml")[0] == 400


@pytest.mark.parametrize("form", ["csv", "jsonl"])
def test_an_export_tells_values_apart(services, form):
    topic = services.topic()
    for data in (b"\xff\x00\x01", b"ff 00 01", None, b"", (7).to_bytes(4, "big"), b"7"):
        services.put(topic, data)
        services.put(topic, b"x", [] if data is None else [("h", data)])
    text = services.ask("console", f"/api/export?topic={topic}&format={form}")[1]
    rows = csv.DictReader(io.StringIO(text)) if form == "csv" else map(json.loads, text.splitlines())
    assert len({str({**row, "offset": 0, "timestamp": 0}) for row in rows}) == 12


def test_the_records_of_a_request_share_its_budget(services):
    topic = services.topic()
    field = {"name": "all", "type": {"type": "array", "items": "null"}, "default": [None] * 20_000}
    schema = services.register(f"{topic}-value", "AVRO", {**record(), "fields": [field]})
    assert services.send(topic, "avro", "{}", schema["id"])[0] == 200
    status, text = services.send(topic, "avro", '{}}, {"value": ' * 20 + "{}", schema["id"])
    assert (status, "too many items" in text) == (422, True)
