"""Tests which tests each command selects, and what `python -m tests` and `.ci/run` report."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.__main__ import shares_of
from tests.tiers import files_of

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[1]
TIERS = """
def test_quick(): pass
@pytest.mark.slow
def test_slow(): pass
@pytest.mark.soak("why")
def test_soak(): pass
"""


@pytest.fixture
def project(tmp_path, monkeypatch):
    """A checkout with klamm's test configuration, but without its tests."""
    (tmp_path / "tests").mkdir()
    for name in ("conftest.py", "tests/conftest.py", "tests/__main__.py", "tests/tiers.py", "tests/loop_watchdog.py"):
        shutil.copy(ROOT / name, tmp_path / name)
    (tmp_path / "pytest.ini").write_text("[pytest]\ntestpaths = tests\nmarkers =\n slow\n soak\n not_in_ci")
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    return tmp_path


def write(project, **sources):
    for name, source in sources.items():
        (project / f"tests/test_{name}.py").write_text(f"import os, time, pytest\n{source}")


def run(project, *command):
    return subprocess.run([sys.executable, "-m", *command], cwd=project, capture_output=True, text=True, check=False)


def passed(project, *command):
    done = run(project, *command, "-v")
    assert done.returncode == 0, done.stdout + done.stderr
    return sorted(re.findall(r"::test_(\w+) PASSED", done.stdout))


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("pytest", ["quick"]),
        ("pytest tests", ["quick", "slow", "slow_file"]),
        ("pytest -k slow_file", ["slow_file"]),
        ("pytest --soak", ["quick", "slow", "slow_file", "soak"]),
        ("tests --tier quick", ["quick"]),
        ("tests --tier slow", ["slow", "slow_file"]),
        ("tests", ["quick", "slow", "slow_file"]),
    ],
)
def test_each_command_runs_its_tier(project, command, expected):
    write(project, mixed=TIERS, long="pytestmark = [\n    pytest.mark.slow,\n]\ndef test_slow_file(): pass")
    assert passed(project, *command.split()) == expected


@pytest.mark.parametrize("command", ["pytest", "tests --tier quick"])
def test_the_quick_tier_does_not_import_a_slow_file(project, command):
    write(project, mixed=TIERS, long="pytestmark = pytest.mark.slow\nraise ImportError")
    assert passed(project, *command.split()) == ["quick"]


def test_only_ci_leaves_out_the_mark_not_in_ci(project):
    write(project, it="def test_plain(): pass\n@pytest.mark.not_in_ci('why')\ndef test_marked(): pass")
    assert passed(project, "pytest") == ["marked", "plain"]
    assert passed(project, "pytest", "--ci") == ["plain"]


@pytest.mark.parametrize("mark", ["soak", "not_in_ci('')"])
def test_a_test_must_say_why_ci_leaves_it_out(project, mark):
    write(project, it=f"@pytest.mark.{mark}\ndef test_marked(): pass")
    done = run(project, "pytest")
    assert done.returncode != 0
    assert "test_marked must say why" in done.stderr


@pytest.mark.parametrize(
    ("source", "is_accepted"),
    [
        ("pytest.importorskip('no_such_package')", False),
        ("def test_it(): pytest.importorskip('no_such_package')", False),
        ("@pytest.mark.skipif(True, reason='needs Maven')\ndef test_it(): pass", False),
        ("def test_it(): pytest.skip('not applicable: it has one write')", True),
        ("@pytest.mark.xfail(run=False)\ndef test_it(): assert 0", False),
        ("@pytest.mark.xfail\ndef test_it(): assert 0", True),
    ],
)
def test_a_skip_fails_in_ci(project, source, is_accepted):
    write(project, mixed=TIERS, it=source)
    done = run(project, "pytest", "--ci")
    assert (done.returncode == 0) == is_accepted
    assert ("CI must not skip" not in done.stdout) == is_accepted


