"""Tests how controls handle invalid arguments."""

from datetime import timedelta

import pytest

from klamm.control.arguments import duration_ms
from klamm.testing import Cluster, ClusterError, ControlError


@pytest.mark.parametrize(
    ("given", "expected_ms"),
    [
        ("8d", 691_200_000),
        ("1H 30m", 5_400_000),
        ("250ms", 250),
        ("1.5", 1500),
        (2, 2000),
        (timedelta(weeks=1), 604_800_000),
    ],
)
def test_durations(given, expected_ms):
    assert duration_ms("by", given) == expected_ms


@pytest.mark.parametrize("given", ["", "8 days", "-1s", "1..2", "d", -1, True, float("nan"), "9999999w", [1], "٨d"])
def test_what_is_no_duration(given):
    with pytest.raises(ControlError, match="by must be seconds, or a duration such as"):
        duration_ms("by", given)


@pytest.fixture(scope="module")
def cluster():
    with Cluster(topics=["t:2"]) as running:
        yield running


@pytest.mark.parametrize(
    ("name", "arguments", "status", "message"),
    [
        ("rest", {}, 404, "there is no control 'rest'; the controls are reset, "),
        ("reset", {"topic": "t"}, 400, "reset has no argument 'topic'; it takes keep, keep_topics, timeout"),
        ("reset", {"timeout": "soon"}, 400, "timeout must be seconds"),
        ("expel", {}, 400, "expel needs the argument group"),
        ("expel", {"group": 5}, 400, "group must be a string"),
        ("expel", {"group": "\ud800"}, 400, "group must be a string"),
        ("expel", {"group": "g"}, 404, "group g does not exist"),
        ("rebalance", {"group": "g"}, 404, "group g does not exist"),
        ("records", {"topic": "other"}, 404, "topic other does not exist"),
        ("records", {"topic": "t", "partition": "2"}, 404, "topic t has no partition 2"),
        ("records", {"topic": "t", "partition": True}, 400, "partition must be a whole number from 0, not True"),
        ("wait", {}, 400, "wait takes one of: .*; not nothing"),
        ("wait", {"group": "g", "records": 1}, 400, "; not group records"),
        ("wait", {"topic": "t", "records": -1}, 400, "records must be a whole number"),
        ("move", {"topic": "t", "group": "g"}, 400, "move takes one of"),
        ("move", {"topic": "t"}, 409, "no other broker is running"),
        ("move", {"topic": "t", "to": 7}, 404, "7 is not a running broker; these are 1"),
        ("node", {"id": 2, "do": "kill"}, 404, "there is no node 2"),
        ("node", {"id": 1, "do": "freeze"}, 400, "do must be one of kill, stop, start, restart"),
        ("node", {"id": 1, "do": "start"}, 409, "node 1 is already running"),
        ("create_topic", {"topic": "t"}, 409, "TOPIC_ALREADY_EXISTS"),
        ("create_topic", {"topic": "u", "config": {"x": 1}}, 400, "Unknown topic config name: x"),
        ("create_topic", {"topic": "u", "replication_factor": 0}, 400, "topic u is refused"),
    ],
)
def test_a_refused_control_changes_nothing(cluster, name, arguments, status, message):
    with pytest.raises(ControlError, match=message) as raised:
        cluster.control(name, **arguments)
    assert raised.value.status == status
    assert cluster.topics() == ["t"]


def test_the_timeline_names_a_failed_control_once(cluster):
    with pytest.raises(ControlError, match=r"^move takes one of"):
        cluster.control("move")
    assert cluster.report(timeout=0)["timeline"][-1]["text"].startswith("move failed: takes one of")
    with pytest.raises(ControlError) as raised:
        cluster.control("node", id=1, do="start")
    assert raised.value.saw == {"id": 1, "is_running": True}
    assert cluster.report(timeout=0)["timeline"][-1]["text"].endswith("failed: node 1 is already running")


def test_a_cluster_that_is_not_running():
    with pytest.raises(ClusterError, match="not running"):
        Cluster().reset()
