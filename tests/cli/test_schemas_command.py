"""`klamm schemas`, and the lag in `klamm groups list`."""

import json
from pathlib import Path

import pytest

from compat.features.commands.in_process import klamm
from klamm.testing import Cluster

pytestmark = pytest.mark.slow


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


def test_check_registers_no_import():
    Path("a.proto").write_text('syntax = "proto3"; import "b.proto"; message A { B b = 1; }')
    Path("b.proto").write_text('syntax = "proto3"; message B {}')
    assert "klamm schemas register b.proto" in run("schemas check a a.proto", 2)
    assert run("schemas list --json") == []
    run("schemas register a a.proto")
    assert run("schemas check a a.proto --json")["compatible"] is True


def test_groups_are_listed_with_their_lag(cluster):
    cluster.produce("orders", values=[1, 2, 3])
    run("groups seek shop --to 1 --topic orders")
    (row,) = run("groups list --json")
    assert "lag" not in row
    assert run("groups list --lag --json") == [row | {"lag": 2}]
