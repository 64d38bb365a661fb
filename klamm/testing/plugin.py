"""The pytest plugin: cluster fixtures with function, module and session scope, and the `klamm` marker for their
arguments.

`plugin_watcher.py` follows the tests. Each pytest-xdist worker has its own clusters, on free ports. The server is
imported only when a test uses a fixture.
"""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Iterator, Sequence
from importlib.machinery import ModuleSpec, PathFinder
from typing import TYPE_CHECKING, Any, Final, get_args

import pytest

from klamm import testing

if TYPE_CHECKING:
    from klamm.testing.cluster import Cluster

_MARKER: Final = "klamm"
_ENGINE_OPTIONS: Final = {
    "engine": "what runs the clusters without the argument `engine`: klamm, kafka, or a release such as kafka-4.1",
    "provider": "where Kafka comes from: containers, jars, or auto, the default",
    "kafka_home": "an installation of Kafka to run",
}
_USE_OWN: Final = "use the fixture klamm_cluster"


class _InstalledModules:
    """An import finder that loads klamm's modules before pytest's assertion rewriting hook sees them.

    pytest rewrites the whole package of a plugin, so without this finder it would recompile the server instead of
    loading its bytecode.
    """

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None, target: object = None) -> ModuleSpec | None:
        is_server = name.startswith("klamm.") and not name.startswith("klamm.kit.")  # the kit's tests do need rewriting
        return PathFinder.find_spec(name, path) if is_server else None


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    """Install the `_InstalledModules` finder.

    This is done in pytest's earliest hook, because a conftest.py may import klamm.
    """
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
    text = "what reset() keeps by default: some of users, acls, quotas and settings, or all"
    parser.getgroup("klamm").addoption("--klamm-reset-keep", metavar="LIST", help=text)
    parser.addini("klamm_reset_keep", text, type="args")
    text = "fail a test that gets a warning from klamm"
    parser.getgroup("klamm").addoption("--klamm-fail-on-warnings", action="store_true", help=text)
    parser.addini("klamm_fail_on_warnings", text, type="bool", default=False)
    parser.addini("klamm_allow", "the kinds of findings that fail no test, such as unread-input", type="args")
    for name, text in _ENGINE_OPTIONS.items():
        parser.getgroup("klamm").addoption(f"--klamm-{name.replace('_', '-')}", metavar=name.upper(), help=text)
        parser.addini(f"klamm_{name}", text)
    add = parser.getgroup("klamm").addoption
    add("--klamm-explore", action="store_true", help="repeat each test of an application with one fault at a time")
    add("--klamm-replay", metavar="FAULT", help="explore with only this fault, and show its timeline")
    add("--klamm-accept", metavar="FILE", help="known findings of --klamm-explore that do not fail a test")
    add("--klamm-strict", action="store_true", help="fail a test if --klamm-explore could not test something in it")


def _engine_choice(config: pytest.Config) -> dict[str, str]:
    """Return the engine arguments from the command line and the ini file. Raises UsageError.

    The result is empty if the engine is klamm.
    """
    from_ini = {name: value for name in _ENGINE_OPTIONS if (value := config.getini(f"klamm_{name}"))}
    from_options = {name: value for name in _ENGINE_OPTIONS if (value := config.getoption(f"klamm_{name}")) is not None}
    if not from_ini and from_options in ({}, {"engine": "klamm"}):
        return {}
    from klamm.engine.choice import kafka_choice, merged

    for names, directory in ((from_ini, config.rootpath), (from_options, config.invocation_params.dir)):
        if "kafka_home" in names:
            names["kafka_home"] = str(directory / os.path.expanduser(names["kafka_home"]))
    try:
        kafka_choice(from_options, from_ini)
    except ValueError as error:
        raise pytest.UsageError(f"klamm: {error}") from None
    return merged(from_options, from_ini)


