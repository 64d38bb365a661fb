"""Tests that `advance` expires time-based state, but keeps live members in their groups."""

import time

import pytest
import time_machine
from kafka import KafkaProducer
from kafka.errors import InvalidTimestampError

from compat.harness.waiting import wait_until
from klamm.kproto.records import batches
from klamm.testing import Cluster, ControlError
from tests.control.members import member, produce
from tests.control.timer_scenarios import (
    AFTER,
    DEADLINE,
    OFFSETS,
    SCENARIOS,
    Classic,
    HeartbeatMember,
    join,
    request_of,
)
from tests.control.timer_world import CONFIG, world_of

NOTHING = dict.fromkeys(
    ("expired_members", "kept_members", "aborted_transactions", "deleted_records", "expired_offsets"), 0
)


@pytest.fixture(scope="module")
def shared():
    with Cluster(config=CONFIG) as cluster:
        yield cluster


@pytest.mark.parametrize("name", SCENARIOS)
def test_a_deadline_ends_as_on_kafka(shared, name):
    run, outcome = SCENARIOS[name]
    with world_of(shared) as world:
        assert run(world) == outcome


@pytest.mark.soak("a slower variant of a case that CI runs")
@pytest.mark.parametrize("options", [{"brokers": 3}, {"brokers": 3, "controllers": 1, "process": True}], ids=str)
def test_the_same_with_several_brokers(options):
    with Cluster(config=CONFIG, **options) as cluster:
        for name, (run, outcome) in SCENARIOS.items():
            with world_of(cluster) as world:
                assert run(world) == outcome, name


def test_the_result_counts_what_has_happened(cluster, world):
    world.create_topic(retention_ms=world.ms(30))
    world.produce("a", "b")
    world.begin_transaction(world.init_producer(), "c")
    for dead in join(world, "consumer", 5)[3:]:
        dead.wire.close()
    assert cluster.advance(0) == cluster.advance("9m") == NOTHING | {"kept_members": 5}
    counts = {"expired_members": 2, "kept_members": 3, "aborted_transactions": 1, "deleted_records": 4}  # and a marker
    assert cluster.advance("8d") == NOTHING | counts
    assert cluster.advance("100000h") == NOTHING | {"kept_members": 3}


def test_real_consumers_keep_their_partitions_and_read_on(cluster):
    produce(cluster, "t", b"old")
    with member(cluster, "old") as old, member(cluster, "new", protocol="consumer") as new:
        for group in ("old", "new"):
            cluster.wait(group=group, lag=0)
        assert cluster.advance("8d") == NOTHING | {"kept_members": 2, "deleted_records": 1}
        produce(cluster, "t", b"new")
        wait_until(lambda: old.values == new.values == [b"old", b"new"])
        assert (old.losses, new.losses, old.assignments) == (0, 0, 1)
    (record,) = cluster.records("t")
    assert record.timestamp <= time.time() * 1000


def test_members_in_the_middle_of_a_rebalance_are_alive(cluster, world):
    slow, dead = join(world, "classic", 2)
    dead.wire.close()
    new = Classic(world)
    new.begin_join()
    wait_until(lambda: world.members() == 3)
    assert cluster.advance("8d") == NOTHING | {"expired_members": 1, "kept_members": 2}
    slow.begin_join()
    slow.end_join(), new.end_join()
    assert cluster.advance("8d") == NOTHING | {"kept_members": 2}
    assert slow.sync() == new.sync() == "NONE"


def test_a_rebalance_ends_without_a_dead_member_whose_session_lasts(cluster, world):
    dead = Classic(world, session=25, rebalance=5)
    dead.begin_join(), dead.end_join(), dead.sync(), dead.wire.close()
    new = Classic(world, session=25, rebalance=5, version=3)
    new.begin_join()
    wait_until(lambda: world.members() == 2)
    assert cluster.advance("6m") == NOTHING | {"expired_members": 1, "kept_members": 1}
    new.end_join()


def test_a_static_member_that_has_left_expires_with_its_connection_open(cluster, world):
    world.create_topic()
    assert HeartbeatMember(world, "consumer", instance_id="one").beat(epoch=-2) == "NONE"
    assert world.around(world.members) == [1, 0]


def test_log_append_time_and_the_check_of_timestamps_stay_in_real_time(cluster, world):
    world.create_topic(message_timestamp_before_max_ms=world.ms(), message_timestamp_after_max_ms=world.ms())
    cluster.create_topic("stamped", config={"message.timestamp.type": "LogAppendTime"})
    cluster.advance("8d")
    assert [world.produce("a", age=age) for age in (0, AFTER, -AFTER)] == ["NONE", *["INVALID_TIMESTAMP"] * 2]
    produce(cluster, "stamped", b"a")
    assert cluster.records("stamped")[0].timestamp <= time.time() * 1000


def test_the_result_counts_expired_offsets(cluster, world):
    world.create_topic()
    world.commit()
    assert [cluster.advance(by)["expired_offsets"] for by in ("1m", "8d", "8d")] == [0, 1, 0]
    assert cluster.report()["text"].count("advance has made 1 committed offset expire") == 1


@pytest.mark.parametrize("side", ["request", "response"])
@pytest.mark.parametrize("do", ["drop", "hold"])
@pytest.mark.parametrize("is_cleared", [False, True])
def test_a_member_that_a_rule_cuts_off_is_not_alive(cluster, world, do, side, is_cleared):
    world.create_topic()
    cut_off, _ = join(world, "classic", 2)
    rule = cluster.fault(do, api="Heartbeat", side=side)
    cut_off.wire.send(request_of("Heartbeat", 3, **cut_off._identity()), 3)
    cluster.wait(fault=rule)
    if is_cleared:
        rule.clear()
    result = cluster.advance("1h")
    assert (result["expired_members"], result["kept_members"]) == ((0, 2) if is_cleared else (1, 1))


