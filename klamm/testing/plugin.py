"""The pytest plugin: a cluster as a fixture with function, module or session scope.

Each pytest-xdist worker has its own clusters, on free ports. klamm is only imported when a test uses a fixture.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence
from importlib.machinery import ModuleSpec, PathFinder
from typing import TYPE_CHECKING

import pytest

from klamm import testing

if TYPE_CHECKING:
    from klamm.testing.cluster import Cluster


class _InstalledModules:
    """Finds the modules of klamm before pytest does.

    pytest rewrites the assertions of the whole package of a plugin, and so compiles the server again in place of
    loading its installed bytecode.
    """

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None, target: object = None) -> ModuleSpec | None:
        is_server = name.startswith("klamm.") and not name.startswith("klamm.kit.")  # the kit has tests
        return PathFinder.find_spec(name, path) if is_server else None


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    """The first hook that a plugin gets: a conftest.py may import klamm."""
    finder = _InstalledModules()
    sys.meta_path.insert(0, finder)

    @early_config.add_cleanup
    def remove() -> None:
        if finder in sys.meta_path:
            sys.meta_path.remove(finder)


def pytest_addoption(parser: pytest.Parser) -> None:
    text = "run klamm's clusters in a child process, unless they have the argument `process`"
    parser.getgroup("klamm").addoption("--klamm-process", action="store_true", help=text)
    parser.addini("klamm_process", text, type="bool", default=False)


def pytest_configure(config: pytest.Config) -> None:
    former = testing.prefers_child  # a run can be inside another one
    testing.prefers_child = config.getoption("--klamm-process") or config.getini("klamm_process")
    config.add_cleanup(lambda: setattr(testing, "prefers_child", former))


def _cluster() -> Iterator[Cluster]:
    with testing.Cluster() as cluster:
        yield cluster


@pytest.fixture
def klamm_cluster() -> Iterator[Cluster]:
    """A new cluster for each test."""
    yield from _cluster()


@pytest.fixture(scope="module")
def klamm_module_cluster() -> Iterator[Cluster]:
    """One cluster for all tests of a module; `reset()` deletes its topics and groups."""
    yield from _cluster()


@pytest.fixture(scope="session")
def klamm_session_cluster() -> Iterator[Cluster]:
    """One cluster for the whole run, or for each xdist worker; `reset()` deletes its topics and groups."""
    yield from _cluster()
