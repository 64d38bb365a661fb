"""The pytest plugin costs little, and clusters work with any event loop."""

from __future__ import annotations

import json
import subprocess
import sys
import time
from pathlib import Path

import pytest

from klamm.kproto.messages.heartbeat import HeartbeatRequest, HeartbeatResponse
from klamm.system import real_time
from klamm.testing import Cluster
from klamm.testing.plugin_watcher import PytestWatcher
from klamm.testing.wire import WireClient

TESTS = """
import sys

def loaders():
    return {name: type(module.__loader__).__name__ for name, module in sys.modules.items() if name.startswith("klamm")}

def test_without_a_cluster(pytestconfig):
    assert not pytestconfig.pluginmanager.has_plugin("klamm-sections")
    assert sorted(loaders())[:2] == ["klamm", "klamm.testing"]
    assert sorted(loaders())[2:] == [f"klamm.testing.plugin{part}" for part in ("", "_summary", "_watcher")]

def test_with_a_cluster(klamm_cluster):
    klamm_cluster.report()
    assert "klamm.coordinators.groups.group_coordinator" not in sys.modules
    assert loaders()["klamm.server.node"] == "SourceFileLoader"
"""
# As for an installed wheel, whose files pytest finds in the distribution.
CONFTEST = "import pytest; pytest.register_assert_rewrite('klamm.server')"


def test_the_server_is_loaded_late_and_from_its_bytecode(tmp_path: Path) -> None:
    (tmp_path / "test_it.py").write_text(TESTS)
    (tmp_path / "conftest.py").write_text(CONFTEST)
    command = [sys.executable, "-m", "pytest", "-q", "--disable-plugin-autoload", "-p", "klamm.testing.plugin"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False)
    assert "2 passed" in done.stdout, done.stdout + done.stderr


# -- one run of pytest with tests that pass and fail --