def test_a_producer_whose_clock_is_ahead_is_told_what_to_do(cluster):
    def produce_in_two_days(topic):
        producer = KafkaProducer(bootstrap_servers=cluster.bootstrap_servers)
        try:
            with time_machine.travel(time.time() + 2 * 86_400):
                producer.send(topic, b"late").get(10)
        finally:
            producer.close()

    def hints():
        return [row for row in cluster.report()["warnings"] if "log.message.timestamp.type" in row["text"]]

    cluster.create_topic("t")
    cluster.create_topic("stamped", config={"message.timestamp.type": "LogAppendTime"})
    with pytest.raises(InvalidTimestampError):
        produce_in_two_days("t")
    assert not hints()
    cluster.advance("2d")
    with pytest.raises(InvalidTimestampError):
        produce_in_two_days("t")
    assert hints()
    produce_in_two_days("stamped")
    assert [cluster.advance(by)["deleted_records"] for by in ("6d", "2d")] == [0, 1]


def test_after_a_move_a_member_gets_time_to_find_its_coordinator(monkeypatch):
    with Cluster(brokers=2, config=CONFIG) as cluster, world_of(cluster) as world:
        produce(cluster, "t", b"a")
        with member(cluster) as running:
            cluster.wait(group="g", lag=0)
            for _ in range(2):  # the first coordinator knows an old connection
                cluster.move(group="g")
                assert cluster.advance("1h") == NOTHING | {"kept_members": 1}
            assert running.losses == 0
        world.create_topic()
        join(world, "consumer", 1)[0].wire.close()
        # The member must not count as dead yet.
        monkeypatch.setattr("klamm.control.disruptions.group_timers.SILENCE_MS", 120_000)
        cluster.move(group=world.name)
        timeouts = (0.05 * 2**attempt for attempt in range(10))

        def waits_for_the_member():  # on a slow machine, the time can run out in an earlier step
            with pytest.raises(ControlError) as raised:
                cluster.advance("8d", timeout=next(timeouts))
            assert raised.value.status == 408
            return "has not found its new coordinator" in str(raised.value)

        wait_until(waits_for_the_member)
        assert cluster.records("t")


@pytest.mark.soak("waits long for timeouts")
def test_after_a_move_a_dead_member_expires():
    with Cluster(brokers=2, config=CONFIG) as cluster, world_of(cluster) as world:
        world.create_topic()
        join(world, "consumer", 1)[0].wire.close()
        cluster.move(group=world.name)
        assert cluster.advance("1h") == NOTHING | {"expired_members": 1}


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_a_node_that_starts_again_has_the_same_age(cluster, world, end):
    world.create_topic(retention_ms=world.ms(), segment_ms=world.ms(5))
    world.produce("a")
    world.commit()
    world.init_producer()
    world.at(6)
    getattr(cluster.nodes[1], end)()
    cluster.nodes[1].start()
    world.reconnect()
    world.produce("b")
    assert world.around(lambda: (world.keys(), world.transaction() == "Empty")) == [("ab", True), ("b", False)]
    assert world.around(world.has_offset, OFFSETS - 2, OFFSETS + 2) == [True, False]


@pytest.mark.parametrize(
    "end", ["stop", pytest.param("kill", marks=pytest.mark.soak("a slower variant of a case that CI runs"))]
)
def test_a_node_that_was_down_has_the_same_age(end):
    with Cluster(brokers=3, config=CONFIG) as cluster, world_of(cluster) as alone, world_of(cluster) as copied:
        for world, replicas in ((alone, 1), (copied, 3)):
            world.create_topic(replicas, retention_ms=world.ms(), segment_ms=world.ms(5))
            world.produce("a")
        node = cluster.nodes[alone.leader()]
        getattr(node, end)()
        cluster.advance("6m")
        node.start()
        cluster.move(copied.name, to=node.node_id)
        for world in (alone, copied):
            world.reconnect()
            world.produce("b")
        assert cluster.advance("3m")["deleted_records"] == 0
        assert cluster.advance("3m")["deleted_records"] == 2
        assert alone.keys() == copied.keys() == "b"


def test_a_reset_takes_the_age_back(cluster, world):
    world.init_producer()
    world.at(DEADLINE - 1)
    cluster.reset()
    world.create_topic(retention_ms=world.ms())
    world.produce("a")
    world.begin()
    assert world.around(lambda: (world.keys(), world.transaction() == "Empty")) == [("a", True), ("", False)]


def test_no_stored_time_is_in_the_future(tmp_path):
    with Cluster(config=CONFIG, data_dir=tmp_path) as cluster, world_of(cluster) as world:
        cluster.advance("800d")
        world.create_topic(cleanup_policy="compact", delete_retention_ms=0)
        world.produce("a", value=None)
        world.commit()
        world.begin_transaction(world.init_producer(), "b")
        cluster.advance("11m")
        cluster.compact(world.name)
    found = [batch for path in tmp_path.rglob("*.log") for batch in batches(path.read_bytes())]
    assert max(max(batch.base_timestamp, batch.max_timestamp) for batch in found) <= time.time() * 1000
    with Cluster(config=CONFIG, data_dir=tmp_path) as cluster, world_of(cluster) as later:
        later.name = world.name
        assert later.around(later.has_offset, OFFSETS - 2, OFFSETS + 2) == [True, False]
        assert (later.transaction(), later.producers()) == ("TRANSACTIONAL_ID_NOT_FOUND", 0)
