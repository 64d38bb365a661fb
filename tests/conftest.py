"""Shared pytest configuration for tests/.

A plain `pytest` runs the quick tier. With a path, `-k` or `-m`, it also runs the slow tests that these select.

Property tests have no deadline, because machines differ and compat/bench measures speed. They use the same examples in
each run, so a result changes only with the code. `--hypothesis-profile random` tries more examples, chosen at random.
"""

from __future__ import annotations

import gc
import sys
from pathlib import Path

import pytest
from hypothesis import settings

from tests import times
from tests.loop_watchdog import LoopWatchdog
from tests.tiers import is_quick

settings.register_profile("klamm", deadline=None, max_examples=80, derandomize=True)
settings.register_profile("random", deadline=None, max_examples=600)
settings.load_profile("klamm")
gc.set_threshold(50_000, 4, 500)  # with Python's default, garbage collection takes a fifth of the first test collection
_recorded_costs = pytest.StashKey[dict]()


def pytest_configure(config: pytest.Config) -> None:
    has_paths = config.args_source != pytest.Config.ArgsSource.TESTPATHS
    has_selection = any(config.getoption(name, None) for name in ("markexpr", "keyword", "soak", "lf"))
    is_quick_tier = not has_paths and not has_selection
    config.stash[_recorded_costs] = times.by_file(times.read(times.RECORDED)) if is_quick_tier else {}


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Leave the slow files out of the quick tier. None leaves the decision to pytest."""
    file = collection_path.relative_to(Path(__file__).parents[1]).as_posix()
    return None if is_quick(file, config.stash[_recorded_costs]) else True


@pytest.hookimpl(tryfirst=True)  # before pytest applies -m
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Give the tests of slow files the mark `slow`, if `-m` asks for it."""
    if "slow" not in config.option.markexpr:
        return
    costs = times.by_file(times.read(times.RECORDED))
    for item in items:
        file = item.nodeid.partition("::")[0]
        if file.startswith("tests/") and not is_quick(file, costs):
            item.add_marker(pytest.mark.slow)


def pytest_collection_finish() -> None:
    gc.freeze()  # or each collection of garbage walks through all tests and their parameters


@pytest.fixture
def loop_watchdog() -> type[LoopWatchdog]:
    """Fails a test whose code holds the event loop: `with loop_watchdog(limit_ms=100): await ...`."""
    return LoopWatchdog


if sys.platform == "win32":

    class _WithSlashes(type(Path())):
        def __str__(self) -> str:
            return super().__str__().replace("\\", "/")

    @pytest.fixture
    def tmp_path(tmp_path: Path) -> Path:
        """As klamm writes paths, and as a properties file needs them. compat/features/systems has backslashes."""
        return _WithSlashes(tmp_path)
