"""Finds the files of the quick and the slow tests without importing them, which would take a minute."""

import re
from pathlib import Path

QUICK = "not slow"
MARKS = {"quick": QUICK, "slow": "slow", "all": ""}
"""The expression for pytest's -m that selects each tier."""


def is_slow_file(path):
    """Return whether `slow` is the file's first mark. Other forms of the mark work too, but cost the import."""
    last_marks = path.read_text("utf-8").rpartition("\npytestmark = ")[2]
    return re.match(r"(\[\s*)?pytest\.mark\.slow\b", last_marks) is not None


def files_of(tier):
    """Return the test files that can have tests of a tier, relative to the repository's root."""
    paths = sorted({*Path("tests").rglob("test_*.py"), *Path("tests").rglob("*_test.py")})  # as pytest does
    if tier == "quick":
        paths = [path for path in paths if not is_slow_file(path)]
    return [path.as_posix() for path in paths]
