"""Records keep their bytes on each way to another topic, and keys land where real clients put them."""

import json
import os
import subprocess
import sys

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

from compat.features.commands.in_process import klamm
from klamm.testing import Cluster
from tests.console.running import Console

SCHEMA = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}
HEADERS = [("trace", b"a"), ("trace", b"\xff\x00"), ("none", None), ("count", b"\0\0\0\7"), ("empty", b"")]
RECORDS = [
    (b"\xff\xfe\x00", b"\0\0\0\0\1\x0e", HEADERS),  # Avro for {"id": 7}
    (b"gone", None, []),
    (b"\0\0\0\0\0\0\0\x2a", b'{ "price":\r\n1.10, "name": "\\u00e9" }', []),
    (None, b"", []),
    (b"", '\ufeff"é"\u2028'.encode(), []),
    (b"[1]", b'{"base64": "AA=="}', []),
]
ON_KAFKA = pytest.param("kafka", marks=[pytest.mark.soak("starts real Kafka"), pytest.mark.needs("java", "mvn")])


@pytest.fixture(scope="module")
def own():
    with Cluster(registry=True, console=True) as cluster:
        console_of(cluster).post("registry/subjects/source-value/versions", schema=json.dumps(SCHEMA))
        yield cluster


@pytest.fixture(scope="module", params=["klamm", ON_KAFKA])
def running(request, own):
    if request.param == "klamm":
        yield own
    else:
        with Cluster(engine="kafka") as cluster:
            yield cluster


@pytest.fixture
def cluster(running, monkeypatch):
    monkeypatch.setenv("KLAMM_BOOTSTRAP_SERVER", running.bootstrap_servers)
    return running


def console_of(cluster):
    return Console({"console": cluster.console_url})


def run(command, stdin=b"", status=0):
    done = klamm(*command.split(), stdin=stdin)
    assert done.status == status, done.err
    return done


def fill(cluster, topic, records=(), partitions=1, **settings):
    run(f"topics create {topic} --partitions {partitions} -b {cluster.bootstrap_servers}")
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, **settings})
    for key, value, headers in records:
        producer.produce(topic, value, key, headers=headers)
    assert producer.flush(60) == 0


def stored(cluster, topic, index=0):
    settings = {"group.id": "check", "enable.partition.eof": True, "enable.auto.commit": False, "fetch.wait.max.ms": 5}
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap_servers, **settings})
    consumer.assign([TopicPartition(topic, index, 0)])
    records = []
    while not (message := consumer.poll(60)).error():
        records.append((message.key(), message.value(), message.headers() or []))
    assert message.error().code() == KafkaError._PARTITION_EOF
    consumer.close()
    return records


def numbered(count):
    return [(b"customer-%d" % number, b'{"n": %d}' % number, []) for number in range(count)]


def test_every_route_keeps_the_bytes(cluster, own, tmp_path):
    for each in {cluster, own}:
        if "source" not in each.topics():
            fill(each, "source", RECORDS)
    fill(cluster, "copied")
    run("copy source copied")
    assert stored(cluster, "copied") == RECORDS
    printed = run("consume source --exit --json").out
    exported = console_of(own).ask("/api/export?topic=source&format=jsonl&start=oldest").body.decode()
    assert '"value": {"id": 7}' in exported
    for number, text in enumerate((printed, exported)):
        for encoding in ("utf-8", "utf-8-sig", "utf-16"):
            saved = text.replace("\n", "\r\n\r\n").encode(encoding)
            run(f"produce {encoding}-{number} --json", saved)
            assert stored(cluster, f"{encoding}-{number}") == RECORDS
        run(f"produce encoded-{number} --json --registry {own.registry_url}", text)
        assert stored(cluster, f"encoded-{number}") == RECORDS
        (tmp_path / "seed.jsonl").write_bytes(saved)
        with Cluster(seed=str(tmp_path / "seed.jsonl")) as seeded:
            assert stored(seeded, "source") == RECORDS
    assert run(f"consume source -e -f %o --filter value.id=7 --registry {own.registry_url}").out == "0"
    assert "pass --registry" in run("consume source -e --filter value.id=7 --registry=").err
    assert "0 records sent" in run("copy source copied --filter=-value.id=7 --registry=", status=1).out


