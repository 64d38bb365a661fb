"""What programs that start klamm rely on: one ready line on stdout, and klamm exiting when they do."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from compat.harness.waiting import wait_until, wait_until_ready
from klamm.cli.main import main
from klamm.system.calls import SYSTEM
from klamm.testing.wire import WireClient
from tests.cli.commands import QUICK, clean_environment

ROOT = Path(__file__).parents[2]
ENVIRON = clean_environment(**QUICK)
START = [sys.executable, "-m", "klamm", "start", "--port", "0", "--ready-file", "-", "--stop-on-stdin-close"]


@dataclass
class Started:
    """A klamm process and its parsed ready line. `out` and `err` are filled in once it has exited."""

    process: subprocess.Popen[str]
    ready: dict[str, Any]
    out: str = ""
    err: str = ""


@contextmanager
def started(*arguments: str) -> Iterator[Started]:
    """Start klamm, and close its stdin at the end of the block."""
    pipe = subprocess.PIPE
    with subprocess.Popen(
        [*START, *arguments], stdin=pipe, stdout=pipe, stderr=pipe, text=True, cwd=ROOT, env=ENVIRON
    ) as process:
        try:
            node = Started(process, json.loads(process.stdout.readline()))
            yield node
            node.out, node.err = process.communicate(timeout=60)
            assert process.returncode == 0, node.err
        finally:
            process.kill()


def is_running(pid: int) -> bool:
    if sys.platform == "win32":
        return SYSTEM.has_parent(pid)  # on Windows, this works for any process
    try:
        state = subprocess.check_output(["ps", "-o", "stat=", "-p", str(pid)], text=True)
    except subprocess.CalledProcessError:
        return False
    return not state.startswith("Z")


@pytest.mark.parametrize("more", [[], ["--brokers", "2", "--controllers", "1"]])
def test_it_prints_one_line_and_stops_cleanly_when_its_standard_input_closes(more: list[str]) -> None:
    with started("--memory", *more) as klamm:
        klamm.process.stdin.write("data is ignored\nrestart\n")
        klamm.process.stdin.flush()
        for address in klamm.ready["bootstrap_servers"].split(","):
            WireClient(address).close()
        assert all(is_running(node["pid"]) for node in klamm.ready["nodes"])
    assert klamm.out == ""
    assert ("no rolling restart with --memory" in klamm.err) == bool(more)
    assert not any(is_running(node["pid"]) for node in klamm.ready["nodes"])


def test_nodes_end_with_the_command(tmp_path: Path) -> None:
    with subprocess.Popen(
        [*START, "--brokers", "1", "--data-dir", tmp_path], stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=ENVIRON
    ) as command:
        pid = json.loads(command.stdout.readline())["nodes"][0]["pid"]
        command.kill()
    wait_until(lambda: not is_running(pid), "the node has stopped")
    assert (tmp_path / "node-1/data/.kafka_cleanshutdown").exists()


def test_it_stops_cleanly_when_the_program_that_started_it_is_killed(tmp_path: Path) -> None:
    code = (
        "import subprocess, sys, time\n"
        "process = subprocess.Popen(sys.argv[1:], stdin=subprocess.PIPE)\n"  # klamm inherits this process's stdout
        "time.sleep(600)"
    )
    command = [sys.executable, "-c", code, *START, "--data-dir", str(tmp_path / "data")]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, cwd=ROOT) as parent:
        assert parent.stdout is not None
        pid = json.loads(parent.stdout.readline())["nodes"][0]["pid"]
        parent.kill()
        parent.wait()
        wait_until(lambda: not is_running(pid), "klamm has stopped")
    assert (tmp_path / "data/.kafka_cleanshutdown").exists()


def test_it_stops_at_once_when_that_program_has_ended_already(tmp_path: Path) -> None:
    reader, writer = os.pipe()
    os.close(writer)
    done = subprocess.run(
        [*START, "--memory"], stdin=reader, capture_output=True, text=True, timeout=60, check=False, cwd=ROOT
    )
    os.close(reader)
    assert done.returncode == 0
    assert "Traceback" not in done.stderr


def test_a_standard_input_that_cannot_close_is_refused() -> None:
    command = [*START, "--memory"]
    done = subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60, check=False, cwd=ROOT
    )
    assert (done.returncode, done.stdout) == (1, "")
    assert done.stderr.startswith("klamm: --stop-on-stdin-close: the standard input must be a pipe")


@pytest.mark.parametrize("ready_file", ["-", pytest.param("/dev/stdout", marks=pytest.mark.posix("uses /dev"))])
def test_a_closed_standard_output_does_not_end_the_broker(ready_file: str) -> None:
    reader, writer = os.pipe()
    os.close(reader)
    command = [*START, "--memory", "--ready-file", ready_file]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=writer, stderr=subprocess.PIPE, text=True, cwd=ROOT
    ) as process:
        os.close(writer)
        assert process.stderr is not None and process.stdin is not None
        assert any("no process reads the standard output" in line for line in process.stderr)
        process.stdin.close()
        assert process.wait(60) == 0


@pytest.mark.parametrize("option", ["--secure=scram", "--as-kafka-server-start"])
def test_startup_messages_need_no_stdout_reader(option, tmp_path):
    reader, writer = os.pipe()
    os.close(reader)
    command = [*START, "--memory", option, "--ready-file", "ready"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=writer, cwd=tmp_path) as process:
        os.close(writer)
        wait_until_ready(process, tmp_path / "ready")
        process.stdin.close()
        assert process.wait(60) == 0


def test_it_stops_cleanly_after_a_control_has_failed_to_start_its_node(tmp_path):
    with started("--data-dir", str(tmp_path), "--control", "0") as node:
        control = ["control", "--url", node.ready["control"], "node", "id=1"]
        assert main([*control, "do=stop"]) == 0
        (tmp_path / "meta.properties").write_text("version=unknown")
        assert main([*control, "do=start"]) != 0
    assert "Traceback" not in node.err
