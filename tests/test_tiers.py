"""Tests which tests each command selects, and what `python -m tests` reports and records."""

import getpass
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from compat.harness.waiting import wait_until
from tests import times
from tests.parallel import Processes
from tests.sampling import each_value_once
from tests.tiers import files_in, shares_of

ROOT = Path(__file__).parents[1]
MARKS = ["not_in_ci", "only_in_all"]
TIERS = """
def test_quick(): pass
@pytest.mark.soak("why")
def test_soak(): pass
"""


@pytest.fixture
def project(tmp_path, monkeypatch):
    """A checkout with klamm's test configuration, but without its tests."""
    for folder in ("tests", ".ci", "temporary"):
        (tmp_path / folder).mkdir()
    shutil.copy(ROOT / "conftest.py", tmp_path)
    for name in ("conftest", "__main__", "parallel", "tiers", "times", "loop_watchdog"):
        shutil.copy(ROOT / f"tests/{name}.py", tmp_path / "tests")
    (tmp_path / "pytest.ini").write_text(
        "[pytest]\ntestpaths = tests\nmarkers =\n slow\n only_in_all\n soak\n not_in_ci"
    )
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setenv("TMPDIR", str(tmp_path / "temporary"))
    return tmp_path


def write(project, **sources):
    for name, source in sources.items():
        (project / f"tests/test_{name}.py").write_text(f"import os, time, pytest\n{source}")


def record(project, *rows):
    """Write the recorded times. The columns of a row are separated by spaces."""
    lines = ["wall_s cpu_s cases run test", *rows]
    (project / ".ci/times.tsv").write_text("".join(line.replace(" ", "\t") + "\n" for line in lines))


def recorded(project):
    return times.read(project / ".ci/times.tsv")


def run(project, *command):
    return subprocess.run([sys.executable, "-m", *command], cwd=project, capture_output=True, text=True, check=False)


def passed(project, *command):
    done = run(project, *command, "-v")
    assert done.returncode == 0, done.stdout + done.stderr
    return sorted(re.findall(r"::test_(\w+) PASSED", done.stdout))


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("pytest", ["new", "quick"]),
        ("pytest tests", ["busy", "new", "quick", "waiting"]),
        ("pytest -k busy", ["busy"]),
        ("pytest -m slow", ["busy", "waiting"]),
        ("pytest -m not(slow)", ["new", "quick"]),
        ("pytest --soak", ["busy", "new", "quick", "soak", "waiting"]),
        ("tests --tier quick", ["new", "quick"]),
        ("tests --tier slow", ["busy", "waiting"]),
        ("tests --without tests/test_busy.py", ["new", "quick", "waiting"]),
        ("tests --in tests/test_busy.py --in tests/test_new.py", ["busy", "new"]),
    ],
)
def test_the_recorded_times_decide_what_each_command_runs(project, command, expected):
    write(project, cheap=TIERS, **{name: f"def test_{name}(): pass" for name in ("busy", "waiting", "new")})
    record(
        project,
        "0.1 0.1 1 landing tests/test_cheap.py",
        "0.7 0.7 1 landing tests/test_busy.py",
        "0.7 0.7 1 all tests/test_busy.py::test_busy",
        "9.0 0.1 1 landing tests/test_waiting.py::test_waiting",
    )
    assert passed(project, *command.split()) == expected


@pytest.mark.parametrize("command", ["pytest", "tests --tier quick"])
def test_the_quick_tier_does_not_import_a_slow_file(project, command):
    write(project, cheap=TIERS, long="raise ImportError")
    record(project, "9.0 9.0 1 landing tests/test_long.py")
    assert passed(project, *command.split()) == ["quick"]


@pytest.mark.parametrize(("options", "marks"), [([], MARKS), (["--ci"], ["only_in_all"]), (["--landing"], [])])
def test_the_options_of_ci_leave_out_marked_tests(project, options, marks):
    write(project, it="\n".join(f"@pytest.mark.{each}('why')\ndef test_{each}(): pass" for each in MARKS), other=TIERS)
    assert passed(project, "pytest", *options) == [*marks, "quick"]


def test_a_matrix_lands_with_each_value_once():
    cases = each_value_once(["java", "go"], ["gzip", "lz4", "zstd"])
    assert len({case.values for case in cases}) == 6
    assert {case.values for case in cases if not case.marks} == {("java", "gzip"), ("go", "lz4"), ("java", "zstd")}


@pytest.mark.parametrize("mark", ["soak", "not_in_ci('')", "only_in_all"])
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
    assert summary.startswith("OK: 2 passed, 1 skipped, 2 deselected in ")
    assert "make test-all" in hint
    assert output.count("passed") == 1


