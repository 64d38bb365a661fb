"""Share groups over the wire: settings, waiting, restarts, and a change of the leader."""

from __future__ import annotations

import itertools
import random
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from compat.harness.waiting import wait_until
from klamm.kproto import errors
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.kproto.messages.update_features import UpdateFeaturesRequest, UpdateFeaturesResponse
from klamm.kproto.records import batches
from klamm.testing import Cluster
from klamm.testing.wire import WireClient
from tests.server.handlers.test_transactions_end_to_end import Producer
from tests.server.shares.share_member import (
    ACCEPT,
    RELEASE,
    RENEW,
    ShareMember,
    begin_group,
    coordinator_of,
    produce,
    topic_id_of,
)

_numbers = itertools.count()


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster() as running:
        yield running


class Topic:
    """A topic with one partition, and members that have connections of their own."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.name = cluster, f"t{next(_numbers)}"
        cluster.create_topic(self.name)
        self._wires = [WireClient(cluster.bootstrap_servers.split(",")[0], timeout_s=10)]
        self.wire = self._wires[0]
        self.id = topic_id_of(self.wire, self.name)

    def produce(self, *counts: int) -> None:
        for count in counts:
            produce(self.wire, self.name, count)

    def member(self, group: str, member: str = "a") -> ShareMember:
        self._wires.append(WireClient(self.cluster.bootstrap_servers.split(",")[0], timeout_s=10))
        return ShareMember(self._wires[-1], group, self.id, member)

    def group(self, start_offset: int = 0, **settings: str) -> str:
        name = f"g-{self.name}-{next(_numbers)}"
        coordinator_of(self.wire, name, self.id)
        begin_group(self.wire, name, self.id, start_offset, **settings)
        return name

    def close(self) -> None:
        for wire in self._wires:
            wire.close()


@pytest.fixture
def topic(cluster: Cluster) -> Iterator[Topic]:
    created = Topic(cluster)
    yield created
    created.close()


def test_waiting_members_get_new_records(topic: Topic) -> None:
    a = topic.member(topic.group())
    assert a.fetch(max_wait_ms=50) == []
    thread = threading.Timer(0.1, topic.produce, [3])
    began = time.monotonic()
    thread.start()
    assert a.fetch(max_wait_ms=10000) == [(0, 2, 1)]
    assert time.monotonic() - began < 5
    thread.join()
    assert [batch.count for batch in batches(a.records)] == [3]


@pytest.mark.parametrize("is_waiting", [False, True])
def test_a_disconnected_member_loses_its_records(topic: Topic, is_waiting: bool) -> None:
    group = topic.group()
    topic.produce(3)
    a, b = topic.member(group, "a"), topic.member(group, "b")
    assert a.fetch() == [(0, 2, 1)]
    assert b.fetch(max_wait_ms=10) == []
    if is_waiting:
        a.send_fetch(max_wait_ms=60000)
    a.wire.close()
    assert b.fetch(max_wait_ms=10000) == [(0, 2, 2)]


def test_an_earlier_session_acquires_nothing(topic: Topic) -> None:
    """A member that reconnects does not lose records to its last request."""
    group = topic.group()
    before, after = topic.member(group, "a"), topic.member(group, "a")
    assert before.fetch(max_wait_ms=10) == []
    before.send_fetch(max_wait_ms=30000)
    assert after.fetch(max_wait_ms=10) == []
    topic.produce(1)
    assert after.fetch(max_wait_ms=10000) == [(0, 0, 1)]


@pytest.mark.settings("share.record.lock.duration.ms", of="group")
def test_how_long_records_are_locked(topic: Topic) -> None:
    group = topic.group(share_record_lock_duration_ms="60000")
    topic.produce(2)
    a, b = topic.member(group, "a"), topic.member(group, "b")
    assert a.fetch() == [(0, 1, 1)]
    assert a.ask_fetch().acquisition_lock_timeout_ms == 60000
    topic.cluster.advance("40s")  # the default is 30 s
    assert b.fetch(max_wait_ms=10) == []
    waiting = b.send_fetch(max_wait_ms=60000)
    assert a.acknowledge(1, 1, RENEW) == errors.NONE
    topic.cluster.advance("21s")
    assert b.acquired(waiting) == [(0, 0, 2)]
    assert a.acknowledge(0, 0) == errors.INVALID_RECORD_STATE


@pytest.mark.settings("share.delivery.count.limit", of="group")
def test_the_number_of_deliveries(topic: Topic) -> None:
    a = topic.member(topic.group(share_delivery_count_limit="2"))
    topic.produce(2)
    for count in (1, 2):
        assert a.fetch() == [(0, 1, count)]
        assert a.acknowledge(0, 1, RELEASE) == errors.NONE
    assert a.fetch() == []


@pytest.mark.settings("share.partition.max.record.locks", of="group")
def test_the_number_of_locked_records(topic: Topic) -> None:
    a = topic.member(topic.group(share_partition_max_record_locks="100"))
    topic.produce(100, 10)
    assert a.fetch() == [(0, 99, 1)]
    assert a.fetch() == []
    assert a.acknowledge(0, 49) == errors.NONE
    assert a.fetch() == [(100, 109, 1)]


@pytest.mark.settings("share.renew.acknowledge.enable", of="group")
def test_renewal_can_be_disabled(topic: Topic) -> None:
    a = topic.member(topic.group(share_renew_acknowledge_enable="false"))
    topic.produce(2)
    assert a.fetch() == [(0, 1, 1)]
    assert a.acknowledge(0, 1, RENEW) == errors.INVALID_RECORD_STATE


@pytest.mark.settings("share.auto.offset.reset", of="group")
def test_where_groups_begin(topic: Topic) -> None:
    produce(topic.wire, topic.name, 3, timestamp=1_600_000_000_000)
    topic.produce(2)
    # The old records are in a segment of their own, with which a fetch ends.
    for reset, expected in (("earliest", [(0, 2, 1)]), ("latest", []), ("by_duration:PT1H", [(3, 4, 1)])):
        a = topic.member(topic.group(-1, share_auto_offset_reset=reset))
        found = a.fetch(max_wait_ms=20)
        while expected and not found:
            found = a.fetch(max_wait_ms=20)
        assert found == expected


@pytest.mark.settings("share.isolation.level", of="group")
def test_committed_records(topic: Topic) -> None:
    producer = Producer(topic.wire, "x", adds_itself=False)
    assert producer.send(topic.name, b"open") == errors.NONE
    topic.produce(2)
    everything = topic.member(topic.group(share_isolation_level="read_uncommitted"))
    assert everything.fetch() == [(0, 2, 1)]
    committed = topic.member(topic.group(share_isolation_level="read_committed"))
    assert committed.fetch(max_wait_ms=50) == []
    producer.end(commit=False)
    assert committed.fetch(max_wait_ms=10000) == [(1, 3, 1)]  # with the marker


@pytest.mark.settings("group.share.max.delivery.count.limit")
@pytest.mark.settings("group.share.max.partition.max.record.locks", "group.share.max.record.lock.duration.ms")
@pytest.mark.settings("group.share.min.delivery.count.limit")
@pytest.mark.settings("group.share.min.partition.max.record.locks", "group.share.min.record.lock.duration.ms")
def test_limits_for_groups() -> None:
    config = {
        "group.share.min.delivery.count.limit": "3",
        "group.share.max.delivery.count.limit": "7",
        "group.share.min.partition.max.record.locks": "500",
        "group.share.max.partition.max.record.locks": "3000",
        "group.share.min.record.lock.duration.ms": "2000",
        "group.share.max.record.lock.duration.ms": "40000",
    }
    with Cluster(config=config) as cluster:
        topic = Topic(cluster)
        for name, low, high in (
            ("share_delivery_count_limit", 3, 7),
            ("share_partition_max_record_locks", 500, 3000),
            ("share_record_lock_duration_ms", 2000, 40000),
        ):
            for value in (low, high):
                topic.group(**{name: str(value)})
            for value in (low - 1, high + 1):
                with pytest.raises(AssertionError, match="must be in the range"):
                    topic.group(**{name: str(value)})
        topic.close()


def test_the_feature_can_be_disabled() -> None:
    with Cluster() as cluster:
        topic = Topic(cluster)
        a = topic.member(topic.group())
        assert a.ask_fetch().error_code == errors.NONE
        update = UpdateFeaturesRequest.FeatureUpdateKey(feature="share.version", max_version_level=0, upgrade_type=2)
        request = UpdateFeaturesRequest(feature_updates=[update])
        assert topic.wire.ask(request, 2, UpdateFeaturesResponse).error_code == errors.NONE
        wait_until(lambda: a.ask_fetch().error_code == errors.UNSUPPORTED_VERSION)
        topic.close()


@pytest.mark.settings("group.share.delivery.count.limit", "group.share.max.share.sessions")
@pytest.mark.settings("group.share.partition.max.record.locks", "group.share.record.lock.duration.ms")
def test_settings_of_the_broker() -> None:
    config = {
        "group.share.delivery.count.limit": "3",
        "group.share.max.share.sessions": "2",
        "group.share.max.size": "2",
        "group.share.partition.max.record.locks": "100",
        "group.share.record.lock.duration.ms": "20000",
    }
    with Cluster(config=config) as cluster:
        topic = Topic(cluster)
        topic.produce(100, 1)
        a, b, c = (topic.member(topic.group(), name) for name in "abc")
        assert a.fetch() == [(0, 99, 1)]
        assert a.ask_fetch().acquisition_lock_timeout_ms == 20000
        assert a.fetch() == []
        assert b.fetch() == [(0, 99, 1)]
        assert c.ask_fetch().error_code == errors.SHARE_SESSION_LIMIT_REACHED
        a.leave()
        assert c.fetch() == [(0, 99, 1)]
        assert c.acknowledge(0, 99, RELEASE) == errors.NONE
        assert c.fetch() == [(0, 99, 2)]
        assert c.acknowledge(0, 99, RELEASE) == errors.NONE
        assert c.fetch() == [(0, 0, 3)]  # the last attempt is for single records
        assert c.acknowledge(0, 0, RELEASE) == errors.NONE
        assert c.fetch() == [(1, 1, 3)]
        topic.close()


def test_groups_continue_after_a_crash(tmp_path: Path) -> None:
    with Cluster(data_dir=str(tmp_path), process=True) as cluster:
        topic = Topic(cluster)
        group = topic.group()
        topic.produce(5, 5)
        a = topic.member(group)
        assert a.fetch() == [(0, 9, 1)]
        assert a.acknowledge(0, 3) == errors.NONE
        assert a.acknowledge(5, 6, RELEASE) == errors.NONE
        assert a.acknowledge(8, 8) == errors.NONE
        (node,) = cluster.nodes.values()
        node.kill()
        topic.close()  # not earlier: the broker releases the records of a closed connection, and stores that
        node.start()
        b = topic.member(group, "b")
        # Without an acknowledgement nothing has been stored: (4, 4) and (7, 7) count as new.
        assert b.fetch() == [(4, 4, 1), (5, 6, 2), (7, 7, 1), (9, 9, 1)]
        assert b.acknowledge(4, 7, ACCEPT) == errors.NONE
        b.wire.close()


def test_accepted_records_stay_accepted(tmp_path: Path) -> None:
    """A member accepts, releases or keeps what it gets, while its broker is killed several times."""
    chance, count = random.Random(1), 300
    accepted: set[int] = set()
    with Cluster(data_dir=str(tmp_path), process=True) as cluster:
        topic = Topic(cluster)
        group = topic.group(share_delivery_count_limit="10")
        topic.produce(*[20] * (count // 20))
        topic.close()
        (node,) = cluster.nodes.values()
        for _ in range(3):
            member = topic.member(group)
            for _ in range(chance.randrange(4, 12)):
                for first, last, _ in member.fetch(max_records=chance.randrange(1, 40)):
                    assert accepted.isdisjoint(range(first, last + 1))
                    middle = chance.randrange(first, last + 1)
                    if chance.random() < 0.8:
                        assert member.acknowledge(first, middle) == errors.NONE
                        accepted.update(range(first, middle + 1))
                    if middle < last and chance.random() < 0.5:
                        assert member.acknowledge(middle + 1, last, RELEASE) == errors.NONE
            member.wire.close()
            node.kill()
            node.start()
        member = topic.member(group)
        while len(accepted) < count:
            for first, last, _ in member.fetch(max_wait_ms=5000):
                assert accepted.isdisjoint(range(first, last + 1))
                assert member.acknowledge(first, last) == errors.NONE
                accepted.update(range(first, last + 1))
        assert member.fetch() == []
        member.wire.close()


def test_another_leader_continues() -> None:
    with Cluster(brokers=3) as cluster:
        cluster.create_topic("t", replication_factor=3)
        wires = {id_: WireClient(node.bootstrap_servers, timeout_s=10) for id_, node in cluster.nodes.items()}
        topic_id = topic_id_of(wires[1], "t")
        begin_group(wires[coordinator_of(wires[1], "g", topic_id)], "g", topic_id)
        leader = leader_of(wires, topic_id)
        produce(wires[leader], "t", 6)
        a = ShareMember(wires[leader], "g", topic_id)
        assert a.fetch() == [(0, 5, 1)]
        assert a.acknowledge(0, 2) == errors.NONE
        other = next(id_ for id_ in wires if id_ != leader)
        answer = ShareMember(wires[other], "g", topic_id, "b").ask_fetch(max_wait_ms=100)
        (row,) = answer.responses[0].partitions
        assert row.error_code == errors.NOT_LEADER_OR_FOLLOWER
        assert row.current_leader.leader_id == leader
        assert [node.node_id for node in answer.node_endpoints] == [leader]
        cluster.nodes[leader].stop()
        wires.pop(leader).close()
        new_leader = leader_of(wires, topic_id)
        b = ShareMember(wires[new_leader], "g", topic_id, "c")
        assert b.fetch(max_wait_ms=10000) == [(3, 5, 1)]
        for wire in wires.values():
            wire.close()


def leader_of(wires: dict[int, WireClient], topic_id: bytes) -> int:
    """Return the leader of partition 0, once it has taken over."""
    row = MetadataRequest.MetadataRequestTopic(topic_id=topic_id, name=None)
    found: list[int] = []

    def is_known() -> bool:
        found[:] = [
            wire.ask(MetadataRequest(topics=[row]), 12, MetadataResponse).topics[0].partitions[0].leader_id
            for wire in wires.values()
        ]
        return len(set(found)) == 1 and found[0] in wires

    wait_until(is_known, lambda: f"leaders: {found}")
    return found[0]
