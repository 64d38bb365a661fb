"""`klamm produce` and `klamm consume` with a Schema Registry."""

import json
import subprocess
import sys
import threading
import time
from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.request import Request, urlopen
from uuid import UUID

import pytest

from compat.features.commands.in_process import klamm
from compat.harness.ports import free_port
from klamm.cli.commands import input_check, schema_input
from klamm.cli.main import main
from klamm.testing import Cluster

DECIMAL = {"type": "bytes", "logicalType": "decimal", "precision": 20, "scale": 2}
FIELDS = {"id": "long", "total": DECIMAL, "day": {"type": "int", "logicalType": "date"}}
ORDER = {"type": "record", "name": "Order", "fields": [{"name": name, "type": kind} for name, kind in FIELDS.items()]}
LINE = '{"id":9007199254740993,"total":"12345678901234567.89","day":"2026-12-24"}\n'
FILES = {
    "order.avsc": json.dumps(ORDER),
    "text.AVSC": '["null", "string"]',
    "price.json": '{"type": "object", "properties": {"price": {"type": "number"}}}',
    "shop.proto": 'syntax = "proto3";\nimport "party.proto";\nmessage A { int32 n = 1; }\nmessage B { Party by = 1; }',
    "party.proto": '// A comment ends with its line.\nsyntax = "proto3"; message Party { string name = 1; }',
}


@pytest.fixture(scope="module")
def running() -> Iterator[Cluster]:
    with Cluster(registry=True) as cluster:
        yield cluster


@pytest.fixture
def cluster(running, monkeypatch, tmp_path) -> Cluster:
    monkeypatch.setenv("KLAMM_BOOTSTRAP_SERVER", running.bootstrap_servers)
    monkeypatch.setenv("KLAMM_REGISTRY", running.registry_url)
    monkeypatch.chdir(tmp_path)
    for name, text in FILES.items():
        (tmp_path / name).write_text(text, "utf-16" if name == "text.AVSC" else "utf-8", newline="\r")
    return running


def run(command, stdin=""):
    done = klamm(*command.split(), stdin=stdin)
    assert (done.status, done.err) == (0, "")
    return done.out


def ask(cluster, path, schema=None, kind="AVRO"):
    body = schema and json.dumps({"schema": schema, "schemaType": kind}).encode()
    with urlopen(Request(cluster.registry_url + path, body, {"Content-Type": "application/json"})) as response:
        return json.load(response)


def prefix_of(cluster, subject, version="latest"):
    return b"\0" + ask(cluster, f"/subjects/{subject}/versions/{version}")["id"].to_bytes(4, "big")


def stored(cluster, topic):
    return [record[3:] for record in cluster.records(topic)]


def raw(data):
    return None if data is None else {"base64": b64encode(data).decode()}


def test_the_ways_to_name_a_schema(cluster):
    run("produce ways --value-schema order.avsc", f"{LINE}\n")
    first = prefix_of(cluster, "ways-value")
    optional = {"name": "note", "type": "string", "default": ""}
    ask(cluster, "/subjects/ways-value/versions", json.dumps(ORDER | {"fields": [*ORDER["fields"], optional]}))
    second = prefix_of(cluster, "ways-value")
    for option in ("", "latest", int.from_bytes(first), "ways-value@1", "subject:ways-value"):
        run(f"produce ways {f'--value-schema {option}' if option else ''}", LINE)
    run("produce ways --json", f'{{"value": {LINE[:-1]}}}')
    run("produce ways --value-schema none", "plain")
    values = [record.value for record in cluster.records("ways")]
    assert [value[:5] for value in values] == [first, second, second, first, first, second, second, b"plain"]
    assert values[0][5:] == bytes.fromhex("8280808080808020 10112210f47de98115 96c502")
    assert run("consume ways -e -n 1") == LINE
    assert run("consume ways -e -n 1 --registry=").encode(errors="surrogateescape") == values[0] + b"\n"


