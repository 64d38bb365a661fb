"""The supervisor with fake nodes: starts, deaths, signals, output, and the contents of the ready file."""

from __future__ import annotations

import asyncio
import errno
import io
import json
import os
import signal
from collections.abc import Callable, Mapping
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from compat.harness.waiting import eventually
from klamm.cli import rolling_restart, supervisor
from klamm.cli.rolling_restart import Health
from klamm.cli.supervisor import Supervisor
from klamm.launch import child, runner
from klamm.launch.plan import ClusterPlan, NodePlan
from klamm.launch.spec import ClusterSpec


@pytest.fixture(autouse=True)
def fake_nodes(monkeypatch):
    monkeypatch.setattr(child, "ARGUMENTS", ("-S", str(Path(__file__).with_name("fake_node.py"))))
    for owner, name in ((supervisor, "check_health"), (supervisor, "sys")):
        monkeypatch.setattr(owner, name, getattr(owner, name))  # `Cluster` replaces them


class Cluster:
    """A supervisor with its output and reported states. Without `check_health`, the cluster is in-memory."""

    def __init__(self, directory, habits, *, apart=False, restart=False, check_health=None, log_format="text"):
        nodes = []
        for number, habit in enumerate(habits, 1):
            roles = (("broker",) if number <= 2 else ("controller",)) if apart else ("broker", "controller")
            plan = NodePlan("test", "", [], {}, {"habit": habit}, node_id=number, roles=roles)
            nodes.append(plan._replace(cluster_dir=str(directory)))
        self.output = io.StringIO()
        supervisor.sys, supervisor.check_health = SimpleNamespace(stderr=self.output), check_health
        self.reported: list[Mapping[str, Any]] = []
        plan = ClusterPlan(ClusterSpec(len(habits), restart=restart, memory=check_health is None), nodes)
        self.supervisor = Supervisor(plan, lambda ready, _: self.reported.append(ready), log_format)
        self.running = asyncio.ensure_future(self.supervisor.run())

    async def until(self, condition: Callable[[], object]) -> None:
        def holds() -> object:
            assert not self.running.done(), self.lines
            return condition()

        await eventually(holds, lambda: self.lines)

    def pid(self, number: int) -> int:
        return self.supervisor.runner.nodes[number - 1].serving.pid

    @property
    def lines(self) -> list[str]:
        return self.output.getvalue().splitlines()


@pytest.mark.posix("sends signals")
async def test_nodes_start_and_stop_together(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, ("", "", ""))
    await cluster.until(lambda: cluster.reported)
    (ready,) = cluster.reported
    assert ready["bootstrap_servers"] == "h:1,h:2,h:3"
    assert [(row["id"], row["pid"], row["roles"]) for row in ready["nodes"]] == [
        (number, cluster.pid(number), ["broker", "controller"]) for number in (1, 2, 3)
    ]
    os.kill(os.getpid(), signal.SIGTERM)
    assert await cluster.running == 0
    assert sorted(cluster.lines) == sorted(f"node-{n} | {said}" for n in (1, 2, 3) for said in ("begins", "got stop"))


@pytest.mark.posix("sends signals")
async def test_a_dead_node_stays_dead(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, ("", ""))
    await cluster.until(lambda: cluster.reported)
    os.kill(cluster.pid(2), signal.SIGKILL)
    await cluster.until(lambda: len(cluster.reported) == 2)
    assert [row["pid"] for row in cluster.reported[1]["nodes"]] == [cluster.pid(1), None]
    assert "klamm: node-2 ended with SIGKILL" in cluster.lines
    os.kill(cluster.pid(1), signal.SIGKILL)
    assert await cluster.running == 1
    assert cluster.lines[-1] == "klamm: all nodes have ended"


