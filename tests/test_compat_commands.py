"""Tests that pytest still finds a file of compat/ by the path that release 0.1 documented."""

import subprocess
import sys
from pathlib import Path


def test_pytest_finds_a_former_path():
    command = [sys.executable, "-m", "pytest", "--collect-only", "compat/test_waiting.py"]
    done = subprocess.run(command, cwd=Path(__file__).parents[1], capture_output=True, text=True, check=False)
    assert "compat/harness/test_waiting.py" in done.stdout, done.stdout + done.stderr
