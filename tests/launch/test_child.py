"""Tests a node in a child process: no command is truncated, and no failure leaves the parent waiting."""

import asyncio
import os
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from compat.harness.waiting import eventually
from klamm.cli.rolling_restart import RollingRestart
from klamm.client.wire_client import WireClient
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.launch.child import NodeProcess
from klamm.launch.plan import plan_cluster
from klamm.launch.spec import ClusterSpec
from klamm.system import processes
from tests.launch.parts import broker_of, size_of
from tests.served_node import started_node


async def test_calls_of_any_size_succeed_and_failures_reach_the_caller(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[2]))
    log = []
    (plan,) = plan_cluster(ClusterSpec(memory=True, port=0), {}).nodes
    node = NodeProcess(plan, lambda name, line: log.append(line))
    await node.start()
    try:
        async with asyncio.timeout(60):
            assert await node.call(size_of, [bytes(20_000_000)]) == 20_000_000
            with pytest.raises(RuntimeError, match="cannot send its result"):
                await node.call(broker_of, [])
            node.process.send("call nonsense")
            with pytest.raises(KafkaError, match="node 1 is not running"):
                await node.call(size_of, [b""])
    finally:
        await node.kill()
    assert node.status == 1 and "cannot read a command from the parent process" in "\n".join(log)


async def test_a_node_with_another_version_than_its_parent_serves_clients_and_says_why(monkeypatch):
    def watch_members(context):
        """Pickled under the name that it has in release 74bb4128."""

    watch_members.__module__, watch_members.__qualname__ = "klamm.control.presence", "watch_members"
    monkeypatch.setitem(sys.modules, "klamm.control.presence", SimpleNamespace(watch_members=watch_members))
    log = []
    (plan,) = plan_cluster(ClusterSpec(memory=True, port=0), {}).nodes
    node = NodeProcess(plan._replace(awaits_rules=True, holds_clients=True), lambda name, line: log.append(line))
    await node.start()
    try:
        async with asyncio.timeout(60):
            for _ in range(2):
                with pytest.raises(KafkaError, match=r"another version of klamm .* restart of the whole cluster"):
                    await node.call(watch_members, [])
            with await asyncio.to_thread(WireClient, node.serving.address) as client:
                response = await asyncio.to_thread(client.ask_newest, MetadataRequest(topics=[]), MetadataResponse)
            assert [broker.node_id for broker in response.brokers] == [1]
    finally:
        await node.stop()
    assert "controls and fault rules need a restart" in "\n".join(log)


async def test_a_line_above_the_limit_is_dropped_whole(caplog):
    reader, writer = os.pipe()
    lines, closed = [], asyncio.Event()
    processes.watch_parent(lines.append, closed.set, reader, line_bytes_max=10)
    os.write(writer, b"first\n" + b" " * 10 + b"restart\nlast\n")
    os.close(writer)
    await closed.wait()
    os.close(reader)
    assert lines == [b"first", b"last"] and "ignoring a line of 17 bytes" in caplog.text


async def test_a_stop_that_fails_is_logged_and_reported(caplog, monkeypatch):
    with pytest.raises(ZeroDivisionError):
        async with started_node(ClusterSpec()) as node:

            async def stop(**_):
                await node.node.halt()
                raise ZeroDivisionError

            monkeypatch.setattr(node.node, "stop", stop)
    assert await node.ended == "node 1 did not stop cleanly: ZeroDivisionError()"
    assert "cannot stop node 1" in caplog.text


async def test_a_rolling_restart_that_fails_reports_it():
    async def check_health():
        raise ZeroDivisionError

    log = []
    restart = RollingRestart([], None, check_health, log.append, lambda: None)
    restart.start()
    await eventually(lambda: restart.state["number"] == 1)
    assert restart.state["error"] == "ZeroDivisionError()" and "rolling restart stopped" in log[0]