def _reset_keeps(config: pytest.Config) -> list[str]:
    """Return the default for the `keep` argument of `reset()`, from the command line or the ini file.

    Raises UsageError.
    """
    given = config.getoption("--klamm-reset-keep")
    names = (" ".join(config.getini("klamm_reset_keep")) if given is None else given).replace(",", " ").lower().split()
    if not names:
        return []
    from klamm.control.declarations import KeptKind

    known = get_args(KeptKind)
    if unknown := sorted(set(names) - {*known, "all"}):
        raise pytest.UsageError(f"klamm: klamm_reset_keep takes all, or some of {', '.join(known)}; not {unknown[0]}")
    return list(known) if "all" in names else names


def _allowed_in_project(config: pytest.Config) -> list[str]:
    """Return the kinds in the ini file's `klamm_allow`. Raises UsageError."""
    if not (names := " ".join(config.getini("klamm_allow")).replace(",", " ").split()):
        return []
    from klamm.findings import IN_TESTS, parse_kinds

    try:
        parse_kinds(names, IN_TESTS)
    except ValueError as error:
        raise pytest.UsageError(f"klamm: klamm_allow: {error}") from None
    return names


def pytest_configure(config: pytest.Config) -> None:
    from klamm.testing.plugin_summary import Observer, Summary
    from klamm.testing.plugin_watcher import PytestWatcher

    watcher, outer = (
        PytestWatcher(config.pluginmanager, _marker_failures, _allowed_by_markers, _allowed_in_project(config)),
        testing.hook,
    )
    testing.hook = testing.Hook(
        [Observer(config.pluginmanager), watcher],
        prefers_child=config.getoption("--klamm-process") or config.getini("klamm_process"),
        engine_choice=_engine_choice(config),
        reset_keeps=_reset_keeps(config),
        fails_on_warnings=config.getoption("--klamm-fail-on-warnings") or config.getini("klamm_fail_on_warnings"),
    )
    config.add_cleanup(lambda: setattr(testing, "hook", outer))  # pytest runs can be nested
    config.addinivalue_line("markers", f"{_MARKER}(**arguments): those of klamm.testing.Cluster, for klamm's fixtures")
    config.pluginmanager.register(watcher, "klamm-watcher")
    config.pluginmanager.register(Summary(), "klamm-summary")
    if config.getoption("--klamm-explore") or config.getoption("--klamm-replay") is not None:
        from klamm.explore.under_pytest import hooks

        config.pluginmanager.register(hooks)
    elif config.getoption("--klamm-accept") is not None:
        raise pytest.UsageError("klamm: --klamm-accept needs --klamm-explore")
    elif config.getoption("--klamm-strict"):
        raise pytest.UsageError("klamm: --klamm-strict needs --klamm-explore")


# -- the marker --


def _marks(node: pytest.Item | pytest.Collector) -> list[tuple[Any, pytest.Mark]]:
    """Return the `klamm` markers that need a cluster of their own, each with its node, from the outermost on."""
    marks = [(each, mark) for each in node.listchain() for mark in each.own_markers if mark.name == _MARKER]
    return [(each, mark) for each, mark in marks if mark.args or mark.kwargs.keys() - {"allow"}]


def _allowed_by_markers(node: pytest.Item | pytest.Collector) -> list[str]:
    """Return the kinds in the `allow` of all `klamm` markers. Unlike other arguments, it suits a shared cluster too."""
    given = [mark.kwargs["allow"] for mark in node.iter_markers(_MARKER) if "allow" in mark.kwargs]
    return [name for each in given for name in (each if isinstance(each, list | tuple | set) else [each])]


