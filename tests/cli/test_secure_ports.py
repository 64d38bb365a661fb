"""`klamm start --secure`: checks what each listening port does for a client without credentials."""

import json
import os
import ssl
import sys
import urllib.parse
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from compat.harness.waiting import wait_until
from klamm.client.wire_client import WireClient
from klamm.kproto.errors import ProtocolError
from klamm.kproto.messages.describe_cluster import DescribeClusterRequest, DescribeClusterResponse
from tests.cli.commands import started
from tests.cli.http_calls import as_admin, token_url
from tests.web import fetch

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="finds the ports in Linux's /proc")

LOGINS = ["plain", "scram", "oauth"]
WITH_USERS = ["mtls", *LOGINS, *(f"{tls},{login}" for tls in ("tls", "mtls") for login in LOGINS)]
PRESETS = ["tls", "acl", "tls,acl", *WITH_USERS, *(f"{kinds},acl" for kinds in WITH_USERS)]
QUICK = [("tls,scram", 1), ("mtls,oauth,acl", 2)]


def listening_ports(pids):
    sockets = {
        os.path.realpath(link).rpartition("[")[2][:-1] for pid in pids for link in Path(f"/proc/{pid}/fd").iterdir()
    }
    tables = [Path("/proc/net", name) for name in ("tcp", "tcp6")]
    rows = [line.split() for table in tables if table.exists() for line in table.read_text().splitlines()[1:]]
    return {int(row[1].rpartition(":")[2], 16) for row in rows if row[3] == "0A" and row[9] in sockets}


def serves_kafka(port, context):
    with suppress(OSError, ProtocolError), WireClient(f"127.0.0.1:{port}", tls=context) as client:
        return bool(client.ask(DescribeClusterRequest(), 1, DescribeClusterResponse))
    return False


def port_of(address):
    return urllib.parse.urlsplit(address if "//" in address else f"//{address}").port


@pytest.mark.parametrize(
    ("kinds", "brokers"),
    [
        *QUICK,
        *(
            pytest.param(kinds, brokers, marks=pytest.mark.soak("a slower variant of a case that CI runs"))
            for kinds in PRESETS
            for brokers in (1, 3)
        ),
    ],
)
def test_every_port(tmp_path, kinds, brokers):
    folder, more = tmp_path / "klamm-secure", ["--brokers", str(brokers)] * (brokers > 1)
    with started(tmp_path, "--secure", kinds, "--memory", "--http", "0", *more) as (process, ready):
        assert f"bootstrap.servers={ready['bootstrap_servers']}\n" in (folder / "client.properties").read_text()
        pids = {process.pid, *(node["pid"] for node in ready["nodes"])}
        for_clients = {port_of(address) for address in ready["bootstrap_servers"].split(",")}
        services = ready["rest"].split(",")
        issuer = {port_of(token_url(folder))} if "oauth" in kinds else set()
        for_nodes = listening_ports(pids) - for_clients - set(map(port_of, services)) - issuer
        assert len(for_nodes) == 2 * brokers

        stranger = ssl.create_default_context(cafile=folder / "ca.pem") if "tls" in kinds else None
        asks_users = kinds.removesuffix(",acl") in WITH_USERS
        assert not any(serves_kafka(port, None) for port in for_nodes)
        assert {serves_kafka(port, stranger) for port in for_clients} == {not asks_users}
        expected = 0 if "mtls" in kinds else 401 if asks_users else 200
        for path in ("/topics", "/subjects", "/metrics", "/api/topics"):
            assert {fetch(url + path, stranger)[0] for url in services} == {expected}, path
        if issuer:
            assert fetch(token_url(folder), None, body=b"grant_type=client_credentials")[0] == 401

        context, headers = as_admin(kinds, folder)
        avro = {**headers, "content-type": "application/vnd.kafka.avro.v2+json"}
        for number, url in enumerate(services):
            body = json.dumps({"value_schema": '"int"', "records": [{"value": number}]}).encode()
            status, response = fetch(f"{url}/topics/t", context, avro, body)
            assert status == 200, response
        for url in services:
            lines = fetch(f"{url}/topics/t/records", context, headers)[1].splitlines()
            assert [json.loads(line)["value"] for line in lines] == list(range(brokers))
            assert fetch(f"{url}/api/registry/subjects", context, headers) == (200, b'["t-value"]')

        def with_connections():
            connections = json.loads(fetch(f"{services[0]}/api/connections", context, headers)[1])["connections"]
            return {row["broker"] for row in connections}

        with ExitStack() as stack:
            for port in for_nodes:
                stack.enter_context(WireClient(f"127.0.0.1:{port}"))
            wait_until(lambda: brokers == 1 or len(with_connections()) == brokers, "the connections of all brokers")

        assert not any(b"secret" in Path(f"/proc/{pid}/cmdline").read_bytes() for pid in pids)
        readable = [path for path in tmp_path.rglob("*") if path.is_file() and path.stat().st_mode & 0o044]
        assert [path for path in readable if b"-secret" in (data := path.read_bytes()) or b"PRIVATE" in data] == []
        process.terminate()
        log = process.communicate()[1]
    assert [port for port in (*for_nodes, *for_clients, *map(port_of, services)) if f":{port}" not in log] == []
