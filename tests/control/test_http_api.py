"""The controls over HTTP, and `klamm control`."""

import json
import ssl
import subprocess
import sys
from base64 import b64encode
from types import SimpleNamespace
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest

from klamm.cli.main import main
from klamm.control.declarations import CONTROLS
from klamm.testing import Cluster, ClusterError
from tests.control.members import cluster_id_of, produce


def post(url, path, body=b"", headers=None, method="POST", context=None):
    try:
        response = urlopen(Request(url + path, body, headers or {}, method=method), context=context)
    except HTTPError as error:
        response = error
    with response:
        return response.status, json.load(response)


@pytest.fixture(scope="module")
def cluster():
    with Cluster(control=True, topics=["t"]) as running:
        produce(running, "t", b"\xff")
        yield running


def test_it_is_off_by_default():
    with Cluster() as plain, pytest.raises(ClusterError, match=r"use Cluster\(control=True\)"):
        _ = plain.control_url


def test_records_keep_their_digits_over_http_and_in_a_shell(capsys):
    seed = {"schemas": [{"subject": "typed-value", "schema": {"type": "array", "items": "double"}}]}
    with Cluster(control=True, registry=True, seed=seed) as cluster:

        def run(*words):
            assert main(["control", "--url", cluster.control_url, *words]) == 0
            return capsys.readouterr().out

        body = b'{"topic": "a", "values": [{"price": 1.10}, {"base64": "/w=="}, null], "headers": {"h": "1"}}'
        assert post(cluster.control_url, "/control/produce", body)[0] == 200
        run("produce", "a", "key=7", 'value={"b": 2.50}', "headers=h=1", "timestamp=2026-01-01")
        assert [(each.key, each.value, each.headers) for each in cluster.records("a")] == [
            (key, value, (("h", b"1"),))
            for key, value in [(None, b'{"price":1.10}'), (None, b"\xff"), (None, None), (b"7", b'{"b": 2.50}')]
        ]
        assert '"key": "7", "value": {"b": 2.50}' in run("records", "a", "decode=json", 'where={"key": "7"}')
        run("produce", "typed", "value=[0.5]", "value_schema=latest")
        assert cluster.records("typed", decode=True)[0].value == [0.5]
        assert json.loads(run("seek", "g", "topic=a", "to=1"))["lag"] == 3
        assert json.loads(run("requests", "Produce")) == {"dropped": 0, "requests": []}


def test_results_and_what_a_wait_saw(cluster):
    url = cluster.control_url
    assert url.startswith("http://127.0.0.1:")
    status, (record,) = post(url, "/control/records", b'{"topic": "t"}')
    assert (status, record["value"], record["offset"]) == (200, {"base64": "/w=="}, 0)
    assert post(url, "/control/wait?topic=t") == (200, {"topic": "t", "records": 1})
    assert post(url, "/control/wait", b'{"topic": "t", "records": 2, "timeout": 0}') == (
        408,
        {
            "error": "wait timed out after 0 s: topic t has 1 of 2 committed records",
            "saw": {"topic": "t", "records": 1},
        },
    )
    status, listed = post(url, "/control", None, method="GET")
    assert (list(listed), listed["expel"]["arguments"]) == (list(CONTROLS), ["group", "client_id", "timeout"])


@pytest.mark.parametrize(
    ("path", "options", "status", "message"),
    [
        ("/control/nothing", {}, 404, "there is no control 'nothing'"),
        ("/reset", {}, 404, "controls are at /control/NAME"),
        ("/control/reset", {"method": "GET"}, 405, "controls take POST"),
        ("/control/reset", {"body": b"{"}, 400, "the body is not JSON"),
        ("/control/reset", {"body": b"\xff\x01\x02"}, 400, "the body is not JSON"),
        ("/control/reset", {"body": b"[]"}, 400, "must be a JSON object"),
        ("/control/reset", {"body": b'{"order": 1}'}, 400, "reset has no argument 'order'"),
        ("/control/reset", {"headers": {"Origin": "https://example.org"}}, 403, "another web site"),
        ("/control/reset", {"headers": {"Sec-Fetch-Site": "cross-site"}}, 403, "another web site"),
    ],
)
def test_refusals_change_nothing(cluster, path, options, status, message):
    refusal = post(cluster.control_url, path, **options)
    assert refusal[0] == status
    assert message in refusal[1]["error"]
    assert len(cluster.records("t")) == 1


def test_the_command(cluster, capsys):
    def run(*words, url=cluster.control_url):
        return main(["control", "--url", url, *words]), *capsys.readouterr()

    assert run("wait", "topic=t", "--records", "1") == (0, '{"topic": "t", "records": 1}\n', "")
    assert run("create_topic", "123", "partitions=2", "config=retention.ms=5")[0] == 0
    assert run("records", "123") == (0, "[]\n", "")
    status, saw, message = run("wait", "topic=123", "timeout=0")
    assert (status, json.loads(saw)["records"]) == (1, 0)
    assert message == "klamm: wait timed out after 0 s: topic 123 has 0 of 1 committed records\n"
    assert run("records", "t", "partition=x")[::2] == (2, "klamm: partition must be a whole number from 0, not 'x'\n")
    assert run("reset", "now")[::2] == (2, "klamm: 'now' must have the form NAME=VALUE\n")
    status, _, message = run("reset", url=cluster.bootstrap_servers)
    assert (status, message.endswith("start klamm with --control\n")) == (2, True)


