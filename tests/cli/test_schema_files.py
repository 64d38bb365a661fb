"""Schemas in several files give the same result in every place that loads them."""

import io
import json
from pathlib import Path

import fastavro
import pytest

from compat.features.commands.in_process import klamm
from klamm.testing import Cluster, ControlError


def record(name, **fields):
    return {"type": "record", "name": name, "fields": [{"name": key, "type": kind} for key, kind in fields.items()]}


def holding(**properties):
    return {"type": "object", "properties": properties, "required": list(properties)}


COUNTRY = {"type": "enum", "name": "Country", "symbols": ["FR", "NO"]}
AVRO = {
    "shop/order.avsc": record("crm.Order", buyer="Customer", to=["null", "geo.Address"], tax="geo.Country"),
    "shop/people/customer.avsc": record("crm.Customer", home="geo.Address"),
    "common/postal.avsc": record("geo.Address", country=COUNTRY),
    "shop/pom.xml": "<project/>",
    "shop/target/stale.avsc": record("crm.Customer", stale="int"),
    "shop/legacy.avsc": record("crm.Legacy", buyer=record("crm.Customer", stale="int")),
    "shop/notes.avsc": "not a schema",
}
JSON = {
    "shop/order.json": holding(
        buyer={"$ref": "people/customer.json"},
        to={"$ref": "https://example.com/schemas/address"},
        tax={"$ref": "file://codes.json#/definitions/country"},
    )
    | {"examples": [{"$ref": "only-an-example.json"}]},
    "shop/people/customer.json": holding(home={"$ref": "../../common/postal.json"}),
    "common/postal.json": {"$id": "https://example.com/schemas/address"} | holding(country={"enum": ["FR", "NO"]}),
    "common/codes.json": {"definitions": {"country": {"$ref": "file://codes.json#/definitions/two"}, "two": {}}},
}
PROTOBUF = {
    "shop/order.proto": """syntax = "proto3"; import "people/customer.proto"; import "postal.proto";
        message Order { Customer buyer = 1; Address to = 2; Country tax = 3; }""",
    "shop/people/customer.proto": 'syntax = "proto3"; import "postal.proto"; message Customer { Address home = 1; }',
    "common/postal.proto": 'syntax = "proto3"; enum Country { X = 0; FR = 1; NO = 2; } message Address { Country country = 1; }',  # noqa: E501
}
SETS = {"avsc": AVRO, "json": JSON, "proto": PROTOBUF}
ORDER = {"buyer": {"home": {"country": "FR"}}, "to": {"country": "NO"}, "tax": "NO"}


def save(files):
    for name, content in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(content if isinstance(content, str) else json.dumps(content))


@pytest.fixture(scope="module")
def shared():
    with Cluster(registry=True) as running:
        yield running


