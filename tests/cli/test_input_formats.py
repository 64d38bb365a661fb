"""`produce` reads JSON documents, the dumps of kcat, and times in ISO 8601."""

import json
import random
import subprocess
import sys
from functools import partial
from itertools import pairwise

import pytest

from compat.features.commands.in_process import klamm
from klamm.cli.commands.json_documents import split_documents
from klamm.testing import Cluster

KCAT_DUMP = (
    b'{"topic":"orders","partition":0,"offset":0,"tstype":"create","ts":1799076214013,"broker":1,'
    b'"headers":["h","1","h",null,"e",""],"key":"a","payload":"{\\"item\\": \\"tea\\"}"}\n'
    b'{"topic":"orders","partition":0,"offset":1,"tstype":"create","ts":1799076214013,"broker":1,'
    b'"key":"a","payload":null}\n'
    b'{"topic":"orders","partition":0,"offset":2,"tstype":"create","ts":1799076214013,"broker":1,'
    b'"key":"","payload":""}\n'
    b'{"topic":"orders","partition":1,"offset":0,"tstype":"create","ts":1799076214013,"broker":1,'
    b'"key":null,"payload":"Gr\xc3\xbc\xc3\x9fe \\"x\\"\\n\\t\\\\/ \xf0\x9f\x98\x80"}\n'
    b'{"topic":"orders","partition":1,"offset":1,"tstype":"create","ts":1799076214013,"broker":1,'
    b'"headers":["b","\xff\\u0000a"],"key":"\\u0000\\u0000\\u0000\\u0000\\u0000\\u0002",'
    b'"payload":"\\u0000\\b\\u001F\x7f\x80\xc3\xfe\xff"}\n'
)
"""What `kcat -C -J` 1.7.1 prints for `KCAT_RECORDS`. Bytes that are not UTF-8 are not escaped."""
KCAT_RECORDS = [
    (0, b"a", b'{"item": "tea"}', [("h", b"1"), ("h", None), ("e", b"")]),
    (0, b"a", None, []),
    (0, b"", b"", []),
    (1, None, 'Grüße "x"\n\t\\/ 😀'.encode(), []),
    (1, b"\0\0\0\0\0\2", b"\0\b\x1f\x7f\x80\xc3\xfe\xff", [("b", b"\xff\0a")]),
]


@pytest.fixture(scope="module")
def running():
    with Cluster(registry=True) as cluster:
        yield cluster


@pytest.fixture
def cluster(running, monkeypatch):
    monkeypatch.setenv("KLAMM_BOOTSTRAP_SERVER", running.bootstrap_servers)
    running.reset()
    running.create_topic("t", config={"retention.ms": -1})
    return running


def values_in(cluster):
    return [each.value for each in cluster.records("t")]


@pytest.mark.parametrize("options", ["", "--documents", "--registry auto"])
def test_a_dump_of_kcat_keeps_every_byte(cluster, options):
    cluster.create_topic("two", 2, config={"retention.ms": -1})
    done = klamm("produce", "two", "--json", "--partitioner", "same", *options.split(), stdin=KCAT_DUMP)
    assert (done.status, done.err) == (0, "")
    records = sorted(cluster.records("two"), key=lambda each: (each.partition, each.offset))
    assert [(each.partition, each.key, each.value, list(each.headers)) for each in records] == KCAT_RECORDS
    assert {each.timestamp for each in records} == {1799076214013}


@pytest.mark.parametrize(
    "text",
    [
        b'{"a": 1\n{"a": 2}\n',
        b"[2026-12-24] started\n[2026-12-24] stopped\n",
        b'[{"a": 1}]\n[{"a": 2}]\n',
        b"{\n",
        b'{"topic":"orders","partition":0,"offset":7,"timestamp":1,"value":"tea","reason":"a dead letter"}\n',
        b'{"topic":"orders","partition":0,"offset":7,"value":"failed payload","error":"NPE"}\n',
        b'{"topic":"orders","partition":0,"offset":7,"broker":1,"payload":"tea"}\n',
        b'{"topic":"orders","partition":0,"offset":7,"encoding":"base64","value":"dGVh"}\n',
    ],
)
def test_by_default_each_line_is_a_value(cluster, text):
    assert klamm("produce", "t", stdin=text).err == ""
    assert values_in(cluster) == text.splitlines()


