"""A member that `reset` or `restore` has expelled cannot commit its old position with generation -1."""

from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from compat.harness.waiting import wait_until
from klamm.control.tracking.member_tracker import MemberConnections
from klamm.kproto import apis, errors
from klamm.kproto.messages.heartbeat import HeartbeatRequest
from klamm.testing import Cluster
from tests.control.timer_scenarios import accepted, ask, join
from tests.control.timer_world import CONFIG, world_of


@pytest.fixture
def cluster():
    with Cluster(topics=["t"], config=CONFIG) as cluster:
        yield cluster


@pytest.fixture
def world(cluster):
    with world_of(cluster) as world:
        world.name = "t"
        yield world


@pytest.fixture(params=["reset", "restore"])
def roll_back(request, cluster):
    return cluster.reset if request.param == "reset" else partial(cluster.restore, cluster.snapshot())


def commit(wire, member_id="", generation=-1, group="t"):
    """Commit offset 1, and return the name of the error code."""
    rows = [{"name": "t", "partitions": [{"partition_index": 0, "committed_offset": 1}]}]
    identity = {"group_id": group, "member_id": member_id, "generation_id_or_member_epoch": generation}
    return errors.name_of(ask(wire, "OffsetCommit", 8, **identity, topics=rows).topics[0].partitions[0].error_code)


def await_coordinator(world):
    world.reconnect()
    wire = world.connect(world.coordinator())
    wait_until(lambda: commit(wire, "nobody", 1) in ("UNKNOWN_MEMBER_ID", "ILLEGAL_GENERATION"))


def leave(member):
    assert not ask(member.wire, "LeaveGroup", 1, group_id="t", member_id=member.id).error_code


@pytest.mark.parametrize("kind", ["classic", "consumer"])
def test_an_expelled_member_cannot_commit_during_or_after_the_control(world, roll_back, kind):
    (member,) = join(world, kind, 1)
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(roll_back)
        wait_until(lambda: member.beat() == "UNKNOWN_MEMBER_ID")
        assert commit(member.wire) == "UNKNOWN_MEMBER_ID"
        member.beat()  # a restore does not see a heartbeat that it has paused, and would wait for another
        running.result(30)
    assert commit(member.wire) == commit(member.wire, member.id) == "UNKNOWN_MEMBER_ID"
    assert not world.has_offset()

    assert commit(member.wire, group="other") == "NONE"
    world.commit()  # as an admin client
    assert world.has_offset()


@pytest.mark.parametrize("notices_by", ["heartbeat", "commit"])
def test_an_expelled_member_is_recognized_on_a_new_connection(cluster, world, roll_back, notices_by):
    (member,) = join(world, "classic", 1)
    member.wire.close()
    roll_back()
    roll_back()
    cluster.nodes[1].restart()
    await_coordinator(world)
    member.wire = world.connect(world.coordinator())
    refusal = member.beat() if notices_by == "heartbeat" else commit(member.wire, member.id, member.epoch)
    assert refusal != "NONE"
    assert commit(member.wire) == "UNKNOWN_MEMBER_ID"
    assert not world.has_offset()


def test_a_member_that_was_expelled_just_before_the_control_cannot_commit(cluster, world, roll_back):
    (member,) = join(world, "classic", 1)
    cluster.expel("t")
    assert member.beat() == "UNKNOWN_MEMBER_ID"
    roll_back()
    await_coordinator(world)
    assert commit(member.wire) == "UNKNOWN_MEMBER_ID"


def test_a_member_that_has_rejoined_or_left_can_commit(world, roll_back):
    (member,) = join(world, "classic", 1)
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(roll_back)
        wait_until(lambda: member.beat() == "UNKNOWN_MEMBER_ID")
        member.id = ""
        member.begin_join()
        member.end_join()
        assert member.sync() == "NONE"
        running.result(30)
    assert commit(member.wire, member.id, member.epoch) == "NONE"
    leave(member)
    assert commit(member.wire) == "NONE"
    roll_back()
    await_coordinator(world)
    assert commit(member.wire) == "NONE"