def test_a_secured_cluster_needs_an_administrator_also_while_it_is_stopped(tmp_path, monkeypatch):
    with Cluster(control=True, secure="tls,scram,acl") as secured:
        context = ssl.create_default_context(cafile=secured.client_config["ssl.ca.location"])

        def status_for(pair, path="/control/events"):
            headers = {"Authorization": f"Basic {b64encode(pair).decode()}"} if pair else {}
            return post(secured.control_url, path, headers=headers, context=context)[0]

        admin = b"admin:admin-secret"
        assert [status_for(pair) for pair in (b"", b"admin:x", b"alice:alice-secret", admin)] == [401, 401, 403, 200]
        (tmp_path / "client").write_text(secured.client_properties)
        options = ["--url", secured.control_url, "--command-config", str(tmp_path / "client")]
        assert main(["control", *options, "node", "kill", "id=1"]) == 0
        start = "/control/node?id=1&do=start"
        with monkeypatch.context() as patch:  # an ACL may allow the user on one host only
            patch.setattr("klamm.http.connection.seen_from", lambda *_: "192.0.2.1")
            assert status_for(admin, start) == 409
        assert [status_for(pair, start) for pair in (b"", b"alice:alice-secret", admin)] == [409, 409, 200]


@pytest.mark.parametrize("options", [["--memory", "--registry", "0"], ["--brokers", "3"]], ids=["one", "three"])
def test_the_nodes_of_klamm_start_come_back_on_their_ports(tmp_path, options):
    command = [sys.executable, "-m", "klamm", "start", "--port", "0", "--control", "0", "--topic", "t:2", *options]
    command += ["--ready-file", "-", "--stop-on-stdin-close"]
    with subprocess.Popen(command, cwd=tmp_path, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        ready = json.loads(process.stdout.readline())
        url, started = (
            ready["control"],
            SimpleNamespace(client_config={"bootstrap.servers": ready["bootstrap_servers"]}),
        )
        produce(started, "t", b"a", partition=1)
        for do in (
            ("stop", "start", "restart") if "--brokers" in options else ("kill", "start", "restart", "stop", "start")
        ):
            assert post(url, f"/control/node?id=1&do={do}") == (200, {"id": 1, "is_running": "start" in do})
        produce(started, "t", b"b", partition=1)
        assert [record["value"] for record in post(url, "/control/records?topic=t")[1]] == ["a", "b"]
        assert post(url, "/control/reset")[0] == 200
        assert post(url, "/control/records?topic=t&partition=1") == (200, [])
        if "registry" in ready:
            assert post(ready["registry"], "/subjects", None, method="GET") == (200, [])
        post(url, "/control/node?id=1&do=stop")
        process.stdin.close()
        assert process.wait(60) == 0


def test_the_command_says_what_it_has_deleted(capsys):
    with Cluster(control=True) as own:

        def run(*words):
            own.create_topic("t")
            assert main(["control", "--url", own.control_url, *words]) == 0
            return capsys.readouterr()

        own.snapshot()
        said = f"of cluster {cluster_id_of(own)} has deleted 1 topic (t) and"
        printed = run("restore", "1")
        assert json.loads(printed.out).items() >= {"rejoined_members": 0, "deleted": {"topics": ["t"]}}.items()
        assert printed.err == f"klamm: restore {said} all changes since snapshot 1\n"
        assert run("reset").err == f"klamm: reset {said} 0 groups\n"


def test_the_default_port_is_not_used_for_another_cluster(cluster, capsys, monkeypatch):
    def run(*words):
        return main(["control", *words]), capsys.readouterr().err

    monkeypatch.setattr("klamm.cli.control._DEFAULT_URL", cluster.control_url)
    monkeypatch.setenv("KLAMM_CONTROL", "")
    assert run("reset") == (
        2,
        "klamm: $KLAMM_CONTROL is empty; reset deletes data, so name its control port with --url\n",
    )
    assert run("events")[0] == 0
    monkeypatch.delenv("KLAMM_CONTROL")
    with Cluster() as other:
        monkeypatch.setenv("KLAMM_BOOTSTRAP_SERVER", other.bootstrap_servers)
        refusal = f"is for the cluster {cluster_id_of(other)}, but this is the cluster {cluster_id_of(cluster)}\n"
        assert [run("reset"), run("events")] == [(1, f"klamm: reset {refusal}"), (1, f"klamm: events {refusal}")]
    status, message = run("reset")
    assert status == 2 and "cannot get the cluster id from $KLAMM_BOOTSTRAP_SERVER" in message
    assert len(cluster.records("t")) == 1
    monkeypatch.setenv("KLAMM_BOOTSTRAP_SERVER", cluster.bootstrap_servers)
    assert run("events")[0] == 0
