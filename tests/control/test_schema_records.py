"""Declared records that are encoded by a schema, and the control `records` with `decode`."""

import json

import pytest

from compat.features.commands.in_process import klamm
from klamm.testing import Cluster, ClusterError, ControlError
from tests.control.members import produce

SEED = """\
[[topics]]
name = "orders"
key_schema = "ids"
value_schema = "latest"
records = [
  { key = 7, value = { total = 12_345_678_901_234_567.89, day = 2026-12-24 } },
  { key = 8 },
  { value = "plain", value_schema = "none" },
  { value = { price = 0.10 }, value_schema = { subject = "prices", version = 1 } },
]

[[topics]]
name = "plain"
records = [{ value = { price = +0.10 }, value_schema = "none" }]

[[schemas]]
subject = "orders-value"
schema = '''{"type": "record", "name": "Order", "fields": [
  {"name": "total", "type": {"type": "bytes", "logicalType": "decimal", "precision": 20, "scale": 2}},
  {"name": "day", "type": {"type": "int", "logicalType": "date"}}]}'''

[[schemas]]
subject = "ids"
schema = '"long"'

[[schemas]]
subject = "prices"
type = "JSON"
schema = { type = "object" }

[[schemas]]
subject = "plain-value"
schema = '"string"'
"""
ORDER = {"total": "12345678901234567.89", "day": "2026-12-24"}


@pytest.mark.parametrize(
    "options",
    [
        {"brokers": 2},
        pytest.param({"process": True}, marks=pytest.mark.soak("a slower variant of a case that CI runs")),
    ],
    ids=str,
)
def test_declared_and_decoded(tmp_path, options):
    (tmp_path / "seed.toml").write_text(SEED)
    with Cluster(seed=tmp_path / "seed.toml", registry=True, control=True, **options) as cluster:
        first = cluster.records("orders")[0]
        assert (first.key, first.value[5:].hex()) == (b"\0\0\0\0\2\x0e", "10112210f47de9811596c502")
        assert cluster.records("plain")[0].value == b'{"price":0.10}'
        cluster.reset()
        produce(cluster, "orders", cluster.records("orders")[0].value[:7])
        *records, broken = cluster.records("orders", decode=True)
        expected = [(7, ORDER), (8, None), (None, b"plain"), (None, {"price": 0.1})]
        assert [(record.key, record.value) for record in records] == expected
        assert [record.value_schema is None for record in records] == [False, True, True, False]
        assert (len(broken.value), broken.error.startswith("the value is not decoded: ")) == (7, True)
        done = klamm("control", "--url", cluster.control_url, "records", "orders", "decode=true")
        assert '"value": {"price": 0.10}' in done.out
        rows = json.loads(done.out)
        assert [row["value"] for row in rows[:3]] == [ORDER, None, "plain"]
        assert rows[0]["value_schema"] == records[0].value_schema
        assert "value_schema" not in klamm("control", "--url", cluster.control_url, "records", "orders").out


def test_a_record_that_does_not_match(tmp_path):
    (tmp_path / "seed.toml").write_text(SEED.replace("day = 2026-12-24", "day = true"))
    with pytest.raises((ClusterError, ValueError), match=r"record 1 of orders: value\.day: expected"):
        Cluster(seed=tmp_path / "seed.toml", registry=True).start()


def test_without_a_registry(tmp_path):
    (tmp_path / "seed.json").write_text('{"topics": [{"name": "t", "value_schema": "latest", "records": [1]}]}')
    with pytest.raises((ClusterError, ValueError), match="has schemas, which need --registry"):
        Cluster(seed=tmp_path / "seed.json").start()
    with Cluster(topics=["t"]) as cluster, pytest.raises(ControlError, match="decode needs the Schema Registry"):
        cluster.records("t", decode=True)
