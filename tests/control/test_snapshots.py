"""`restore` returns to a snapshot, while clients stay connected."""

import json
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from urllib.request import Request, urlopen

import pytest

from compat.harness.waiting import wait_until
from klamm.client import topics
from klamm.kproto.messages.api_versions import ApiVersionsRequest
from klamm.testing import Cluster, ControlError
from tests.control.members import member, producer_of
from tests.control.request_log import frame
from tests.control.timer_scenarios import HeartbeatMember, join
from tests.control.timer_world import CONFIG, world_of

BROKERS = [1, pytest.param(3, marks=pytest.mark.soak("a slower variant of a case that CI runs"))]


def restore(cluster, world, snapshot):
    result = cluster.restore(snapshot)
    world.reconnect()
    return result


def values(cluster, topic="t"):
    return [record.value for record in cluster.records(topic)]


@pytest.mark.parametrize("brokers", BROKERS)
def test_connected_clients_continue_from_the_snapshot(brokers):
    with (
        Cluster(brokers=brokers, topics=["t:1"], config=CONFIG) as cluster,
        member(cluster, "old", **{"reconnect.backoff.ms": 10}) as old,
    ):
        producer = producer_of(cluster, **{"enable.idempotence": True, "reconnect.backoff.ms": 10})

        def send(*sent):
            for value in sent:
                producer.produce("t", value)
            assert producer.flush(30) == 0
            cluster.wait(group="old", lag=0)

        send(b"kept")
        snapshot = cluster.snapshot()
        for count in (4, 2):
            send(*[b"lost"] * count)
            old.values.clear()
            assert cluster.restore(snapshot)["rejoined_members"] == 1
            send(b"a", b"b", b"c")
            assert (old.values, values(cluster)) == ([b"a", b"b", b"c"], [b"kept", b"a", b"b", b"c"])


def test_topics_groups_and_settings_return_to_each_snapshot(cluster, world):
    empty = cluster.snapshot()
    world.create_topic(retention_ms=world.ms())
    world.produce("a")
    world.commit()
    full = cluster.snapshot()
    assert (empty, full) == ({"id": 1}, {"id": 2})
    cluster.reset()
    cluster.create_topic("later")
    assert cluster.restore(full)["deleted"] == {"topics": ["later"]}
    for snapshot in (full, empty, full):
        restore(cluster, world, snapshot)
        names = {topic.name for topic in world.client.metadata([world.name, "later"]).topics if not topic.error_code}
        assert (names, world.has_offset()) == (({world.name}, True) if snapshot is full else (set(), False))
    assert world.keys() == "a"


def test_the_age_is_that_of_the_snapshot(cluster, world):
    world.create_topic(retention_ms=world.ms())
    world.produce("a")
    cluster.advance("6m")
    snapshot = cluster.snapshot()
    cluster.advance("8d")
    restore(cluster, world, snapshot)
    assert world.around(world.keys, 3, 5) == ["a", ""]


@pytest.mark.parametrize("kind", ["classic", "consumer", "share", "streams"])
@pytest.mark.parametrize("has_offsets", [False, True])
def test_a_member_from_after_the_snapshot_can_join_again(cluster, world, kind, has_offsets):
    world.create_topic()
    if has_offsets and kind != "share":
        world.commit()
    snapshot = cluster.snapshot()
    (former,) = join(world, kind, 1)
    with pytest.raises(ControlError, match=f"member {former.id} .* has not joined again"):
        cluster.restore(snapshot, timeout=0.1)
    world.reconnect()
    former.wire = world.connect(world.coordinator())
    assert former.beat() == "UNKNOWN_MEMBER_ID"
    assert world.keys() == ""  # fetches are not held any more


def test_the_members_of_the_snapshot_are_gone(cluster, world):
    world.create_topic()
    world.commit()
    HeartbeatMember(world, "consumer").wire.close()
    assert restore(cluster, world, cluster.snapshot())["rejoined_members"] == 0
    assert world.members() == 0


def test_producers_keep_their_ids_and_epochs_and_continue_their_sequences(cluster, world):
    world.create_topic()
    idempotent = {"producer_id": 1 << 40, "producer_epoch": 0}
    world.produce("a", **idempotent, base_sequence=0)
    snapshot, ids = cluster.snapshot(), []
    for sequence in (1, 3):
        assert world.produce("lost", **idempotent, base_sequence=sequence) == "NONE"
        world.init_producer()
        producer = world.init_producer()
        restore(cluster, world, snapshot)
        cluster.nodes[1].kill(), cluster.nodes[1].start(), world.reconnect()
        assert world.produce("early", **idempotent, base_sequence=sequence + 5) == "OUT_OF_ORDER_SEQUENCE_NUMBER"
        assert world.produce("b", **idempotent, base_sequence=sequence + 1) == "NONE"
        world.begin_transaction(producer, "c")
        assert world.commit_transaction(producer) == "NONE"
        with world_of(cluster) as other:
            ids += [producer["producer_id"], other.init_producer()["producer_id"]]
    assert len(set(ids)) == 3