@pytest.mark.parametrize("folder", ["tests", "compat"])
def test_each_file_is_in_one_share(monkeypatch, folder):
    monkeypatch.chdir(ROOT)
    files = files_in(folder)
    shares = shares_of(files, times.by_file(times.read(times.RECORDED)), workers=4)
    assert sorted(file for share in shares for file in share) == files


def test_workers_that_take_the_next_share_end_together():
    times_s = {f"short{number}": 1.0 + number % 7 for number in range(300)} | {"long": 300.0, "longer": 350.0}
    costs = {file: times.Cost(wall_s) for file, wall_s in times_s.items()}
    ends_s = [0.0] * 4
    for share in shares_of(list(times_s), costs, workers=4):
        ends_s[ends_s.index(min(ends_s))] += sum(times_s[file] for file in share)
    assert max(ends_s) < 1.05 * sum(times_s.values()) / 4


@pytest.mark.posix("Windows does not report the CPU time of child processes")
def test_a_run_prints_and_records_the_cost_of_each_case(project):
    busy = "import time\\nwhile time.process_time() < 0.7: pass"
    write(
        project,
        busy=f"import subprocess, sys\ndef test_child(): subprocess.run([sys.executable, '-c', '{busy}'], check=True)",
        cheap="@pytest.mark.parametrize('text', ['a\\tb', '[c]', 'd::e'])\ndef test_cheap(text): assert text\n"
        "@pytest.mark.only_in_all('why')\ndef test_other(): pass",
    )
    assert "tests/test_busy.py::test_child" in run(project, "tests").stdout
    assert recorded(project) == {}
    assert run(project, "tests", "--record").returncode == 0
    costs = recorded(project)
    assert costs["tests/test_busy.py::test_child", "landing"].cpu_s >= 0.6
    assert [times.by_file(costs, [each])["tests/test_cheap.py"].cases for each in ("landing", "all")] == [3, 1]


def test_recording_keeps_the_rows_that_it_has_not_measured(project):
    write(project, it="def test_it(): pass", other="def test_other(): pass", failing="def test_wrong(): assert 0")
    write(project, skipped="pytest.importorskip('no_such_package')")
    kept = {("tests/test_it.py::test_long", "all"), ("tests/test_other.py", "landing")}
    kept |= {("tests/test_failing.py", "landing"), ("tests/test_skipped.py", "landing")}
    outdated = {("tests/test_it.py::test_renamed", "landing"), ("tests/test_deleted.py", "landing")}
    record(project, *(f"99 99 1 {each} {test}" for test, each in kept | outdated))
    run(project, "tests", "--record", "--landing", "--without", "tests/test_other.py")
    assert {row for row, cost in recorded(project).items() if cost.wall_s == 99} == kept
    assert times.by_file(recorded(project), ["landing"])["tests/test_it.py"].cases == 1


@pytest.mark.parametrize(
    ("options", "rows", "cause"),
    [
        ("--record -k it", [], "cannot be combined with -k"),
        ("--times=file", [], "use --record"),
        ("--in tests/misspelt", [], "tests/misspelt is not a file or folder"),
        ("", ["<<<<<<<"], "times.tsv:2 is not a row"),
    ],
)
def test_bad_input_is_named(project, options, rows, cause):
    write(project, it="def test_it(): pass")
    record(project, *rows)
    done = run(project, "tests", *options.split())
    assert (done.returncode != 0, cause in done.stderr, "Traceback" in done.stderr) == (True, True, False)


def test_a_path_without_its_option_runs_with_a_warning(project):
    write(project, it="@pytest.mark.slow\ndef test_it(): pass")
    done = run(project, "tests", "--strict-markers", "tests/test_it.py")
    assert (done.returncode, "--in selects files" in done.stderr) == (0, True)


def test_a_run_without_tests_fails(project):
    write(project, it="@pytest.mark.soak('why')\ndef test_it(): pass")
    assert run(project, "tests").returncode == 1


ENDLESS = """
@pytest.fixture
def server():
    yield
    open('stopped', 'w').close()
def test_endless(server):
    open('started', 'w').close()
    time.sleep(60)
    open('finished', 'w').close()
"""


@pytest.mark.posix("Windows cannot interrupt one process")
def test_sigterm_stops_the_processes_and_their_fixtures(project):
    write(project, endless=ENDLESS)
    as_in_the_background = ["sh", "-c", 'trap "" INT; exec "$@"', "-"]
    with subprocess.Popen([*as_in_the_background, sys.executable, "-m", "tests"], cwd=project) as process:
        wait_until((project / "started").exists, "the test has begun")
        process.terminate()
    assert (process.returncode, (project / "stopped").exists(), (project / "finished").exists()) == (1, True, False)


