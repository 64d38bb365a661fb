"""Takes the last release's manual from git, and judges its examples.

An example that is broken on purpose needs an entry in `excuses.toml`. It must then fail as it is, and pass after the
upgrade step that the entry names.
"""

import subprocess
import tomllib
from collections.abc import Callable
from functools import cache
from pathlib import Path
from typing import TypeVar

import pytest

from compat.harness.kafka_jars import ROOT
from compat.promises import RELEASES

Example = TypeVar("Example")

_CHANGES = tomllib.loads(Path(__file__).with_name("excuses.toml").read_text("utf-8"))
EXCUSES, RACES = _CHANGES.get("excuse", []), _CHANGES.get("race", [])


def git(*arguments: str) -> str:
    done = subprocess.run(["git", "-C", ROOT, *arguments], capture_output=True, encoding="utf-8", check=False)
    assert done.returncode == 0, f"{done.stderr}The guard needs a clone with its history: git fetch --unshallow"
    return done.stdout


def changed(page: str, text: str, changes: list[dict[str, str]]) -> str:
    for change in changes:
        if change["page"] == page:
            text = text.replace(change["old"], change["new"])
    return text


@cache
def released(path: str) -> str:
    return changed(path, git("show", f"{RELEASES[0]}:{path}"), RACES)


def upgraded(page: str) -> str:
    """Return a released page after this version's upgrade steps."""
    return changed(page, released(page), EXCUSES)


def check(page: str, extract: Callable[[str], Example], run: Callable[[Example, Path], object], tmp_path: Path) -> None:
    """Run what `extract` takes from a page. If an excuse changes that, the released form must fail."""
    before, after = extract(released(page)), extract(upgraded(page))
    run(after, tmp_path)
    if before != after:
        (tmp_path / "released").mkdir()
        with pytest.raises((subprocess.CalledProcessError, SystemExit, AssertionError, AttributeError, TypeError)):
            run(before, tmp_path / "released")


def skip_if_current(page: str, extract: Callable[[str], object]) -> None:
    """Leave out a slow example that the checkout's manual still has, because `compat/features` runs it."""
    if (ROOT / page).exists() and extract(released(page)) == extract((ROOT / page).read_text("utf-8")):
        pytest.skip("not applicable: the current manual has the same example")
