"""Waiting for in-sync replicas: `wait(in_sync=True)`, and a failure that follows the end of another one."""

import warnings

import pytest

from klamm.client import topics
from klamm.control.disruptions.successors import is_worth_waiting
from klamm.findings import Kind
from klamm.testing import Cluster, ControlTimeoutError, KlammWarning
from tests.finding_kinds import finds

NEVER = {"broker.session.timeout.ms": 600_000, "replica.lag.time.max.ms": 600_000}
UNDO = {"pause": "resume", "isolate": "rejoin"}


def isr_of(cluster, topic="t"):
    with cluster._client() as client:
        return sorted(client.run(topics.list_topics([topic]))[0].partitions[0].isr)


def test_the_wait_ends_when_a_resumed_broker_is_in_sync():
    with Cluster(brokers=3, topics=["t:2:3"], config=NEVER) as cluster:
        cluster.node(2, "pause")
        cluster.produce("t", records=[{"partition": 0}, {"partition": 1}])  # a replica that lacks nothing can rejoin
        with pytest.raises(ControlTimeoutError, match=r"s: broker 2 is paused, and is not in sync in t-0, t-1$"):
            cluster.wait(in_sync=True, topic="t", timeout=0)
        with cluster.fault("hold", follower=2, optional=True):
            cluster.node(2, "resume")
            with pytest.raises(ControlTimeoutError, match=r"s: broker 2 is not in sync in t-0, t-1$"):
                cluster.wait(in_sync=True, timeout=0)
        assert cluster.wait(in_sync=True, topic="t", timeout=30) == {"partitions": 2}
        assert isr_of(cluster) == [1, 2, 3]


def test_a_killed_broker_is_not_in_sync_although_nobody_has_noticed():
    with Cluster(brokers=2, controllers=1, topics=["t:1:2"], config=NEVER) as cluster:
        cluster.node(2, "kill")
        assert isr_of(cluster) == [1, 2]
        with pytest.raises(ControlTimeoutError, match="broker 2 is stopped, and is not in sync in t-0"):
            cluster.wait(in_sync=True, timeout=0)


def test_which_topics_count():
    with Cluster(topics=["t:2"], groups=["g"], config={"offsets.topic.num.partitions": 3}) as cluster:
        assert cluster.wait(in_sync=True) == {"partitions": 5}
        with pytest.raises(ControlTimeoutError, match="topic other does not exist"):
            cluster.wait(in_sync=True, topic="other", timeout=0)
        assert cluster.topics() == ["t"]


@pytest.mark.parametrize("do", UNDO)
def test_failing_one_broker_after_another_leaves_enough_replicas(do):
    with Cluster(brokers=3, topics=["t:3:3"], config={**NEVER, "min.insync.replicas": 2}) as cluster:
        for node_id in cluster.nodes:
            cluster.node(node_id, do, timeout=60)
            assert isr_of(cluster) == sorted(cluster.nodes.keys() - {node_id})
            cluster.produce("t", records=[{"value": "tea", "partition": index} for index in range(3)])
            cluster.node(node_id, UNDO[do], timeout=60)


def test_a_follower_that_a_rule_holds_is_not_awaited_and_the_lost_leader_is_named():
    with Cluster(brokers=2, controllers=1, topics=["t:1:2", "single:2:1"], config=NEVER) as cluster:
        cluster.node(2, "pause")
        cluster.produce("t", "tea")
        cluster.fault("hold", follower=2, optional=True)
        cluster.node(2, "resume")
        with pytest.warns(KlammWarning) as caught:
            assert cluster.node(1, "pause")["has_failed_over"]
        assert [str(each.message) for each in caught if each.category is KlammWarning] == [
            "there is no leader for t-0 until node 1 is back, because no other replica was in sync"
        ]


def test_a_follower_that_stays_behind_delays_a_failure_only_for_a_while(monkeypatch):
    monkeypatch.setattr("klamm.control.disruptions.successors._is_hindered", lambda *_: False)
    with Cluster(brokers=2, controllers=1, topics=["t:1:2"], config=NEVER) as cluster:
        cluster.node(2, "pause")
        cluster.produce("t", "tea")
        cluster.fault("hold", follower=2, optional=True)
        cluster.node(2, "resume")
        with finds(Kind.LOST_REPLICAS, "node 1", "broker 2"):
            assert cluster.node(1, "pause", failover=False, timeout=0.2)["state"] == "paused"


def test_a_failure_with_enough_replicas_has_no_hint():
    with Cluster(brokers=3, topics=["t:3:2"], config=NEVER) as cluster, warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always", KlammWarning)
        for node_id in 1, 2:
            cluster.node(node_id, "pause", timeout=60)
            assert all(cluster.leader("t", index) > 0 for index in range(3))
            cluster.node(node_id, "resume", timeout=60)
        assert [each for each in caught if each.category is KlammWarning] == []


@pytest.mark.parametrize(
    ("staying", "joining", "min_isr", "waits"),
    [(0, 1, 1, True), (0, 1, 2, True), (1, 1, 2, True), (1, 1, 1, False), (1, 1, 3, False), (0, 0, 1, False)],
)
def test_a_failure_waits_only_if_that_changes_the_outcome(staying, joining, min_isr, waits):
    assert is_worth_waiting(staying, joining, min_isr) == waits