@pytest.mark.posix("Windows cannot interrupt one process")
def test_the_first_failure_stops_the_other_processes_and_their_fixtures(project):
    failing = "def test_wrong():\n    while not os.path.exists('started'): time.sleep(0.02)\n    assert 0"
    write(project, endless=ENDLESS, failing=failing)
    done = run(project, "tests", "-x")
    wrong, stop, summary = done.stdout.splitlines()[-3:]
    assert wrong.startswith("FAILED tests/test_failing.py::test_wrong")
    assert (done.returncode, stop) == (1, "The run was stopped at its first failure.")
    assert summary.startswith("FAILED: 0 passed, 1 failed")
    assert ((project / "stopped").exists(), (project / "finished").exists()) == (True, False)


def test_the_parallel_run_ends_with_its_failures(project):
    write(project, assertion="def test_wrong(): assert 0", crash="def test_crash(): os._exit(9)")
    (project / "failures").write_text("of an earlier run\n")
    done = run(project, "tests", "--color=yes", "--failures=failures")
    wrong, crash, summary = done.stdout.splitlines()[-3:]
    assert (project / "failures").read_text().splitlines() == ["of an earlier run", wrong, crash]
    assert wrong.startswith("FAILED tests/test_assertion.py::test_wrong")
    assert (done.returncode, crash) == (1, "the pytest process of tests/test_crash.py exited with status 9")
    assert summary.startswith("FAILED: 0 passed, 1 failed")


@pytest.mark.parametrize("ending", ["os._exit(0)", "pytest.exit('enough', 0)"])
def test_a_process_that_ends_early_with_status_0_fails_the_run(project, ending):
    write(project, other=TIERS, it=f"def test_first(): pass\ndef test_exit(): {ending}\ndef test_last(): assert 0")
    done = run(project, "tests")
    assert done.returncode == 1
    assert "before it had run all its tests" in done.stdout


@pytest.mark.posix("it blocks a signal")
def test_a_test_that_its_timeout_cannot_interrupt_fails_the_run(project, monkeypatch):
    monkeypatch.setenv("PYTEST_PLUGINS", "pytest_timeout")
    hang = "signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGALRM]); time.sleep(30); os._exit(0)"
    write(project, it=f"import signal\n@pytest.mark.timeout(0.2, func_only=True)\ndef test_stuck(): {hang}")
    done = run(project, "tests")
    assert "in test_stuck" in done.stdout
    assert "tests/test_it.py exited with status 1" in done.stdout


def test_a_teardown_that_hangs_after_a_failure_fails_the_run(project, monkeypatch):
    monkeypatch.setenv("PYTEST_PLUGINS", "pytest_timeout")
    fixture = "@pytest.fixture\ndef client():\n    yield\n    time.sleep(30)\n    os._exit(0)"
    write(project, it=f"{fixture}\n@pytest.mark.timeout(2)\ndef test_wrong(client): assert 0")
    assert "in client" in run(project, "tests").stdout


def test_the_other_name_of_a_test_file_is_found(project):
    (project / "tests/suffix_test.py").write_text("def test_suffix(): pass")
    assert passed(project, "tests", "--tier", "quick") == ["suffix"]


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


def test_a_run_leaves_the_temporary_files_of_other_pytest_processes_alone(project, monkeypatch):
    """Each pytest process removes the old folders under its root. Two of them fail if they remove the same one."""
    shared = project / "temporary"
    earlier = [shared / f"pytest-of-{getpass.getuser()}/pytest-{number}" for number in range(5)]
    for folder in earlier:
        folder.mkdir(parents=True)
    monkeypatch.delenv("PYTEST_DEBUG_TEMPROOT", raising=False)
    write(project, it="def test_it(tmp_path): (tmp_path / 'file').touch()")
    assert passed(project, "tests") == ["it"]
    assert sorted(shared.glob("*/*")) == earlier


def test_the_files_of_a_failed_test_are_kept(project):
    write(project, it="def test_it(tmp_path): (tmp_path / 'broker.log').touch(); assert False")
    assert run(project, "tests").returncode == 1
    assert list((project / "temporary").rglob("broker.log"))


def test_a_process_that_cannot_be_started_leaves_no_folder(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setattr(sys, "executable", str(tmp_path / "missing"))
    with pytest.raises(FileNotFoundError):
        Processes([]).run(("tests/test_it.py",))
    assert list(tmp_path.iterdir()) == []