@pytest.mark.posix("sends signals")
async def test_a_dead_node_is_started_again_if_that_is_asked(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(supervisor, "RESTART_DELAY_S", 0.01)
    cluster = Cluster(tmp_path, ("", ""), restart=True)
    await cluster.until(lambda: cluster.reported)
    for death in (1, 2):
        pid = cluster.pid(2)
        os.kill(pid, signal.SIGKILL)
        await cluster.until(lambda death=death: len(cluster.reported) == 1 + 2 * death)
        assert [row["pid"] for row in cluster.reported[-1]["nodes"]] == [cluster.pid(1), cluster.pid(2)]
        assert cluster.pid(2) != pid
        assert f"klamm: node-2 ended with SIGKILL; restarting in {0.01 * 2**death:g} s" in cluster.lines
    cluster.supervisor.stop()
    assert await cluster.running == 0


async def test_a_failed_shutdown_after_a_hand_over_is_an_error(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, ("leaves",))
    await cluster.until(lambda: cluster.reported)
    (tmp_path / "go").touch()
    assert await cluster.running == 1
    assert cluster.lines[-1] == "klamm: node-1 ended with status 1"


async def test_a_node_that_cannot_start_ends_all(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, ("", "die", ""), restart=True)
    assert await cluster.running == 1
    assert cluster.reported == []
    assert "klamm: node-2 ended with status 3 before it was ready" in cluster.lines


@pytest.mark.posix("sends signals")
async def test_a_node_that_dies_while_another_starts_ends_all(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, ("", "never"))
    await cluster.until(lambda: cluster.supervisor.runner.nodes[0].is_ready)
    os.kill(cluster.pid(1), signal.SIGKILL)
    assert await cluster.running == 1
    assert "klamm: node-1 ended with SIGKILL" in cluster.lines


@pytest.mark.posix("sends signals")
async def test_the_second_interrupt_kills(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, ("deaf", ""))
    await cluster.until(lambda: cluster.reported)
    os.kill(os.getpid(), signal.SIGINT)
    await cluster.until(lambda: {"node-1 | got stop", "node-2 | got stop"} <= set(cluster.lines))
    os.kill(os.getpid(), signal.SIGINT)
    assert await cluster.running == 1
    assert "klamm: node-1 ended with SIGKILL" in cluster.lines


async def test_stop_during_start(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, ("", "never"))
    await cluster.until(lambda: len(cluster.lines) == 2)
    cluster.supervisor.stop()
    assert await cluster.running == 0
    assert cluster.reported == []


async def test_a_stop_lets_registered_nodes_get_ready_and_leave_together(tmp_path, monkeypatch):
    monkeypatch.setattr(supervisor, "_FINISH_START_S", 60)
    cluster = Cluster(tmp_path, ("", "late"))
    await cluster.until(lambda: cluster.supervisor.nodes[1].has_registered)
    cluster.supervisor.stop()
    for _ in range(100):  # enough iterations for a cancelled startup to end
        await asyncio.sleep(0)
    (tmp_path / "go").touch()
    assert await cluster.running == 0
    assert "node-2 | got leave" in cluster.lines and cluster.reported == []


async def test_a_stop_does_not_wait_for_ever_for_a_registered_node(tmp_path, monkeypatch):
    monkeypatch.setattr(supervisor, "_FINISH_START_S", 0.01)
    cluster = Cluster(tmp_path, ("late", "never"))
    (tmp_path / "go").touch()
    await cluster.until(lambda: cluster.supervisor.nodes[0].has_registered)
    cluster.supervisor.stop()
    assert await cluster.running == 0


async def test_controllers_stop_after_the_brokers(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, ("", "", ""), apart=True)
    await cluster.until(lambda: cluster.reported)
    assert [row["roles"] for row in cluster.reported[0]["nodes"]] == [["broker"], ["broker"], ["controller"]]
    assert cluster.reported[0]["bootstrap_servers"] == "h:1,h:2"
    cluster.supervisor.stop()
    assert await cluster.running == 0
    assert cluster.lines[-1] == "node-3 | got stop"


async def test_all_brokers_leave_before_the_first_controller_stops(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, ("timed", "timed", "timed"))
    await cluster.until(lambda: cluster.reported)
    cluster.supervisor.stop()
    assert await cluster.running == 0
    left, stopped = (
        [float(line.rpartition(" ")[2]) for line in cluster.lines if f"| {said} " in line]
        for said in ("got leave", "got stop")
    )
    assert len(left) == len(stopped) == 3
    assert max(left) < min(stopped)


@pytest.mark.posix("sends signals")
async def test_a_stopped_node_hears_of_the_end(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, ("", ""))
    await cluster.until(lambda: cluster.reported)
    os.kill(cluster.pid(1), signal.SIGSTOP)
    cluster.supervisor.stop()
    assert await cluster.running == 0


class HealthChecks:
    """A fake health check. `problems` maps each problem to the number of checks that report it."""

    def __init__(self, controller_id: int = 1, **problems: int) -> None:
        self.controller_id = controller_id
        self.problems = problems
        self.count = 0

    async def __call__(self, *_) -> Health:
        self.count += 1
        for words, left in self.problems.items():
            if left:
                self.problems[words] = left - 1
                return Health(words, self.controller_id, {})
        return Health("", self.controller_id, {1: 0, 2: 0, 3: 0})


def pids(cluster: Cluster) -> list[int]:
    return [node.serving.pid for node in cluster.supervisor.runner.nodes]


def restarts(cluster: Cluster) -> list[tuple[int | None, list[int]]]:
    """Return the reported progress as (current node, remaining nodes) pairs."""
    found: list[tuple[int | None, list[int]]] = []
    for ready in cluster.reported[1:]:
        now = ready["restart"]["node"], ready["restart"]["left"]
        if not found or found[-1] != now:
            found.append(now)
    return found


@pytest.mark.parametrize("restart", [False, True])
@pytest.mark.posix("sends signals")
async def test_a_rolling_restart(tmp_path: Path, restart: bool) -> None:
    cluster = Cluster(tmp_path, ("", "", ""), check_health=HealthChecks(1), restart=restart)
    await cluster.until(lambda: cluster.reported)
    assert cluster.reported[0]["restart"] == {"number": 0, "node": None, "left": [], "error": None}
    before = pids(cluster)
    os.kill(os.getpid(), signal.SIGUSR1)
    await cluster.until(lambda: cluster.reported[-1]["restart"]["number"] == 1)
    assert restarts(cluster) == [(2, [3, 1]), (3, [1]), (1, []), (None, [])], "the active controller goes last"
    assert not set(before) & set(pids(cluster))
    assert [row["pid"] for row in cluster.reported[-1]["nodes"]] == pids(cluster)
    for ready in cluster.reported:
        assert sum(row["pid"] is None for row in ready["nodes"]) <= 1
    # A node's log and its ready report use different pipes, so the log line can arrive later.
    await cluster.until(lambda: all(cluster.lines.count(f"node-{n} | begins") == 2 for n in (1, 2, 3)))
    assert all(cluster.lines.count(f"node-{n} | got stop") == 1 for n in (1, 2, 3))
    cluster.supervisor.stop()
    assert await cluster.running == 0


async def test_controllers_are_restarted_after_the_brokers(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, ("", "", "", ""), apart=True, check_health=HealthChecks(3))
    await cluster.until(lambda: cluster.reported)
    cluster.supervisor.on_command(b"restart")
    await cluster.until(lambda: cluster.reported[-1]["restart"]["number"] == 1)
    assert [node for node, _ in restarts(cluster)] == [1, 2, 4, 3, None]
    cluster.supervisor.stop()
    assert await cluster.running == 0


@pytest.mark.posix("sends signals")
async def test_nothing_is_restarted_while_there_are_problems(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, ("", ""), check_health=HealthChecks(1, **{"2 partitions offline": 1}))
    await cluster.until(lambda: cluster.reported)
    before = pids(cluster)
    os.kill(os.getpid(), signal.SIGUSR1)
    await cluster.until(lambda: cluster.reported[-1]["restart"]["number"] == 1)
    assert cluster.reported[-1]["restart"]["error"] == "2 partitions offline"
    assert pids(cluster) == before
    os.kill(cluster.pid(2), signal.SIGKILL)
    await cluster.until(lambda: cluster.reported[-1]["nodes"][1]["pid"] is None)
    os.kill(os.getpid(), signal.SIGUSR1)
    await cluster.until(lambda: cluster.reported[-1]["restart"]["number"] == 2)
    assert cluster.reported[-1]["restart"]["error"] == "node-2 not running"
    assert cluster.pid(1) == before[0]
    cluster.supervisor.stop()
    assert await cluster.running == 0


@pytest.mark.posix("sends signals")
async def test_the_next_node_waits_until_the_cluster_is_healthy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rolling_restart, "_CHECK_S", 0.001)
    checks = HealthChecks(1)
    cluster = Cluster(tmp_path, ("", ""), check_health=checks)
    await cluster.until(lambda: cluster.reported)
    before = pids(cluster)
    checks.problems = {}
    os.kill(os.getpid(), signal.SIGUSR1)
    await cluster.until(lambda: checks.count == 1)
    checks.problems["lag"] = 1 << 30
    await cluster.until(lambda: checks.count > 10)
    assert cluster.pid(1) == before[0] and cluster.pid(2) != before[1]
    monkeypatch.setattr(rolling_restart, "RECOVERY_TIMEOUT_S", 0.0)
    await cluster.until(lambda: cluster.reported[-1]["restart"]["number"] == 1)
    assert cluster.reported[-1]["restart"]["error"] == "node-2 runs again, but the cluster did not recover: lag"
    cluster.supervisor.stop()
    assert await cluster.running == 0


