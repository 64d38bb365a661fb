"""The commands with a Schema Registry that is slow, limits the rate, fails, and returns its lists in pages."""

import http.client
import json
import socket
import ssl
import threading
from argparse import Namespace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace
from urllib.parse import urlsplit
from urllib.request import urlopen

import pytest

from compat.features.commands.in_process import klamm
from klamm.cli.commands import registry_client, registry_transport
from klamm.cli.commands.registry_client import RegistryClient
from klamm.http.message import Response
from klamm.kproto.errors import ProtocolError
from klamm.presets.certificates import certificates
from klamm.runtime.steps import run_to_completion
from klamm.schemas.fingerprints import Fingerprint, SchemaFinder, normal_fingerprint_of
from klamm.schemas.lookup import NoSchemaError, Schemas
from klamm.testing import Cluster

PAGE = 12
DROP = 0
"""In place of a status, this closes the connection."""


class Clock:
    """The client's time, which passes only while it pauses or the relay delays a response."""

    now_s = 0.0

    def monotonic(self):
        return self.now_s

    def sleep(self, seconds):
        self.now_s += seconds


class Relay(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def respond(self):
        state = self.server.state
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        state.asked.append(self.path)
        state.clients.add(self.client_address)
        state.connection = self.connection
        state.clock.sleep(state.delay_s)
        if failures := state.failures.get(urlsplit(self.path).path):
            status, content = failures.pop(0), b'{"message": "not now"}'
        else:
            status, content = self.forward(body)
        if status == DROP:
            self.close_connection = True
            return
        self.send_response_only(status)
        self.send_header("Retry-After", state.retry_after)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_POST = do_DELETE = respond

    def forward(self, body):
        connection = http.client.HTTPConnection(urlsplit(self.server.state.target).netloc)
        connection.request(self.command, self.path, body, {"Content-Type": "application/json"})
        response = connection.getresponse()
        content = json.load(response)
        connection.close()
        return response.status, json.dumps(content[:PAGE] if isinstance(content, list) else content).encode()


@pytest.fixture
def running():
    with Cluster(registry=True) as cluster:
        yield cluster


@pytest.fixture
def relay(running, monkeypatch, tmp_path):
    clock = Clock()
    for module in (registry_client, registry_transport):
        monkeypatch.setattr(module, "time", clock)
    monkeypatch.setenv("KLAMM_BOOTSTRAP_SERVER", running.bootstrap_servers)
    monkeypatch.setenv("KLAMM_REGISTRY", running.registry_url)
    monkeypatch.chdir(tmp_path)
    with ThreadingHTTPServer(("127.0.0.1", 0), Relay) as server:
        server.state = SimpleNamespace(
            url=f"http://127.0.0.1:{server.server_port}", target=running.registry_url, server=server, clock=clock,
            asked=[], clients=set(), failures={}, delay_s=0, retry_after="0",
        )  # fmt: skip
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield server.state
        server.shutdown()
        thread.join()


def run(command, stdin=""):
    done = klamm(*command.split(), stdin=stdin)
    assert done.status == 0, done.err
    return done.out


def client_of(url, command_config=None):
    return RegistryClient(url, Namespace(command_config=command_config, timeout=30))


def register(relay, subject, field):
    schema = {"type": "record", "name": "R", "fields": [{"name": field, "type": "int"}]}
    return client_of(relay.target).ask(f"/subjects/{subject}/versions", {"schema": json.dumps(schema)})["id"]


@pytest.fixture
def payments(relay):
    """A record whose id has another schema in the default context."""
    assert register(relay, "orders-value", "item") == register(relay, ":.team:payments-value", "cents")
    run("produce payments --value-schema subject::.team:payments-value", '{"cents": 5}')


@pytest.mark.parametrize("path", ["/contexts", "/schemas/ids/1/subjects", "/schemas/ids/1"])
def test_failures_are_retried_and_never_taken_for_an_absence(relay, payments, path):
    relay.failures[path] = [429, DROP, 503, 408]
    assert run(f"consume payments -e -r {relay.url}") == '{"cents":5}\n'
    relay.failures[path] = [429] * 6
    done = klamm("consume", "payments", "-e", "-r", relay.url)
    assert (done.status, done.out, relay.failures[path]) == (1, "", [429])
    assert "status 429" in done.err


@pytest.mark.parametrize("path", ["/contexts", "/schemas"])
def test_a_failure_inside_the_broker_is_no_absence_either(path):
    schemas = Schemas(lambda request: Response(503 if request.path == path else 404, b"{}"))
    with pytest.raises(NoSchemaError) as caught:
        run_to_completion(SchemaFinder(schemas, "t").find(Fingerprint("0" * 16, 1, ""), "value"))
    assert caught.value.status == 503


def test_retry_after_counts_within_the_timeout(relay):
    client = client_of(relay.url)
    relay.failures["/subjects"] = [429] * 3
    relay.retry_after = "20"
    with pytest.raises(ProtocolError, match="status 429"):
        client.ask("/subjects")
    assert (relay.clock.now_s, relay.failures["/subjects"]) == (20, [429])


def test_a_deletion_is_repeated_only_if_it_was_turned_away(relay):
    relay.failures["/subjects/a"] = [429, 500, 500]
    with pytest.raises(ProtocolError, match="status 500"):
        client_of(relay.url).ask("/subjects/a", method="DELETE")
    assert relay.failures["/subjects/a"] == [500]
    relay.failures["/subjects/a"] = [DROP, 500]
    with pytest.raises(OSError, match="no Schema Registry responds"):
        client_of(f"{relay.url},{relay.url}").ask("/subjects/a", method="DELETE")


@pytest.mark.parametrize(("delay_s", "lookup_count"), [(0.3, 1), (0.001, 10)])
def test_only_a_nearby_registry_is_asked_again_for_a_known_id(relay, delay_s, lookup_count):
    schema_id = register(relay, "t-value", "a")
    relay.delay_s = delay_s
    client = client_of(relay.url)
    for _ in range(10):
        run_to_completion(client.schemas.with_id(schema_id, "t-value"))
        relay.clock.sleep(2)
    assert (relay.asked.count(f"/schemas/ids/{schema_id}"), len(relay.clients)) == (lookup_count, 1)


def test_a_connection_that_was_closed_while_idle_is_no_failure(relay):
    register(relay, "a", "item")
    client = client_of(relay.url)
    assert client.ask("/subjects") == ["a"]
    relay.connection.shutdown(socket.SHUT_RDWR)
    assert client.ask("/subjects/a", method="DELETE") == [1]


@pytest.mark.parametrize("failure", [DROP, 503])
def test_an_outage_does_not_make_a_registry_seem_distant(relay, failure):
    client = client_of(relay.url)
    before, relay.failures["/subjects"] = client.schemas, [failure] * 4
    assert client.ask("/subjects") == []
    relay.clock.sleep(1.5)
    assert client.schemas is not before


def test_a_new_context_of_a_distant_registry_is_found(relay):
    ids = [register(relay, f"{name}-value", name) for name in "ab"]
    relay.delay_s = 0.3
    client = client_of(relay.url)
    run_to_completion(client.schemas.with_id(ids[1], "b-value"))
    assert register(relay, ":.team:t-value", "cents") == ids[0]
    relay.clock.sleep(2)
    assert run_to_completion(client.schemas.with_id(ids[0], "t-value")).context == ":.team:"


def test_lists_have_all_their_pages(relay):
    names = [f"s{number:02}" for number in range(2 * PAGE + 1)]
    for name in names:
        register(relay, name, "a")
    assert client_of(relay.url).ask("/subjects") == names


@pytest.mark.parametrize("later", ["abcdefghij", "jihgfedcba", "0abcdefghij"])
def test_a_registry_without_pages_may_change_its_list(later):
    lists = [later, later, "abcdefghij"]
    schemas = Schemas(lambda request: Response(200, json.dumps([*lists.pop()]).encode()))
    assert sorted(run_to_completion(schemas.ask("/subjects"))) == sorted(later)


def test_klamms_registry_lists_at_most_1000_schemas(relay):
    client = client_of(relay.target)
    for number in range(1001):
        client.ask(f"/subjects/s{number}/versions", {"schema": '"int"'})
    with urlopen(f"{relay.target}/schemas?limit=2000") as response:
        assert len(json.load(response)) == 1000
    assert len(client.ask("/schemas")) == 1001


FILE = """syntax = "proto3"; package shop; import "google/protobuf/timestamp.proto";
message Payment { State state = 2; int32 account = 1; map<string, Fee> fees = 3; google.protobuf.Timestamp at = 4; }
message Fee { int32 cents = 1; }
enum State { NEW = 0; PAID = 1; }"""


def test_a_dump_finds_the_file_of_a_serializers_protobuf_schema(relay, tmp_path):
    (tmp_path / "file.proto").write_text(FILE)
    register(relay, "other-value", "a")
    run("schemas register payments-value file.proto")
    descriptor = client_of(relay.target).ask("/schemas/ids/2?format=serialized")["schema"]
    with Cluster(registry=True) as source:
        body = {"schemaType": "PROTOBUF", "schema": descriptor}
        client_of(source.registry_url).ask("/subjects/payments-value/versions", body)
        options = f"-b {source.bootstrap_servers} -r {source.registry_url}"
        run(f"produce payments {options}", '{"account": 7}')
        dump = run(f"consume payments -e --json {options}")
        field = json.loads(dump)["value_fingerprint"]
        run(f"produce copy --json {options}", dump.replace(field, field[:16] + field[32:]))  # as 0.6 wrote it
        raw = json.loads(run(f"consume payments -e --json -b {source.bootstrap_servers}"))
    (tmp_path / "dump").write_text(json.dumps(raw))
    schemas = [{"subject": "payments-value", "schema": FILE, "type": "PROTOBUF"}]
    with Cluster(registry=True, seed={"schemas": schemas}, data_dir=tmp_path / "data"):
        pass
    with Cluster(registry=True, seed=tmp_path / "dump", data_dir=tmp_path / "data") as seeded:
        assert len(seeded.records("payments")) == 1
    run(f"produce payments --json -r {relay.url}", dump)
    assert json.loads(run("consume payments -e"))["account"] == 7
    assert normal_fingerprint_of(FILE, {}) == "339d605b54ce9cc8"  # dumps have it
    assert normal_fingerprint_of(FILE.replace("= 2", "= 5"), {}) != normal_fingerprint_of(FILE, {})


def test_the_systems_cas_count_beside_those_of_the_brokers(relay, tmp_path, monkeypatch):
    (tmp_path / "web").mkdir()
    web, private = certificates(tmp_path / "web", "localhost", "a"), certificates(tmp_path, "localhost", "a")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(web.server)
    relay.server.socket = context.wrap_socket(relay.server.socket, server_side=True)
    monkeypatch.setenv("SSL_CERT_FILE", str(web.authority))
    url = f"https://localhost:{relay.server.server_port}"
    (tmp_path / "client").write_text(f"security.protocol=ssl\nssl.ca.location={private.authority}\n")
    assert client_of(url, "client").ask("/subjects") == []
    (tmp_path / "client").write_text(f"schema.registry.ssl.ca.location={private.authority}\n")
    with pytest.raises(OSError, match="certificate verify failed"):
        client_of(url, "client")
