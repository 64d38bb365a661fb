"""A control can start a node of `klamm start --brokers` that has crashed, and the command then supervises it again."""

import contextlib
import json
import os
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from compat.harness.waiting import wait_until, wait_until_ready
from klamm.cli.main import main
from tests.web import fetch

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
START = """-m klamm start --brokers 1 --controllers 1 --port 0 --control 0 --stop-on-stdin-close --ready-file ready
--override broker.heartbeat.interval.ms=200 --override broker.session.timeout.ms=3000"""
BROKER, CONTROLLER = 1, 101


class Command:
    def __init__(self, process, ready_file):
        self.process, self._ready_file = process, ready_file
        self._url = wait_until_ready(process, ready_file)["control"]

    def pid(self, node_id):
        return next(row["pid"] for row in json.loads(self._ready_file.read_text())["nodes"] if row["id"] == node_id)

    def crash(self, node_id):
        os.kill(self.pid(node_id), signal.SIGKILL)
        wait_until(lambda: self.pid(node_id) is None, "the ready file shows the crash")

    def children(self):
        pid = self.process.pid
        return set(map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split()))

    def wait_for_process(self, node_id):
        """Return the pid of a node as soon as it is launched. The ready file shows it only when it serves."""

        def pids():
            return [pid for pid in self.children() if f"node-{node_id}\0" in Path(f"/proc/{pid}/cmdline").read_text()]

        (pid,) = wait_until(pids, "the command launches the node")
        fetch(self._url, None)  # after this response, the command has sent the SIGCONT that is part of a launch
        return pid

    def crash_broker_and_block_its_startup(self):
        """Also pause the controller, and return its pid. The broker cannot start until the controller continues."""
        os.kill(self.pid(CONTROLLER), signal.SIGSTOP)
        self.crash(BROKER)
        return self.pid(CONTROLLER)

    def terminate_and_collect_children(self):
        """Send SIGTERM, and return the pids of all children that are seen until the command has exited."""
        seen = self.children()
        self.process.terminate()

        def has_exited():
            seen.update(self.children())
            return self.process.poll() is not None

        wait_until(has_exited, "the command exits")
        return seen

    def control(self, node_id, action, timeout=60):
        return main(["control", "--url", self._url, "node", f"id={node_id}", f"do={action}", f"timeout={timeout}"])

    def start(self, node_id):
        assert self.control(node_id, "start") == 0
        wait_until(lambda: self.pid(node_id), "the ready file shows the new process")


@pytest.fixture
def command(tmp_path, options):
    arguments = [sys.executable, *START.split(), *options]
    with (
        (tmp_path / "log").open("w") as log,
        subprocess.Popen(arguments, cwd=tmp_path, stdin=subprocess.PIPE, stderr=log) as process,
    ):
        command = Command(process, tmp_path / "ready")
        yield command
        children = command.children() if process.poll() is None else ()
        process.kill()
        for child in children:
            with contextlib.suppress(ProcessLookupError):
                os.kill(child, signal.SIGKILL)


@pytest.mark.parametrize("options", [[]])
def test_the_command_runs_until_the_started_node_has_crashed_too(command):
    command.crash(BROKER)
    command.start(BROKER)
    command.crash(CONTROLLER)
    command.start(CONTROLLER)
    command.crash(BROKER)
    os.kill(command.pid(CONTROLLER), signal.SIGKILL)
    assert command.process.wait(30) == 1


@pytest.mark.parametrize("options", [[]])
def test_the_command_waits_for_a_starting_node_when_the_last_running_one_crashes(command):
    command.crash(CONTROLLER)
    with ThreadPoolExecutor() as pool:
        control = pool.submit(command.start, CONTROLLER)
        controller = command.wait_for_process(CONTROLLER)
        os.kill(controller, signal.SIGSTOP)
        command.crash(BROKER)
        os.kill(controller, signal.SIGCONT)
        control.result()
    assert command.pid(CONTROLLER) == controller