def test_leaders_are_those_of_the_snapshot_and_their_epochs_never_go_back():
    with Cluster(brokers=3, config=CONFIG) as cluster, world_of(cluster) as world:

        def partition():
            return world.client.metadata([world.name]).topics[0].partitions[0]

        world.create_topic()
        world.produce("a")
        leader, snapshot = world.leader(), cluster.snapshot()
        for _ in range(7):
            cluster.move(world.name)
        epoch = partition().leader_epoch
        world.client.run(topics.delete_topics([world.name]))
        cluster.nodes[2].kill()
        restore(cluster, world, snapshot)
        assert (partition().leader_id, len(partition().isr_nodes), world.keys()) == (leader, 3, "a")
        assert partition().leader_epoch > epoch


def test_schemas_return():
    with Cluster(registry=True) as cluster:

        def call(path, body=None):
            headers = {"Content-Type": "application/json"}
            with urlopen(Request(cluster.registry_url + path, body and json.dumps(body).encode(), headers)) as response:
                return json.load(response)

        call("/subjects/a/versions", {"schema": '"string"'})
        snapshot = cluster.snapshot()
        call("/subjects/b/versions", {"schema": '"int"'})
        cluster.restore(snapshot)
        assert call("/subjects") == ["a"]
        assert call("/subjects/c/versions", {"schema": '"long"'})["id"] > 1


@pytest.mark.parametrize("secure", [None, "mtls,acl"])
def test_connections_stay_open(secure):
    with Cluster(topics=["t"], config=CONFIG, secure=secure) as cluster:
        errors = []
        producer = producer_of(cluster, error_cb=errors.append)
        with member(cluster, error_cb=errors.append, **{"fetch.wait.max.ms": 10_000}) as reader:
            snapshot = cluster.snapshot()
            for value in (b"a", b"b"):
                producer.produce("t", value)
                assert producer.flush(30) == 0
                cluster.wait(group="g", lag=0)
                cluster.restore(snapshot)
            assert (reader.values, errors) == ([b"a", b"b"], [])


def connect_with_tls(cluster):
    host, port = cluster.bootstrap_servers.split(":")
    context = ssl.create_default_context(cafile=cluster.client_config["ssl.ca.location"])
    client = context.wrap_socket(socket.create_connection((host, int(port)), 30), server_hostname=host)
    client.sendall(frame(ApiVersionsRequest(), 0))
    assert client.recv(16384)
    return client


def test_a_sasl_ssl_connection_ends_only_when_the_broker_is_back():
    with Cluster(secure="tls,plain") as cluster, ThreadPoolExecutor() as pool, connect_with_tls(cluster) as client:
        address, restoring = client.getpeername(), pool.submit(cluster.restore, cluster.snapshot())
        assert client.recv(1) == b""
        socket.create_connection(address).close()
        restoring.result()


def test_a_tls_connection_that_was_moved_is_closed_without_a_reset():
    with Cluster(secure="tls") as cluster, connect_with_tls(cluster) as client:
        cluster.restore(cluster.snapshot())
        client.sendall(b"\xff" * 8_000_000)  # the broker closes after the invalid size, with most of this unread
        assert client.recv(1) == b""


def refused(control, *arguments):
    with pytest.raises(ControlError) as raised:
        control(*arguments, timeout=1)
    return raised.value.status, raised.value.message


def test_an_open_transaction_and_an_unknown_id_are_refused(cluster, world):
    assert refused(cluster.restore, 1) == (404, "there is no snapshot 1: none has been taken")
    world.create_topic()
    snapshot, producer = cluster.snapshot(), world.init_producer()
    world.begin_transaction(producer, "a")
    for status, message in (refused(cluster.snapshot), refused(cluster.restore, snapshot)):
        assert status == 409 and f"the transaction of {world.name} is open" in message
    assert refused(cluster.restore, 0)[0] == refused(cluster.restore, 2)[0] == 404
    assert world.commit_transaction(producer) == "NONE"
    assert cluster.snapshot() == {"id": 2}


def test_data_on_disk_is_refused(tmp_path):
    with Cluster(data_dir=tmp_path) as cluster:
        for status, message in (refused(cluster.snapshot), refused(cluster.restore, 1)):
            assert status == 409 and "node 1 has its data on disk" in message


def test_nodes_in_other_processes_are_refused():
    with Cluster(process=True) as cluster:
        assert "node 1 runs in a process of its own" in refused(cluster.snapshot)[1]


def test_a_restore_fences_a_producer_whose_transaction_an_outage_has_left_open(cluster, world):
    world.create_topic()
    snapshot, producer = cluster.snapshot(), world.init_producer()
    world.begin_transaction(producer, "a")
    cluster.nodes[1].kill()
    restore(cluster, world, snapshot)
    assert world.commit_transaction(producer) == "PRODUCER_FENCED"


def test_a_topic_that_a_restore_has_deleted_continues_its_leader_epochs(cluster, world):
    def epoch():
        return world.client.metadata([world.name]).topics[0].partitions[0].leader_epoch

    snapshot = cluster.snapshot()
    world.create_topic()
    cluster.nodes[1].restart(), world.reconnect()
    before = epoch()
    restore(cluster, world, snapshot)
    world.create_topic()
    assert before > 0
    wait_until(lambda: epoch() > before)
