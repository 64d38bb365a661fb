"""A control can start a node of `klamm start --brokers` that has crashed, and the command then supervises it again."""

import json
import os
import signal
import subprocess
import sys

import pytest

from compat.harness.waiting import wait_until, wait_until_ready
from klamm.cli.main import main

pytestmark = [pytest.mark.slow, pytest.mark.posix("sends signals")]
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

    def start(self, node_id):
        assert main(["control", "--url", self._url, "node", f"id={node_id}", "do=start", "timeout=60"]) == 0
        wait_until(lambda: self.pid(node_id), "the ready file shows the new process")


@pytest.fixture
def command(tmp_path, options):
    arguments = [sys.executable, *START.split(), *options]
    with (
        (tmp_path / "log").open("w") as log,
        subprocess.Popen(arguments, cwd=tmp_path, stdin=subprocess.PIPE, stderr=log) as process,
    ):
        yield Command(process, tmp_path / "ready")


@pytest.mark.parametrize("options", [[]])
def test_the_command_runs_until_the_started_node_has_crashed_too(command):
    command.crash(BROKER)
    command.start(BROKER)
    command.crash(CONTROLLER)
    command.start(CONTROLLER)
    command.crash(BROKER)
    os.kill(command.pid(CONTROLLER), signal.SIGKILL)
    assert command.process.wait(30) == 1


@pytest.mark.parametrize("options", [["--restart"]])
def test_a_control_and_restart_start_only_one_process(command, tmp_path):
    """The broker's startup waits for its old session to expire. That takes longer than the delay of `--restart`."""
    command.crash(BROKER)
    command.start(BROKER)
    command.process.stdin.close()
    assert command.process.wait(30) == 0
    assert (tmp_path / "log").read_text().count("node-1 ended with") == 1
