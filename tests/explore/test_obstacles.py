"""`klamm explore` explains what it cannot explore, and cleans up when it is interrupted."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from compat.harness.waiting import wait_until
from tests.explore.commands import BILLING, CONNECT, EXPLORE, explore, verdicts

pytestmark = pytest.mark.posix("its applications need SIGTERM and a shell")


def test_an_interrupted_search_reports_the_faults_that_it_has_tried(project):
    before = "echo >> runs; if [ $(wc -l < runs) -eq 5 ]; then touch waiting; sleep 600; fi"  # after 3 clean runs
    replays = ["--replay", "kill-after-write:invoices", "--replay", "kill-after-commit"]
    command = [*EXPLORE, "--seed", "orders.toml", "--before", before, *replays, *BILLING, "fixed"]
    with subprocess.Popen(command, cwd=project, stdout=subprocess.PIPE, text=True) as exploring:
        try:
            wait_until((project / "waiting").exists, timeout_s=90)
            exploring.terminate()
            output, _ = exploring.communicate(timeout=30)
        finally:
            exploring.kill()
    assert exploring.returncode == 130
    assert "Faults not tried: 1." in output and output.endswith("1 fault: 1 duplicated\n")


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--", "no-such-program"], "cannot run no-such-program: No such file or directory"),
        (["--", sys.executable, "-c", "import shop"], "No module named 'shop'"),
        (["--", "true"], "has exited before it has connected"),
        (["--start-timeout", "1", "--", "sleep", "600"], "has not connected within 1 s"),
        (
            ["--start-timeout", "5", "--patience", "1", "--", sys.executable, "-c",
             f"{CONNECT}while True: producer.produce('ticks', 'x'); producer.flush(); time.sleep(0.05)"],
            "has not come to rest",
        ),
        (["--before", "echo no database; false", "--", "true"], "no database"),
        (["--seed", "missing.toml", "--", "true"], "missing.toml"),
        (["--accept", "billing.py", "--", "true"], "--accept billing.py: line 1 needs a verdict"),
        (["--seed", "orders.toml", "--json", "orders.toml", "--", "true"], "would overwrite orders.toml"),
        (["--quiet", "soon", "--", "true"], "--quiet must be above 0"),
    ],
)  # fmt: skip
def test_what_cannot_be_explored_is_explained(project, arguments, message):
    done = explore(project, *arguments)
    assert done.returncode == 2
    assert message in done.stderr and "klamm/explore" not in done.stderr


def is_alive(pid):
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    stat = Path(f"/proc/{pid}/stat")
    return not stat.exists() or ") Z " not in stat.read_text()


def test_sigterm_does_not_wait_for_a_shell_command(project):
    with subprocess.Popen([*EXPLORE, "--before", "touch began; sleep 600", "--", "true"], cwd=project) as exploring:
        try:
            wait_until((project / "began").exists)
            exploring.terminate()
            assert exploring.wait(30) == 130
        finally:
            exploring.kill()


def test_no_process_outlives_a_killed_exploration(project):
    script, pids = "sleep 600 & echo $$ $! > pids; wait", project / "pids"
    with subprocess.Popen([*EXPLORE, "--", "sh", "-c", script], cwd=project) as exploring:
        try:
            wait_until(lambda: pids.exists() and pids.read_text().endswith("\n"))
            shell, child = map(int, pids.read_text().split())
            assert is_alive(shell) and is_alive(child)
        finally:
            exploring.kill()
    wait_until(lambda: not is_alive(shell) and not is_alive(child))


def test_a_topic_with_limits_leaves_a_gap_and_the_other_faults_still_run(project):
    seed = project / "orders.toml"
    limits = 'config = { "max.message.bytes" = "100000", "min.compaction.lag.ms" = "3600000" }\nreplication_factor = 1'
    seed.write_text(seed.read_text().replace('name = "orders"', f'name = "orders"\n{limits}'))
    expected = {"large-records:orders": "not_reached", "compacted-batch:orders": "passed"}
    expected["broker-removed"] = "not_reached"
    assert verdicts(project, *(f"--replay={fault}" for fault in expected), *BILLING, "fixed") == (0, expected)
    assert "orders has too few replicas" in (project / "found.json").read_text()


def test_settings_that_suit_only_one_broker_leave_a_gap(project):
    expected = {"leader-change": "not_reached", "lost-response:invoices": "duplicated"}
    replays = [f"--replay={fault}" for fault in expected]
    assert verdicts(project, "--override", "node.id=5", *replays, *BILLING, "fixed") == (0, expected)


def test_a_second_stop_signal_does_not_abort_the_clean_up():
    script = """
import signal
from klamm.system.processes import interrupt_once_on_stop
interrupt_once_on_stop()
try:
    signal.raise_signal(signal.SIGTERM)
except KeyboardInterrupt:
    signal.raise_signal(signal.SIGTERM)
    print("cleaned up")
"""
    assert subprocess.check_output([sys.executable, "-c", script], text=True) == "cleaned up\n"
