"""The check before records are written: when it warns, when it must not, and what it asks the cluster."""

import json
import re
import time
from contextlib import closing
from http.client import HTTPConnection
from itertools import count
from types import SimpleNamespace

import pytest

from compat.features.commands.in_process import klamm
from klamm.cli import advisory_client
from klamm.cli.commands import registry_hints
from klamm.client.key_placement import KeyPlacement
from klamm.http.message import Response
from klamm.record_tools.write_check import check, target_queries
from klamm.record_tools.write_check.facts import InputFacts
from klamm.runtime.steps import run_to_completion
from klamm.schemas.fingerprints import Fingerprint, SchemaFinder, fingerprint_of
from klamm.schemas.lookup import Schemas
from klamm.schemas.record_json import as_base64
from klamm.schemas.wire_prefix import id_prefix
from klamm.testing import Cluster
from tests.console.running import Console

DAY_MS = 86_400_000
EVENTS = 'syntax = "proto3"; message Created { int32 id = 1; } message Paid { int32 id = 1; }'
SEED = {
    "schemas": [
        {"subject": "typed-value", "schema": '"string"'},
        {"subject": "events-value", "type": "PROTOBUF", "schema": EVENTS},
    ],
    "topics": {"typed": {"value_schema": "latest", "records": ["hello"]}, "events": 1, "plain": 1, "keyed": 4},
}


@pytest.fixture(scope="module")
def running():
    with Cluster(http=True, seed=SEED) as cluster:
        yield cluster


@pytest.fixture(autouse=True)
def patient(monkeypatch):
    monkeypatch.setattr(advisory_client, "_TIMEOUT_S", 30)
    monkeypatch.setattr(registry_hints, "_TIMEOUT_S", 30)
    monkeypatch.setattr(registry_hints, "_SCHEMA_TIMEOUT_S", 30)
    monkeypatch.setattr(check, "_BUDGET_MS", 30_000)
    monkeypatch.setattr(target_queries, "_READ_LIMIT", target_queries._READ_LIMIT._replace(time_ms=30_000))


@pytest.fixture
def cluster(running, monkeypatch):
    monkeypatch.setenv("KLAMM_BOOTSTRAP_SERVER", running.bootstrap_servers)
    running.reset()
    return running


def warnings_of(command, stdin=""):
    done = klamm(*command.split(), stdin=stdin)
    assert done.status == 0, done.err
    return done.err


def refused(command, stdin=""):
    """Return the kinds for which a command is refused."""
    done = klamm(*command.split(), stdin=stdin)
    assert done.status == 1, done.err
    return " ".join(re.findall("To go on anyway: --allow (.+)", done.err))


def dump(*rows):
    lines = ({"topic": "old", "partition": 0, "offset": offset, "value": "x"} | row for offset, row in enumerate(rows))
    return "".join(f"{json.dumps(line)}\n" for line in lines)


def keyed(numbers):
    return "".join(f"user-{number}:x\n" for number in numbers)


def ago(days):
    return int(time.time() * 1000) - days * DAY_MS


# -- schemas


def test_ids_of_the_same_registry_give_no_warning(cluster):
    raw, decoded = (klamm("consume", "typed", "--exit", "--json", *more).out for more in ([], ["-r", "auto"]))
    assert warnings_of("produce plain --json", raw) == warnings_of("produce plain --json -r auto", decoded) == ""
    dead_letters = klamm("consume", "plain", "--exit", "--json").out.replace('"plain"', '"dead"')
    assert warnings_of("produce plain --json", dead_letters) == ""  # its records have the same id
    assert refused("produce events --json", dead_letters) == "foreign-schema"


def test_an_id_whose_schema_does_not_fit_the_bytes(cluster):
    assert refused("produce typed --json", dump({"value": "\0\0\0\0\1\x7e"})) == "foreign-schema"


def test_a_long_key_is_not_a_schema_id(cluster):
    keys = [(20_000_000).to_bytes(8), (7 << 24).to_bytes(8), (1).to_bytes(8)]
    assert warnings_of("produce plain --json", dump(*({"key": key.decode()} for key in keys))) == ""


