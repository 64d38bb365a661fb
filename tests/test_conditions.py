"""Tests conftest.py: tests run in a process environment like that of users, and a run that checks nothing fails."""

import os
import runpy
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]


@pytest.mark.posix("permissions are not set with chmod")
def test_file_modes_apply_to_the_tests_and_their_children(tmp_path, pytestconfig):
    if pytestconfig.getoption("--as-root"):
        pytest.skip("--as-root")
    file = tmp_path / "secret"
    file.touch(mode=0)
    for mode in ("r", "w"):
        with pytest.raises(PermissionError):
            file.open(mode).close()
    script = "import sys; open(sys.argv[1])"
    child = subprocess.run([sys.executable, "-c", script, file], capture_output=True, text=True, check=False)
    assert "PermissionError" in child.stderr


def run_pytest(folder, source, *options):
    shutil.copy(ROOT / "conftest.py", folder)
    (folder / "test_it.py").write_text(f"import os, pytest\n{source}")
    environment = {**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", *options]
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)


@pytest.mark.posix("it has no such limit")
def test_many_descriptors_are_open_on_request(tmp_path):
    source = "def test_high(): assert os.dup(0) > 1024\ndef test_skipped(): pytest.skip()"
    done = run_pytest(tmp_path, source, "--many-descriptors")
    assert done.returncode == 0, done.stdout


def test_a_run_that_skips_everything_fails(tmp_path):
    done = run_pytest(tmp_path, "def test_skipped(): pytest.skip()")
    assert done.returncode == pytest.ExitCode.NO_TESTS_COLLECTED and "nothing was checked" in done.stdout


def test_collecting_passes_although_a_module_is_skipped(tmp_path):
    (tmp_path / "test_skipped_module.py").write_text("import pytest\npytest.skip(allow_module_level=True)")
    done = run_pytest(tmp_path, "def test_collected(): pass", "--collect-only")
    assert done.returncode == pytest.ExitCode.OK and "1 skipped" in done.stdout, done.stdout


@pytest.mark.parametrize(
    ("module", "option"),
    [
        ("tests.sim.log", "--rounds=0"),
        *((f"tests.sim.{name}", "--seeds=0") for name in ("nodes", "raft", "replication", "shortcut", "groups")),
        ("compat.chaos.kill_loop", "--rounds=0"),
        ("compat.chaos.rolling_restart", "--times=0"),
        ("compat.storage.compaction", "--rounds=0"),
        ("compat.storage.disk_errors", "misspelt"),
    ],
)
@pytest.mark.posix("some of these commands do not run there")
@pytest.mark.filterwarnings("ignore:.*found in sys.modules")
def test_a_command_refuses_to_check_nothing(module, option, monkeypatch):
    monkeypatch.setattr(sys, "argv", [module, option])
    with pytest.raises(SystemExit, match="2"):
        runpy.run_module(module, run_name="__main__", alter_sys=True)
