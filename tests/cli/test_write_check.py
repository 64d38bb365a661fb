"""The check before records are written: what it puts right, refuses and lets pass, and what it asks the cluster."""

import json
import re
import time
from contextlib import closing
from http.client import HTTPConnection

import pytest

from compat.features.commands.in_process import klamm
from klamm.cli import advisory_client
from klamm.cli.commands import own_registry
from klamm.client.key_placement import KeyPlacement
from klamm.client.partitioners import HASHES
from klamm.http.message import Response
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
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
    monkeypatch.setattr(own_registry, "_TIMEOUT_S", 30)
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
    assert warnings_of("produce events --json", dead_letters) == ""  # the fingerprints prove the schema
    without_fingerprints = klamm("consume", "plain", "--exit", "--json", "--registry=").out.replace('"plain"', '"dead"')
    cluster.reset()
    assert refused("produce events --json", without_fingerprints) == "foreign-schema"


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


def test_consume_decodes_eight_bytes_only_with_a_schema_of_the_topic(cluster):
    prefix = id_prefix(register(cluster, "keyed-value", longs("Count", "n")))
    values = [prefix + b"\x80\x80\1", prefix + b"\x80\x80\x80"]
    cluster.produce("plain", values=values)
    done = klamm("consume", "plain", "-e")
    assert (done.status, done.err) == (0, "")
    assert done.out.encode(errors="surrogateescape") == b"\n".join([*values, b""])
    cluster.produce("keyed", values=values[:1])
    assert json.loads(klamm("consume", "keyed", "-e").out) == {"n": 8192}


def test_binary_data_that_begins_like_an_id(cluster):
    window = ago(0).to_bytes(8)
    starts = [number.to_bytes(4) for number in range(1, 200)] + [(20_000_000).to_bytes(8)]
    windowed = [{"key": binary(start + window)} for start in starts]
    assert warnings_of("produce plain --json", dump(*windowed)) == ""
    uuids = [binary(bytes([number]) * 2 + bytes(range(1, 15))) for number in range(200)]
    assert warnings_of("produce plain --json", dump(*({"key": each, "value": each} for each in uuids))) == ""
    # The keys' many ids must not crowd out a value's.
    assert "foreign-schema" in refused(
        "produce plain --json", dump(*windowed, *[{"value": f"\0\0\0\0\x63{n}"} for n in range(300)])
    )


def test_keys_of_a_topic_with_a_key_subject_are_checked(cluster):
    prefix = id_prefix(register(cluster, "plain-key", "string"))
    assert warnings_of("produce plain --json", dump({"key": binary(prefix + b"\2a" + ago(0).to_bytes(8))})) == ""
    assert "foreign-schema" in refused("produce plain --json", dump({"key": binary(id_prefix(99) + b"\2a")}))


@pytest.mark.parametrize(("options", "line"), [("-k ann", "x"), ("-K :", "ann:x"), ("-k ann --json", '{"value": "x"}')])
def test_a_key_that_does_not_fit_its_subject_can_be_allowed(cluster, options, line):
    register(cluster, "plain-key", "string")
    assert refused(f"produce plain {options}", line) == "unencoded"
    assert warnings_of(f"produce plain {options} --allow unencoded", line) == ""
    assert [(each.key, each.value) for each in cluster.records("plain")] == [(b"ann", b"x")]


def test_ids_that_cannot_be_looked_up(cluster, monkeypatch):
    raw = klamm("consume", "typed", "--exit", "--json").out.replace('"typed"', '"old"')
    monkeypatch.setattr(own_registry, "find_registry", lambda client: None)  # as with Apache Kafka
    assert "cannot look up" in warnings_of("produce plain --json", raw)
    assert warnings_of("produce events --json --registry=", raw) == warnings_of("produce typed --json", raw) == ""


def test_stray_bytes_that_begin_like_an_unknown_id_only_warn(cluster):
    said = warnings_of("produce plain --json", dump({"value": "\0\0\0\0\x63"}, {}, {}))
    assert "--allow unchecked-schema" in said and len(cluster.records("plain")) == 3


def test_protobuf_gets_the_topics_message(cluster):
    assert warnings_of("produce events --value-message Paid", '{"id": 1}') == ""
    assert warnings_of("produce events", '{"id": 2}') == ""
    Console({"console": cluster.console_url}).post("records", topic="events", value='{"id": 3}')
    assert [each.value_schema["message"] for each in cluster.records("events", decode=True)] == ["Paid"] * 3
    assert warnings_of("produce events --value-message Created", '{"id": 4}') == ""
    assert refused("produce events", '{"id": 5}') == "other-message"
    assert len(cluster.records("events")) == 4