def binary(data):
    return {"base64": as_base64(data)}


def test_a_value_of_eight_bytes_is_a_long_unless_a_schema_fits_it(cluster):
    prefix = id_prefix(register(cluster, "refunds-value", longs("Refund", "order", "refunded")))
    payment, number = ({"value": binary(prefix + end)} for end in (b"\2\xbc\5", b"\2\2\2"))
    assert "--allow unchecked-schema" in warnings_of("produce keyed --json", dump(payment))
    assert warnings_of("produce plain --json", dump(payment, number)) == ""


def test_binary_data_that_begins_like_an_id(cluster):
    window = ago(0).to_bytes(8)
    starts = [number.to_bytes(4) for number in range(1, 200)] + [(20_000_000).to_bytes(8)]
    windowed = [{"key": binary(start + window)} for start in starts]
    assert warnings_of("produce plain --json", dump(*windowed)) == ""
    uuids = [binary(bytes([number]) * 2 + bytes(range(1, 15))) for number in range(200)]
    assert warnings_of("produce plain --json", dump(*({"key": each, "value": each} for each in uuids))) == ""
    # The keys' many ids must not crowd out a value's.
    assert "foreign-schema" in refused("produce plain --json", dump(*windowed, *[{"value": "\0\0\0\0\x63\1"}] * 9))


def test_keys_of_a_topic_with_a_key_subject_are_checked(cluster):
    prefix = id_prefix(register(cluster, "plain-key", "string"))
    assert warnings_of("produce plain --json", dump({"key": binary(prefix + b"\2a" + ago(0).to_bytes(8))})) == ""
    assert "foreign-schema" in refused("produce plain --json", dump({"key": binary(id_prefix(99) + b"\2a")}))


def test_ids_that_cannot_be_looked_up(cluster, monkeypatch):
    raw = klamm("consume", "typed", "--exit", "--json").out.replace('"typed"', '"old"')
    monkeypatch.setattr(registry_hints, "find_registry", lambda client: None)  # as with Apache Kafka
    assert "cannot look up" in warnings_of("produce plain --json", raw)
    assert warnings_of("produce events --json --registry=", raw) == warnings_of("produce typed --json", raw) == ""


def test_the_first_protobuf_message_in_a_topic_of_another(cluster):
    assert warnings_of("produce events -r auto --value-message Paid", '{"id": 1}') == ""
    assert refused("produce events -r auto", '{"id": 2}\n{"id": 3}') == "other-message"


def register(cluster, subject, schema):
    with closing(HTTPConnection(cluster.registry_url.removeprefix("http://"))) as connection:
        body = json.dumps({"schema": json.dumps(schema)})
        connection.request("POST", f"/subjects/{subject}/versions", body, {"content-type": "application/json"})
        return json.load(connection.getresponse())["id"]


def longs(name, *fields):
    return {"type": "record", "name": name, "fields": [{"name": field, "type": "long"} for field in fields]}


def test_an_edited_id_overrides_the_fingerprint(cluster):
    other = register(cluster, "other-value", ["null", "string"])
    row = json.loads(klamm("consume", "typed", "--exit", "--json", "-r", "auto").out)
    row["value_schema"]["id"] = other
    assert warnings_of("produce plain --json -r auto", json.dumps(row)) == ""
    assert cluster.records("plain")[0].value == id_prefix(other) + b"\2\nhello"


def test_an_edited_context_overrides_the_fingerprint(cluster):
    row = json.loads(klamm("consume", "typed", "--exit", "--json", "-r", "auto").out)
    row["value_schema"]["context"] = ".team"
    assert register(cluster, ":.team:other-value", ["null", "string"]) == row["value_schema"]["id"]
    assert warnings_of("produce plain --json -r auto", json.dumps(row)) == ""
    assert cluster.records("plain")[0].value.endswith(b"\2\nhello")


