"""`consume`, `copy` and `produce` with a .proto file and no registry. protoc encodes and decodes the expected bytes."""

import json
import subprocess
from pathlib import Path

import pytest

from compat.features.commands.in_process import klamm
from klamm.testing import Cluster

pytestmark = pytest.mark.needs("protoc")

SHOP = """syntax = "proto3"; package shop;
import "common/money.proto"; import "google/protobuf/timestamp.proto";
message Id { string id = 1; }
message Order {
  message Item { string sku = 1; sint32 count = 2; }
  string name = 1; common.Money total = 2; repeated Item items = 3; bytes note = 4; google.protobuf.Timestamp at = 5;
}"""
MONEY = """syntax = "proto3"; package common;
enum Unit { EUR = 0; NOK = 1; } message Money { int64 cents = 1; Unit unit = 2; }"""
ORDERS = {
    'name: "Zoë" total { cents: 9007199254740993 unit: NOK } items { sku: "a\\n" count: -2 } note: "\\377"': {
        "name": "Zoë",
        "total": {"cents": 9007199254740993, "unit": "NOK"},
        "items": [{"sku": "a\n", "count": -2}],
        "note": "/w==",
    },
    'name: "tea" total { cents: 5 } at { seconds: 60 }': {
        "name": "tea",
        "total": {"cents": 5, "unit": "EUR"},
        "at": "1970-01-01T00:01:00Z",
    },
    "": {},
}
ORDER = "--value-proto shop.proto --value-message Order -I protos"


@pytest.fixture(scope="module")
def shared():
    with Cluster(topics=["orders", "other"], registry=True) as running:
        yield running


@pytest.fixture(autouse=True)
def cluster(shared, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KLAMM_BOOTSTRAP_SERVER", shared.bootstrap_servers)
    Path("protos/common").mkdir(parents=True)
    Path("shop.proto").write_text(SHOP)
    Path("protos/common/money.proto").write_text(MONEY)
    Path("protos/google/protobuf").mkdir(parents=True)  # protoc's own copy can be in another package
    timestamp = 'syntax = "proto3"; package google.protobuf; message Timestamp { int64 seconds = 1; int32 nanos = 2; }'
    Path("protos/google/protobuf/timestamp.proto").write_text(timestamp)
    shared.reset()
    return shared


def encoded(text, message="Order"):
    command = ["protoc", "-I.", "-Iprotos", f"--encode=shop.{message}", "shop.proto"]
    return subprocess.run(command, input=text.encode(), capture_output=True, check=True).stdout


def run(command, stdin="", status=0, warning=""):
    done = klamm(*command.split(), stdin=stdin)
    assert done.status == status and (warning in done.err if warning else not done.err), done
    return done.out


def stored(cluster, topic):
    return [record.value for record in cluster.records(topic)]


@pytest.mark.parametrize("has_registry", [False, True])
def test_produce_writes_what_protoc_writes(cluster, monkeypatch, has_registry):
    if has_registry:
        monkeypatch.setenv("KLAMM_REGISTRY", cluster.registry_url)
    lines = "".join(f'{{"id": "k"}}|{json.dumps(order)}\n' for order in ORDERS.values())
    run(f"produce orders {ORDER} -K | --key-proto shop.proto --key-message shop.Id", lines)
    written = [(record.key, record.value) for record in cluster.records("orders")]
    assert written == [(encoded('id: "k"', "Id"), encoded(text)) for text in ORDERS]


def test_consume_shows_what_protoc_has_written(cluster):
    cluster.produce("orders", values=[encoded(text) for text in ORDERS])
    shown = [json.loads(line) for line in run(f"consume orders -e {ORDER}").splitlines()]
    assert shown == [{"name": "", "items": [], "note": ""} | order for order in ORDERS.values()]


@pytest.mark.parametrize(
    ("terms", "offsets"),
    [("value.total.cents>5", [0]), ("NOK", [0]), ("value.name=tea", [1]), ("Zoë", [0]), ("value.name!=tea", [0, 2])],
)
def test_filters_see_the_fields(cluster, terms, offsets):
    cluster.produce("orders", values=[encoded(text) for text in ORDERS])
    assert run(f"consume orders -e {ORDER} --filter {terms} -f %o,") == "".join(f"{each}," for each in offsets)
    run(f"copy orders other {ORDER} --filter {terms} --partitioner java")
    assert stored(cluster, "other") == [stored(cluster, "orders")[each] for each in offsets]


def test_a_dump_gives_the_same_bytes_even_with_unknown_fields_and_broken_data(cluster):
    values = [*map(encoded, ORDERS), None, encoded('name: "tea"') + b"\x78\x01", b"\xff\xff"]
    cluster.produce("orders", values=values)
    dump = run(f"consume orders -e --json {ORDER}", status=1, warning="field number 15 is not in shop.Order")
    run("produce other --json", dump, status=2, warning="--value-proto")
    run(f"produce other --json {ORDER}", dump, warning="field number 15")
    assert stored(cluster, "other") == values


def test_the_only_message_of_a_file_needs_no_name(cluster):
    money = "--value-proto protos/common/money.proto"
    run(f"produce orders {money}", '{"cents": 5}')
    run(f"produce other --json {money}", run(f"consume orders -e --json {money}"))
    assert stored(cluster, "other") == stored(cluster, "orders") == [b"\x08\x05"]
    run(f"produce other --json {money}", '{"value": {}, "value_schema": {"message": "shop.Id"}}', 2, "has only")


def test_an_unknown_field_of_an_inner_message_gets_a_warning(cluster):
    cluster.produce("orders", encoded('items { sku: "a" }').replace(b"\x0a\x01a", b"\x7a\x01a"))
    run(f"consume orders -e {ORDER}", warning="field number 15 is not in shop.Order.Item")


def test_the_wrong_message_and_other_data_get_a_warning(cluster):
    cluster.produce("orders", encoded('name: "tea" total { cents: 5 }'))
    run("consume orders -e --value-proto shop.proto --value-message Id -I protos", warning="number 2 is not in shop.Id")
    cluster.produce("other", b"\xff\xff")
    run(f"consume other -e {ORDER}", status=1, warning="offset 0: the value is not decoded")
    run(f"copy other orders {ORDER} --filter value.name!=tea", status=1, warning="could not decode other-0, offset 0")
    assert len(stored(cluster, "orders")) == 1


def test_a_record_with_a_schema_id_is_decoded_by_the_registry(cluster):
    run("produce orders -r auto --value-schema shop.proto --value-message Id -I protos", '{"id": "k"}')
    cluster.produce("orders", encoded('name: "tea"'))
    first, second = map(json.loads, run(f"consume orders -e -r auto {ORDER}").splitlines())
    assert (first, second["name"]) == ({"id": "k"}, "tea")


@pytest.mark.parametrize(
    ("command", "error"),
    [
        ("consume orders -e --value-proto shop.proto -I protos", "must name one of the messages of shop.proto"),
        (f"consume orders -e {ORDER} --value-message Oder", "which has shop.Id, shop.Order"),
        ("consume orders -e --value-proto shop.proto --value-message Order", "pass its root folder with -I"),
        ("consume orders -e --value-message Order", "requires --value-proto"),
        ("consume orders -e --value-proto none.proto", "none.proto"),
        (f"copy orders other {ORDER}", "only for --filter"),
        (f"produce orders {ORDER} --value-schema latest -r auto", "exclude each other"),
        (f"produce orders {ORDER}", "has no field nmae"),
    ],
)
def test_mistakes(command, error):
    run(command, '{"nmae": "tea"}', status=2, warning=error)