def test_the_parallel_run_ends_with_one_summary(project):
    write(project, one=TIERS, two=TIERS + "def test_skipped(): pytest.skip()")
    output = run(project, "tests", "--tier", "quick").stdout
    summary, hint = output.splitlines()[-2:]
    assert summary.startswith("OK: 2 passed, 1 skipped in ")
    assert "make test-all" in hint
    assert output.count("passed") == 1


@pytest.mark.parametrize("tier", ["quick", "all"])
def test_each_file_is_in_one_share(monkeypatch, tier):
    monkeypatch.chdir(ROOT)
    files = files_of(tier)
    assert sorted(file for share in shares_of(files, tier) for file in share) == sorted(files)


def test_the_parallel_run_ends_with_its_failures(project):
    write(project, assertion="def test_wrong(): assert 0", crash="def test_crash(): os._exit(9)")
    done = run(project, "tests", "--color=yes")
    wrong, crash, summary = done.stdout.splitlines()[-3:]
    assert wrong.startswith("FAILED tests/test_assertion.py::test_wrong")
    assert (done.returncode, crash) == (1, "a pytest process exited with status 9")
    assert summary.startswith("FAILED: 0 passed, 1 failed")


@pytest.mark.parametrize("ending", ["os._exit(0)", "pytest.exit('enough', 0)"])
def test_a_process_that_ends_early_with_status_0_fails_the_run(project, ending):
    write(project, other=TIERS, it=f"def test_first(): pass\ndef test_exit(): {ending}\ndef test_last(): assert 0")
    done = run(project, "tests")
    assert done.returncode == 1
    assert "before it had run all its tests" in done.stdout


def test_unusual_files_are_in_the_quick_tier(project):
    write(project, it="pytestmark = pytest.mark.slow\npytestmark = []\ndef test_unmarked(): pass")
    (project / "tests/suffix_test.py").write_text("def test_suffix(): pass")
    assert passed(project, "tests", "--tier", "quick") == ["suffix", "unmarked"]


@pytest.mark.posix("it needs a terminal")
def test_the_parallel_run_shows_its_progress_before_a_process_ends(project):
    waiting = "def test_waiting():\n    while not os.path.exists('go'): time.sleep(0.02)"
    write(project, one="def test_only(): pass", two=f"def test_quick(): pass\n{waiting}")
    reader, writer = os.openpty()
    with subprocess.Popen([sys.executable, "-m", "tests", "-v"], cwd=project, stdout=writer) as process:
        os.close(writer)
        output = b""
        try:
            while b"about 75 % of the tests are done" not in output:
                more = os.read(reader, 4096)
                assert more and output.count(b"\r") < 100, output  # a line each second
                output += more
        finally:
            (project / "go").write_text("")
        while b"OK: 3 passed" not in output:  # the terminal of macOS buffers only 1 KB
            more = os.read(reader, 4096)
            assert more, output
            output += more
    os.close(reader)
    assert process.returncode == 0


@pytest.mark.skipif(sys.platform != "linux", reason="CI runs on Linux")
def test_ci_runs_the_named_steps_and_fails_if_any_command_fails(tmp_path):
    """The first command of `lint` fails, and its second would pass."""
    for name, script in {"make": '[ "$3" != lint ]', ".ci/lint": "", ".venv/bin/python": ""}.items():
        program = tmp_path / name
        program.parent.mkdir(parents=True, exist_ok=True)
        program.write_text(f"#!/bin/sh\n{script}")
        program.chmod(0o755)
    ci = shutil.copy(ROOT / ".ci/run", tmp_path / ".ci")

    def results(*steps):
        environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
        done = subprocess.run(["bash", ci, *steps], env=environment, capture_output=True, text=True, check=False)
        return done.returncode, re.findall(r"^(\w+) +(\w+) in +\d+ s$", done.stdout, re.MULTILINE)

    assert results("docs") == (0, [("install", "passed"), ("docs", "passed")])
    assert results("lint", "docs") == (1, [("install", "passed"), ("lint", "FAILED"), ("docs", "passed")])
    status, whole_run = results()
    assert status == 1
    assert {("lint", "FAILED"), ("types", "passed"), ("docs", "passed")} <= set(whole_run)
    assert results("misspelt") == (2, [])
