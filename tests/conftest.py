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

from tests.loop_watchdog import LoopWatchdog
from tests.tiers import QUICK, is_slow_file

settings.register_profile("klamm", deadline=None, max_examples=80, derandomize=True)
settings.register_profile("random", deadline=None, max_examples=600)
settings.load_profile("klamm")
gc.set_threshold(50_000, 4, 500)  # with Python's default, garbage collection takes a fifth of the first test collection


def pytest_configure(config: pytest.Config) -> None:
    has_paths = config.args_source != pytest.Config.ArgsSource.TESTPATHS
    has_selection = any(config.getoption(name, None) for name in ("markexpr", "keyword", "soak", "lf"))
    if not has_paths and not has_selection:
        config.option.markexpr = QUICK


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not import a file that has no quick test. None leaves the decision to pytest."""
    if config.option.markexpr == QUICK and collection_path.match("test_*.py") and is_slow_file(collection_path):
        return True
    return None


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