def test_a_value_that_fits_one_of_the_topics_messages_gets_that_one(cluster):
    text = EVENTS.replace("Paid { int32 id", "Paid { int32 cents")
    cluster.create_topic("mixed")
    Console({"console": cluster.registry_url}).ask(
        "/subjects/mixed-value/versions", json.dumps({"schemaType": "PROTOBUF", "schema": text}).encode(),
        Content_Type="application/json",
    )  # fmt: skip
    for message in "Created", "Paid":
        warnings_of(f"produce mixed --value-message {message}", "{}")
    assert warnings_of("produce mixed", '{"cents": 1}\n{"id": 2}') == ""
    assert [each.value_schema["message"] for each in cluster.records("mixed", decode=True)[2:]] == ["Paid", "Created"]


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


def partitions_of_keys(cluster, topic):
    return {(each.key.decode(), each.partition) for each in cluster.records(topic)}


def test_produce_and_the_console_learn_the_partitioner(cluster):
    warnings_of("produce keyed -K : --partitioner librdkafka", keyed(range(20)))
    assert warnings_of("produce keyed -K :", keyed(range(10, 30))) == ""
    for number in range(25, 35):
        Console({"console": cluster.console_url}).post("records", topic="keyed", key=f"user-{number}", value=None)
    assert partitions_of_keys(cluster, "keyed") == placed_by("librdkafka", range(35), 4)


def placed_by(partitioner, numbers, count):
    return {(f"user-{number}", HASHES[partitioner](b"user-%d" % number) % count) for number in numbers}


def test_a_topic_with_a_custom_partitioner_needs_the_partition(cluster):
    cluster.produce("keyed", records=[{"key": f"user-{n}", "value": "x", "partition": n % 4} for n in range(40)])
    assert refused("produce keyed -K :", keyed([77])) == "key-placement"
    console = Console({"console": cluster.console_url})
    body = {"topic": "keyed", "key": "user-77", "value": "x"}
    refusal = console.ask("/api/records", json.dumps(body).encode(), Content_Type="application/json")
    assert refusal.status == 409 and '"allow": ["key-placement"]' in refusal.json["error"]
    assert len(cluster.records("keyed")) == 40
    assert warnings_of("produce keyed -K : -p 1", keyed([77])) == ""
    assert console.post("records", **body | {"key": "user-78"}, allow=["key-placement"])["count"] == 1


def test_a_topic_that_has_grown_or_spreads_its_keys_is_not_refused(cluster):
    cluster.create_topic("grown", 3)
    warnings_of("produce grown -K : --partitioner librdkafka", keyed(range(40)))
    warnings_of("topics add-partitions grown --total 5")
    assert warnings_of("produce grown -K :", keyed(range(60))) == ""
    assert partitions_of_keys(cluster, "grown") >= placed_by("librdkafka", range(60), 5)
    cluster.produce("keyed", records=[{"key": f"user-{n % 15}", "value": "x", "partition": n % 4} for n in range(45)])
    assert warnings_of("produce keyed -K :", keyed(range(30))) == ""


@pytest.mark.parametrize("partitioner", ["librdkafka", "sarama"])
def test_one_key_does_not_change_the_partitioner_of_others(cluster, partitioner):
    index = HASHES[partitioner](stray := key_only_of(partitioner)) % 4
    warnings_of(f"produce keyed -k {stray.decode()} -p {index}", "x")
    assert warnings_of("produce keyed -K :", keyed(range(8))) == ""
    assert partitions_of_keys(cluster, "keyed") == placed_by("java", range(8), 4) | {(stray.decode(), index)}


def test_one_key_does_not_change_the_partitioner_of_a_copy(cluster):
    warnings_of(f"produce keyed -k {(stray := key_only_of('librdkafka').decode())} -p 0", "x")
    warnings_of("produce letters -K :", keyed(range(8)))
    warnings_of("copy letters keyed")
    assert partitions_of_keys(cluster, "keyed") == placed_by("java", range(8), 4) | {(stray, 0)}


def key_only_of(partitioner):
    """Return a key that only this partitioner puts into partition 0 of 4, which also looks like a grown topic."""
    keys = (b"key-%d" % number for number in range(1000))
    return next(key for key in keys if [name for name in HASHES if HASHES[name](key) % 4 == 0] == [partitioner])


