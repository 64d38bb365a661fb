"""The mutants show what the tests in subjects.toml catch. That only protects a change if `.ci/run` has all of them."""

import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


def test_landing_runs_every_test_that_the_mutants_rely_on():
    files = set()
    for subject in tomllib.loads(Path(__file__).with_name("subjects.toml").read_text("utf-8")).values():
        for pattern in subject["tests"]:
            matches = list(ROOT.glob(pattern))
            assert matches, f"{pattern} matches no file"
            files.update(matches)
    command = [sys.executable, "-m", "pytest", "--collect-only", "-m", "only_in_all or not_in_ci", *sorted(files)]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == pytest.ExitCode.NO_TESTS_COLLECTED, done.stdout
