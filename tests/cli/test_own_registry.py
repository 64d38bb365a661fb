"""`consume` and `produce` use the broker's own registry if the user has named none."""

import json

import pytest

from compat.features.commands.in_process import klamm
from klamm.cli.commands import own_registry
from klamm.schemas.wire_prefix import id_prefix
from klamm.testing import Cluster


def record_of(name, *fields):
    return json.dumps({"type": "record", "name": name, "fields": [{"name": each, "type": "long"} for each in fields]})


PAYMENT = {"subject": "payments-value", "schema": record_of("Payment", "account", "cents")}
SEED = {
    "schemas": [PAYMENT],
    "topics": {
        "payments": {"value_schema": "latest", "records": [{"value": {"account": 5, "cents": 350}}]},
        "plain": 1,
    },
}
STORED = id_prefix(1) + b"\n\xbc\5"


@pytest.fixture(scope="module")
def running():
    with Cluster(registry=True, seed=SEED) as cluster:
        yield cluster


@pytest.fixture
def cluster(running, monkeypatch):
    monkeypatch.setattr(own_registry, "_TIMEOUT_S", 30)
    monkeypatch.setenv("KLAMM_BOOTSTRAP_SERVER", running.bootstrap_servers)
    running.reset()
    return running


def dumped(topic, *options):
    return [json.loads(line) for line in klamm("consume", topic, "-e", "--json", *options).out.splitlines()]


def test_consume_decodes_and_filters(cluster):
    assert klamm("consume", "payments", "-e") == (0, '{"account":5,"cents":350}\n', "")
    assert [len(dumped("payments", "--filter", f"value.cents={cents}")) for cents in (350, 351)] == [1, 0]
    assert klamm("consume", "payments", "-e", "--registry=", "-f", "%v").out.encode(errors="surrogateescape") == STORED


def test_a_dump_keeps_the_bytes_and_adds_fingerprints(cluster):
    (row,), (bare,), (decoded,) = (dumped("payments", *more) for more in ([], ["--registry="], ["-r", "auto"]))
    assert row == bare | {"value_fingerprint": decoded["value_fingerprint"]} != bare


def test_only_data_that_has_a_schema_gets_a_fingerprint(cluster):
    like_an_id, dead_letter = id_prefix(1) + b"\2\2\2\2", id_prefix(1) + b"\2\x80\x80\2"
    cluster.produce("plain", values=[STORED, like_an_id, id_prefix(77) + b"\2\2", dead_letter], key=STORED)
    fields = [[name for name in row if "fingerprint" in name] for row in dumped("plain")]
    assert fields == [[], [], [], ["value_fingerprint"]]


def test_records_without_ids_need_no_lookup(cluster, monkeypatch):
    monkeypatch.setattr(own_registry, "find_registry", lambda client: pytest.fail("it has asked"))
    cluster.produce("plain", "tea")
    assert klamm("consume", "plain", "-e").out == "tea\n" and dumped("plain")[0]["value"] == "tea"


def test_a_registry_that_cannot_be_confirmed_is_not_used(cluster, monkeypatch):
    find = own_registry.find_registry
    monkeypatch.setattr(own_registry, "find_registry", lambda client: find(client)._replace(cluster_id="other"))
    done = klamm("consume", "payments", "-e", "--json")
    assert done.status == 0 and "fingerprint" not in done.out and cluster.registry_url in done.err