def test_keys_and_a_protobuf_message_with_an_import(cluster):
    lines = '"a"|{"by":{"name":"Zoë"}}\n|{}\nnull|\n'
    run("produce keyed -K | -Z --key-schema text.AVSC --value-schema shop.proto --value-message B", lines)
    key, value = prefix_of(cluster, "keyed-key"), prefix_of(cluster, "keyed-value") + b"\2\2"
    expected = [(key + b"\2\2a", value + b"\n\6\n\4Zo\xc3\xab"), (None, value), (key + b"\0", None)]
    assert [record[1:3] for record in stored(cluster, "keyed")] == expected
    assert run("consume keyed -e -K | --allow lossy-output") == lines
    run('produce keyed -k "a" --value-message A', '{"n": 1}')
    assert stored(cluster, "keyed")[-1][1:3] == (expected[0][0], value[:5] + b"\0\x08\1")


def test_a_copy_has_the_same_records(cluster):
    for subject, name, kind in (
        ("t", "text.AVSC", "AVRO"),
        ("j", "price.json", "JSON"),
        ("p", "party.proto", "PROTOBUF"),
    ):
        ask(cluster, f"/subjects/{subject}/versions", FILES[name], kind)
    ask(cluster, "/subjects/copy-value/versions", '"string"')
    text, price, party = (prefix_of(cluster, subject) for subject in "tjp")
    guid = b"\1" + UUID(ask(cluster, "/subjects/t/versions/1")["guid"]).bytes
    values = [
        None, b"", b"null", b"\xff", bytes(8), b'{"base64":"AA=="}', text + b"\0", text + b"\2\0",
        price + b'{"price":1.10,"n":1e400}', price + b'{"base64":"AA=="}', party + b"\0",
        price + b'{ "price": 1 }', price + b'{"price":"invalid"}', party + b"\0\x10\1\n\1a", text + b"\2\x7e",
    ]  # fmt: skip
    rows = [{"key": raw(value), "value": raw(value)} for value in values]
    rows.append({"value": raw(b"\2\2h"), "headers": {"__value_schema_id": raw(guid)}})
    run("produce source --json", "\n".join(map(json.dumps, rows)))
    lines = klamm("consume", "source", "-e", "--json").out
    shown = [json.loads(line, parse_float=str) for line in lines.splitlines()]
    assert [row["value"] for row in shown[6:11]] == [
        None,
        "",
        {"price": "1.10", "n": "1e400"},
        raw(b"\0"),
        {"name": ""},
    ]
    assert [number for number, row in enumerate(shown) if "base64" in (row["value_schema"] or ())] == [11, 12, 13]
    assert [number for number, row in enumerate(shown) if "error" in row] == [14]
    assert shown[15]["value"] == "h"
    run("produce copy --json", lines)
    run("produce copy --json", run("consume source -e --json --registry="))
    assert stored(cluster, "copy") == stored(cluster, "source") * 2
    # An edited value is re-encoded, and a schema on the command line overrides the line's.
    run("produce edited --json", json.dumps(json.loads(lines.splitlines()[11]) | {"value": {"price": 2}}))
    run("produce edited --json --value-schema copy-value", lines.splitlines()[15])
    expected = [(price + b'{"price":2}', ()), (prefix_of(cluster, "copy-value") + b"\2h", ())]
    assert [record[2:] for record in stored(cluster, "edited")] == expected
    done = klamm("consume", "source", "-e")
    assert (done.status, done.err.count("\n")) == (1, 2)
    assert done.err.startswith("klamm: source-0, offset 14: the value is not decoded: ")


def test_a_schema_of_another_context(cluster):
    for number in range(2):
        ask(cluster, f"/subjects/:.team:s{number}/versions", ['"boolean"', '"double"'][number])
    ask(cluster, "/subjects/:.team:ours-value/versions", '"double"')
    run("produce ours --value-schema :.team:ours-value", "0.5")
    line = run("consume ours -e --json")
    assert json.loads(line).items() >= {"value": 0.5, "value_schema": {"id": 2, "context": ".team"}}.items()
    # The bytes name no context, so a consumer of the other topic would take id 2 from the default one.
    ask(cluster, "/subjects/first/versions", '"int"')
    ask(cluster, "/subjects/second/versions", '"long"')
    assert "--allow foreign-schema" in klamm("produce", "theirs", "--json", stdin=line).err
    run("produce theirs --json --allow foreign-schema", line)
    assert stored(cluster, "theirs") == stored(cluster, "ours")


def test_json_keeps_its_digits_without_a_registry(cluster):
    value = '{"a":12345678901234567.890,"b":[1e400,-0,1.0,NaN],"c":%s}' % ("9" * 5000)
    run("produce digits --json --registry=", f'{{"key": 0.10, "value": {value}, "headers": {{"h": 1E2}}}}')
    assert stored(cluster, "digits")[0][1:] == (b"0.10", value.encode(), (("h", b"1E2"),))


