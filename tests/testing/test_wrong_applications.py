"""However an application runs and fails, its test goes red, and no other test does."""

import asyncio
import json
import shutil
import subprocess
import sys
import threading
import time
import warnings
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
import trio

from compat.harness.waiting import wait_until
from klamm.findings import Kind
from klamm.testing import ApplicationError, Cluster, KlammWarning
from tests.control.members import PROTOCOLS, member
from tests.finding_kinds import finds

SHARED = Path(__file__).parents[2] / "clients/go/testdata"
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
@pytest.mark.parametrize("case", json.loads((SHARED / "shutdowns.json").read_text()), ids=lambda case: case["name"])
def test_the_shared_table_of_shutdowns(cluster, case):
    words = ["sh", SHARED / "shutdown.sh", case["before"], case["after"], case["status"]]
    application = cluster.run(words, stop_status=case["expected"])
    wait_until(lambda: "ready" in application.output)
    assert outcome_of_stop(application) == case["verdict"]


@pytest.mark.posix("it has no SIGTERM")
@pytest.mark.parametrize(("handler", "outcome"), [("-", "clean"), ("kill -KILL $$", "failed")])
def test_a_command_that_dies_of_a_signal(cluster, handler, outcome):
    application = cluster.run(["sh", "-c", f"trap '{handler}' TERM; (echo ready; exec sleep 300) & wait"])
    wait_until(lambda: application.output)
    assert outcome_of_stop(application) == outcome


def idle(ready):
    ready.set()
    while True:
        time.sleep(0.01)


@pytest.mark.parametrize(("stop_status", "outcome"), [(None, "doubtful"), (1, "clean"), (2, "failed")])
def test_a_function_that_exits_after_its_handler(cluster, stop_status, outcome):
    ready = threading.Event()

    def main():
        with suppress(KeyboardInterrupt):
            idle(ready)
        sys.exit(1)

    application = cluster.run(main, stop_status=stop_status)
    ready.wait()
    assert outcome_of_stop(application) == outcome


def exits_with_a_message(ready):
    try:
        idle(ready)
    except KeyboardInterrupt:
        sys.exit("ERROR: stopped")


def returns(ready):
    with suppress(KeyboardInterrupt):
        idle(ready)


def backs_off(ready):
    try:
        raise ConnectionError
    except ConnectionError:
        idle(ready)


async def awaits_work(ready):
    try:
        asyncio.Queue().get_nowait()
    except asyncio.QueueEmpty:
        ready.set()
        await asyncio.Event().wait()


@pytest.mark.parametrize(
    ("main", "options", "outcome"),
    [
        (exits_with_a_message, {}, "doubtful"),
        (exits_with_a_message, {"stop_warnings": False}, "clean"),
        (returns, {"stop_status": 1, "stop_warnings": False}, "failed"),
        (backs_off, {}, "clean"),
        (awaits_work, {}, "clean"),
    ],
)
def test_how_a_function_is_judged(cluster, monkeypatch, main, options, outcome):
    monkeypatch.setattr("klamm.testing.applications.application._CLEANUP_S", 0)
    ready = threading.Event()
    application = cluster.run(main, ready, **options)
    ready.wait()
    assert outcome_of_stop(application) == outcome


def test_an_exit_does_not_erase_an_exception_and_all_doubts_are_shown(cluster):
    def main():
        try:
            raise KeyError("cups")
        finally:
            sys.exit(0)

    with finds(Kind.DOUBTFUL_SHUTDOWN, "KeyError", "stop_status"), cluster.run(main, stop_status=1) as job:
        job.wait()


@pytest.mark.parametrize("is_async", [False, True])
def test_a_stop_does_not_erase_an_exception_in_flight(cluster, monkeypatch, is_async):
    ready = threading.Event()

    def main():
        with suppress(KeyboardInterrupt):
            try:
                raise KeyError("cups")
            finally:
                idle(ready)

    async def main_async():
        try:
            raise KeyError("cups")
        finally:
            ready.set()
            await asyncio.Event().wait()

    monkeypatch.setattr("klamm.testing.applications.application._CLEANUP_S", 0)
    with finds(Kind.DOUBTFUL_SHUTDOWN, "KeyError"), cluster.run(main_async if is_async else main):
        ready.wait()


@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.parametrize("case", ["unasked", "awaited", "a job ends", "no trace", "replaced", "reads only the output"])
def test_a_consumer_that_has_left_before_the_stop(monkeypatch, protocol, case):
    monkeypatch.setattr("klamm.testing.applications.application._CLEANUP_S", 0)
    with Cluster(topics=["t", "out"]) as cluster, ExitStack() as others:
        cluster.produce("t", "tea")
        text = "ready" if case == "no trace" else "Error\n    at ready"
        application = cluster.run([sys.executable, "-c", f"import time; print({text!r}); time.sleep(300)"])
        wait_until(lambda: "ready" in application.output)
        with member(cluster, topic="out" if case == "reads only the output" else "t", protocol=protocol):
            cluster.wait(group="g")
        wait_until(lambda: any(event["kind"] == "leave" for event in cluster.events()))
        if case == "awaited":
            cluster.wait(group="g", members=0)
        elif case == "a job ends":
            with cluster.run(int) as job:
                job.wait()
        elif case == "replaced":
            others.enter_context(member(cluster, protocol=protocol))
            cluster.wait(group="g")
        assert outcome_of_stop(application) == ("doubtful" if case in ("unasked", "awaited", "a job ends") else "clean")


def test_a_crash_that_is_under_way_fails_with_its_own_error(cluster, monkeypatch):
    has_left = threading.Event()

    async def main():
        try:
            with member(cluster):
                cluster.wait(group="g", lag=0)
                raise KeyError("cups")
        finally:
            has_left.set()
            await asyncio.sleep(0.2)  # a cleanup that the stop would cancel

    monkeypatch.setattr("klamm.testing.applications.application._CLEANUP_S", 60)
    cluster.produce("t", "tea")
    with pytest.raises(KeyError), cluster.run(main):
        has_left.wait()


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
    with finds(Kind.DOUBTFUL_SHUTDOWN, "tasks"):
        application.stop()


def test_a_function_that_cannot_run_says_so(cluster):
    def generator():
        yield

    with pytest.raises(TypeError, match="would run none of its code"):
        cluster.run(generator)
    assert list(cluster.run(lambda: generator()).wait()) == [None]
    with pytest.raises(RuntimeError, match=r"For trio, use run\(trio.run, main\), or a command"):
        cluster.run(trio.sleep, 1).wait()


def test_a_task_that_has_died_unseen_causes_a_warning(cluster, monkeypatch):
    has_left = threading.Event()

    async def consume():
        with member(cluster):
            cluster.wait(group="g", lag=0)
            raise KeyError("cups")

    async def main():
        await asyncio.gather(consume(), return_exceptions=True)
        has_left.set()
        await asyncio.Event().wait()

    monkeypatch.setattr("klamm.testing.applications.application._CLEANUP_S", 0)
    cluster.produce("t", "tea")
    with warnings.catch_warnings(record=True) as shown:
        warnings.simplefilter("always", KlammWarning)
        with cluster.run(main):
            has_left.wait()
    assert ["had left group g" in str(each.message) for each in shown] == [True]
