"""Kafka's tools without a JVM, called as scripts call them. compat/clients/java compares them with Kafka's own."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from compat.harness.ports import free_port
from compat.harness.waiting import wait_until
from klamm.cli.kafka_tools import run_tool, tool_name
from klamm.testing import Cluster

ROOT = Path(__file__).parents[2]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster() as running:
        yield running


@pytest.fixture
def tool(cluster: Cluster, capsys: pytest.CaptureFixture[str]):
    """Return a function that runs a tool on the cluster, and returns (status, stdout, stderr)."""

    def run(name: str, *arguments: str) -> tuple[int, str, str]:
        try:
            status = run_tool(name, ["--bootstrap-server", cluster.bootstrap_servers, *arguments])
        except SystemExit as ended:
            status = int(ended.code or 0)
        written = capsys.readouterr()
        return status, written.out, written.err

    return run


def test_topics_as_an_init_container_creates_them(tool) -> None:
    create = ["--create", "--if-not-exists", "--topic", "orders", "--partitions", "2", "--replication-factor", "1"]
    assert tool("kafka-topics", *create, "--config", "retention.ms=5") == (0, "Created topic orders.\n", "")
    assert tool("kafka-topics", *create) == (0, "", "")
    assert tool("kafka-topics", "--list") == (0, "orders\n", "")
    status, out, _ = tool("kafka-topics", "--describe", "--topic", "ord.*")
    assert (status, out.splitlines()[0].split("\t")[-1]) == (0, "Configs: min.insync.replicas=1,retention.ms=5")
    assert out.splitlines()[2] == "\tTopic: orders\tPartition: 1\tLeader: 1\tReplicas: 1\tIsr: 1\tElr: \tLastKnownElr: "
    assert tool("kafka-topics", "--alter", "--topic", "orders", "--partitions", "3")[0] == 0
    assert tool("kafka-topics", "--describe")[1].count("Leader: 1") == 3
    assert tool("kafka-topics", "--delete", "--topic", "orders") == (0, "", "")
    assert tool("kafka-topics", "--delete", "--topic", "orders", "--if-exists") == (0, "", "")


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--delete", "--topic", "no"], "Error while executing topic command : Topic 'no' does not exist as expected"),
        (["--create", "--topic", "a", "--partitions", "x"], "Cannot parse argument 'x' of option partitions"),
        (["--create", "--topic", "a", "--replication-factor", "3"], "replication factor of 3 cannot be reached"),
        (["--create"], 'Missing required argument "[topic]"'),
        (["--list", "--create"], "Command must include exactly one action"),
        (["--list", "--partitions", "1"], 'Option "[partitions]" can\'t be used with option "[list]"'),
        (["--list", "--zookeeper", "z:2181"], "zookeeper is not a recognized option"),
        (["--list", "--topic", "a", "--topic", "b"], "Found multiple arguments for option topic"),
        (["--list", "--topic", "("], "( is an invalid regex."),
        (["--list", "--topic"], "Option topic requires an argument"),
    ],
)
def test_refused_topic_commands(tool, arguments: list[str], message: str) -> None:
    status, out, err = tool("kafka-topics", *arguments)
    assert status == 1
    assert message in (out + err).splitlines()[0]


def test_configs(tool) -> None:
    assert tool("kafka-topics", "--create", "--topic", "configured")[0] == 0
    entity = ["--entity-type", "topics", "--entity-name", "configured"]
    changes = "retention.ms=7,cleanup.policy=[compact,delete]"
    done = "Completed updating config for topic configured.\n"
    assert tool("kafka-configs", "--alter", *entity, "--add-config", changes) == (0, done, "")
    deleted = "--delete-config", "retention.ms", "--delete-config", "flush.ms"
    assert tool("kafka-configs", "--alter", "--topic", "configured", *deleted) == (0, done, "")
    status, out, _ = tool("kafka-configs", "--describe", *entity)
    title, row = out.splitlines()
    assert (status, title) == (0, "Dynamic configs for topic configured are:")
    assert row.startswith("  cleanup.policy=compact,delete sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:")
    status, out, _ = tool("kafka-configs", "--alter", "--broker-defaults", "--add-config", "message.max.bytes=2000000")
    assert (status, out) == (0, "Completed updating default config for brokers in the cluster.\n")
    assert "message.max.bytes=2000000" in tool("kafka-configs", "--describe", "--entity-type", "brokers")[1]
    for refused, message in (
        (["--alter", *entity, "--add-config", "no.such=1"], "no.such"),
        (["--alter", *entity], "At least one of --add-config"),
        (["--describe", "--entity-type", "broker-loggers"], "--entity-type broker-loggers is not supported"),
        (["--describe", "--broker", "x"], "must be a valid integer broker id"),
    ):
        status, _, err = tool("kafka-configs", *refused)
        assert (status, message in err) == (1, True), err


def test_settings_of_the_client(tool, tmp_path: Path) -> None:
    file = tmp_path / "client.properties"
    file.write_text("security.protocol=SASL_SSH\n")
    status, _, err = tool("kafka-topics", "--list", "--command-config", str(file))
    assert (status, "security.protocol: 'SASL_SSH' is not valid" in err) == (1, True)
    file.write_text("default.api.timeout.ms=200\nsecurity.protocol=PLAINTEXT\n")
    assert tool("kafka-topics", "--list", "--command-config", str(file))[0] == 0
    command = [sys.executable, "-m", "klamm.cli.kafka_tools", "kafka-topics.sh", "--bootstrap-server", "127.0.0.1:1"]
    failed = subprocess.run(
        [*command, "--list", "--command-config", str(file)], capture_output=True, text=True, timeout=60, check=False
    )
    assert (failed.returncode, failed.stdout.partition(" : ")[2][:37]) == (1, "Timed out waiting for a node assignme")


def test_versions_of_the_brokers(tool, cluster: Cluster) -> None:
    status, out, _ = tool("kafka-broker-api-versions")
    first, *rows, last = out.splitlines()
    assert (status, first) == (0, f"{cluster.bootstrap_servers} (id: 1 rack: null isFenced: false) -> (")
    assert (rows[3], last) == ("\tMetadata(3): 0 to 13 [usable: 13],", ")")


def test_storage_is_formatted_for_a_later_start(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    assert run_tool("kafka-storage", ["random-uuid"]) == 0
    cluster_id = capsys.readouterr().out.strip()
    settings = tmp_path / "kafka.properties"
    settings.write_text("# the settings are in the environment\n")
    monkeypatch.setenv("KAFKA_LOG_DIRS", str(tmp_path / "data"))
    line = ["format", "--ignore-formatted", "-t", cluster_id, "-c", str(settings)]
    assert run_tool("kafka-storage", line) == 0
    assert capsys.readouterr().out.startswith(
        f"Formatting metadata directory {tmp_path}/data with metadata.version 4.4"
    )
    assert run_tool("kafka-storage", line) == 0
    assert capsys.readouterr().out == "All of the log directories are already formatted.\n"
    with Cluster(data_dir=str(tmp_path / "data")) as cluster:
        assert cluster.bootstrap_servers
    assert f"cluster.id={cluster_id}\n" in (tmp_path / "data/meta.properties").read_text()
    assert run_tool("kafka-storage", ["info", "-c", str(settings)]) == 0
    assert f"cluster.id={cluster_id}," in capsys.readouterr().out
    for refused in (["format", "-t", cluster_id, "-c", str(settings)], [*line, "--add-scram", "x"]):
        assert run_tool("kafka-storage", refused) == 1
        assert len(capsys.readouterr().err.splitlines()) == 1


def test_cub(cluster: Cluster, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    assert run_tool("cub", ["kafka-ready", "-b", cluster.bootstrap_servers, "1", "20"]) == 0
    assert run_tool("cub", ["kafka-ready", "-b", cluster.bootstrap_servers, "2", "0"]) == 1
    assert "knows of 1 of 2 brokers" in capsys.readouterr().err
    assert run_tool("cub", ["zk-ready", cluster.bootstrap_servers + "/chroot", "5"]) == 0
    monkeypatch.setenv("GIVEN", "x")
    assert (run_tool("cub", ["ensure", "GIVEN"]), run_tool("cub", ["ensure", "MISSING"])) == (0, 1)


WITH_A_THREAD_THAT_TAKES_SIGTERM = """
import runpy, signal, threading
threading.Thread(target=threading.Event().wait, daemon=True).start()
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
runpy.run_module("klamm.cli.kafka_tools", run_name="__main__")
"""


@pytest.mark.posix("a test cannot send Ctrl-C to one child")
@pytest.mark.parametrize(
    "program", [["-m", "klamm.cli.kafka_tools"], ["-c", WITH_A_THREAD_THAT_TAKES_SIGTERM]], ids=["plain", "thread"]
)
def test_zookeeper_opens_its_port_and_stops(tmp_path: Path, program: list[str]) -> None:
    port = free_port()
    (tmp_path / "zookeeper.properties").write_text(f"tickTime=2000\nclientPort={port}\ndataDir=/nowhere\n")
    process = subprocess.Popen(
        [sys.executable, *program, "zookeeper-server-start", tmp_path / "zookeeper.properties"],
        cwd=ROOT,
        stdout=subprocess.DEVNULL,
    )
    try:
        wait_until(lambda: socket.socket().connect_ex(("127.0.0.1", port)) == 0, "the port is open")
        with socket.create_connection(("127.0.0.1", port)) as connection:
            connection.sendall(b"ruok")
            assert connection.recv(10) == b"imok"
    finally:
        process.send_signal(signal.SIGTERM)
        try:
            assert process.wait(20) == 0
        finally:
            process.kill()


@pytest.mark.posix("symbolic links need a privilege")
def test_a_link_runs_the_tool_that_it_is_named_after(tmp_path: Path) -> None:
    script = tmp_path / "klamm"
    script.write_text("import sys\nfrom klamm.cli.main import main\nsys.exit(main())\n")
    (tmp_path / "kafka-topics.sh").symlink_to(script)
    command = [sys.executable, tmp_path / "kafka-topics.sh", "--version"]
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    assert subprocess.check_output(command, text=True, env=environment) == "4.4.0\n"
    assert [tool_name(path) for path in ("/usr/bin/cub", "/usr/bin/klamm", "kafka.sh")] == ["cub", None, None]
    (tmp_path / "kafka-features.sh").symlink_to(script)
    command = [sys.executable, tmp_path / "kafka-features.sh", "--bootstrap-server", "localhost:1", "upgrade"]
    ended = subprocess.run(command, text=True, env=environment, capture_output=True, check=False)
    assert ended.returncode == 1 and "kafka-features.sh is not among the tools" in ended.stderr


def test_a_bootstrap_server_without_a_host_is_on_this_machine(cluster: Cluster) -> None:
    assert (
        run_tool("kafka-topics", ["--bootstrap-server", cluster.bootstrap_servers.removeprefix("127.0.0.1"), "--list"])
        == 0
    )


def test_server_start_takes_only_what_it_supports(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for refused in (["-daemon", "server.properties"], [], ["server.properties", "--what"]):
        assert run_tool("kafka-server-start", refused) == 1
    assert run_tool("kafka-server-start", [str(tmp_path / "missing.properties")]) == 1
    assert "No such file" in capsys.readouterr().err.splitlines()[-1]


def test_server_start_prints_the_line_that_scripts_wait_for(tmp_path):
    port, file = free_port(), tmp_path / "server.properties"
    file.write_text(f"node.id=7\nlisteners=PLAINTEXT://127.0.0.1:{port}\nlog.dirs={tmp_path}/data\n")
    command = [sys.executable, "-m", "klamm", "kafka-server-start", file]
    with open(tmp_path / "out", "wb") as out, subprocess.Popen(command, stdout=out) as server:
        try:
            line = "[KafkaRaftServer nodeId=7] Kafka Server started (kafka.server.KafkaRaftServer)"
            wait_until(lambda: line in (tmp_path / "out").read_text(), "Kafka's line")
            socket.create_connection(("127.0.0.1", port)).close()
        finally:
            server.kill()


@pytest.mark.skipif(not os.path.exists("/dev/full"), reason="not applicable: there is no /dev/full")
def test_output_to_a_full_disk_is_an_error_without_a_traceback(cluster: Cluster) -> None:
    cluster.create_topic("listed")
    command = [sys.executable, "-m", "klamm", "kafka-topics", "-b", cluster.bootstrap_servers, "--list"]
    with open("/dev/full", "w") as full:
        ended = subprocess.run(command, stdout=full, stderr=subprocess.PIPE, text=True, check=False)
    assert ended.returncode != 0
    assert "No space left on device" in ended.stderr and "Traceback" not in ended.stderr
