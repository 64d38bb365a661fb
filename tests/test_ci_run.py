"""Tests which commands `.ci/run` starts, and what it reports. Scripts stand in for the programs that it calls."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

import pytest

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="CI runs on Linux")

ROOT = Path(__file__).parents[1]
PROGRAMS = (
    "make",
    "git",
    ".ci/lint",
    ".ci/need",
    ".venv/bin/python",
    ".cache/test-environment/bin/python",
    *(f"clients/{package}/check" for package in ("jvm", "node", "go")),
)
STAND_IN = """#!/bin/sh
echo "$0 $*" >>commands
[ "${0##*/}" != git ] || printf 'a.rs\\0'
case "$0 $*" in *"$FAILING"*) ;; *) exit 0; esac
for word in $*; do
  case $word in *--failures=*) echo "FAILED a test" >>"${word#*--failures=}"; esac
done
exit 1
"""
CHEAP = {"install", "quick", "install-dev", "lint", "types", "docs"}
EXPENSIVE = {"slow", "compat", "packages", "wheel", "promises", "console", "kafka-python", "pure-python"}


class Run(NamedTuple):
    status: int
    passed: set
    failed: set
    commands: str
    last_line: str


@pytest.fixture
def ci_run(tmp_path):
    for name in PROGRAMS:
        program = tmp_path / name
        program.parent.mkdir(parents=True, exist_ok=True)
        program.write_text(STAND_IN)
        program.chmod(0o755)
    (tmp_path / ".ci/linters").mkdir()
    (tmp_path / ".ci/linters/exempt").write_text("old.rs\n")
    script = shutil.copy(ROOT / ".ci/run", tmp_path / ".ci")

    def run(*arguments, failing="no command"):
        (tmp_path / "commands").write_text("")
        environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "FAILING": failing}
        done = subprocess.run(["bash", script, *arguments], env=environment, capture_output=True, text=True)
        passed, failed = (
            set(re.findall(rf"^([\w-]+) +{result} in +\d+ s$", done.stdout, re.MULTILINE))
            for result in ("passed", "FAILED")
        )
        return Run(done.returncode, passed, failed, (tmp_path / "commands").read_text(), done.stdout.splitlines()[-1])

    return run


def test_all_leaves_out_nothing_that_landing_does(ci_run):
    landing, whole = ci_run(), ci_run("all")
    assert (landing.status, landing.passed) == (0, CHEAP | EXPENSIVE)
    assert (whole.status, whole.passed) == (0, CHEAP | EXPENSIVE | {"clippy"})
    assert "--landing" in landing.commands
    assert "--landing" not in whole.commands
    assert ".ci/lint --clippy a.rs" in whole.commands


def test_a_run_fails_if_the_steps_in_its_background_are_killed(ci_run, tmp_path):
    """The parent of .ci/lint is its step, whose parent runs the list of steps."""
    (tmp_path / ".ci/lint").write_text("#!/bin/sh\nkill -KILL $(cut -d ' ' -f 4 /proc/$PPID/stat)\n")
    run = ci_run()
    assert (run.status, run.passed) == (1, CHEAP - {"lint"})


@pytest.mark.parametrize(
    ("command", "step"), [("make test", "quick"), ("make lint", "lint"), ("types", "types"), ("make docs", "docs")]
)
def test_a_cheap_check_that_fails_stops_the_run(ci_run, command, step):
    run = ci_run(failing=command)
    assert (run.status, run.failed) == (1, {step})
    assert run.passed <= CHEAP


@pytest.mark.parametrize(
    ("command", "step"),
    [
        ("--tier slow", "slow"),
        ("jvm/check", "packages"),
        ("--in compat/promises", "promises"),
        ("need chromium", "console"),
    ],
)
def test_any_command_of_a_later_step_fails_the_run_but_the_other_steps_go_on(ci_run, command, step):
    run = ci_run(failing=command)
    assert (run.status, run.failed, run.passed) == (1, {step}, (CHEAP | EXPENSIVE) - {step})


@pytest.mark.parametrize("command", ["make test", "--tier slow", "--in compat/promises"])
def test_a_run_ends_with_the_failed_tests(ci_run, command):
    assert ci_run(failing=command).last_line == "FAILED a test"


def test_named_steps_run_alone(ci_run):
    assert ci_run("docs")[:3] == (0, {"install", "docs"}, set())
    assert ci_run("lint", "docs", failing="make lint")[:3] == (1, {"install", "docs"}, {"lint"})
    assert ci_run("misspelt")[:4] == (2, set(), set(), "")