def test_the_console_sends_what_it_has_previewed(own):
    console = console_of(own)
    fill(own, "letters", RECORDS)
    fill(own, "resent")
    preview = console.post("records/copy", topic="letters", to="resent", dry_run=True)
    assert (preview["records"], stored(own, "resent")) == (6, [])
    own.produce("letters", value="later")
    console.post(
        "records/copy", topic="letters", to="resent", dry_run=False, ends={0: preview["sources"][0]["end_offset"]}
    )
    assert stored(own, "resent") == RECORDS


def test_an_edited_or_reversed_export_is_not_sent_silently(own):
    fill(own, "edits", [(b"\xff", b'{"n": 1}', HEADERS), (b"b", b"text", [])])
    exported = console_of(own).ask("/api/export?topic=edits&format=jsonl").body
    command = f"produce edited --json -b {own.bootstrap_servers}"
    assert "--allow order" in run(command, exported, status=1).err
    exported = exported.splitlines()[1]
    run(command, exported.replace(b'"n": 1', b'"n": 2'))
    assert stored(own, "edited") == [(b"\xff", b'{"n":2}', HEADERS)]
    assert "added or removed" in run(command, exported.replace(b'["trace", "a"], ', b""), status=2).err
    assert "the key (bytes) was edited" in run(command, exported.replace(b'"ff"', b'"fe"'), status=2).err


@pytest.mark.parametrize(
    ("setting", "name", "wrong"),
    [("consistent_random", "librdkafka", "java"), ("murmur2", "java", "same"), ("fnv1a", "sarama", "librdkafka")],
)
def test_keys_return_to_their_partitions(cluster, setting, name, wrong):
    fill(cluster, name, numbered(30), 3, partitioner=setting)
    fill(cluster, f"dead-{name}", numbered(30))
    before = [stored(cluster, name, index) for index in range(3)]
    fill(cluster, f"clone-{name}", partitions=3)
    assert run(f"copy {name} clone-{name}").out.endswith(f"partitioner {name}\n")
    assert "--allow key-placement" in run(f"copy dead-{name} {name} --partitioner {wrong}", status=1).err
    assert run(f"copy dead-{name} {name}")[1:] == (f"{name}: 30 records sent, with the partitioner {name}\n", "")
    lines = run(f"consume dead-{name} --exit --json").out
    assert run(f"produce {name} --json --partitioner auto", lines).err == ""
    assert [stored(cluster, name, index) for index in range(3)] == [each * 3 for each in before]
    run(f"produce {name} --json", lines)
    assert [stored(cluster, name, index) for index in range(3)] == [each * 4 for each in before]


def test_filters_and_ranges(cluster):
    fill(cluster, "many", numbered(5000))
    fill(cluster, "few")
    run("copy many few --offset 10 --before 12")
    run("copy many few --filter value.n>4500 -n 1")
    assert [key for key, _, _ in stored(cluster, "few")] == [b"customer-10", b"customer-11", b"customer-4501"]
    in_group = "consume many --filter key:-499 -n 2 -g finder --from-beginning -f %o,"
    assert [run(in_group).out for _ in range(2)] == ["499,4990,", "4991,4992,"]
    assert "syntax error" in run('copy many few --filter "open', status=2).err


def test_a_failure_says_what_was_sent(cluster):
    fill(cluster, "mixed", [(None, value, []) for value in (b"a", b"x" * 5000, b"c")])
    run("topics create small --config max.message.bytes=1000")
    done = run("copy mixed small", status=1)
    assert "mixed-0, offset 1" in done.err and len(stored(cluster, "small")) == 1
    assert done.out.splitlines() == [
        "small: 1 record sent, with the partitioner java",
        "to go on, repeat the command with --source-offsets 0:1-2 --partitioner java",
    ]


@pytest.mark.skipif(os.name != "posix", reason="it needs a pseudo-terminal")
def test_consume_says_on_a_terminal_that_it_is_waiting(own):
    fill(own, "quiet", numbered(1))
    screen, terminal = os.openpty()
    command = [
        sys.executable,
        "-m",
        "klamm",
        "consume",
        "quiet",
        "-n",
        "1",
        "--idle",
        "60",
        "-b",
        own.bootstrap_servers,
    ]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=terminal) as process, open(screen, "rb") as shown:
        os.close(terminal)
        line = shown.readline()
        own.produce("quiet", value="new")
        assert (b"waiting for new records" in line, process.communicate()[0]) == (True, b"new\n")


