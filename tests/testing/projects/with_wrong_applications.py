"""A user's tests. Those named `wrong` must go red, those named `doubtful` must warn, and all others must just pass."""

import asyncio
import sys
import threading
import time
import unittest
from urllib.request import urlopen

import pytest

from klamm import testing
from klamm.kproto.messages.list_groups import ListGroupsRequest, ListGroupsResponse
from klamm.testing import Cluster
from klamm.testing.wire import WireClient

UNUSED = {"do": "count", "api": "EndTxn"}
COMMAND = """
import signal, sys, time
signal.signal(signal.SIGTERM, signal.default_int_handler)
try:
    print("ready")
    assert sys.argv[1] != "running"
    time.sleep(600)
except KeyboardInterrupt:
    assert sys.argv[1] != "stopping"
"""


@pytest.fixture(scope="module")
def cluster():
    with Cluster(control=True) as cluster:
        yield cluster


def until(condition):
    while not condition():
        time.sleep(0.005)


def function(fails_while, ready):
    try:
        ready.set()
        assert fails_while != "running"
        until(bool)
    finally:
        assert fails_while != "stopping"


async def task(fails_while, ready):
    try:
        ready.set()
        assert fails_while != "running"
        await asyncio.Event().wait()
    finally:
        await asyncio.sleep(0)
        assert fails_while != "stopping"


def with_own_loop(fails_while, ready):
    asyncio.run(task(fails_while, ready))


def start(cluster, kind, fails_while):
    ready = threading.Event()
    if kind == "command":
        application = cluster.run([sys.executable, "-S", "-c", COMMAND, fails_while])
    else:
        application = cluster.run(globals()[kind], fails_while, ready)
    until(lambda: "ready" in application.output if kind == "command" else ready.is_set())
    until(lambda: fails_while != "running" or not application.is_running)
    return application


kinds = pytest.mark.parametrize("kind", ["function", "task", "with_own_loop", "command"])
ends = pytest.mark.parametrize("end", ["block", "stop", "restart", "test"])


def run_until(end, application):
    if end == "block":
        with application:
            pass
    elif end != "test":
        getattr(application, end)()


@kinds
@ends
@pytest.mark.parametrize("fails_while", ["running", "stopping"])
def test_wrong_application(cluster, kind, end, fails_while):
    run_until(end, start(cluster, kind, fails_while))


@kinds
def test_correct_application(cluster, kind):
    start(cluster, kind, "never")


def test_wrong_task_in_the_loop_of_the_test(cluster, request):
    runner = asyncio.Runner()
    request.addfinalizer(runner.close)

    async def body():
        cluster.run(task, "stopping", threading.Event())
        await asyncio.sleep(0)

    runner.run(body())


def test_wrong_application_in_a_skipped_test(cluster):
    with start(cluster, "function", "running"):
        pytest.skip("it must not hide the crash")


class TestSharedApplication:
    @pytest.fixture(scope="class")
    @classmethod
    def crashes(cls, cluster):
        def main(poisoned):
            poisoned.wait()
            raise RuntimeError("poisoned")

        def crash():
            poisoned, application = shared.pop()
            poisoned.set()
            until(lambda: not application.is_running)

        shared = [(poisoned, cluster.run(main, poisoned)) for poisoned in (threading.Event() for _ in range(3))]
        return crash

    def test_wrong_crash(self, crashes):
        crashes()

    def test_wrong_after_a_crash(self, cluster, crashes):
        with pytest.raises(TimeoutError, match="it has crashed earlier"):
            cluster.wait(topic="none", timeout=0)

    def test_wrong_crash_and_failure(self, crashes):
        crashes()
        pytest.fail("for another reason")

    def test_wrong_after_a_failure(self, cluster, crashes):
        cluster.produce("t", "tea")
        cluster.wait(topic="t")

    def test_wrong_crash_in_the_teardown(self, crashes, request):
        request.addfinalizer(crashes)

    def test_wrong_after_a_teardown(self, crashes): ...


# -- fault rules --


def list_groups(cluster):
    with WireClient(cluster.bootstrap_servers) as wire:
        wire.ask(ListGroupsRequest(), 4, ListGroupsResponse)


def test_wrong_rule_added_by_name(cluster):
    cluster.control("fault", **UNUSED)


def test_wrong_rule_added_by_a_rule(cluster):
    with cluster.fault("run", api="ListGroups", control={"name": "fault", **UNUSED}):
        list_groups(cluster)


def test_rule_added_by_a_rule_that_applies_later(cluster):
    with cluster.fault("run", api="ListGroups", control="fault count api=ListGroups"):
        list_groups(cluster)
    list_groups(cluster)
    cluster.clear()


def test_doubtful_rule_whose_hits_the_test_has_seen(klamm_cluster):
    assert klamm_cluster.clear(klamm_cluster.control("fault", **UNUSED)["id"])["hits"] == 0


def test_doubtful_rule_whose_hits_the_test_has_seen_in_a_report(klamm_cluster):
    klamm_cluster.control("fault", **UNUSED)
    assert klamm_cluster.report()["faults"][0]["hits"] == 0


class TestRuleAddedByASharedRule:
    @pytest.fixture(scope="class")
    @staticmethod
    def shared():
        with Cluster() as cluster:
            cluster.fault("run", api="ListGroups", times=1, control="fault count api=ListGroups")
            yield cluster

    @pytest.mark.parametrize("step", ["adds it", "triggers it"])
    def test_a_later_test_may_trigger_it(self, shared, step):
        list_groups(shared)


def test_wrong_startup_rule():
    with Cluster(faults=[UNUSED]):
        pass


def test_doubtful_rule_of_another_process():
    with Cluster(control=True) as cluster:
        urlopen(f"{cluster.control_url}/control/fault", b'{"do": "hold"}').close()


# -- what Apache Kafka lacks --


def lack():
    testing.nodes.refuse_on_kafka("Kafka lacks events")


def test_wrong_before_a_skip(cluster):
    try:
        assert cluster.topics() == ["invoices"]
    finally:
        lack()


def test_wrong_before_a_skip_on_another_thread(cluster):
    async def body():
        try:
            assert cluster.topics() == ["invoices"]
        finally:
            await asyncio.to_thread(lack)

    asyncio.run(body())


class TestSkipInTearDown(unittest.TestCase):
    def tearDown(self):
        lack()

    def test_wrong_before_tear_down(self):
        self.fail()


def test_doubtful_skip_while_handling_an_error(cluster):
    try:
        int("tea")
    except ValueError:
        lack()


def test_skipped(cluster):
    lack()