RECORDING = """
import json, pytest
from klamm.kproto.messages.heartbeat import HeartbeatRequest, HeartbeatResponse
from klamm.testing.wire import WireClient

outcomes = {}

def pytest_runtest_logreport(report):
    seen = "".join(text for title, text in report.sections if title == "what klamm saw")
    if report.failed or report.when == "call":
        outcomes[report.nodeid.rpartition("::")[2]] = [report.longreprtext if report.failed else "", seen]

def pytest_sessionfinish():
    with open("outcomes.json", "w") as file:
        json.dump(outcomes, file)

@pytest.fixture
def beat():
    def beat(cluster, client_id="app"):
        with WireClient(cluster.bootstrap_servers, client_id=client_id) as client:
            return client.ask(HeartbeatRequest(group_id="g"), 4, HeartbeatResponse).error_code
    return beat
"""
MARKED = """
import pytest
from klamm.explore.history import default_partition_count

pytestmark = pytest.mark.klamm(topics=["of-module"], config={"num.partitions": 2, "auto.create.topics.enable": False})

def partitions(cluster):
    cluster.create_topic("new", default_partition_count(cluster, "new"))
    return cluster.leader("new", 1)

@pytest.mark.klamm(topics=["of-class"], config={"log.retention.ms": 5})
class TestClass:
    def test_class(self, klamm_cluster):
        assert klamm_cluster.topics() == ["of-class"]
        assert partitions(klamm_cluster) == 1

    @pytest.mark.klamm(topics=["of-function"], brokers=2)
    @pytest.mark.parametrize("_", [pytest.param(0, marks=pytest.mark.klamm(topics=["of-case"]))])
    def test_closest(self, klamm_cluster, _):
        assert (klamm_cluster.topics(), len(klamm_cluster.nodes)) == (["of-case"], 2)

    def test_class_and_module_fixture(self, klamm_module_cluster): ...

def test_module(klamm_module_cluster):
    assert klamm_module_cluster.topics() == ["of-module"]

def test_no_cluster(): ...

def test_session(klamm_session_cluster): ...

@pytest.mark.klamm(brokers=2)
def test_unused(): ...

@pytest.mark.klamm(broker=2)
def test_unknown(klamm_cluster): ...

@pytest.mark.klamm(brokers=0)
def test_invalid(klamm_cluster): ...

@pytest.mark.klamm(3)
def test_positional(klamm_cluster): ...
"""
FAULTS = """
import logging, pytest
from klamm.testing import Cluster

RULE = "api=Heartbeat,do=error,error=FENCED_INSTANCE_ID"

@pytest.fixture(scope="module")
def for_several(klamm_session_cluster):
    return klamm_session_cluster.fault("count", api="EndTxn")

@pytest.mark.parametrize("fixture", ["klamm_cluster", "klamm_module_cluster", "klamm_session_cluster"])
def test_never(request, fixture, beat):
    cluster = request.getfixturevalue(fixture)
    cluster.fault("lose_request", group="other")
    beat(cluster, "earlier")

@pytest.mark.klamm
def test_applied(klamm_session_cluster, for_several, beat):
    assert len(klamm_session_cluster.clear()["rules"]) == 1
    klamm_session_cluster.fault("error", error="FENCED_INSTANCE_ID")
    klamm_session_cluster.fault("hold", api="Fetch", optional=True)
    beat(klamm_session_cluster, "earlier")
    klamm_session_cluster.reset()
    beat(klamm_session_cluster, "earlier")

def test_shared_report(klamm_session_cluster, beat):
    beat(klamm_session_cluster)
    assert False

@pytest.mark.klamm(faults=[RULE])
def test_marked_never(klamm_cluster): ...

@pytest.mark.klamm(faults=[RULE])
def test_marked_applied(klamm_cluster, beat):
    beat(klamm_cluster)
    klamm_cluster.reset()

def test_own_rule_of_the_start():
    with Cluster(faults=[RULE]): ...

def test_own_never():
    with Cluster() as cluster:
        cluster.fault("hold")

def test_own_report(beat):
    with Cluster(faults=[RULE]) as cluster:
        code = beat(cluster)
    assert not code
"""
OF_MODULE = """
import pytest

pytestmark = pytest.mark.klamm(faults=["api=Heartbeat,do=count", "api=EndTxn,do=count"])

def test_first(klamm_module_cluster): ...

def test_last(klamm_module_cluster, beat):
    beat(klamm_module_cluster)
"""
FAILURES = {
    "test_class_and_module_fixture": "klamm_module_cluster takes only the marker klamm of its module",
    "test_session": "the marker klamm cannot apply to klamm_session_cluster",
    "test_unused": "the marker klamm has no effect on this test",
    "test_unknown": "invalid marker klamm: Cluster got an unexpected keyword argument 'broker'",
    "test_invalid": "invalid marker klamm: brokers",
    "test_positional": "takes its arguments by name",
    **{
        f"test_never[klamm_{scope}cluster]": "the brokers saw instead: Heartbeat v4 from earlier at node 1: group g"
        for scope in ("", "module_", "session_")
    },
    "test_shared_report": "assert False",
    "test_marked_never": "fault 1 (api=Heartbeat do=error error=FENCED_INSTANCE_ID) never applied",
    "test_own_rule_of_the_start": "never applied",
    "test_own_never": "fault 1 (do=hold) never applied",
    "test_own_report": "assert not 82",
    "test_last": "fault 2 (api=EndTxn do=count) never applied",
}


def test_markers_rules_and_reports(tmp_path: Path) -> None:
    files = {"conftest": RECORDING, "test_marked": MARKED, "test_faults": FAULTS, "test_of_module": OF_MODULE}
    for name, text in files.items():
        (tmp_path / f"{name}.py").write_text(text)
    options = ["--strict-markers", "-W", "error", "--disable-plugin-autoload", "-p", "klamm.testing.plugin"]
    command = [sys.executable, "-m", "pytest", *options]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False)
    outcomes = json.loads((tmp_path / "outcomes.json").read_text())
    assert len(outcomes) == 22, done.stdout
    assert {name for name, (failure, _) in outcomes.items() if failure} == FAILURES.keys(), done.stdout
    for name, cause in FAILURES.items():
        assert cause in outcomes[name][0]
    assert "fault 1" not in outcomes["test_last"][0]
    shared, own = outcomes["test_shared_report"][1], outcomes["test_own_report"][1]
    assert "Heartbeat v4 from app at node 1: " in shared and "earlier" not in shared
    assert "Heartbeat v4 from app at node 1: FENCED_INSTANCE_ID" in own and own.count("cluster ") == 1
    assert "- what klamm saw -" in done.stdout