def test_a_copy_fails_if_its_records_are_deleted_meanwhile(own):
    fill(own, "vanishing", numbered(3))
    own.fault("error", api="Fetch", topic="vanishing", error="OFFSET_OUT_OF_RANGE", times=1)
    assert "no longer has offset 0" in run(f"copy vanishing vanishing -b {own.bootstrap_servers}", status=1).err


def test_an_export_is_encoded_again_with_another_schema(own):
    console = console_of(own)
    wider = SCHEMA | {"fields": [{"name": "count", "type": "int", "default": 1}, *SCHEMA["fields"]]}
    schema_id = console.post("registry/subjects/wider-value/versions", schema=json.dumps(wider))["id"]
    values = [b"\0\0\0\0\1\x0e", b'{"id": 8}', None, b"\xff"]
    fill(own, "narrow", [(b"\xfe", value, []) for value in values])
    exported = console.ask("/api/export?topic=narrow&format=jsonl&start=oldest").body
    command = f"produce wider --json -b {own.bootstrap_servers} --registry {own.registry_url} --value-schema latest"
    assert "line 4: the value (bytes) cannot be encoded with a schema" in run(command, exported, status=2).err
    prefix = b"\0" + schema_id.to_bytes(4, "big")
    assert stored(own, "wider") == [(b"\xfe", value, []) for value in (prefix + b"\2\x0e", prefix + b"\2\x10", None)]


def test_a_group_does_not_skip_a_record_that_the_filter_cannot_decode(cluster, own):
    fill(cluster, "undecoded", RECORDS[:1])
    command = "consume undecoded --exit --group careful --filter value.id=7 -f %o"
    assert "pass --registry" in run(f"{command} --registry=", status=2).err
    assert run(f"{command} --registry {own.registry_url}").out == "0"


def test_the_console_refuses_a_copy_that_would_send_other_records(own):
    fill(own, "unsent", numbered(3))
    for fields, cause in (({"filtr": "a"}, "filtr"), ({"start": "newest", "limit": 1}, "oldest")):
        status, message = console_of(own).refusal("records/copy", topic="unsent", to="unsent", dry_run=False, **fields)
        assert status == 400 and cause in message
    assert stored(own, "unsent") == numbered(3)


@pytest.mark.parametrize("setting", ["consistent_random", "murmur2", "fnv1a"])
def test_keys_follow_the_application_after_the_topic_has_grown(own, setting, monkeypatch):
    monkeypatch.setenv("KLAMM_BOOTSTRAP_SERVER", own.bootstrap_servers)
    grown, expected, dead = (f"{role}-{setting}" for role in ("grown", "expected", "lost"))
    fill(own, grown, [(key, b"old", []) for key, _, _ in numbered(60)], 4, partitioner=setting)
    run(f"topics add-partitions {grown} --total 5")
    fill(own, expected, numbered(60), 5, partitioner=setting)
    fill(own, dead, numbered(60))
    run(f"copy {dead} {grown}")
    assert stored(own, grown, 4) == stored(own, expected, 4) != []


def test_a_record_that_only_fits_compressed(cluster):
    records = [(b"k", b"a" * 2_000_000, [])]
    fill(cluster, "packed", records, **{"compression.type": "gzip", "message.max.bytes": 5_000_000})
    fill(cluster, "repacked")
    assert "--compression" in run("copy packed repacked", status=1).err
    run("copy packed repacked --compression gzip")
    assert stored(cluster, "repacked") == records


def test_a_record_with_an_unknown_schema_is_skipped_only_on_request(own):
    fill(own, "foreign", partitions=2)
    for partition, value in ((0, b'{"id": 7}'), (0, b"\0\0\0\0\x63\x0e"), (1, b"{}"), (1, b'{"id": 7}')):
        own.produce("foreign", value=value, partition=partition)
    command = f"consume foreign -e -g picky -f %p/%o\\n -b {own.bootstrap_servers} -r {own.registry_url} --filter"
    stopped = run(f"{command} value.id=7", status=2)
    assert "foreign-0, offset 1" in stopped.err
    resumed = klamm(*command.split(), "offset!=1 value.id=7 or partition!=0 value.id=7")
    assert (resumed.status, sorted((stopped.out + resumed.out).split())) == (0, ["0/0", "1/1"])