@pytest.mark.parametrize(
    ("software", "version"),
    [
        ("apache-kafka-java", "1"),
        ("confluent-kafka-python", "1"),
        ("kafka-python", "1"),
        ("karafka", "v2.4.0-rdkafka-ruby-v0.17.0-librdkafka-v2.5.0"),
    ],
)
def test_a_known_client_that_switches_to_assign_can_commit(world, roll_back, software, version):
    (member,) = join(world, "classic", 1)
    ask(member.wire, "ApiVersions", 3, client_software_name=software, client_software_version=version)
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(roll_back)
        wait_until(lambda: member.beat() == "UNKNOWN_MEMBER_ID")
        member.beat()
        running.result(30)
    assert commit(member.wire) == "NONE"


def test_an_expelled_member_that_unsubscribes_can_commit(cluster, world):
    (member,) = join(world, "classic", 1)
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(cluster.reset)
        wait_until(lambda: member.beat() == "UNKNOWN_MEMBER_ID")
        running.result(30)
    assert commit(member.wire) == "UNKNOWN_MEMBER_ID"
    ask(member.wire, "LeaveGroup", 1, group_id="t", member_id=member.id)
    assert commit(member.wire) == "NONE"


@pytest.mark.parametrize("has_reconnected", [False, True])
def test_a_heartbeat_that_a_loading_coordinator_accepts_does_not_lift_the_fence(has_reconnected):
    class Connection:
        pass

    connections, old, heartbeat = MemberConnections(), Connection(), HeartbeatRequest(group_id="g", member_id="m")
    connections.note(old, apis.HEARTBEAT, heartbeat, has_failed=False)
    connections.fence_all({("g", "m")})
    current = Connection() if has_reconnected else old
    connections.note(current, apis.HEARTBEAT, heartbeat, has_failed=False)
    assert connections.is_fenced(current, "g")
    # franz-go rejoins on another connection, so only its next heartbeat shows that.
    connections.note(current, apis.HEARTBEAT, HeartbeatRequest(group_id="g", member_id="new"), has_failed=False)
    assert not connections.is_fenced(current, "g")


def commit_in_transaction(world, producer):
    """Send offset 1 to a transaction without a generation, as aiokafka does, and return the name of the error code."""
    wire, identity = world.connect(world.coordinator()), {"transactional_id": "t", "group_id": "t", **producer}
    accepted(wire, "AddOffsetsToTxn", 0, **identity)
    rows = [{"name": "t", "partitions": [{"partition_index": 0, "committed_offset": 1}]}]
    return errors.name_of(ask(wire, "TxnOffsetCommit", 0, **identity, topics=rows).topics[0].partitions[0].error_code)


@pytest.mark.parametrize("begins", ["during", "during, without offsets", "after"])
@pytest.mark.parametrize("control", ["reset", "restore"])
def test_only_a_transaction_that_begins_during_the_control_has_old_input(cluster, world, control, begins):
    producer = world.init_producer()
    roll_back = cluster.reset if control == "reset" else partial(cluster.restore, cluster.snapshot())
    (member,) = join(world, "classic", 1)
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(roll_back)  # it cannot end before the member has noticed
        wait_until(lambda: not world.members())
        if begins != "after":
            wire = world.connect(world.coordinator(1))
            accepted(wire, "AddOffsetsToTxn", 0, transactional_id="t", group_id="t", **producer)
        wait_until(lambda: member.beat() == "UNKNOWN_MEMBER_ID")
        member.beat()
        member.wire.close()
        running.result(30)
    if begins == "during, without offsets":
        accepted(world.connect(world.coordinator(1)), "EndTxn", 0, transactional_id="t", committed=False, **producer)
    assert commit_in_transaction(world, producer) == ("UNKNOWN_MEMBER_ID" if begins == "during" else "NONE")
    assert commit_in_transaction(world, producer) == "NONE"  # as for the producer's next transaction
