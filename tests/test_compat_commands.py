"""Tests that every `python -m compat.NAME` command that a release documented still exists, even if its module has
moved.
"""

import importlib.util
import subprocess
import sys
from pathlib import Path

import pytest

COMMANDS = """
    bench bench.page bench.steps cluster_kill cluster_tools compaction controller_records damage damage.corpus
    damage.page differential.recording differential.sequences disk_errors dump_log dump_log.repairing group_facts image
    earlier_releases installation features.installation.archives features.installation.wheels
    kafka_python.integration kfake kill_loop kit.gained kit.pages kit.planted partitions power_cut proxy.overhead
    proxy.record release rolling_restart sarama.functional scripted shared_directory shared_directory.recorded
    shared_directory.recorded_state transaction_kills clusters.hand_over features.registry.limits
    features.registry.public_files recording.api_versions
"""


@pytest.mark.parametrize("name", COMMANDS.split())
def test_command_resolves(name):
    spec = importlib.util.find_spec(f"compat.{name}")
    assert spec is not None
    is_package = spec.submodule_search_locations is not None
    if is_package:
        spec = importlib.util.find_spec(f"compat.{name}.__main__")
        assert spec is not None, "the package has no __main__.py"
    assert is_package or '__name__ == "__main__"' in Path(spec.origin).read_text(encoding="utf-8")


def test_pytest_finds_a_former_path():
    command = [sys.executable, "-m", "pytest", "--collect-only", "compat/test_waiting.py"]
    done = subprocess.run(command, cwd=Path(__file__).parents[1], capture_output=True, text=True, check=False)
    assert "compat/harness/test_waiting.py" in done.stdout, done.stdout + done.stderr
