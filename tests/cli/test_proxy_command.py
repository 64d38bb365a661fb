"""`klamm proxy` as a process: it prints, records and replays, and a signal releases held responses."""

from __future__ import annotations

import json
import os
import signal
import socket
import struct
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from compat.harness.ports import free_port
from compat.harness.waiting import wait_until, wait_until_ready
from klamm.cli.main import main
from klamm.client.sasl_login import SaslLogin
from klamm.kproto import apis, errors
from klamm.kproto.messages.list_groups import ListGroupsRequest, ListGroupsResponse
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.system.addresses import split_address
from klamm.testing import Cluster
from klamm.testing.wire import WireClient

START_TIMEOUT_S = 30.0
REQUEST = ListGroupsRequest(states_filter=[], types_filter=[])


class ProxyProcess:
    """A running `klamm proxy`."""

    def __init__(self, directory: Path, to: str, *arguments: str) -> None:
        ready = directory / "ready.json"
        command = [sys.executable, "-m", "klamm", "proxy", "--listen", "127.0.0.1:0", "--to", to, *arguments]
        self.process = subprocess.Popen(
            [*command, "--ready-file", str(ready)], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
        )
        self.address = wait_until_ready(self.process, ready)["bootstrap_servers"]

    def stop(self) -> tuple[str, str]:
        """Stop the proxy, and return its stdout and stderr."""
        self.process.send_signal(signal.SIGTERM)
        output = self.process.communicate(timeout=START_TIMEOUT_S)
        assert self.process.returncode == 0, output
        return output


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster() as running:
        yield running


def ask(address: str) -> ListGroupsResponse:
    with WireClient(address) as client:
        return client.ask(REQUEST, 5, ListGroupsResponse)


def run(*arguments: str, capsys: pytest.CaptureFixture[str]) -> tuple[int, str, str]:
    status = main(["proxy", *arguments])
    output = capsys.readouterr()
    return status, output.out, output.err


