"""A user's suite with `--klamm-engine kafka`. compat/features/engine has the tests with real Kafka."""

import os
import re
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from compat.harness.waiting import wait_until

pytestmark = pytest.mark.posix("its java is a script")

SUITE = """
import threading, pytest
from klamm.client.blocking import Client
from klamm.client.producing import NewRecord, Producer
from klamm.system import real_time
from klamm.testing import Cluster

@pytest.fixture(scope="module")
def own():
    with Cluster(topics=["orders:2"]) as cluster:
        yield cluster

def send(cluster):
    with Client([cluster.bootstrap_servers], real_time) as client:
        assert f"127.0.0.1:{client.metadata().brokers[0].port}" == cluster.bootstrap_servers
        client.run(Producer("orders", 0).produce([NewRecord(0, None, b"tea")], 1))

def test_controls(own):
    assert own.engine == "kafka"
    own.create_topic("other")
    with own.fault("error", api="Produce", topic="orders", error="NOT_LEADER_OR_FOLLOWER"):
        send(own)
    assert own.wait(topic="orders") == {"topic": "orders", "records": 1}
    own.reset()
    assert (own.topics(), own.records("orders")) == (["orders"], [])

def test_advance(own):
    own.advance("1d")

@pytest.mark.filterwarnings("ignore")
def test_on_a_thread(own):
    thread = threading.Thread(target=own.compact, args=["orders"])
    thread.start()
    thread.join()
    assert False

@pytest.fixture
def snapshot(own):
    return own.snapshot()

def test_in_a_fixture(snapshot): ...

@pytest.mark.klamm(registry=True)
def test_marker(klamm_cluster): ...

@pytest.mark.klamm(registry=True, engine="klamm")
def test_always_on_klamm(klamm_cluster):
    assert klamm_cluster.registry_url

def test_failure(own):
    assert False
"""
OUTSIDE = """
import sys
from klamm.testing import Cluster, ControlError
with Cluster() as cluster:
    assert not [name for name in sys.modules if name.startswith(("klamm.engine", "testcontainers"))]
try:
    Cluster(engine="kafka", rest=True).start()
except ControlError as error:
    print(error.status, error)
cluster = Cluster(engine="kafka", kafka_home=sys.argv[1]).start()
print(cluster.nodes[1].pid, cluster._host._process.pid, cluster.nodes[1]._node.plan.address_for_nodes, flush=True)
input()
"""


def run_pytest(folder: Path, *arguments: str) -> str:
    command = [sys.executable, "-m", "pytest", "--disable-plugin-autoload", "-p", "klamm.testing.plugin", *arguments]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=100, check=False)
    return done.stdout + done.stderr


def test_tests_pass_skip_and_fail(install, tmp_path):
    (tmp_path / "test_it.py").write_text(SUITE)
    (tmp_path / "pytest.ini").write_text(f"[pytest]\nklamm_kafka_home = {install().name}\n")
    output = run_pytest(tmp_path, "--klamm-engine", "kafka", "-rsf")
    assert "1 failed, 2 passed, 4 skipped" in output and "FAILED test_it.py::test_failure" in output, output
    skipped = re.findall(r"SKIPPED .* test_it.py:\d+: (\w+) is not offered with Kafka: ", output)
    assert skipped == ["advance", "compact", "snapshot", "registry"], output
    assert "Kafka node 1: the disk is slow (kafka.log) java.io.IOException: slow" in output


def test_an_invalid_option_ends_the_run(tmp_path):
    assert "ERROR: klamm: invalid release of Kafka 'x'" in run_pytest(tmp_path, "--klamm-engine=kafka-x")


def refuses(address: str) -> bool:
    host, _, port = address.partition(":")
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) != 0


@pytest.mark.parametrize(
    "with_its_child", [False, pytest.param(True, marks=pytest.mark.soak("a slower variant of a case that CI runs"))]
)
def test_nothing_stays_behind_a_killed_program(install, tmp_path, monkeypatch, with_its_child):
    (temporary := tmp_path / "tmp").mkdir()
    monkeypatch.setenv("TMPDIR", str(temporary))
    command = [sys.executable, "-c", OUTSIDE, install()]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as program:
        try:
            assert program.stdout.readline().startswith("501 rest is not offered with Kafka: ")
            _, child, address = program.stdout.readline().split()
            assert not refuses(address) and list(temporary.iterdir())
            if with_its_child:
                os.kill(int(child), signal.SIGKILL)
        finally:
            program.kill()
    wait_until(lambda: refuses(address))
    wait_until(lambda: with_its_child or not list(temporary.iterdir()))
