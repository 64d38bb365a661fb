"""A test in any language begins and ends a scope over HTTP, and gets only what its own calls have caused."""

import json
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest

from klamm.kproto.messages.list_groups import ListGroupsRequest, ListGroupsResponse
from klamm.testing import Cluster
from klamm.testing.wire import WireClient
from tests.control.members import member
from tests.control.test_absence import deliver


class Scope:
    """Calls the control port through a scope. `warnings` has those of the last response."""

    def __init__(self, url, scope=None):
        self.url, self.id, self.warnings = url, scope, []

    def __call__(self, name, **arguments):
        with urlopen(f"{self.url}/control/{name}", json.dumps({"scope": self.id, **arguments}).encode()) as response:
            self.warnings = json.loads(response.headers.get("Klamm-Warnings", "[]"))
            return json.load(response)

    def begin(self, **arguments):
        return Scope(self.url, self("begin_scope", **arguments)["scope"])

    def end(self, **arguments):
        return [each["kind"] for each in self("end_scope", **arguments)["findings"]]


@pytest.fixture
def cluster():
    with Cluster(topics=["a", "b"], control=True) as cluster:
        yield cluster


@pytest.fixture
def own(cluster):
    return Scope(cluster.control_url)


def state(cluster):
    text = cluster.report(timeout=0)["text"]
    return [each for each in ("is paused", "not running") if each in text]


def hit(cluster):
    with WireClient(cluster.bootstrap_servers) as client:
        client.ask(ListGroupsRequest(), 4, ListGroupsResponse)


def test_parallel_tests_get_their_own_findings_and_reports(cluster, own):
    early, unused, clean = own.begin(), own.begin(), own.begin()
    early("wait", topic="a", max_records=0)
    unused("fault", do="count", api="EndTxn")
    clean("produce", topic="b", value="tea")  # this would end the check if it were of the same test
    deliver(cluster, "a")
    assert clean("end_scope") == {"findings": [], "report": ""}
    ended = unused("end_scope")
    assert [(each["kind"], each["stops"]) for each in ended["findings"]] == [("unused-rule", True)]
    assert "fault do=count" in ended["report"] and "produce topic=b" not in ended["report"]
    assert early.end() == ["early-check"]
    assert early.end() == unused.end() == []


def test_a_reset_leaves_the_finding_to_the_test_that_has_checked(cluster, own):
    checking, resetting = own.begin(), own.begin()
    checking("wait", topic="a", max_records=0)
    deliver(cluster, "a")
    resetting("reset")
    assert resetting.warnings == resetting.end() == []
    assert checking.end() == ["early-check"]


def test_unread_input_is_that_of_the_test_or_its_fixture(cluster, own):
    other, test = own.begin(), own.begin()
    other("produce", topic="a", value="tea")
    with member(cluster, topic="b"):
        test("wait", group="g", lag=0)
        assert test.warnings == []
        own.begin(kind="fixture")("produce", topic="a", value="tea")
        with pytest.raises(HTTPError) as raised:
            test("wait", group="g", lag=0, timeout=0)
        with raised.value:
            assert "nobody has read" in json.load(raised.value)["error"]


@pytest.mark.parametrize("by_rule", [False, True])
def test_a_scope_undoes_only_its_own_failure(cluster, own, by_rule):
    pausing, other = own.begin(), own.begin()
    if by_rule:
        rule = pausing("fault", do="run", api="ListGroups", control="node 1 pause", side="response")
        with WireClient(cluster.bootstrap_servers) as client:
            client.send(ListGroupsRequest(), 4)
            pausing("wait", fault=rule["id"])
    else:
        pausing("node", id=1, do="pause")
    assert other.end() == [] and state(cluster) == ["is paused"]
    assert pausing.end() == [] and state(cluster) == []


@pytest.mark.parametrize("control", [{"name": "outage"}, {"name": "node", "id": 1, "do": "kill"}], ids=str)
def test_only_a_test_that_does_not_pass_starts_its_nodes_again(cluster, own, control):
    test, other = own.begin(), own.begin()
    test(**control)
    assert other.end(outcome="skipped") == test.end() == [] and state(cluster) == ["not running"]
    assert test.end(outcome="skipped") == [] and state(cluster) == []


@pytest.mark.parametrize(
    ("arguments", "left"),
    [({}, 0), ({"keep_rules": True}, 1), ({"keep_rules": True, "outcome": "failed"}, 0)],
    ids=str,
)
def test_only_a_passed_test_can_keep_an_applied_rule(cluster, own, arguments, left):
    test = own.begin()
    test("fault", do="count", api="ListGroups")
    hit(cluster)
    assert test.end(**arguments) == []
    assert len(own("clear")["rules"]) == left


def test_a_rule_whose_hits_the_test_has_read_only_warns(own):
    test = own.begin()
    test("clear", id=test("fault", do="count", api="EndTxn")["id"])
    assert test.end() == ["unused-shared-rule"]


@pytest.mark.parametrize(("has_handle", "kind"), [(False, "unused-shared-rule"), (True, "unused-rule")])
def test_a_test_may_expect_the_failed_control_of_a_rule_without_a_handle(cluster, own, has_handle, kind):
    test = own.begin()
    rule = test("fault", do="run", api="ListGroups", control="delete_topic missing", has_handle=has_handle)
    hit(cluster)
    assert "does not exist" in test("wait", fault=rule["id"], hits=0, excuses=True)["failure"]
    assert test.end() == [kind]


def test_checks_wait_for_the_second_end_and_a_scope_ends_those_within_it(cluster, own):
    run = own.begin(kind="run")
    run.begin()("wait", topic="a", max_records=0)
    assert run.end(keep_open=True) == []
    deliver(cluster, "a")  # as an application does when it stops
    assert run.end() == ["early-check"]


@pytest.mark.parametrize(("scope", "status"), [(None, 400), (99, 404), ("first", 400)])
def test_a_wrong_scope_is_refused(own, scope, status):
    with pytest.raises(HTTPError) as raised:
        own("end_scope", scope=scope)
    with raised.value:
        assert raised.value.code == status


def test_the_block_of_a_cleared_rule_may_end_after_its_cluster(cluster):
    with cluster.fault("count", api="ListGroups") as fault:
        hit(cluster)
        fault.clear()
        cluster.stop()
    assert fault.hits == 1