ON_A_SHARED_CLUSTER = """
import pytest
from klamm.kproto import errors

@pytest.mark.parametrize("end", [pytest.xfail, pytest.skip, None])
def test_rule(klamm_module_cluster, beat, end):
    assert beat(klamm_module_cluster) != errors.FENCED_INSTANCE_ID
    klamm_module_cluster.fault("error", times=0, api="Heartbeat", error="FENCED_INSTANCE_ID")
    assert end("before the rule has applied") if end else beat(klamm_module_cluster) == errors.FENCED_INSTANCE_ID

def test_only_the_rule_of_the_test_that_passed_is_left(klamm_module_cluster):
    assert [rule["id"] for rule in klamm_module_cluster.clear()["rules"]] == [3]

@pytest.mark.klamm(faults=[{"do": "count", "api": "Heartbeat"}])
def test_a_restart_does_not_demand_another_hit(klamm_cluster, beat):
    beat(klamm_cluster)
    klamm_cluster.stop()
    klamm_cluster.start()

def test_keep(klamm_module_cluster, capsys):
    from klamm.cli.main import main

    server = ["-b", klamm_module_cluster.bootstrap_servers]

    def has_quota():
        main(["quotas", "list", *server])
        return "carol" in capsys.readouterr().out

    assert main(["quotas", "set", "--user", "carol", "producer_byte_rate=9", *server]) == 0
    capsys.readouterr()
    klamm_module_cluster.create_topic("t")
    assert klamm_module_cluster.reset()["deleted"]["topics"] == ["t"] and has_quota()
    klamm_module_cluster.reset(keep={"quotas"})
    klamm_module_cluster.reset(keep="all")
    assert has_quota()
    klamm_module_cluster.reset(keep=[])
    assert not has_quota()
"""


def test_what_a_test_leaves_on_a_shared_cluster(tmp_path: Path) -> None:
    (tmp_path / "conftest.py").write_text(RECORDING)
    (tmp_path / "test_it.py").write_text(ON_A_SHARED_CLUSTER)
    (tmp_path / "pytest.ini").write_text("[pytest]\nklamm_reset_keep = all\n")
    command = [sys.executable, "-m", "pytest", "--disable-plugin-autoload", "-p", "klamm.testing.plugin"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False)
    assert "4 passed, 1 skipped, 1 xfailed" in done.stdout, done.stdout + done.stderr
    command.append("--klamm-reset-keep=users,topics")
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False)
    assert "some of users, acls, quotas, settings; not topics" in done.stderr


SESSION_ARGUMENTS = """
@pytest.fixture(scope="session")
def klamm_session_arguments():
    return {"topics": {"orders": {"records": ["tea"]}}}
"""
FAILING = """
import threading, unittest, pytest
from klamm.testing import Cluster

def test_arguments(klamm_session_cluster):
    assert klamm_session_cluster.records("orders")[0].value == b"tea"

def test_timeout(klamm_session_cluster):
    klamm_session_cluster.wait(topic="order", timeout=0)

def test_unobserved_crash(klamm_session_cluster):
    application = klamm_session_cluster.run(lambda: 1 / 0)
    while application.is_running: ...

STOPPED = threading.Event()

@pytest.fixture
def database():
    yield
    assert STOPPED.is_set()

def test_leaves_an_application(klamm_session_cluster, database):
    klamm_session_cluster.run(STOPPED.wait, stop=STOPPED.set)

def test_crash_at_the_stop(klamm_session_cluster):
    stopped = threading.Event()
    klamm_session_cluster.run(lambda: stopped.wait() and {}["late"], stop=stopped.set)

class TestCase(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster())

    def tearDown(self):
        self.cluster.reset()

    def test_reset_in_tear_down(self):
        self.cluster.produce("invoices", "paid")
        self.fail()
"""


def test_applications_tracebacks_and_resets(tmp_path: Path) -> None:
    (tmp_path / "conftest.py").write_text(RECORDING + SESSION_ARGUMENTS)
    (tmp_path / "test_it.py").write_text(FAILING)
    command = [sys.executable, "-m", "pytest", "--disable-plugin-autoload", "-p", "klamm.testing.plugin"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False)
    outcomes = json.loads((tmp_path / "outcomes.json").read_text())
    assert "3 failed, 3 passed, 1 error" in done.stdout, done.stdout + done.stderr
    assert "ERROR test_it.py::test_crash_at_the_stop - KeyError" in done.stdout
    failure, report = outcomes["test_timeout"]
    assert [line for line in failure.splitlines() if ".py:" in line] == ["test_it.py:9: ControlTimeoutError"]
    assert "It may be a typo for orders." in report
    assert "ZeroDivisionError" in outcomes["test_unobserved_crash"][0]
    assert "invoices: 1 record in 1 partition" in outcomes["test_reset_in_tear_down"][1]