@pytest.mark.parametrize(
    ("options", "stdin", "message"),
    [
        ("--value-schema order.avsc", LINE.replace('"2026-12-24"', "true"), "line 1: value.day: expected"),
        ("--value-schema order.avsc", "\n\nhello", "line 3: value: invalid JSON"),
        ("--value-schema none --key-schema order.avsc -K |", '{"id":"x"}|v', "line 1: key.id: expected"),
        ("--key-schema order.avsc -k abc", "v", "--key: invalid JSON"),
        ("--value-schema none.avsc", "1", "none.avsc: No such file"),
        ("--value-schema 9999", "1", "--value-schema 9999: There is no schema with id 9999"),
        ("--value-schema other@2", "1", "--value-schema other@2: Subject 'other' not found"),
        ("--value-schema party.proto --value-message C", "{}", "has no message C; it has Party"),
        ("--value-schema order.avsc --value-message C", "{}", "is not Protobuf"),
        ("--json", '{"value": 1, "value_schema": {"idd": 1}}', 'line 1: "value_schema" must be'),
        ("--json", '{"value": 1, "key": 1, "key_schema": 9999}', "line 1: key_schema: There is no schema"),
        ("--json", '{"value": NaN}', "line 1: invalid JSON"),
        ("--json --registry=", '{"value": 1, "value_schema": {"id": 1}}', 'line 1: "value_schema" needs --registry'),
        ("--value-schema 1 --registry=", "1", "--value-schema requires --registry"),
        ("--registry URL", "1", "-value: pass --value-schema"),
        ("--registry URL/wrong", "1", "/wrong is not a Schema Registry"),
        ("--registry ftp://a:secret@b", "1", "--registry must be a URL such as http://127.0.0.1:8081, not 'b'"),
        ("--registry http://a:secret@127.0.0.1:FREE", "1", "no Schema Registry responds: http://127.0.0.1:"),
    ],
)
def test_errors(cluster, tmp_path, options, stdin, message):
    words = options.replace("URL", cluster.registry_url).replace("FREE", str(free_port())).split()
    topic = f"errors-{abs(hash((options, stdin)))}"
    cluster.create_topic(topic)
    done = klamm("produce", topic, *words, stdin=stdin)
    assert (done.status, done.err.count("\n")) == (2, 1)
    assert message in done.err
    assert cluster.records(topic) == []


@contextmanager
def other_registry(responses):
    """Run a fake registry, and yield its address and the credentials that it has received."""
    seen = set()

    class Registry(BaseHTTPRequestHandler):
        def do_GET(self):
            seen.add(self.headers["Authorization"])
            status, body = responses.get(self.path, (403, {"message": "denied"}))
            self.send_response_only(status)
            self.end_headers()
            self.wfile.write(json.dumps(body).encode())

    with HTTPServer(("127.0.0.1", 0), Registry) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield f"127.0.0.1:{server.server_port}", seen
        finally:
            server.shutdown()
            thread.join()


def test_the_user_and_tls_of_the_broker(cluster, tmp_path):
    with Cluster(secure="tls,plain", registry=True) as secured:
        (tmp_path / "client.properties").write_text(secured.client_properties)
        urls = f"https://127.0.0.1:{free_port()},{secured.registry_url}"
        options = f"-b {secured.bootstrap_servers} --command-config client.properties --registry {urls}"
        run(f"produce t --value-schema order.avsc {options}", LINE)
        assert run(f"consume t -e {options}") == LINE
        with other_registry({"/schemas/types": (401, {})}) as (address, seen):
            assert klamm(*f"consume t -e {options} --registry http://{address}".split()).status == 1
        assert seen == {None}  # the broker's credentials are not sent without TLS
        (tmp_path / "client.properties").write_text(f"{secured.client_properties}\nbasic.auth.user.info=a:b")
        done = klamm(*f"consume t -e {options}".split())
        assert (done.status, "status 401" in done.err) == (1, True)