@pytest.mark.posix("sends signals")
async def test_a_node_that_does_not_come_back_ends_a_rolling_restart(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, ("", "once"), check_health=HealthChecks(1))
    await cluster.until(lambda: cluster.reported)
    os.kill(os.getpid(), signal.SIGUSR1)
    await cluster.until(lambda: cluster.reported[-1]["restart"]["number"] == 1)
    assert cluster.reported[-1]["restart"]["error"] == "node-2 did not start again"
    cluster.supervisor.stop()
    assert await cluster.running == 0
    assert cluster.lines.count("node-1 | begins") == 1


@pytest.mark.posix("sends signals")
async def test_a_stop_ends_a_rolling_restart(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, ("", "deaf"), check_health=HealthChecks(1))
    await cluster.until(lambda: cluster.reported)
    os.kill(os.getpid(), signal.SIGUSR1)
    await cluster.until(lambda: "node-2 | got stop" in cluster.lines)
    cluster.supervisor.stop()
    os.kill(cluster.pid(2), signal.SIGKILL)
    assert await cluster.running == 1
    assert cluster.lines.count("node-2 | begins") == 1


@pytest.mark.posix("sends signals")
async def test_nodes_in_memory_are_not_restarted(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, ("",))
    await cluster.until(lambda: cluster.reported)
    os.kill(os.getpid(), signal.SIGUSR1)
    await cluster.until(lambda: any("no rolling restart" in line for line in cluster.lines))
    assert "restart" not in cluster.reported[0]
    cluster.supervisor.stop()
    assert await cluster.running == 0


