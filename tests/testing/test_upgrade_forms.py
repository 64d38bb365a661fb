"""The forms that the upgrade guide gives for the results of 0.4."""

import json

import pytest

from compat.features.commands.in_process import klamm
from klamm.testing import Cluster

pytestmark = pytest.mark.filterwarnings("error::klamm.testing.KlammWarning")


@pytest.fixture(scope="module")
def cluster():
    with Cluster(registry=True) as cluster:
        yield cluster


def register(cluster, subject, path):
    return klamm("schemas", "register", subject, str(path), "--registry", cluster.registry_url)


@pytest.mark.parametrize("key", [b"alice", {"base64": "YWxpY2U="}])
def test_bytes_do_not_find_a_key_in_quotes(cluster, key):
    topic = type(key).__name__
    cluster.produce(topic, records=[{"key": b'"alice"'}, {"key": b"alice"}])
    assert [record.offset for record in cluster.records(topic, where={"key": key})] == [1]


def test_a_predicate_does_not_warn_of_an_undecodable_record(cluster):
    cluster.produce("pills", b"\xff")
    assert cluster.records("pills", decode="json", where=lambda record: record.value == {"id": 1}, count=0) == []


def test_only_null_has_an_error_and_no_value(cluster):
    cluster.produce("nulls", values=[b"null", None, b"{"])
    records = cluster.records("nulls", decode="json")
    assert [bool(record.error) and record.value is not None for record in records] == [False, False, True]


def test_the_first_branch_of_a_union_reads_back_bare(cluster, tmp_path):
    schema = {"type": "record", "name": "Price", "fields": [{"name": "net", "type": ["float", "double"]}]}
    (tmp_path / "price.avsc").write_text(json.dumps(schema))
    assert register(cluster, "prices-value", tmp_path / "price.avsc").status == 0
    cluster.produce("prices", values=[{"net": 1.5}, {"net": {"float": 1.5}}], value_schema="latest")
    assert [record.value["net"] for record in cluster.records("prices", decode=True)] == [{"double": 1.5}, 1.5]


@pytest.mark.parametrize(("text", "offsets"), [("value.v=10", "0"), ("value.v=2020-01-01", "1"), ("value.v=null", "2")])
def test_a_filter_without_quotes_compares_the_meaning(cluster, text, offsets):
    topic = f"meanings-{offsets}"
    cluster.produce(topic, values=['{"v": 10.0}', '{"v": "2020-01-01T00:00:00Z"}', '{"v": null}'])
    assert klamm("consume", topic, "-b", cluster.bootstrap_servers, "-e", "-f", "%o", "--filter", text).out == offsets


def test_another_directory_gives_the_import_of_the_registry(cluster, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for folder in ("protos", "elsewhere"):
        (tmp_path / folder).mkdir()
    item, order = tmp_path / "item.proto", tmp_path / "protos/order.proto"
    item.write_text('syntax = "proto3"; message Item { string name = 1; }')
    order.write_text('syntax = "proto3"; import "item.proto"; message Order { Item item = 1; }')
    assert register(cluster, "item.proto", item).status == 0
    item.write_text('syntax = "proto3"; message Other {}')
    monkeypatch.chdir(tmp_path / "elsewhere")
    assert register(cluster, "orders-value", order).status == 0