@pytest.mark.parametrize(
    ("settings", "user", "expected"),
    [
        ("schema.registry.basic.auth.user.info=key:s", "", "Basic a2V5OnM="),
        ("bearer.auth.token=abc", "", "Bearer abc"),
        ("", "key:s%40@", "Basic a2V5OnNA"),
    ],
)
def test_another_registry(cluster, tmp_path, settings, user, expected):
    """A third-party registry can have a URL path and its own users, who may not list contexts."""
    responses = {"/sr/schemas/types": (200, ["AVRO"]), "/sr/schemas/ids/77": (200, {"schema": '"int"'})}
    (tmp_path / "client.properties").write_text(settings)
    run("produce other --json", json.dumps({"value": raw(b"\0\0\0\0\x4d\x0e")}))
    with other_registry(responses) as (address, seen):
        assert run(f"consume other -e -n 1 --command-config client.properties -r http://{user}{address}/sr/") == "7\n"
    assert seen == {expected}


def test_nothing_for_schemas_is_imported_without_a_registry():
    code = "import sys, klamm.cli.commands.consume, klamm.cli.commands.produce; print(*sys.modules)"
    imported = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    assert {"klamm.schemas.lookup", "http.client", "fastavro", "jsonschema", "google.protobuf"}.isdisjoint(imported)


def test_a_copy_with_another_schema_keeps_each_protobuf_message_type(running, tmp_path):
    schema = tmp_path / "events.proto"
    schema.write_text('syntax = "proto3"; message Made { string id = 1; int32 n = 2; } message Gone { string id = 1; }')
    common = "-b", running.bootstrap_servers, "-r", running.registry_url
    for topic in "events", "events-copy":
        running.create_topic(topic)
    for message in "Made", "Gone":
        klamm(
            "produce", "events", *common, "--value-schema", str(schema), "--value-message", message, stdin='{"id":"a"}'
        )
    lines = klamm("consume", "events", *common, "-e", "--from-beginning", "--json").out
    assert klamm("produce", "events-copy", *common, "--json", "--value-schema", str(schema), stdin=lines).status == 0
    message_indexes = [record.value[5:-3] for record in running.records("events-copy")]
    assert message_indexes == [b"\0", b"\2\2"]


def test_plain_json_loses_the_header_that_names_its_former_schema(running):
    running.create_topic("plain")
    line = {"value": {"a": 1}, "value_schema": {"id": 1}, "headers": [{"name": "__value_schema_id", "value": "x"}]}
    common = "-b", running.bootstrap_servers, "-r", running.registry_url
    klamm("produce", "plain", *common, "--json", "--value-schema", "none", stdin=json.dumps(line))
    assert [(record.value, list(record.headers)) for record in running.records("plain")] == [(b'{"a":1}', [])]


@pytest.mark.parametrize("indent", [None, 2])
def test_a_dump_of_rpk(cluster, indent):
    place = {"timestamp": int(time.time() * 1000), "partition": 0}
    rows = [
        {"topic": "old", "value": "tea", "headers": [{"key": "trace", "value": "1"}], **place, "offset": 0},
        {"topic": "old", "key": "gone", **place, "offset": 1},
    ]
    dump = "".join(f"{json.dumps(row, indent=indent)}\n" for row in rows)
    assert "read as with --json" in klamm("produce", f"rpk-{indent}", stdin=dump).err
    found = [(each.key, each.value, list(each.headers)) for each in cluster.records(f"rpk-{indent}")]
    assert found == [(None, b"tea", [("trace", b"1")]), (b"gone", None, [])]


@pytest.mark.parametrize(("kept_bytes", "encoded_count"), [(1 << 20, 3), (1, 5)])
def test_a_file_is_encoded_again_only_beyond_a_limit(cluster, monkeypatch, tmp_path, kept_bytes, encoded_count):
    topic, lines = f"once-{kept_bytes}", '"a"\n"b"\n"c"\n'
    (tmp_path / "lines").write_text(lines)

    def load():
        with open("lines") as file, monkeypatch.context() as patch:
            patch.setattr(sys, "stdin", file)
            assert main(["produce", topic, "--value-schema", "text.AVSC"]) == 0

    load()  # it registers the schema, so the judged records have no id yet
    encoded, encode = [], schema_input.encode
    monkeypatch.setattr(schema_input, "encode", lambda *arguments: encoded.append(1) or encode(*arguments))
    monkeypatch.setattr(input_check, "_ENCODED_BYTES_MAX", kept_bytes)
    load()
    assert len(encoded) == encoded_count
    assert [record.value for record in cluster.records(topic, decode=True)] == [*"abcabc"]