def test_missing_fingerprints_list_the_registry_once():
    asked = []

    def registry(request):
        asked.append(request.path)
        return Response(200, b"[]") if request.path == "/schemas" else Response(404, b"{}")

    finder = SchemaFinder(Schemas(registry), "t")
    for number in range(5):
        assert run_to_completion(finder.find(Fingerprint(f"{number:016x}", number, ""), "value")) is None
    assert asked.count("/schemas") == 3  # the subject, the subject in any context, and all


def test_fingerprints_ignore_only_the_layout():
    record = '{"type": "record", "name": "A", "fields": [{"name": "b", "type": "B"}]}'
    reordered = json.dumps(json.loads(record), sort_keys=True, indent=2)
    assert fingerprint_of("AVRO", [record, "1", "2"]) == fingerprint_of("AVRO", [reordered, "2", "1"])
    assert fingerprint_of("AVRO", [record, "1"]) != fingerprint_of("AVRO", [record, "2"])
    commented = EVENTS.replace(" {", "{ // a comment\n").replace("; ", "; /* another */\n")
    assert fingerprint_of("PROTOBUF", [commented]) == fingerprint_of("PROTOBUF", [EVENTS])
    assert fingerprint_of("PROTOBUF", ['option a = "//x";']) != fingerprint_of("PROTOBUF", ['option a = "//y";'])
    assert fingerprint_of("AVRO", ['"string"']) == "9bbcfe3fb643d024"  # existing dumps have it


# -- retention