def test_one_key_does_not_contradict_a_dump(cluster):
    warnings_of(f"produce keyed -k {key_only_of('librdkafka').decode()} -p 0", "x")
    assert warnings_of("produce keyed --json", dump_of(placed_by("java", range(30), 4))) == ""


def test_the_only_key_of_a_topic_reaches_its_partition_or_is_refused(cluster, from_file, monkeypatch):
    key = key_only_of("librdkafka").decode()
    warnings_of(f"produce keyed -k {key} -p 0", "x")
    assert warnings_of(f"produce keyed -k {key}", "x") == ""
    assert from_file("produce keyed -K :", keyed(range(300)) + f"{key}:x\n").status == 0
    assert partitions_of_keys(cluster, "keyed") == placed_by("librdkafka", range(300), 4) | {(key, 0)}
    cluster.reset()
    warnings_of(f"produce keyed -k {key} -p 0", "x")
    monkeypatch.setattr("klamm.cli.commands.produce.input_chunks", lambda: iter([b"a:x\n", f"{key}:x\n".encode()]))
    assert refused("produce keyed -K :") == "key-placement"


def dump_of(places):
    return dump(*({"key": key, "partition": index} for key, index in sorted(places, key=lambda each: each[::-1])))


@pytest.mark.parametrize("source_count", [1, 3, 4, 6, 8])
def test_a_dump_keeps_its_partitions_only_if_they_fit(cluster, source_count):
    warnings_of("produce keyed --json", dump_of(placed_by("librdkafka", range(60), source_count)))
    assert partitions_of_keys(cluster, "keyed") == placed_by("librdkafka" if source_count > 1 else "java", range(60), 4)


def test_only_a_target_with_several_partitions_gets_a_notice_about_the_placement(cluster):
    lines = dump_of(placed_by("java", range(30), 8))
    assert warnings_of("produce plain --json", lines) == ""
    assert "the keys choose the partitions" in warnings_of("produce keyed --json", lines)


def test_a_dump_of_a_custom_partitioner_keeps_its_partitions(cluster, from_file):
    places = {(f"user-{number}", number % 4) for number in range(60)}
    assert from_file("produce keyed --json", dump_of(places)).err == ""  # the first lines only show partition 0
    assert partitions_of_keys(cluster, "keyed") == places


def test_a_pipe_stops_if_the_partitions_that_it_has_kept_turn_out_wrong(cluster, monkeypatch):
    first, later = dump({"key": "b", "partition": 3}, {"key": "c", "partition": 3}), dump({"key": "d", "partition": 9})
    monkeypatch.setattr("klamm.cli.commands.produce.input_chunks", lambda: iter([first.encode(), later.encode()]))
    assert refused("produce keyed --json") == "key-placement"


# -- files and pipes


@pytest.fixture
def from_file(tmp_path, monkeypatch):
    """Run a command whose input is a file, which it reads in small chunks."""
    monkeypatch.setattr("klamm.cli.record_streams._READ_BYTES", 1000)

    def run(command, text):
        (tmp_path / "input").write_text(text)
        with (tmp_path / "input").open() as file:
            return klamm(*command.split(), stdin=file)

    return run


@pytest.mark.parametrize(
    ("last", "status"),
    [({"timestamp": ago(10)}, 1), ({"offset": 0}, 1), ({"valeu": 1}, 2)],
    ids=["old", "reversed", "invalid"],
)
def test_a_file_is_judged_as_a_whole_and_a_pipe_as_it_arrives(cluster, from_file, last, status):
    text = dump(*[{}] * 100, last)
    assert from_file("produce plain --json", text).status == status
    assert cluster.records("plain") == []
    done = klamm("produce", "plain", "--json", stdin=text)
    stored_count = len(cluster.records("plain"))
    assert done.status == status and stored_count and f"--lines {stored_count + 1}-" in done.err


def test_a_topic_that_the_load_creates_keeps_old_records(cluster, from_file):
    assert from_file("produce from-file --json", dump(*[{}] * 100, {"timestamp": ago(10)})).err == ""
    assert warnings_of("produce piped --json", dump({"timestamp": ago(10)})) == ""
    assert warnings_of("produce young --json", dump({"timestamp": ago(1)})) == ""
    cluster.advance("8d")
    assert [len(cluster.records(topic)) for topic in ("from-file", "piped", "young")] == [101, 1, 0]