@pytest.mark.posix("a test cannot send Ctrl-C to one child")
@pytest.mark.parametrize("flags", [[], ["--offer-all-versions"]])
def test_a_trace_with_a_newer_greeting_can_be_replayed(
    cluster: Cluster, tmp_path: Path, flags: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    trace = tmp_path / "a.trace"
    proxy = ProxyProcess(tmp_path, cluster.bootstrap_servers, "--record", str(trace), *flags)
    with socket.create_connection(split_address(proxy.address), START_TIMEOUT_S) as client:
        client.sendall(struct.pack(">ihhihb", 11, apis.API_VERSIONS, 20, 1, -1, 0))
        assert client.makefile("rb").read(10)[8:] == struct.pack(">h", errors.UNSUPPORTED_VERSION)
    assert ask(proxy.address).error_code == 0
    out, _ = proxy.stop()
    assert ("the proxy asks for an older one" in out) == (not flags)
    assert run("show", str(trace), capsys=capsys)[0] == 0
    assert run("replay", str(trace), "--to", cluster.bootstrap_servers, capsys=capsys)[0] == 0


@pytest.mark.posix("a test cannot send Ctrl-C to one child")
def test_record_show_and_replay(cluster: Cluster, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    trace = tmp_path / "a.trace"
    proxy = ProxyProcess(tmp_path, cluster.bootstrap_servers, "--record", str(trace), "--json")
    assert ask(proxy.address).error_code == 0
    out, _ = proxy.stop()
    rows = [json.loads(line) for line in out.splitlines()]
    assert [row["event"] for row in rows] == ["listening", "open", "request", "answer", "close"]
    assert rows[3]["api"] == "ListGroups"
    assert rows[3]["errors"] == []

    status, out, _ = run("show", str(trace), capsys=capsys)
    assert (status, out.count("ListGroups v5 id 1")) == (0, 2)
    status, out, _ = run("show", str(trace), "--show", "full", "--json", capsys=capsys)
    assert "groups" in json.loads(out.splitlines()[2])["json"]

    status, out, _ = run("replay", str(trace), "--to", cluster.bootstrap_servers, capsys=capsys)
    assert (status, out.splitlines()[-1].split(";")[0]) == (0, "1 responses: 1 equal, 0 different")


@pytest.mark.posix("a test cannot send Ctrl-C to one child")
def test_a_replay_that_finds_a_difference(cluster: Cluster, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    trace = tmp_path / "a.trace"
    proxy = ProxyProcess(tmp_path, cluster.bootstrap_servers, "--record", str(trace), "--show", "none")
    ask(proxy.address)
    proxy.stop()
    (tmp_path / "ready.json").unlink()
    fault = "api=ListGroups,do=error,error=GROUP_AUTHORIZATION_FAILED,nth=2+"
    wrong = ProxyProcess(tmp_path, cluster.bootstrap_servers, "--show", "none", "--fault", fault)
    ask(wrong.address)
    status, out, _ = run("replay", str(trace), "--to", wrong.address, capsys=capsys)
    assert (status, out.splitlines()[0]) == (1, "#1 id 1 ListGroups v5 .errorCode: recorded 0, now 30")
    status, out, _ = run("replay", str(trace), "--to", wrong.address, "--json", capsys=capsys)
    found, figures = map(json.loads, out.splitlines())
    assert (found["path"], found["recorded"], found["now"]) == (".errorCode", 0, 30)
    assert (status, figures["equal"], figures["different"]) == (1, 0, 1)
    _, err = wrong.stop()
    assert "2 of 3 matching requests" in err


@pytest.mark.posix("a test cannot send Ctrl-C to one child")
def test_tls_and_sasl_in_a_replay(
    cluster: Cluster, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    trace, settings = str(tmp_path / "a.trace"), tmp_path / "client.properties"
    with Cluster(secure="tls,scram") as secured:
        client, to = secured.client_config, secured.bootstrap_servers
        monkeypatch.setenv("SSL_CERT_FILE", client["ssl.ca.location"])  # replaces the system's trust store
        proxy = ProxyProcess(tmp_path, to, "--tls", "--record", trace)
        with WireClient(proxy.address) as wire:
            wire.authenticate(SaslLogin(client["sasl.mechanism"], client["sasl.username"], client["sasl.password"]))
            assert wire.ask(REQUEST, 5, ListGroupsResponse).error_code == 0
        proxy.stop()
        monkeypatch.delenv("SSL_CERT_FILE")
        settings.write_text(secured.client_properties)
        for arguments in (["--to", to, "--command-config", str(settings)], ["--to", cluster.bootstrap_servers]):
            status, out, _ = run("replay", trace, *arguments, "--json", capsys=capsys)
            assert (status, json.loads(out)["equal"], json.loads(out)["left_out"]) == (0, 1, 3)
        status, _, err = run("replay", trace, "--to", to, "--tls-ca", client["ssl.ca.location"], capsys=capsys)
        assert (status, "asks for SASL" in err) == (2, True)
        status, _, err = run("replay", trace, "--to", to, "--tls", capsys=capsys)
        assert (status, "certificate verify failed" in err) == (1, True)
        status, _, err = run("replay", trace, "--to", to, capsys=capsys)
        assert (status, "use --tls" in err) == (1, True)
        settings.write_text(secured.client_properties.replace(client["sasl.password"], "wrong"))
        status, _, err = run("replay", trace, "--to", to, "--command-config", str(settings), capsys=capsys)
        assert (status, "cannot log in" in err) == (2, True)


@pytest.mark.posix("a test cannot send Ctrl-C to one child")
def test_a_recorded_password_and_a_client_certificate(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    trace = str(tmp_path / "a.trace")
    with Cluster(secure="mtls,plain") as secured:
        client, to = secured.client_config, secured.bootstrap_servers
        trusting = ["--tls-ca", client["ssl.ca.location"]]
        own = ["--tls-cert", client["ssl.certificate.location"], "--tls-key", client["ssl.key.location"]]
        proxy = ProxyProcess(tmp_path, to, *trusting, *own, "--record", trace, "--record-secrets")
        with WireClient(proxy.address) as wire:
            wire.authenticate(SaslLogin("PLAIN", client["sasl.username"], client["sasl.password"]))
            wire.ask(REQUEST, 5, ListGroupsResponse)
        proxy.stop()
        status, out, _ = run("replay", trace, "--to", to, *trusting, *own, capsys=capsys)
        assert (status, out.split(";")[0]) == (0, "3 responses: 3 equal, 0 different")
        assert run("replay", trace, "--to", to, *trusting, capsys=capsys)[0] == 1


@pytest.mark.posix("a test cannot send Ctrl-C to one child")
def test_too_few_node_ports_cause_a_warning(tmp_path: Path) -> None:
    port = free_port()
    with Cluster(brokers=3) as three:
        proxy = ProxyProcess(tmp_path, three.nodes[1].bootstrap_servers, "--node-ports", f"{port}-{port}")
        with WireClient(proxy.address) as client:
            brokers = client.ask(MetadataRequest(topics=[]), 12, MetadataResponse).brokers
        assert port in {broker.port for broker in brokers}
        assert proxy.stop()[1].count("the range of node ports is too small") == 1


@pytest.mark.posix("a test cannot send Ctrl-C to one child")
def test_a_signal_releases_what_is_held(cluster: Cluster, tmp_path: Path) -> None:
    rules = tmp_path / "rules.toml"
    rules.write_text('[[rule]]\napi = "ListGroups"\ndo = "hold"\n')
    proxy = ProxyProcess(tmp_path, cluster.bootstrap_servers, "--rules", str(rules), "--show", "none")
    with ThreadPoolExecutor(1) as pool:
        answer = pool.submit(ask, proxy.address)
        with pytest.raises(TimeoutError):
            answer.result(0.3)

        def is_released() -> bool:  # a signal has no effect until the response has reached the proxy
            proxy.process.send_signal(signal.SIGUSR1)
            return answer.done()

        wait_until(is_released)
        assert answer.result().error_code == 0
    proxy.stop()


@pytest.mark.posix("a test cannot send Ctrl-C to one child")
def test_a_reader_that_has_gone_does_not_stop_the_traffic(cluster: Cluster, tmp_path: Path) -> None:
    proxy = ProxyProcess(tmp_path, cluster.bootstrap_servers, "--record", "/dev/full")
    assert proxy.process.stdout is not None
    proxy.process.stdout.close()
    for _ in range(50):
        assert ask(proxy.address).error_code == 0
    proxy.process.send_signal(signal.SIGTERM)
    assert proxy.process.stderr is not None
    output = proxy.process.stderr.read()
    proxy.process.stderr.close()
    proxy.process.wait(START_TIMEOUT_S)
    assert "printing stopped" in output
    assert "recording to /dev/full stopped" in output


def test_the_proxy_serves_if_stdout_and_stderr_have_no_reader_from_the_start(cluster, tmp_path, monkeypatch):
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    reader, writer = os.pipe()
    os.close(reader)
    arguments = f"-m klamm proxy --listen :0 --to {cluster.bootstrap_servers} --ready-file ready".split()
    with subprocess.Popen([sys.executable, *arguments], cwd=tmp_path, stdout=writer, stderr=writer) as process:
        os.close(writer)
        try:
            assert ask(wait_until_ready(process, tmp_path / "ready")["bootstrap_servers"]).error_code == 0
            if sys.platform != "win32":  # on Windows, `terminate` kills the process
                process.terminate()
                assert process.wait(START_TIMEOUT_S) == 0
        finally:
            process.kill()


@pytest.mark.parametrize(
    ("arguments", "word"),
    [
        ([], "--listen and --to are required"),
        (["--listen", "x", "--to", "b:1"], "must have the form HOST:PORT"),
        (["--listen", ":0", "--to", "b:1", "--fault", "do=explode"], "do must be one of"),
        (["--listen", ":0", "--to", "b:1", "--node-ports", "x"], "--node-ports must be a range"),
        (["--listen", ":0", "--to", "b:1", "--node-ports", "65535-65536"], "--node-ports must be a range"),
        (["--listen", ":0", "--to", "b:1", "--tls-ca", ""], "--tls-ca must not be empty"),
        (["--listen", ":0", "--to", "b:1", "--tls-ca", "/absent"], "--tls-ca: '/absent'"),
        (["--listen", ":0", "--to", "b:1", "--tls-ca", "/dev/null"], "--tls-ca: '/dev/null'"),
        (["--listen", ":0", "--to", "b:1", "--tls-cert", __file__], "--tls-cert: "),
        (["replay", "t", "--timeout", "0"], "--timeout must be"),
        (["replay", "t", "--tls", "--command-config", "c"], "--tls cannot be combined"),
        (["show", "t", "--show", "none"], "requires --show summary"),
        (["replay"], "replay requires a trace"),
        (["replay", __file__], "line 1"),
        (["--listen", ":0", "--to", ":1", "--fault", "api=SchemaRegistry,do=hold"], "support api=SchemaRegistry"),
        (["--listen", ":0", "--to", ":1", "--fault", "method=GET,do=hold"], "method requires api=SchemaRegistry"),
        (["--listen", ":0", "--to", ":1", "--fault", "follower=2,do=hold"], "does not support follower"),
        (["--listen", ":0", "--to", ":1", "--fault", "do=run,control=clear"], "does not support do=run"),
        (["--listen", ":0", "--to", ":1", "--pace"], "--pace is an option of klamm proxy replay, not"),
        (["--listen", ":0", "--to", ":1", "--tls-key", "absent"], "--tls-key requires --tls-cert"),
        (["--listen", ":0", "--to", ":1", "--fault", "api=Fetch,group=g,do=drop"], "no Fetch request names a group"),
        (["show", "a.trace", "--to", ":1"], "--to is an option of"),
    ],
)
def test_refused(arguments: list[str], word: str, capsys: pytest.CaptureFixture[str]) -> None:
    status, _, err = run(*arguments, capsys=capsys)
    assert status == 2
    assert word in err


def test_a_file_that_is_not_there(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    status, _, err = run("show", str(tmp_path / "none"), capsys=capsys)
    assert (status, "No such file" in err) == (1, True)


def test_an_address_that_is_taken(cluster: Cluster, capsys: pytest.CaptureFixture[Any]) -> None:
    status, _, err = run("--listen", cluster.bootstrap_servers, "--to", "127.0.0.1:1", capsys=capsys)
    assert (status, "in use" in err) == (1, True)


@pytest.mark.posix("a test cannot send Ctrl-C to one child")
def test_a_trace_replaces_only_an_earlier_trace(
    cluster: Cluster, tmp_path: Path, capsys: pytest.CaptureFixture
) -> None:
    file = tmp_path / "notes"
    file.write_text("mine")
    assert main(["proxy", "--listen", ":0", "--to", cluster.bootstrap_servers, "--record", str(file)]) == 2
    assert "this file has other data" in capsys.readouterr().err
    assert file.read_text() == "mine"
    file.write_text('{"klamm_trace":1}\nan earlier event\n')
    ProxyProcess(tmp_path, cluster.bootstrap_servers, "--record", str(file)).stop()
    assert json.loads(file.read_text())["to"] == cluster.bootstrap_servers


@pytest.mark.posix("a test cannot send Ctrl-C to one child")
def test_a_replay_that_compares_nothing_fails(cluster, tmp_path, capsys):
    trace = tmp_path / "a.trace"
    ProxyProcess(tmp_path, cluster.bootstrap_servers, "--record", str(trace)).stop()
    status, _, err = run("replay", str(trace), "--to", cluster.bootstrap_servers, capsys=capsys)
    assert status == 1 and "nothing was compared" in err