@pytest.mark.parametrize(
    ("config", "timestamp", "expected"),
    [
        ({}, ago(10), "retention"),
        ({}, ago(0) // 1000, "retention"),
        ({"message.timestamp.type": "LogAppendTime"}, ago(10), ""),
        ({}, ago(6), ""),
        ({}, -1, ""),
        ({"cleanup.policy": "compact"}, ago(10), ""),
        ({"retention.ms": -1}, ago(10), ""),
    ],
    ids=["old", "seconds", "append-time", "young", "none", "compacted", "unlimited"],
)
def test_retention(cluster, config, timestamp, expected):
    cluster.create_topic("t", config=config)
    lines = dump({"key": "a"}, {"key": "b", "timestamp": timestamp})
    assert (refused if expected else warnings_of)("produce t --json", lines) == expected
    assert len(cluster.records("t")) == (0 if expected else 2)


# -- keys


def test_the_default_partitioner_in_a_topic_of_librdkafka(cluster):
    warnings_of("produce keyed -K : --partitioner librdkafka", keyed(range(40)))
    assert warnings_of("produce keyed -K : --partitioner auto", keyed(range(5))) == ""
    assert warnings_of("produce keyed", "no key") == ""
    assert refused("produce keyed -K : --partitioner java", keyed(range(50, 55))) == "key-placement"
    assert refused("produce keyed -K : --partitioner java", keyed(range(5))) == "key-placement"


def test_a_few_keys_that_were_placed_by_hand_give_no_warning_for_others(cluster):
    warnings_of("produce keyed -K : -p 0", keyed(range(3)))
    assert warnings_of("produce keyed -K :", keyed(range(10, 40))) == ""
    assert warnings_of("produce keyed -K :", keyed(range(30, 50))) == ""


def test_the_console_warns_only_of_a_key_that_it_places(cluster):
    warnings_of("produce keyed -K : --partitioner librdkafka", keyed(range(40)))
    console = Console({"console": cluster.console_url})
    partitions = {each.key.decode(): each.partition for each in cluster.records("keyed")}
    for key in "user-0", "user-1", "user-2", "user-3":
        assert "warnings" not in console.post("records", topic="keyed", key=key, value=None, partition=partitions[key])
    sent = {key: console.post("records", topic="keyed", key=key, value=None) for key in ("user-0", "user-1", "user-2")}
    missed = [key for key in sent if sent[key]["partition"] != partitions[key]]
    assert missed and all(f"'{key}' has records in partition" in sent[key]["warnings"][0] for key in missed)


# -- order


def test_a_key_from_two_partitions_needs_the_order_of_its_timestamps(cluster):
    older, newer = ({"key": "a", "partition": index, "timestamp": ago(2 - index)} for index in range(2))
    assert "order" in refused("produce plain --json --partitioner java", dump(newer, older))
    assert warnings_of("produce plain --json --partitioner java", dump(older, newer)) == ""
    assert warnings_of("produce keyed --json --partitioner same", dump(newer, older)) == ""
    assert warnings_of("produce plain --json --partitioner java", dump(newer, older | {"key": "b"})) == ""


def test_one_chosen_partition_merges_the_sources(cluster):
    older, newer = ({"key": "a", "partition": index, "timestamp": ago(2 - index)} for index in range(2))
    assert "order" in refused("produce keyed --json -p 0", dump(newer, older))
    assert warnings_of("produce keyed --json -p 0", dump(older, newer)) == ""


def test_a_dump_is_checked_by_chunks(cluster, monkeypatch):
    calls = []
    monkeypatch.setattr(InputFacts, "add_source_keys", lambda *arguments: calls.append(arguments))
    assert warnings_of("produce keyed --json", dump(*({"partition": number % 2} for number in range(50)))) == ""
    assert len(calls) == 2


# -- what the check asks


def test_input_without_keys_timestamps_and_ids_needs_no_lookup(cluster, monkeypatch):
    monkeypatch.setattr(advisory_client.AdvisoryClient, "run", lambda *_: pytest.fail("it has asked the cluster"))
    assert warnings_of("produce keyed", "a") == warnings_of("produce plain -K :", "a:b") == ""
    assert warnings_of("produce keyed --json", dump({})) == ""


def test_only_a_warning_reads_within_a_limit(cluster, monkeypatch):
    cluster.produce("keyed", records=[{"key": f"k{number}", "value": b"x" * 500_000} for number in range(12)])
    seen, add = set(), KeyPlacement.add
    monkeypatch.setattr(KeyPlacement, "add", lambda self, key, index: (seen.add(key), add(self, key, index)))
    warnings_of("produce keyed -k k0", "x")
    assert 0 < len(seen) <= 6
    warnings_of("produce keyed -k k0 --partitioner auto", "x")
    assert len(seen) == 12


def test_no_lookup_begins_after_the_time_is_used_up(cluster, monkeypatch):
    monkeypatch.setattr(check, "_BUDGET_MS", 1e-9)  # enough to begin the first, which asks for the permissions
    assert warnings_of("produce plain --json", dump({"timestamp": ago(10)})) == ""


def test_a_slow_registry_gets_one_timeout_for_all_ids(cluster, monkeypatch):
    monkeypatch.setattr(registry_hints, "time", SimpleNamespace(monotonic=count(step=30).__next__))
    said = warnings_of("produce plain --json", dump(*({"value": binary(id_prefix(50 + n) + b"x")} for n in range(9))))
    assert "cannot look up" in said and len(cluster.records("plain")) == 9


@pytest.mark.parametrize("error", [ConnectionRefusedError, TimeoutError])
def test_a_registry_that_does_not_respond_fails_no_write(cluster, monkeypatch, error):
    def send(*_, **__):
        raise error

    monkeypatch.setattr(registry_hints, "_send", send)
    assert warnings_of("produce plain", "x") == ""
    assert "cannot look up" in warnings_of("produce plain --json", dump({"value": binary(id_prefix(50) + b"x")}))


def test_a_tests_produce_is_not_checked(cluster, monkeypatch):
    monkeypatch.setattr(check.WriteCheck, "__init__", lambda *_: pytest.fail("it has checked"))
    cluster.produce("keyed", records=[{"key": "a", "value": b"\0\0\0\0\x63\1", "timestamp": ago(10)}])


def test_a_user_who_may_only_write_sends_no_denied_request():
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": "true",
    }
    with Cluster(config=settings, topics={"t": 4}) as cluster:
        address = f"-b {cluster.bootstrap_servers}"
        warnings_of(f"produce t -K : --partitioner librdkafka {address}", keyed(range(40)))
        warnings_of(f"acls create --allow-principal ANONYMOUS --operation write --topic t {address}")
        denied = []
        with pytest.MonkeyPatch.context() as patch:
            for name in "topic_settings", "recent_keys", "recent_tags":
                patch.setattr(check.target_queries, name, lambda *_, name=name: denied.append(name))
            assert warnings_of(f"produce t -K : {address}", keyed(range(40))) == ""
            assert warnings_of(f"produce t --json {address}", dump({"timestamp": ago(10)})) == ""
            assert warnings_of(f"produce t -K : --partitioner java {address}", keyed([1])) == ""
        assert denied == [] and klamm("consume", "t", "--exit", *address.split()).status == 1