@pytest.mark.parametrize("options", [["--restart"]])
def test_restart_takes_over_from_a_control_that_times_out(command, tmp_path, capsys):
    controller = command.crash_broker_and_block_its_startup()
    assert command.control(BROKER, "start", timeout=2) != 0  # --restart waits for 1 s
    assert "a longer timeout" in capsys.readouterr().err
    os.kill(controller, signal.SIGCONT)
    wait_until(lambda: command.pid(BROKER), "the broker is ready")
    assert command.children() == {controller, command.pid(BROKER)}
    command.process.stdin.close()
    assert command.process.wait(30) == 0
    assert (tmp_path / "log").read_text().count("node-1 ended with") == 1


@pytest.mark.parametrize("options", [["--restart"]])
def test_a_control_that_times_out_does_not_kill_the_process_that_restart_launched(command, capsys):
    controller = command.crash_broker_and_block_its_startup()
    broker = command.wait_for_process(BROKER)
    assert command.control(BROKER, "start", timeout=0.2) != 0
    assert "does not serve yet" in capsys.readouterr().err
    os.kill(controller, signal.SIGCONT)
    wait_until(lambda: command.pid(BROKER), "the broker is ready")
    assert command.pid(BROKER) == broker


@pytest.mark.parametrize("options", [["--restart"]])
def test_sigterm_cancels_a_restart_that_waits_for_a_control(command):
    controller = command.crash_broker_and_block_its_startup()
    with ThreadPoolExecutor() as pool:
        control = pool.submit(command.control, BROKER, "start")
        broker = command.wait_for_process(BROKER)
        with pytest.raises(TimeoutError):
            control.result(2)  # --restart waits for 1 s
        assert command.terminate_and_collect_children() == {controller, broker}
        assert command.process.returncode == 0
        assert control.result() != 0


@pytest.mark.parametrize("options", [[]])
def test_the_last_node_that_crashed_is_supervised_while_another_one_starts(command):
    command.crash_broker_and_block_its_startup()
    with ThreadPoolExecutor() as pool:
        broker_start = pool.submit(command.start, BROKER)
        broker = command.wait_for_process(BROKER)
        os.kill(broker, signal.SIGSTOP)
        command.crash(CONTROLLER)
        controller_start = pool.submit(command.start, CONTROLLER)
        wait_until(lambda: command.pid(CONTROLLER), "the ready file shows the new controller")
        os.kill(broker, signal.SIGCONT)
        broker_start.result()
        controller_start.result()


@pytest.mark.parametrize("options", [[]])
def test_a_start_without_a_quorum_names_that_cause_and_leaves_no_process(command, capsys):
    assert command.control(BROKER, "kill") == 0
    command.crash(CONTROLLER)
    assert command.control(BROKER, "start", timeout=0.2) != 0
    assert "a majority of the controllers must be running" in capsys.readouterr().err
    assert not command.children()


@pytest.mark.parametrize("options", [[]])
def test_the_timeout_of_one_start_does_not_affect_another_node(command):
    assert command.control(BROKER, "kill") == command.control(CONTROLLER, "kill") == 0
    with ThreadPoolExecutor() as pool:
        control = pool.submit(command.start, CONTROLLER)
        controller = command.wait_for_process(CONTROLLER)
        os.kill(controller, signal.SIGSTOP)
        assert command.control(BROKER, "start", timeout=0.2) != 0
        os.kill(controller, signal.SIGCONT)
        control.result()


@pytest.mark.parametrize("options", [[]])
def test_a_start_that_another_control_cancels_says_so(command, capsys):
    command.crash_broker_and_block_its_startup()
    with ThreadPoolExecutor() as pool:
        control = pool.submit(command.control, BROKER, "start")
        command.wait_for_process(BROKER)
        assert command.control(BROKER, "start", timeout=0.2) != 0
        assert control.result() != 0
    assert "node 1 did not start: startup was cancelled" in capsys.readouterr().err