@pytest.fixture
def cluster(shared, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KLAMM_BOOTSTRAP_SERVER", shared.bootstrap_servers)
    shared.reset()
    return shared


def run(command, status=0, stdin=""):
    done = klamm(*command.split(), stdin=stdin)
    assert done.status == status, done
    return json.loads(done.out) if "--json" in command else done.out + done.err


def values(cluster):
    return [each.value for each in cluster.records("orders", decode=True)]


@pytest.mark.parametrize("ending", SETS)
def test_the_commands_register_check_and_write(cluster, ending):
    save(SETS[ending])
    first = f"shop/order.{ending} -I common"
    assert "First run: klamm schemas register" in run(f"schemas check orders-value {first}", 2)
    assert run(f"schemas register orders-value {first}").startswith("orders-value: version 1")
    assert run(f"schemas check orders-value {first} --json")["compatible"] is True
    run(f"produce orders -r auto --value-schema {first}", stdin=json.dumps(ORDER))
    assert values(cluster) == [ORDER]
    assert {row["version"] for row in run("schemas list --json")} == {1}
    wrong = ORDER | {"buyer": {"home": {"country": "Atlantis"}}}
    assert "Atlantis" in run("produce orders -r auto", 2, stdin=json.dumps(wrong))


def test_fastavro_reads_what_the_files_have_written(cluster):
    save(AVRO)
    cluster.produce("orders", ORDER, value_schema=Path("shop/order.avsc"))
    named = {}
    for name in "common/postal.avsc", "shop/people/customer.avsc", "shop/order.avsc":
        schema = fastavro.parse_schema(AVRO[name], named)
    assert fastavro.schemaless_reader(io.BytesIO(cluster.records("orders")[0].value[5:]), schema) == ORDER


@pytest.mark.parametrize("ending", SETS)
def test_a_seed_registers_the_files_at_startup_and_after_a_reset(tmp_path, ending):
    save({tmp_path / name: content for name, content in SETS[ending].items()})
    seed = {
        "topics": [{"name": "orders", "value_schema": "latest", "records": [{"value": ORDER}]}],
        "schemas": [{"subject": "orders-value", "file": f"shop/order.{ending}", "include": ["common"]}],
    }
    save({tmp_path / "seed.json": seed})
    with Cluster(registry=True, seed=str(tmp_path / "seed.json")) as cluster:
        assert values(cluster) == [ORDER]
        cluster.reset()
        assert values(cluster) == [ORDER]


def test_a_file_reaches_a_cluster_in_another_process(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    save(AVRO)
    with Cluster(registry=True, process=True) as cluster:
        cluster.produce("orders", ORDER, value_schema=Path("shop/order.avsc"))
        assert values(cluster) == [ORDER]


def test_a_test_is_told_what_is_missing(cluster):
    save({"a.avsc": record("A", b="crm.B")})
    with pytest.raises(ControlError, match=r"a\.avsc uses crm\.B, which no file defines"):
        cluster.produce("orders", {}, value_schema=Path("a.avsc"))


def test_a_type_without_a_file_comes_from_the_registry(cluster):
    save({"b.avsc": record("crm.B", n="int"), "a.avsc": record("crm.A", b="B")})
    run("schemas register crm.B b.avsc")
    Path("b.avsc").unlink()
    assert "using version 1 from the registry" in run("schemas register a a.avsc")


@pytest.mark.parametrize(
    ("files", "status", "text"),
    [
        ({"a.avsc": record("A", b="B"), "b.avsc": record("B", a="A")}, 2, "uses itself"),
        ({"a.avsc": record("A", b="B"), "b.avsc": record("B"), "c.avsc": record("B", n="int")}, 2, "both b.avsc and c"),
        ({"a.avsc": record("A", b="B"), "b.avsc": record("B", é="int")}, 1, "b.avsc: Invalid schema: Illegal"),
        ({"a.json": {"$ref": "http://127.0.0.1:1/b.json"}}, 1, "is in none of the folders"),
        (
            {"a.json": {"$ref": "https://a.example/b.json"}, "b.json": {"$id": "https://b.example/b.json"}},
            1,
            "none",
        ),
        (
            {
                "a.json": {"allOf": [{"$ref": "x/b.json"}, {"$ref": "c.json"}]},
                "x/b.json": {"$ref": "c.json"},
                "x/c.json": {"type": "string"},
                "c.json": {"type": "number"},
            },
            2,
            "c.json means both",
        ),
    ],
)
def test_files_that_cannot_be_registered(cluster, files, status, text):
    save(files)
    assert text in run(f"schemas register a {next(iter(files))}", status)
    assert run("schemas list --json") == []


def test_two_files_whose_names_end_alike_keep_their_meaning(cluster):
    root = {"$id": "https://example.com/a.json"} | holding(x={"$ref": "b.json"}, y={"$ref": "old/b.json"})
    save({"a.json": root, "b.json": {"type": "string"}, "old/b.json": {"type": "number"}})
    run("produce orders -r auto --value-schema a.json", stdin='{"x": "tea", "y": 1}')
    assert values(cluster) == [{"x": "tea", "y": 1}]


def test_an_incompatible_schema_is_refused_without_the_old_one_in_the_message(cluster):
    save({"a.avsc": record("A", n="int") | {"doc": "a long story"}, "b.avsc": record("A", n="string")})
    run("schemas register a a.avsc")
    for command in "register", "check":
        said = run(f"schemas {command} a b.avsc", 1)
        assert "TYPE_MISMATCH" in said and "a long story" not in said


def test_a_level_is_shown_set_and_unset(cluster):
    save({"a.avsc": '"int"', "b.avsc": '"string"'})
    run("schemas register a a.avsc")
    assert run("schemas level a") == "a: BACKWARD (the default)\n"
    assert run("schemas level a --set none") == "a: NONE\n"
    assert run("schemas level --json") == {"subject": None, "level": "BACKWARD", "is_default": True}
    run("schemas register a b.avsc")
    assert run("schemas level a --unset") == run("schemas level a --unset") == "a: BACKWARD (the default)\n"
    run("schemas register a a.avsc --json")
    assert "the subject typo has no schema yet" in run("schemas level typo --set FULL")
    assert run("schemas level --set FORWARD") == "default: FORWARD\n"


def test_a_refused_deletion_names_its_cause(cluster, monkeypatch):
    save({"a.avsc": record("A", b="B"), "b.avsc": record("B")})
    run("schemas register a-value a.avsc")
    assert "a-value refers to version 1 of B" in run("schemas delete B", 1)
    monkeypatch.setenv("KLAMM_REGISTRY", cluster.registry_url)
    assert "different registries" in run("schemas delete a-value -b 127.0.0.1:1", 2)
    assert cluster.registry_url in run("schemas delete a-value")
    assert "add --permanent" in run("schemas delete a-value", 1)


def test_records_can_be_decoded_until_their_subject_is_deleted_permanently(cluster):
    save({"a.avsc": {"type": "int", "note": "a reset keeps ids, so no other test has this"}, "b.avsc": '"long"'})
    run("produce orders -r auto --value-schema a.avsc", stdin="7")
    run("schemas register orders-value b.avsc")
    assert run("schemas delete orders-value --version 2 --json")["versions"] == [2]
    assert "version 2 of orders-value is already" in run("schemas delete orders-value --version 2", 1)
    assert run("schemas delete orders-value --json")["versions"] == [1]
    assert (run("schemas list --json"), values(cluster)) == ([], [7])
    assert "2 versions deleted permanently" in run("schemas delete orders-value --permanent")
    assert values(cluster) != [7]
    assert "not found" in run("schemas delete orders-value --permanent", 1)


def test_avro_in_json_files_and_in_a_folder_that_is_no_build_output(cluster):
    save({"order.json": record("Order", job="ci.build.Job"), "ci/build/job.json": record("ci.build.Job", id="long")})
    run("produce orders -r auto --value-schema order.json", stdin='{"job": {"id": 7}}')
    assert cluster.records("orders")[0].value[5:] == b"\x0e"
