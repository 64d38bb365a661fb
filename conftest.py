"""The tiers of the tests in tests/ and compat/. A test with the mark `soak` only runs with `--soak`."""

import sys

import pytest


def pytest_addoption(parser):
    parser.addoption("--soak", action="store_true", help="also run the long tests; add `-m soak` for these alone")


def pytest_runtest_setup(item: pytest.Item):
    if sys.platform == "win32" and (mark := item.get_closest_marker("posix")):
        pytest.skip(f"not on Windows: {mark.args[0]}")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]):
    if not config.getoption("--soak"):
        config.hook.pytest_deselected(items=[item for item in items if item.get_closest_marker("soak")])
        items[:] = [item for item in items if not item.get_closest_marker("soak")]