async def test_lines_as_json(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, ("die",), log_format="json")
    assert await cluster.running == 1
    rows = [json.loads(line) for line in cluster.lines]
    assert rows[0] == {"node": "node-1", "message": "begins"}
    assert all(set(row) == {"node", "message"} for row in rows)


async def test_a_death_during_the_stop_ends_the_wait_for_the_others(tmp_path, monkeypatch):
    monkeypatch.setattr(runner, "_LEAVE_TIMEOUT_S", 86_400)
    monkeypatch.setattr(runner, "SHORT_LEAVE_TIMEOUT_S", 0.01)
    cluster = Cluster(tmp_path, ("dies-leaving", "never-leaves"), check_health=HealthChecks())
    await cluster.until(lambda: cluster.reported)
    cluster.supervisor.stop()
    assert await cluster.running == 1
    assert "node-2 | got stop" in cluster.lines


@pytest.mark.posix("sends signals")
async def test_a_full_disk_does_not_end_the_supervisor(tmp_path, monkeypatch):
    def write_to_full_disk(*_):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    cluster = Cluster(tmp_path, ("", ""))
    await cluster.until(lambda: cluster.reported)
    monkeypatch.setattr(supervisor, "write_ready", write_to_full_disk)
    os.kill(cluster.pid(1), signal.SIGKILL)
    await cluster.until(lambda: any("keep running" in line and "No space" in line for line in cluster.lines))
    cluster.supervisor.stop()
    await cluster.running
    assert "node-2 | got stop" in cluster.lines