ROW = {"topic": "old", "partition": 0, "offset": 0, "timestamp": 1, "key": None, "value": "tea", "headers": []}


@pytest.mark.parametrize(
    ("text", "values"),
    [
        (KCAT_DUMP, [value for _, _, value, _ in KCAT_RECORDS]),
        (json.dumps(ROW).encode(), [b"tea"]),
        (json.dumps(ROW, indent=2).encode(), [b"tea"]),
        (json.dumps([ROW]).encode(), [b"tea"]),
        (b'{\n  "a": 1\n}\n{\n  "a": 2\n}\n', [b'{"a":1}', b'{"a":2}']),
        (b'{"a": 1,\n "b": 2}', [b'{"a":1,"b":2}']),
        (b'\r\n[\r\n  {"a": 1},\r\n  {"a": 2}\r\n]\r\n', []),
        (b"partition,offset,timestamp,key,value,headers\n0,0,1,,tea,\n", []),
    ],
)
def test_a_dump_or_document_is_read_as_such_or_refused(cluster, text, values):
    done = klamm("produce", "t", stdin=text)
    assert values_in(cluster) == values and done.status == (0 if values else 1)
    assert klamm("produce", "t", "--allow", "input-format", stdin=text).err == ""
    assert values_in(cluster) == values + text.splitlines()


@pytest.mark.parametrize("content", [ROW, [ROW]], ids=["object", "array"])
def test_an_indented_dump_may_arrive_in_two_writes(cluster, monkeypatch, content):
    text = json.dumps(content, indent=2).encode()
    cuts = range(text.index(b'"') + 1, len(text), 9)
    for cut in cuts:
        monkeypatch.setattr("klamm.cli.commands.produce.input_chunks", [text[:cut], text[cut:]].__iter__)
        assert klamm("produce", "t").status == 0
    assert values_in(cluster) == [b"tea"] * len(cuts)


def test_an_indented_dump_with_a_large_first_record_is_read_as_such_or_refused(cluster, monkeypatch):
    text = json.dumps(ROW | {"value": "x" * 300_000}, indent=2)
    assert klamm("produce", "t", stdin=text).status == 0
    monkeypatch.setattr("klamm.cli.commands.input_layout._HEAD_BYTES_MAX", 100)
    done = klamm("produce", "t", stdin=text)
    assert done.status == 1 and "pass --json" in done.err
    assert values_in(cluster) == [b"x" * 300_000]


def test_a_pipe_stops_at_a_document_that_arrives_line_by_line(cluster, monkeypatch):
    monkeypatch.setattr("klamm.cli.commands.produce.input_chunks", lambda: iter([b"{\n", b'"a": 1\n', b"}\n"]))
    done = klamm("produce", "t")
    assert done.status == 1 and "--allow input-format" in done.err and "1 record produced" in done.err


def test_documents_lose_only_their_whitespace(cluster):
    text = '{\r\n "price": 1.10,\r\n "name": "a ] \\" b"\r\n}{"b": []}\n[\n [1, 2], "é"\n]\n[] 7'
    assert klamm("produce", "t", "--documents", stdin=text.encode("utf-16")) == (0, "t: 5 records produced\n", "")
    assert values_in(cluster) == [b'{"price":1.10,"name":"a ] \\" b"}', b'{"b":[]}', b"[1,2]", '"é"'.encode(), b"7"]


@pytest.mark.parametrize("indent", [None, 2])
def test_an_array_of_records(cluster, indent):
    text = json.dumps([{"key": "a", "value": 1}, {"value": 2}, {"valeu": 3}], indent=indent)
    done = klamm("produce", "t", "--json", stdin=text)
    assert done.status == 2 and "document 3: expected" in done.err and "--lines 3-" in done.err
    assert values_in(cluster) == [b"1", b"2"]


