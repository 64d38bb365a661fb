"""`klamm schemas`, and the lag in `klamm groups list`."""

import json
import os
from pathlib import Path

import pytest

from compat.features.commands.in_process import klamm
from klamm.schemas.files import text as schema_text
from klamm.system.command_lines import split_command
from klamm.testing import Cluster


@pytest.fixture(autouse=True)
def cluster(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    with Cluster(registry=True) as running:
        monkeypatch.setenv("KLAMM_BOOTSTRAP_SERVER", running.bootstrap_servers)
        yield running


def run(command, status=0):
    done = klamm(*command.split())
    assert done.status == status, done
    return json.loads(done.out) if "--json" in command else done.out + done.err


def test_schemas_are_checked_registered_and_shown(cluster, monkeypatch):
    for kind in "int", "long", "string", "wrong":
        Path(f"{kind}.avsc").write_text(f'"{kind}"', "utf-16")
    assert run("schemas check a/b int.avsc --json")["compatible"] is None
    assert "wrong" in run("schemas check a/b wrong.avsc --json", 1)["reasons"][0]
    assert run("schema register a/b int.avsc") == "a/b: version 1, id 1\n"
    assert run("schemas check a/b long.avsc") == "long.avsc is compatible with a/b (BACKWARD)\n"
    assert "TYPE_MISMATCH" in run("schemas check a/b string.avsc", 1)
    assert "incompatible" in run("schemas register a/b string.avsc", 1)
    assert run("schemas show a/b") == run("schemas show --id 1") == '"int"\n'
    assert "not found" in run("schemas show a/b --version 2", 1)
    monkeypatch.setenv("KLAMM_BOOTSTRAP_SERVER", "not needed")
    listed = run(f"schemas list --json -r {cluster.registry_url}")
    assert listed == [{"subject": "a/b", "version": 1, "id": 1, "type": "AVRO"}]


@pytest.mark.parametrize("near_miss", ["payments", "payment-value", "Payments-value"])
def test_check_refuses_a_near_miss_of_a_subject(near_miss):
    Path("int.avsc").write_text('"int"')
    run("schemas register payments-value int.avsc")
    assert "--allow similar-subject" in run(f"schemas check {near_miss} int.avsc", 1)
    assert "--allow similar-subject" in run(f"schemas level {near_miss} --set NONE", 1)
    assert run(f"schemas level {near_miss} --json")["is_default"]
    for new in (f"{near_miss} --allow similar-subject", "payments-key", "payments2-value", "payments-dlq-value"):
        assert run(f"schemas check {new} int.avsc --json")["compatible"] is None


def test_check_registers_no_import():
    Path("a.proto").write_text('syntax = "proto3"; import "b.proto"; message A { B b = 1; }')
    Path("b.proto").write_text('syntax = "proto3"; message B {}')
    assert "klamm schemas register b.proto" in run("schemas check a a.proto", 2)
    assert run("schemas list --json") == []
    run("schemas register a a.proto")
    assert run("schemas check a a.proto --json")["compatible"] is True


def write_proto(path, *imports, body=""):
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    statements = "".join(f'import "{name}";' for name in imports)
    Path(path).write_text(f'syntax = "proto3"; {statements} message {Path(path).stem.title()} {{ {body} }}')


def test_imports_come_from_the_options_then_the_files_folder_then_the_working_directory_then_the_registry():
    write_proto("shop/order.proto", "v1/money.proto")
    for number, folder in enumerate(["first", "second", "shop", "."], 1):
        write_proto(f"{folder}/v1/money.proto", body=f"int32 n{number} = {number};")
    for number, folder in enumerate(["first", "second", "shop", "."], 1):
        assert "registry" not in run(f"schemas register o{number} shop/order.proto -I first -I second")
        assert f"n{number}" in run("schemas show v1/money.proto")
        Path(folder, "v1/money.proto").unlink()
    said = run("schemas check o4 shop/order.proto")
    assert "imports v1/money.proto" in said and "version 4 from the registry" in said
    assert "-I frist is not a folder" in run("schemas check o4 shop/order.proto -I frist", 2)


def test_the_advice_for_a_changed_import_works_as_printed(monkeypatch):
    write_proto("shop/order.proto", "v1/money.proto")
    write_proto("my protos/v1/money.proto", "unit.proto")
    write_proto("shop/unit.proto")
    check = ["schemas", "check", "o", "shop/order.proto", "-I", "my protos"]
    assert klamm("schemas", "register", *check[2:]).status == 0
    write_proto("my protos/v1/money.proto", "unit.proto", body="Unit unit = 1;")
    _, *advice = split_command(klamm(*check).err.partition("First run: ")[2])
    with monkeypatch.context() as patch:
        patch.setenv("KLAMM_BOOTSTRAP_SERVER", "not needed")
        assert klamm(*advice) == (0, "v1/money.proto: version 2, id 4\n", "")
    assert klamm(*check).status == 0


def test_shared_imports_are_read_once(monkeypatch):
    names = [f"m{index}.proto" for index in range(12)]
    for index, name in enumerate(names):
        write_proto(name, *names[max(index - 2, 0) : index])
    read, original = [], schema_text.read_text
    monkeypatch.setattr(
        schema_text, "read_text", lambda path, *more, **named: read.append(path) or original(path, *more, **named)
    )
    command = "produce t -r auto -K | --key-schema m10.proto --value-schema m11.proto -I ."
    assert klamm(*command.split(), stdin="{}|{}").status == 0
    assert sorted(read) == sorted(names)


def test_a_cycle_or_a_missing_import_registers_nothing():
    write_proto("a.proto", "leaf.proto", "b.proto")
    write_proto("leaf.proto")
    assert "a.proto imports b.proto, which is in none of the folders" in run("schemas register a a.proto", 1)
    write_proto("b.proto", "c.proto")
    write_proto("c.proto", "a.proto")
    assert "a.proto imports itself: a.proto -> b.proto -> c.proto -> a.proto" in run("schemas register a a.proto", 2)
    assert run("schemas list --json") == []


def test_a_local_copy_of_a_built_in_file_is_not_registered():
    write_proto("a.proto", "google/protobuf/empty.proto", "confluent/own.proto")
    write_proto("google/protobuf/empty.proto")
    write_proto("confluent/own.proto")
    run("schemas register a a.proto")
    assert [row["subject"] for row in run("schemas list --json")] == ["a", "confluent/own.proto"]


def test_huge_and_deeply_nested_files_are_refused():
    for name, text in {"a.avsc": "[", "a.json": '{"not":', "a.proto": "message A {", "b.proto": "map<a,"}.items():
        Path(name).write_text(text * 1001)
        assert f"{name} is nested too deeply" in run(f"schemas register a {name}", 2)
        os.truncate(name, 17 << 20)
        assert "larger than the limit of 16 MiB" in run(f"schemas register a {name}", 2)
    Path("a.avsc").write_text(json.dumps({"type": "int", "doc": '"[' * 2002}))
    run("schemas register a a.avsc")


def test_commands_find_the_brokers_registry(cluster, monkeypatch):
    write_proto("order.proto", body="int32 id = 1;")
    produce = ["produce", "orders", "-r", "auto", "--value-schema", "order.proto"]
    assert klamm(*produce, stdin='{"id": 7}\n{"id": 8}').status == 0
    cluster.create_topic("copied")
    assert run("consume orders -e --filter value.id=7") == '{"id":7}\n'
    assert "0 records sent" in run("copy orders copied --filter value.id=7 --registry=", 1)
    assert "1 record sent" in run("copy orders copied --filter value.id=7")
    monkeypatch.setenv("KLAMM_REGISTRY", "auto")
    assert run("consume copied -e") == '{"id":7}\n'
    with Cluster() as other:
        assert "runs no Schema Registry" in run(f"consume copied -e -b {other.bootstrap_servers}", 2)


def test_groups_are_listed_with_their_lag(cluster):
    cluster.produce("orders", values=[1, 2, 3])
    run("groups seek shop --to 1 --topic orders")
    (row,) = run("groups list --json")
    assert "lag" not in row
    assert run("groups list --lag --json") == [row | {"lag": 2}]