@pytest.mark.parametrize("has_import", [False, True])
def test_a_refusal_registers_no_schema(cluster, from_file, tmp_path, has_import):
    (tmp_path / "part.proto").write_text('syntax = "proto3"; message Part {}')
    imported = 'import "part.proto";' if has_import else ""
    (tmp_path / "o.proto").write_text(f'syntax = "proto3"; {imported} message O {{ int32 id = 1; }}')
    command, before = f"produce plain --value-schema {tmp_path / 'o.proto'}", klamm("schemas", "list").out
    assert from_file(command, '{"id": 1}\n' * 300 + "bad\n").status == 2
    assert klamm(*command.split(), stdin="bad\n").status == 2
    assert refused(f"{command} --json", json.dumps({"value": {}, "timestamp": ago(10)})) == "retention"
    assert klamm("schemas", "list").out == before
    assert from_file(command, '{"id": 1}').status == klamm(*command.split(), stdin='{"id": 2}').status == 0
    assert [each.value for each in cluster.records("plain", decode=True)] == [{"id": 1}, {"id": 2}]


def test_keys_are_placed_with_the_id_that_their_schema_file_gets(cluster, from_file, tmp_path):
    (tmp_path / "key.avsc").write_text('"long"')
    command = f"produce keyed -K : --key-schema {tmp_path / 'key.avsc'}"
    lines = "".join(f"{number}:x\n" for number in range(30))
    assert from_file(f"{command} --partitioner librdkafka", lines).status == from_file(command, lines).status == 0
    assert len({(each.key, each.partition) for each in cluster.records("keyed")}) == 30


@pytest.mark.parametrize("obstacle", ["", "denied", "created by another"])
def test_a_pipe_lifts_the_retention_of_its_own_topic_for_a_later_old_record(cluster, monkeypatch, obstacle):
    def chunks():
        if obstacle == "created by another":
            cluster.create_topic("growing")
        for days in 0, 30, 40:
            yield json.dumps({"value": "x", "timestamp": ago(days)}).encode() + b"\n"
            cluster.wait(topic="growing", timeout=60)  # lines that arrive together would be judged together

    def deny(*_):
        raise KafkaError(errors.TOPIC_AUTHORIZATION_FAILED, "denied")

    monkeypatch.setattr("klamm.cli.commands.produce.input_chunks", chunks)
    if obstacle == "denied":
        monkeypatch.setattr("klamm.cli.commands.produce.alter_configs", deny)
    assert refused("produce growing --json") == "retention" if obstacle else warnings_of("produce growing --json") == ""
    cluster.advance("8d")
    assert len(cluster.records("growing")) == (0 if obstacle else 3)


def test_a_refusal_creates_no_topic(cluster):
    assert refused("produce missing --json", dump({"offset": 1}, {"offset": 0})) == "order"
    assert "missing" not in klamm("topics", "list").out


@pytest.mark.parametrize(("lines", "status"), [("1-9", 0), ("3-", 0), ("1,3", 2), ("1,7-", 2)])
def test_lines_past_the_input(cluster, from_file, lines, status):
    assert from_file(f"produce plain --lines {lines}", "a\nb\n").status == status
    assert not (status and cluster.records("plain"))
    assert klamm("produce", "plain", "--lines", lines, stdin="a\nb\n").status == status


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


def test_only_the_default_reads_within_a_limit(cluster, monkeypatch):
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


@pytest.mark.parametrize("error", [ConnectionRefusedError, TimeoutError])
def test_a_registry_that_does_not_respond_fails_no_write(cluster, monkeypatch, error):
    def send(*_, **__):
        raise error

    monkeypatch.setattr(own_registry, "_get", send)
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
    assert warnings_of("produce plain --json", own.replace("tea", "rice")) == ""  # a corrected record
    assert "own-records" in refused("produce plain --json", own)


def test_the_registry_of_another_cluster_gets_a_warning_if_the_target_has_its_own(cluster):
    with Cluster(registry=True, seed=SEED) as source, Cluster() as without:
        command = f"produce typed -r {source.registry_url}"
        assert "another cluster's registry" in warnings_of(command, '"tea"')
        assert warnings_of(f"{command} -b {without.bootstrap_servers}", '"tea"') == ""
    assert warnings_of(f"produce typed -r {cluster.registry_url.replace('127.0.0.1', 'localhost')}", '"tea"') == ""


@pytest.mark.parametrize("options", ["", "--json"])
def test_consume_says_once_that_the_registry_lacks_an_id(cluster, options):
    numbers = [(20_000_000 * 99).to_bytes(8)] * 2 + [number.to_bytes(4) * 3 for number in (300, 301)]
    cluster.produce("plain", values=[*numbers, *[id_prefix(777) + b"data"] * 3])
    (warning,) = warnings_of(f"consume plain -e -r auto --allow incomplete {options}").splitlines()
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
