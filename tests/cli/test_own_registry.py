"""`consume` and `produce` use the broker's own registry if the user has named none."""

import json
import time

import pytest

from compat.features.commands.in_process import klamm
from klamm.cli.commands import own_registry
from klamm.client.blocking import Client
from klamm.schemas.record_json import as_base64
from klamm.schemas.wire_prefix import id_prefix
from klamm.testing import Cluster
from tests.console.running import Console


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
    with Cluster(registry=True, console=True, seed=SEED) as cluster:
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


def values_in(cluster, topic="payments"):
    return [each.value for each in cluster.records(topic)]


def produce(*options, stdin):
    return klamm("produce", "payments", *options, stdin=stdin)


LINE = '{"account": 5, "cents": 350}'


def test_json_is_encoded_with_the_topics_subject(cluster):
    assert produce(stdin=LINE).err == produce("--json", stdin=f'{{"value": {LINE}}}').err == ""
    assert produce("--json", stdin=json.dumps({"value": {"base64": as_base64(STORED)}})).err == ""
    assert produce("--registry=", stdin=LINE).err == produce("--value-schema", "none", stdin=LINE).err == ""
    assert values_in(cluster) == [STORED] * 4 + [LINE.encode()] * 2


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ([], "tea"),
        ([], '{"cents": "many"}'),
        (["--json"], '{"value": "tea"}'),
        (["--json"], '{"offset": 0, "value": "tea"}'),
    ],
)
def test_input_that_does_not_fit_the_subject_is_refused(cluster, options, text):
    done = produce(*options, stdin=text)
    assert done.status == 1 and done.err.endswith("--allow unencoded\n") and values_in(cluster) == [STORED]
    assert produce(*options, "--allow", "unencoded", stdin=text).err == ""
    assert values_in(cluster)[1] in (b"tea", text.encode())


def test_a_dump_may_have_bad_records_among_the_good_ones(cluster):
    cluster.produce("payments", b"tea")
    lines = klamm("consume", "payments", "-e", "--json").out
    cluster.delete_records("payments")
    assert produce("--json", stdin=lines).err == "" and values_in(cluster) == [STORED, b"tea"]


def test_the_topics_records_show_a_registry_that_klamm_cannot_ask(cluster, monkeypatch):
    monkeypatch.setattr(own_registry, "find_registry", lambda client: None)  # as with Apache Kafka
    assert "--allow unencoded" in produce(stdin=LINE).err and values_in(cluster) == [STORED]
    cluster.produce("plain", (20_000_000).to_bytes(8))
    assert klamm("produce", "plain", stdin="12345678").err == ""


def test_the_pipe_between_two_clusters_maps_the_ids(cluster):
    lines = klamm("consume", "payments", "-e", "--json").out
    stock = {"subject": "stock-value", "schema": record_of("Stock", "item", "count")}
    for schemas, values in ([stock, PAYMENT], [id_prefix(2) + STORED[5:]]), ([stock], []), ([], []), (None, [STORED]):
        with Cluster(
            registry=schemas is not None, seed={"schemas": schemas or [], "topics": {"payments": 1}}
        ) as target:
            done = produce("--json", "-b", target.bootstrap_servers, stdin=lines)
            assert values_in(target) == values and ("--allow foreign-schema" in done.err) == (not values)


def test_the_lookup_sends_no_request_that_acls_deny():
    settings = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
    with Cluster(registry=True, config=settings) as cluster, Client([cluster.bootstrap_servers], time) as client:
        assert own_registry.find_registry(client) is None
        assert not cluster.report()["errors"]


def test_the_console_encodes_json_or_refuses(cluster):
    console = Console({"console": cluster.console_url})
    console.post("records", topic="payments", value=LINE)
    assert console.post("records/encode", topic="payments", value=LINE)["value"] == as_base64(STORED)
    for value in "tea", {"format": "int", "text": "7"}:
        body = json.dumps({"topic": "payments", "value": value}).encode()
        refusal = console.ask("/api/records", body, Content_Type="application/json")
        assert refusal.status == 409 and refusal.json["error"].endswith('"allow": ["unencoded"]')
    console.post("records", topic="payments", value=LINE, allow=["unencoded"])
    assert values_in(cluster) == [STORED, STORED, LINE.encode()]


def test_a_file_that_wraps_a_schema_is_unwrapped_or_refused(cluster, tmp_path):
    path = tmp_path / "wrapped.json"
    for text in json.dumps({"schema": PAYMENT["schema"]}), klamm("schemas", "show", "payments-value", "--json").out:
        path.write_text(text)
        row = json.loads(klamm("schemas", "register", "other-value", str(path), "--json").out)
        assert (row["type"], row["id"]) == ("AVRO", 1)
    path.write_text(json.dumps({"schema": {"type": "object"}}))
    assert klamm("schemas", "register", "third-value", str(path)).status == 2
    path.write_text(json.dumps({"type": "object", "properties": {"schema": {"type": "string"}}}))
    assert klamm("schemas", "register", "third-value", str(path)).status == 0