def test_documents_do_not_depend_on_the_chunks():
    chance = random.Random(1)
    documents = [{"n": number, "text": '"]},é😀\\', "inner": [[], {"a": None}]} for number in range(6)]
    for _ in range(50):
        indent = chance.choice([None, 0, 2])
        dumps = partial(json.dumps, indent=indent, ensure_ascii=chance.random() < 0.5)
        data = chance.choice("\n ").join(map(dumps, (documents[0], documents[1:5], documents[5]))).encode()
        cuts = sorted({0, len(data), *chance.choices(range(len(data)), k=chance.choice([8, 800]))})
        chunks = [data[start:end] for start, end in pairwise(cuts)]
        assert [json.loads(each) for chunk in split_documents(chunks) for each in chunk] == documents


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ('1\n{\n "a": 1,\n}\n', "line 4: invalid JSON: Expecting property name"),
        ("[1\n2]", "line 2: invalid JSON: Expecting ','"),
        ("[1,\n]", "line 2: invalid JSON: Expecting value"),
        ('1\n"open\n', "line 2: invalid JSON: Invalid control character"),
        ('1\n{\n"a":', "line 2: invalid JSON: the input ends before"),
        ("[\n1", "line 2: invalid JSON: the input ends before"),
        pytest.param("1\n" + "[" * 100_000, "line 2: invalid JSON: it is nested too deeply", id="deep"),
    ],
)
def test_an_invalid_document_stops_after_the_valid_ones(cluster, text, problem):
    done = klamm("produce", "t", "--documents", stdin=text)
    assert done.status == 2 and problem in done.err
    assert values_in(cluster) == [b"1"]


def test_an_error_does_not_wait_for_the_rest_of_the_input():
    def chunks():
        yield b"not JSON\n"
        raise AssertionError("it has read on")

    with pytest.raises(ValueError, match="line 1"):
        list(split_documents(chunks()))


def test_an_array_on_one_line_is_not_read_whole():
    def chunks():
        yield b'[{"n": 1}, {"n": 2}, {"n'
        raise AssertionError("it has read on")

    assert next(split_documents(chunks())) == [b'{"n":1}', b'{"n":2}']


def test_timestamps_in_iso_8601(cluster):
    times = "2026-12-24T18:00Z", "2026-12-24 19:00:00.000+01:00", "2026-12-24T18:00"
    klamm("produce", "t", "--json", stdin="".join(json.dumps({"value": 1, "timestamp": each}) + "\n" for each in times))
    assert [each.timestamp for each in cluster.records("t")] == [1798135200000] * 3
    for wrong in "1798122410000", "20261224", "tomorrow", "1969-12-31":
        done = klamm("produce", "t", "--json", stdin=json.dumps({"value": 1, "timestamp": wrong}))
        assert done.status == 2 and "or a time such as" in done.err


def test_blank_lines_between_keyed_lines_are_skipped(cluster):
    assert klamm("produce", "t", "-K", ":", stdin="a:1\r\n\r\nb:2\n\n").status == 0
    assert values_in(cluster) == [b"1", b"2"]


@pytest.mark.parametrize("line", ["bootstrap.servers={}", "metadata.broker.list=PLAINTEXT://{}"])
def test_the_brokers_can_come_from_the_command_config(cluster, tmp_path, monkeypatch, line):
    monkeypatch.delenv("KLAMM_BOOTSTRAP_SERVER")
    monkeypatch.setattr("klamm.cli.connecting.DEFAULT_SERVER", "not an address")
    (tmp_path / "client").write_text(line.format(cluster.bootstrap_servers))
    assert klamm("produce", "t", "--command-config", str(tmp_path / "client"), stdin="1").status == 0
    assert values_in(cluster) == [b"1"]


@pytest.mark.parametrize("first_topic", ["t", "other"])
def test_a_refusal_registers_a_schema_only_if_it_cannot_learn_its_id(tmp_path, first_topic):
    (tmp_path / "v.avsc").write_text('"int"')
    with Cluster(registry=True) as own:
        options = "-b", own.bootstrap_servers, "-r", own.registry_url
        produce = "produce", "t", "--value-schema", str(tmp_path / "v.avsc"), *options
        assert klamm("produce", first_topic, *produce[2:], stdin="7").status == 0
        if first_topic != "t":  # a serializer with another subject name strategy
            own.produce("t", own.records(first_topic)[0].value)
        (tmp_path / "dump").write_text(klamm("consume", "t", "-e", "--json", *options).out)
        with (tmp_path / "dump").open() as dump:
            done = subprocess.run(
                [sys.executable, "-m", "klamm", *produce, "--json"], stdin=dump, capture_output=True, text=True
            )
    assert "--allow own-records" in done.stderr
    assert ("the schema for t-value is registered" in done.stderr) == (first_topic != "t")
