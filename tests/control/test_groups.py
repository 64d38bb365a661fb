"""Tests `expel`, `rebalance` and `move` with running group members."""

import pytest

from compat.harness.waiting import wait_until
from klamm.testing import Cluster, ControlError
from tests.control.members import PROTOCOLS, member, produce

FEW = {"offsets.topic.num.partitions": 2, "transaction.state.log.num.partitions": 2}


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_only_the_chosen_members_are_expelled_and_come_back(protocol):
    with (
        Cluster(topics=["t:2"], config=FEW) as cluster,
        member(cluster, protocol=protocol, **{"client.id": "worker-1"}) as worker,
        member(cluster, protocol=protocol, **{"client.id": "other"}) as other,
    ):
        for losses in (1, 2):
            cluster.wait(group="g", members=2)
            assert [each["client_id"] for each in cluster.expel("g", "worker-*")["members"]] == ["worker-1"]
            wait_until(lambda: worker.losses == losses)  # noqa: B023
        before = cluster.wait(group="g", members=2)["epoch"]
        assert other.losses == 0
        with pytest.raises(ControlError, match="group g has no member with the client id nobody"):
            cluster.expel("g", "nobody")

        assignments = other.assignments
        assert cluster.rebalance("g") == {"epoch": before + 1}
        if protocol == "classic":
            wait_until(lambda: other.assignments == assignments + 1)
        assert [event["text"] for event in cluster.events("g") if "control" in event["text"]][
            -1
        ] == "ordered by a control"
        assert len(cluster.expel("g")["members"]) == 2


def test_events_survive_a_restart_but_not_a_rollback():
    with Cluster(topics=["t"]) as cluster:
        empty = cluster.snapshot()
        for roll_back in (cluster.reset, lambda: cluster.restore(empty)):
            with member(cluster, "g", "t"):
                cluster.wait(group="g")
            cluster.wait(group="g", members=0)
            before = cluster.events("g")
            cluster.node(1, "restart")
            assert cluster.events("g")[: len(before)] == before
            assert {"join", "leave"} <= {event["kind"] for event in before}
            roll_back()
            assert cluster.events("g") == []


def test_leaders_and_coordinators_move():
    with Cluster(brokers=3, topics=["t:1", "single:1:1"], config=FEW) as cluster, member(cluster) as reader:
        cluster.wait(group="g")
        for number, to in enumerate((3, 1, 1, 2)):
            assert cluster.move("t", to=to) == cluster.move("single", 0, to=to) == {"leader": to}
            assert cluster.move(group="g", to=to) == cluster.move(transactional_id="p", to=to) == {"leader": to}
            assert cluster.leader("t") == cluster.leader("single") == to
            produce(cluster, "t", b"%d" % number)
            produce(cluster, "single", b"%d" % number)
        wait_until(lambda: set(reader.values) == {b"0", b"1", b"2", b"3"})
        assert len(cluster.records("single")) == 4
        assert cluster.move("t")["leader"] == cluster.leader("t") != 2
        cluster.control("node", id=3, do="stop")
        with pytest.raises(ControlError, match="3 is not a running broker"):
            cluster.move("t", to=3)
        assert cluster.control("node", id=3, do="start") == {"id": 3, "is_running": True}
        assert cluster.move("t", to=3) == {"leader": 3}