def _arguments(node: pytest.Item | pytest.Collector) -> dict[str, Any]:
    merged: dict[str, Any] = {}
    for _, mark in _marks(node):
        if mark.args:
            pytest.fail(f"the marker klamm takes its arguments by name, as in brokers=3, not {mark.args[0]!r}", False)
        for name, value in mark.kwargs.items():
            is_merged = name in ("config", "features") and all(
                hasattr(each, "keys") for each in (merged.get(name), value)
            )
            merged[name] = {**merged[name], **value} if is_merged else value
    return merged | ({"allow": allowed} if (allowed := _allowed_by_markers(node)) else {})


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Fail the test if its `klamm` marker cannot apply to the cluster fixture that it uses."""
    fixtures, marks = getattr(item, "fixturenames", ()), _marks(item)
    if allowed := _allowed_by_markers(item):
        from klamm.findings import AT_STARTUP, parse_kinds

        try:
            parse_kinds(map(str, allowed), AT_STARTUP)
        except ValueError as error:
            raise pytest.fail.Exception(f"invalid marker klamm: {error}", pytrace=False) from None
    if not marks or "klamm_cluster" in fixtures:
        return
    if "klamm_module_cluster" in fixtures:
        closest_node, _mark = marks[-1]
        if isinstance(closest_node, pytest.Item | pytest.Class):
            reason = "klamm_module_cluster takes only the marker klamm of its module"
            pytest.fail(f"{reason}: set `pytestmark = pytest.mark.klamm(...)`, or {_USE_OWN}", False)
    elif "klamm_session_cluster" in fixtures:
        reason = "the marker klamm cannot apply to klamm_session_cluster, which all modules share"
        pytest.fail(f"{reason}: {_USE_OWN} or klamm_module_cluster, or override klamm_session_arguments", False)


def _marker_failures(item: pytest.Item) -> list[str]:
    is_unused = any(node is item for node, _ in _marks(item)) and not hasattr(item, "has_klamm_cluster")
    return [f"the marker klamm has no effect on this test: {_USE_OWN}"] if is_unused else []


# -- the fixtures --


def _cluster(request: pytest.FixtureRequest, given: Any = None) -> Iterator[Cluster]:
    """Run a cluster with the arguments of the markers, or of the fixture `klamm_session_arguments` if `given`."""
    __tracebackhide__ = True
    arguments, reason = given or _arguments(request.node), ""
    try:
        cluster = testing.Cluster(**arguments)
    except (TypeError, ValueError) as error:
        reason = str(error).replace("Cluster.__init__()", "Cluster")
    if reason:
        pytest.fail(f"invalid {'fixture klamm_session_arguments' if given else 'marker klamm'}: {reason}", False)
    cluster._has_marked_rules = True
    with cluster:
        cluster._has_marked_rules = False  # a test that restarts the cluster does not have to trigger them again
        yield cluster
        if request.scope != "function" and arguments.get("faults"):
            from klamm.control.scope_controls import judge_rules
            from klamm.findings import in_test
            from klamm.testing.calls import send_unlisted

            with contextlib.suppress(testing.ClusterError):  # the cluster has stopped or hangs
                if findings := send_unlisted(cluster, judge_rules, keep_rules=False).findings:
                    pytest.fail("\n".join(map(in_test, findings)), False)


@pytest.fixture
def klamm_cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """A new cluster for each test, configured by the test's `klamm` markers."""
    request.node.has_klamm_cluster = True
    yield from _cluster(request)


@pytest.fixture(scope="module")
def klamm_module_cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """One cluster for all tests of a module, configured by the module's `klamm` marker.

    Call `reset()` between tests.
    """
    yield from _cluster(request)


@pytest.fixture(scope="session")
def klamm_session_arguments() -> dict[str, Any]:
    """The arguments of `Cluster` for `klamm_session_cluster`. Override this fixture in your conftest.py."""
    return {}


@pytest.fixture(scope="session")
def klamm_session_cluster(request: pytest.FixtureRequest, klamm_session_arguments: dict[str, Any]) -> Iterator[Cluster]:
    """One cluster for the whole run, or one per xdist worker. Call `reset()` between tests."""
    yield from _cluster(request, klamm_session_arguments)
