"""`klamm testcontainers` as a process: its exit status, signals, cleanup and messages."""

import contextlib
import os
import signal
import socket
import stat
import subprocess
import sys
from pathlib import Path

import pytest
from docker.errors import APIError

from compat.harness.waiting import wait_until
from tests.testcontainers.conftest import command, port_of, running

pytestmark = pytest.mark.posix("the endpoint is a Unix socket")


def run(*words, **variables):
    return subprocess.run(command(*words), env=os.environ | variables, capture_output=True, text=True, check=False)


def is_open(port):
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


@pytest.mark.parametrize(("script", "status"), [("exit 0", 0), ("exit 7", 7), ("kill -KILL $$", 137)])
def test_the_status_is_the_commands_and_an_unused_endpoint_is_named(script, status):
    done = run("--", "sh", "-c", script)
    assert (done.returncode, "has not started a Kafka or Redpanda container" in done.stderr) == (status, True)


@pytest.mark.parametrize(
    ("words", "variables", "status", "message"),
    [
        ([], {}, 2, "name the command"),
        (["--", "no-such-program"], {}, 127, "cannot run no-such-program"),
        (["--image", "ours:1=kafka", "--", "true"], {}, 2, "without a tag"),
        (["--docker-host", "ssh://far", "--", "true"], {}, 2, "expected unix://"),
        (["--socket", "tcp://localhost:1"], {}, 2, "expected the path"),
    ],
)
def test_bad_input(words, variables, status, message):
    done = run(*words, **variables)
    assert (done.returncode, message in done.stderr, "Traceback" in done.stderr) == (status, True, False)


def test_a_setting_that_bypasses_the_endpoint_is_refused(tmp_path):
    (tmp_path / ".testcontainers.properties").write_text("tc.host=tcp://127.0.0.1:1\r\n")
    done = run("--", "true", HOME=str(tmp_path))
    assert (done.returncode, "tc.host" in done.stderr) == (2, True)


def test_tests_that_look_for_docker_find_a_stub(tmp_path):
    done = run("--", "/bin/sh", "-c", "docker info && ! docker run x", PATH=str(tmp_path))
    assert (done.returncode, "'docker run' needs" in done.stderr) == (0, True)


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT] if os.name == "posix" else [])
def test_a_signal_reaches_the_command(number):
    script = "import signal, sys; signal.signal(NUMBER, lambda *_: sys.exit(9)); print(flush=True); signal.pause()"
    words = command("--", sys.executable, "-c", script.replace("NUMBER", str(int(number))))
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}

    def default_action():  # a background job ignores SIGINT
        signal.signal(number, signal.SIG_DFL)

    with subprocess.Popen(words, start_new_session=True, preexec_fn=default_action, **pipes) as process:
        process.stdout.readline()
        process.send_signal(number)
        assert process.wait(60) == 9


@pytest.mark.parametrize("is_killed", [False, True])
def test_nothing_is_left_behind(is_killed):
    with running() as endpoint:
        folder = Path(endpoint.address.removeprefix("unix://")).parent
        port = port_of(endpoint.run(ports={9092: None}))
        assert (stat.S_IMODE(folder.stat().st_mode), is_open(port)) == (0o700, True)
        if is_killed:
            endpoint.process.kill()
            assert endpoint.process.stdout.read() == ""  # the command has ended too, although its input is open
            wait_until(lambda: not folder.exists(), "the endpoint has removed its folder")
            endpoint.process.communicate()
        else:
            assert "no client has sent a request" in endpoint.end()
        assert (folder.exists(), is_open(port)) == (False, False)


@pytest.mark.parametrize("status", [0, 1])
def test_only_a_failed_command_gets_the_reports_that_have_findings(status):
    with running("--image", "example.com/ours=kafka") as endpoint:
        endpoint.run(name="quiet")
        noisy = endpoint.run("example.com/ours:1", name="noisy")
        tool = "kafka-topics --bootstrap-server localhost:9092 --create --topic t --replication-factor 3"
        assert noisy.exec_run(tool).exit_code == 1
        noisy.remove(force=True)
        printed = endpoint.end(status)
    assert "no client has sent" not in printed
    expected = [True, True, False] if status else [False] * 3
    assert [each in printed for each in ("(noisy)", "INVALID_REPLICATION_FACTOR", "(quiet)")] == expected


def test_options_apply_to_every_broker():
    with running("--profile", "kafka", "--override", "num.partitions=5") as endpoint:
        container = endpoint.run(environment={"KAFKA_NUM_PARTITIONS": "2"})
        tool = "kafka-configs --bootstrap-server localhost:9092 --describe --all --entity-type brokers --entity-name 1"
        settings = container.exec_run(tool).output.split()
    assert {b"num.partitions=5", b"group.initial.rebalance.delay.ms=3000"} <= set(settings)


def test_a_failed_command_ends_with_the_refusals_of_its_containers():
    with running() as endpoint:
        with contextlib.suppress(APIError):
            endpoint.run(command="keytool").wait(timeout=60)
        *_, last = endpoint.end(1).splitlines()
    assert "a container of apache/kafka:4.1.0 has failed: klamm's containers cannot run `keytool`" in last


@pytest.mark.parametrize("starts_zookeeper", [False, True])
def test_a_zookeeper_that_never_starts_is_named_at_the_end(starts_zookeeper):
    with running() as endpoint:
        broker = endpoint.run(environment={"KAFKA_ZOOKEEPER_CONNECT": "zk:2181"})
        wait_until(lambda: b"Kafka Server started" in broker.logs(), "the broker", timeout_s=60)
        if starts_zookeeper:
            endpoint.run("confluentinc/cp-zookeeper")
        assert ("but the tests started none" in endpoint.end()) != starts_zookeeper
