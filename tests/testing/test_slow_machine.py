"""A slow machine makes klamm slow, not broken: the user's timeout is the only limit."""

import asyncio
import contextlib
import json
import os
import signal
import subprocess
import sys
import time
import warnings
from functools import partial
from pathlib import Path
from unittest.mock import Mock

import pytest

from klamm.client import transactions
from klamm.control.call import ControlledCluster
from klamm.control.node_context import NodeContext
from klamm.findings import Kind
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.launch.node import NodeInProcess
from klamm.server.network.listener import Listener
from klamm.testing import Cluster, ClusterError, ControlError, KlammWarning
from klamm.testing.embedding import shared
from klamm.testing.embedding.starting import parse_options
from tests.finding_kinds import finds


@pytest.fixture
def slow_start(monkeypatch):
    """Make a startup take longer than the default limit."""
    admit = Listener.admit

    async def later(listener):
        await asyncio.sleep(0.2)
        await admit(listener)

    monkeypatch.setattr(Listener, "admit", later)
    monkeypatch.setattr("klamm.testing.cluster_thread.TIMEOUT_S", 0.01)


def test_start_timeout_replaces_the_default(slow_start):
    with pytest.raises(ClusterError, match=r"did not start within 0.01 s: .* raise start_timeout"):
        Cluster().start()
    with Cluster(start_timeout="1m") as cluster:
        cluster.nodes[1].restart()
        assert cluster.nodes[1].is_running
    with pytest.raises(ValueError, match="start_timeout"):
        Cluster(start_timeout="soon")


@pytest.fixture
def slow_stop(monkeypatch):
    """Make a clean stop take longer than the default limit."""
    stop = NodeInProcess.stop

    async def later(node):
        await asyncio.sleep(0.1)
        await stop(node)

    monkeypatch.setattr(NodeInProcess, "stop", later)
    monkeypatch.setattr("klamm.testing.cluster_thread.STOP_S", 0.01)


def test_a_slow_stop_is_a_kill_only_after_the_users_limit(slow_stop, tmp_path):
    with Cluster(process=False, data_dir=tmp_path) as cluster:
        with finds(Kind.UNCLEAN_STOP, "node 1", "0.01 s"):
            cluster.nodes[1].restart()
        with finds(Kind.UNCLEAN_STOP, "the cluster"):
            cluster.stop()
    with warnings.catch_warnings(action="error", category=KlammWarning), Cluster(start_timeout="1m") as cluster:
        cluster.nodes[1].restart()
        assert not [row for row in cluster.report()["timeline"] if "do=kill" in row["text"]]


def test_an_in_memory_cluster_does_not_wait_for_a_clean_stop(slow_stop):
    with warnings.catch_warnings(record=True, action="always", category=KlammWarning) as given:
        Cluster(process=False).start().stop()
    assert [each.message for each in given if each.category is KlammWarning] == []


def test_calls_with_a_long_timeout_share_the_compiled_schemas():
    context = NodeContext(Mock(), {"registry": Mock()})
    assert context.retrying_for(60_000).schemas is context.retrying_for(30_000).schemas


def test_embed_leaves_the_limit_to_its_program(slow_start):
    cluster = shared._Cluster()
    assert cluster.start(parse_options("{}"), {})["bootstrap_servers"]
    cluster.begin_stop()
    cluster.serve()


def test_a_start_without_end_does_not_outlive_the_program():
    program = """
import asyncio
from klamm.cli.main import main
from klamm.server.network.listener import Listener
from klamm.testing import cluster_thread
cluster_thread.TIMEOUT_S, Listener.admit = 0.01, lambda _: asyncio.Event().wait()
main()
"""
    done = subprocess.run([sys.executable, "-c", program, "embed"], input=b"{}\n", capture_output=True, timeout=120)
    assert json.loads(done.stdout)["error"] == "the cluster was stopped during its startup"


def test_a_step_retries_until_the_timeout_of_its_control(monkeypatch):
    """The coordinator of the first transaction takes longer to load than an operation retries by default."""
    original, attempts = transactions.new_producer, []

    def new_producer(*arguments):
        backoff = transactions.Backoff()
        while len(attempts) < 3:
            attempts.append(None)
            if not (yield backoff):
                raise KafkaError(errors.NOT_COORDINATOR)
        return (yield from original(*arguments))

    with Cluster(topics=["t"]) as cluster:
        monkeypatch.setattr("klamm.server.cluster_client._RETRIES_MS", 0)
        cluster.nodes[1].restart()
        monkeypatch.setattr(transactions, "new_producer", new_producer)
        produce = partial(cluster.produce, "t", "tea", transaction="committed")
        with pytest.raises(ControlError, match="NOT_COORDINATOR"):
            produce(timeout=ControlledCluster.retry_ms / 1000)
        assert len(produce(timeout=60)["records"]) == 1


_PROGRAM = """
import sys
from klamm.testing import Cluster
as_processes = sys.argv[1] == "True"
with Cluster(brokers=3, topics={"orders": 6}, process=as_processes) as cluster:
    cluster.produce("orders", "tea", timeout=120)
    snapshot = None if as_processes else cluster.snapshot(timeout=120)
    cluster.outage()
    cluster.end_outage()
    if snapshot:
        cluster.produce("orders", "coffee", timeout=120)
        cluster.restore(snapshot)
    assert [each.value for each in cluster.records("orders", timeout=120)] == [b"tea"]
"""


def _cpu_s(pid):
    """Return the CPU time of a process and of each of its children, by process id."""
    times = {}
    with contextlib.suppress(OSError):  # it has exited
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        times[pid] = (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
        for children in Path(f"/proc/{pid}/task").glob("*/children"):
            for child in children.read_text().split():
                times |= _cpu_s(int(child))
    return times


@pytest.mark.soak("measures time, so it needs a quiet machine")
@pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc")
@pytest.mark.timeout(900)
@pytest.mark.parametrize("as_processes", [False, True])
def test_three_brokers_with_a_tenth_of_a_core(as_processes):
    """The processes are stopped whenever they have used more than a tenth of the time."""

    def send(pids, number):
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    used, began_s = {}, time.monotonic()
    with subprocess.Popen([sys.executable, "-c", _PROGRAM, str(as_processes)]) as program:
        try:
            while program.poll() is None:
                used |= (running := _cpu_s(program.pid))
                is_over = sum(used.values()) > 0.1 * (time.monotonic() - began_s)
                send(running, signal.SIGSTOP if is_over else signal.SIGCONT)
                time.sleep(0.01)
        finally:
            if program.poll() is None:
                send(_cpu_s(program.pid), signal.SIGCONT)
                program.kill()
    assert program.returncode == 0
    assert len(used) >= (7 if as_processes else 1)  # the nodes were slowed too, before and after the outage