def test_async_with_needs_no_loop_of_asyncio() -> None:
    async def topics() -> list[str]:
        async with Cluster() as cluster:
            cluster.create_topic("orders")
            return cluster.topics()

    with pytest.raises(StopIteration) as ended:
        topics().send(None)
    assert ended.value.value == ["orders"]


@pytest.mark.parametrize(
    "step_ns",
    [
        pytest.param(1, id="system clock"),
        pytest.param(15_625_000, id="16 ms steps", marks=pytest.mark.posix("rounding a coarse clock can skip a step")),
    ],
)
def test_a_report_has_the_first_request_of_a_test_and_none_of_the_previous_test(monkeypatch, step_ns):
    """Tests on a shared cluster can follow each other within one millisecond, or one step of the wall clock."""
    watcher = PytestWatcher(pytest.PytestPluginManager(), lambda _: [], lambda _: [], [])
    with Cluster() as cluster:
        watcher.started(cluster)
        monkeypatch.setattr(real_time, "time_ns", lambda: time.time_ns() // step_ns * step_ns)
        with (
            WireClient(cluster.bootstrap_servers, client_id="previous") as previous,
            WireClient(cluster.bootstrap_servers, client_id="current") as current,
        ):
            for _ in range(20):
                previous.ask(HeartbeatRequest(group_id="g"), 4, HeartbeatResponse)
                watcher.begin_test()
                current.ask(HeartbeatRequest(group_id="g"), 4, HeartbeatResponse)
                report = watcher.reports()
                assert "from current" in report and "from previous" not in report


PAUSES = """
import pytest
from confluent_kafka import Producer

pytestmark = pytest.mark.klamm(secure="tls", topics=["t"])

def state(cluster):
    lines = cluster.report(timeout=0)["text"].splitlines()
    return "node 1 is paused" in lines, "the brokers present an expired certificate" in lines

@pytest.fixture
def producer(klamm_module_cluster):
    producer = Producer(klamm_module_cluster.client_config)
    yield producer
    assert producer.flush(30) == 0

class TestFixtureThatIsOlderThanTheCluster:
    @pytest.fixture(scope="class")
    def to_pause(self):
        yield (clusters := [])
        clusters[0].node(1, "pause")

    def test_it_pauses_in_its_teardown(self, to_pause, request):
        to_pause.append(request.getfixturevalue("klamm_module_cluster"))

def test_its_failure_is_undone(klamm_module_cluster):
    assert state(klamm_module_cluster) == (False, False)

def test_leaves_failures(klamm_module_cluster, producer):
    klamm_module_cluster.rotate_certificates(expired=True)
    klamm_module_cluster.node(1, "pause")
    producer.produce("t", b"tea")
    assert state(klamm_module_cluster) == (True, True)

@pytest.fixture
def late(klamm_module_cluster):
    yield
    klamm_module_cluster.node(1, "pause")

def test_leaves_a_failure_in_its_teardown(late): ...

def test_they_are_undone(klamm_module_cluster):
    assert state(klamm_module_cluster) == (False, False)

class TestShared:
    @pytest.fixture(scope="class", autouse=True)
    def paused(self, klamm_module_cluster):
        klamm_module_cluster.node(1, "pause")

    @pytest.mark.parametrize("_", range(2))
    def test_a_shared_fixtures_failure_stays(self, klamm_module_cluster, _):
        assert state(klamm_module_cluster) == (True, False)

def test_it_ends_with_its_fixture(klamm_module_cluster):
    assert state(klamm_module_cluster) == (False, False)

class TestUnusedRule:
    @pytest.fixture(scope="class")
    def refusing(self, klamm_module_cluster):
        yield
        klamm_module_cluster.fault("error", api="Produce", error="INVALID_RECORD")

    def test_its_fixture_adds_it_at_the_end(self, refusing): ...

def test_an_unused_rule_ends_with_its_fixture(klamm_module_cluster):
    assert klamm_module_cluster.clear()["rules"] == []
"""


def test_the_end_of_a_test_undoes_its_failures_before_its_fixtures_end(tmp_path: Path) -> None:
    (tmp_path / "test_it.py").write_text(PAUSES)
    command = [sys.executable, "-m", "pytest", "-q", "--disable-plugin-autoload", "-p", "klamm.testing.plugin"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "10 passed" in done.stdout and "make the rule optional" in done.stdout
