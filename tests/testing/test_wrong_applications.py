"""However an application runs and fails, its test goes red, and no other test does."""

import asyncio
import json
import shutil
import subprocess
import sys
import threading
import time
import warnings
from pathlib import Path

import pytest
import trio

from compat.harness.waiting import wait_until
from klamm.testing import ApplicationError, Cluster, KlammWarning

pytestmark = pytest.mark.slow

RECORDING = """
import json
outcomes = {}

def pytest_runtest_logreport(report):
    outcomes.setdefault(report.nodeid, []).append(report.outcome)

def pytest_warning_recorded(warning_message, nodeid):
    if warning_message.category.__name__ == "KlammWarning":
        outcomes[nodeid].append("warned")

def pytest_sessionfinish():
    with open("outcomes.json", "w") as file:
        json.dump(outcomes, file)
"""


@pytest.mark.posix("its command handles SIGTERM")
def test_exactly_the_wrong_tests_go_red(tmp_path):
    (tmp_path / "conftest.py").write_text(RECORDING)
    shutil.copy(Path(__file__).parent / "projects" / "with_wrong_applications.py", tmp_path / "test_it.py")
    command = [sys.executable, "-m", "pytest", "--tb=line", "--disable-plugin-autoload", "-p", "klamm.testing.plugin"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False)
    outcomes = json.loads((tmp_path / "outcomes.json").read_text())
    assert len(outcomes) == 58, done.stdout
    failed = [name for name in outcomes if "failed" in outcomes[name]]
    assert failed == [name for name in outcomes if "test_wrong" in name]
    warned = [name for name in outcomes if "warned" in outcomes[name] and name not in failed]
    assert warned == [name for name in outcomes if "test_doubtful" in name]
    assert outcomes["test_it.py::test_skipped"] == ["passed", "skipped", "passed"]


@pytest.fixture(scope="module")
def cluster():
    with Cluster() as cluster:
        yield cluster


def outcome_of_stop(application):
    with warnings.catch_warnings(record=True) as shown:
        warnings.simplefilter("always", KlammWarning)
        try:
            application.stop(60)
        except ApplicationError:
            return "failed"
    return "doubtful" if shown else "clean"


@pytest.mark.posix("it has no SIGTERM")
@pytest.mark.parametrize(
    ("handler", "outcome"),
    [
        ("-", "clean"),
        ("exit 0", "clean"),
        ("exit 143", "clean"),
        ("exit 241", "clean"),
        ("exit 130", "clean"),
        ("exit 1", "failed"),
        ("kill -ABRT $$", "failed"),
        ("echo signal: terminated; exit 1", "doubtful"),
        ("echo Exception in thread hook; exit 143", "doubtful"),
        ("echo 2026/12/24 18:00:00 context canceled; exit 1", "doubtful"),
        ("echo commit failed: context canceled; exit 1", "failed"),
        ("echo panic: context canceled; exit 2", "failed"),
    ],
)
def test_how_a_command_ends_after_sigterm(cluster, tmp_path, handler, outcome):
    script = f"trap '{handler}' TERM; echo panic: an earlier one; while :; do sleep 0.01 & wait; done"
    application = cluster.run(["sh", "-c", f"ulimit -c 0; {script}"], cwd=tmp_path)
    wait_until(lambda: application.output)
    assert outcome_of_stop(application) == outcome


@pytest.mark.parametrize(
    ("status", "has_error", "outcome"),
    [(0, False, "clean"), (130, False, "clean"), (1, False, "doubtful"), (1, True, "failed")],
)
def test_how_a_function_exits_after_its_interruption(cluster, status, has_error, outcome):
    ready = threading.Event()

    def main():
        try:
            ready.set()
            while True:
                time.sleep(0.01)
        except KeyboardInterrupt:
            try:
                1 / (not has_error)
            finally:
                sys.exit(status)

    application = cluster.run(main)
    ready.wait()
    assert outcome_of_stop(application) == outcome


@pytest.mark.parametrize("loop", ["asyncio.run", "run_forever", "blocked", "trio.run"])
def test_a_function_that_runs_an_event_loop_is_stopped_as_by_ctrl_c(cluster, loop, monkeypatch):
    """Except for the blocked one, these loops are idle for good, so that only their own wakeup can reach them."""
    ready, steps = threading.Event(), []

    async def serve(library):
        try:
            ready.set()
            while loop == "blocked":
                time.sleep(0.01)
            await library.Event().wait()
        finally:
            steps.append("cleanup")

    def main():
        try:
            if loop == "trio.run":
                trio.run(serve, trio)
            elif loop == "run_forever":
                with asyncio.Runner() as runner:
                    steps.append(runner.get_loop().create_task(serve(asyncio)))
                    runner.get_loop().run_forever()
            else:
                asyncio.run(serve(asyncio))
        except KeyboardInterrupt:
            steps.append("interrupted")

    monkeypatch.setattr("klamm.testing.applications.interrupts._BLOCKED_S", 0.01 if loop == "blocked" else 60)
    with cluster.run(main):
        ready.wait()
    assert steps[-2:] == ["cleanup", "interrupted"]


def test_a_cleanup_that_awaits_another_task_is_interrupted_again(cluster):
    ready = threading.Event()

    async def serve():
        worker = asyncio.ensure_future(asyncio.Event().wait())
        try:
            ready.set()
            await asyncio.Event().wait()
        finally:
            await worker

    application = cluster.run(lambda: asyncio.run(serve()), stop_timeout=1)
    ready.wait()
    with pytest.warns(KlammWarning, match="has cancelled all its tasks"):
        application.stop()


def test_a_function_that_cannot_run_says_so(cluster):
    def generator():
        yield

    with pytest.raises(TypeError, match="would run none of its code"):
        cluster.run(generator)
    assert list(cluster.run(lambda: generator()).wait()) == [None]
    with pytest.raises(RuntimeError, match=r"For trio, use run\(trio.run, main\), or a command"):
        cluster.run(trio.sleep, 1).wait()