# -- documents


@pytest.mark.parametrize("text", ["2026-12-24", "007", "1.2.3", "truefalse", "12:30"])
def test_a_word_is_not_split_into_documents(cluster, text):
    done = klamm("produce", "plain", "--documents", stdin=f'1 2 {{}}{{}}"a"[3,4]\n{text}\n')
    assert done.status == 2 and "line 2: invalid JSON" in done.err
    assert [each.value for each in cluster.records("plain")] == [b"1", b"2", b"{}", b"{}", b'"a"', b"3", b"4"]


def test_a_topic_that_only_has_the_sources_name_is_not_the_source(cluster):
    cluster.produce("plain", "tea")
    own = klamm("consume", "plain", "-e", "--json").out
    other = json.loads(own) | {"timestamp": ago(1)}
    assert warnings_of("produce plain --json", json.dumps(other)) == ""
    assert "own-records" in refused("produce plain --json", own)


def test_the_registry_of_another_cluster_gets_a_warning_if_the_target_has_its_own(cluster):
    with Cluster(registry=True, seed=SEED) as source, Cluster() as without:
        command = f"produce typed -r {source.registry_url}"
        assert "another cluster's registry" in warnings_of(command, '"tea"')
        assert warnings_of(f"{command} -b {without.bootstrap_servers}", '"tea"') == ""
    assert warnings_of(f"produce typed -r {cluster.registry_url.replace('127.0.0.1', 'localhost')}", '"tea"') == ""


def test_plain_lines_say_what_they_lose(cluster):
    records = [{"topic": "old", "partition": 0, "offset": 0, "timestamp": 1, "value": "x"}]
    assert "array of records" in warnings_of("produce plain", json.dumps(records))
    assert warnings_of("produce plain -K : --tombstone", "a:") == ""
    assert "pass --tombstone" in warnings_of("produce plain -K :", "a:")


@pytest.mark.parametrize("options", ["", "--json"])
def test_consume_says_once_that_the_registry_lacks_an_id(cluster, options):
    numbers = [(20_000_000 * 99).to_bytes(8)] * 2 + [number.to_bytes(4) * 3 for number in (300, 301)]
    cluster.produce("plain", values=[*numbers, *[id_prefix(777) + b"data"] * 3])
    (warning,) = warnings_of(f"consume plain -e -r auto {options}").splitlines()
    assert "offset 5" in warning and "schema id 777" in warning


def test_a_running_pipe_finds_a_schema_that_is_registered_after_its_start(cluster, monkeypatch):
    def register(name):
        schema = json.dumps({"type": "record", "name": name, "fields": [{"name": name, "type": "int"}]})
        with closing(HTTPConnection(cluster.registry_url.removeprefix("http://"))) as connection:
            headers = {"Content-Type": "application/json"}
            connection.request("POST", f"/subjects/{name}/versions", json.dumps({"schema": schema}), headers)
            assert connection.getresponse().status == 200
        return fingerprint_of("AVRO", [schema])

    def chunks():
        for name in "first", "second":
            fields = {"value_schema": {"id": 999}, "value_fingerprint": f"{register(name)}:999"}
            yield dump({"value": {name: 1}, **fields}).encode()

    monkeypatch.setattr("klamm.cli.commands.produce.input_chunks", chunks)
    assert warnings_of("produce plain --json -r auto") == ""
    assert [record.value for record in cluster.records("plain", decode=True)] == [{"first": 1}, {"second": 1}]
