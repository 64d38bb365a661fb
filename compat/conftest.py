"""Pytest options and fixtures for the compat suites: `--target`, a running broker, and Kafka's command line tools.

A test fails if a program that it needs is missing. With `--allow-missing`, it is skipped instead.
"""

from __future__ import annotations

import argparse
import shutil
import sys
from collections.abc import Callable, Generator, Iterator
from pathlib import Path

import pytest

_ROOT = Path(__file__).resolve().parent.parent
# With `--import-mode=importlib`, the `pytest` command does not put the repository's root on sys.path.
if str(_ROOT) not in sys.path:
    sys.path.insert(0, str(_ROOT))

from compat.clients.client_libraries import Library  # noqa: E402
from compat.clients.java.tools import Tools  # noqa: E402
from compat.harness.external import DISPOSABLE_HELP, ExternalTarget, interrupt_on_signals  # noqa: E402
from compat.harness.targets import KafkaTarget, KlammTarget, Target  # noqa: E402
from compat.kit.guard.gate import NOT_CONFINED, gated  # noqa: E402

_KINDS: dict[str, Callable[[], KlammTarget | KafkaTarget]] = {"klamm": KlammTarget, "kafka": KafkaTarget}
_TIMEOUT_S = 600  # only against hangs, and longer than in tests/, because many of these tests start JVMs
# The directories of brokers that served a failed test. They are kept for debugging.
_kept = pytest.StashKey[set[Path]]()


def _spec(text: str) -> str:
    if text not in _KINDS and ":" not in text:
        raise argparse.ArgumentTypeError(f"{text!r} is neither {' nor '.join(_KINDS)} nor HOST:PORT")
    return text


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("compat")
    group.addoption(
        "--target",
        type=_spec,
        default="klamm",
        help="the broker under test: klamm, kafka, or HOST:PORT of one that runs",
    )
    group.addoption("--disposable", action="store_true", help=DISPOSABLE_HELP)
    group.addoption("--client", metavar="FOLDER", help="in test_clients.py: only this client library")
    group.addoption("--allow-missing", action="store_true", help="skip tests whose programs are not installed")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "needs(*programs): programs on the path without which the test fails")
    config.addinivalue_line("markers", "confined: uses only names of `free_name`, so it runs on a guarded server")
    # The wheel has no pyproject.toml to declare this mark.
    config.addinivalue_line("markers", "only_in_all(reason): of klamm's own CI runs, only `.ci/run all` runs it")
    if ":" in config.getoption("--target", "") + config.getoption("--pair", ""):
        interrupt_on_signals()


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    here = Path(__file__).parent
    for item in items:
        if here in item.path.parents and item.get_closest_marker("timeout") is None:
            item.add_marker(pytest.mark.timeout(_TIMEOUT_S))
    if folder := config.getoption("--client"):
        others = [item for item in items if _client_of(item) not in (None, folder)]
        config.hook.pytest_deselected(items=others)
        items[:] = [item for item in items if item not in others]


def _client_of(item: pytest.Item) -> str | None:
    """Return the folder of the client library that a test is parametrized with."""
    parameters = item.callspec.params if isinstance(item, pytest.Function) and hasattr(item, "callspec") else {}
    library = parameters.get("library")
    return library.folder if isinstance(library, Library) else None


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    is_guarded = ":" in item.config.getoption("--target", "") and not item.config.getoption("--disposable")
    if is_guarded and "target" in getattr(item, "fixturenames", ()) and not item.get_closest_marker("confined"):
        pytest.skip(NOT_CONFINED)
    wanted = {name for marker in item.iter_markers("needs") for name in marker.args}
    if missing := sorted(name for name in wanted if shutil.which(name) is None):
        reason = f"not installed: {', '.join(missing)}"
        if item.config.getoption("--allow-missing"):
            pytest.skip(reason)
        pytest.fail(f"{reason} (--allow-missing skips such tests)", pytrace=False)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed:
        for fixture in ("target", "fresh_target"):
            running = getattr(item, "funcargs", {}).get(fixture)
            if running is not None:
                if not isinstance(running, ExternalTarget):
                    item.session.stash.setdefault(_kept, set()).add(running.directory)
                report.sections.append((f"{running.name} {running.bootstrap}", running.log_tail()))
    return report


def _run(request: pytest.FixtureRequest, *, is_shared: bool) -> Iterator[Target]:
    spec = request.config.getoption("--target")
    if spec not in _KINDS:
        if not is_shared:
            pytest.skip(f"needs a broker of its own; {spec} runs already")
        server = ExternalTarget(spec, is_disposable=request.config.getoption("--disposable"))
        with server, gated(server) as (running, _):
            yield running
        return
    broker = _KINDS[spec]()
    try:
        broker.start()
        yield broker
        broker.stop()
    except BaseException:
        request.session.stash.setdefault(_kept, set()).add(broker.directory)
        raise
    finally:
        broker.kill()
        if broker.directory not in request.session.stash.setdefault(_kept, set()):
            broker.remove()


@pytest.fixture(scope="module")
def target(request: pytest.FixtureRequest) -> Iterator[Target]:
    """A running broker that all tests of the module share. Its directory is kept after a failure."""
    yield from _run(request, is_shared=True)


@pytest.fixture
def fresh_target(request: pytest.FixtureRequest) -> Iterator[Target]:
    """A running broker for this test alone. Its directory is kept after a failure."""
    yield from _run(request, is_shared=False)


@pytest.fixture(scope="session")
def tools(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Tools]:
    """Kafka's command line tools, in one JVM for all tests."""
    running = Tools(tmp_path_factory.mktemp("tools"))
    yield running
    running.close()
