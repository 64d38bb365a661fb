"""What a reading control waits for, and what it does not wait for.

A control that waited for something that never comes would reach its timeout and warn, and here every warning is an
error. `tests/control/told_rounds.py` tries all reading controls after random actions.
"""

import os
import signal

import pytest

from klamm.findings import Kind
from klamm.kproto.messages.list_groups import ListGroupsRequest, ListGroupsResponse
from klamm.testing import Cluster
from klamm.testing.wire import WireClient
from tests.control.members import producer_of
from tests.finding_kinds import finds

pytestmark = pytest.mark.filterwarnings("error::klamm.testing.KlammWarning")

PATIENT = {"replica.lag.time.max.ms": 60_000, "broker.session.timeout.ms": 60_000, "replica.fetch.backoff.ms": 200}
"""A follower that does not fetch stays in the ISR."""
TOPICS = {"t": {"replication_factor": 3}, "u": {"replication_factor": 3}}


@pytest.fixture(scope="module")
def shared():
    with Cluster(brokers=3, topics=TOPICS, config=PATIENT) as running:
        yield running


@pytest.fixture
def cluster(shared):
    yield shared
    shared.clear()
    shared.reset()


def write(cluster, topic="t", value=b"v"):
    producer, errors = producer_of(cluster, acks=1), []
    producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(30) == 0
    assert errors == [None]


def begin(cluster, name, *topics):
    producer = producer_of(cluster, **{"transactional.id": name})
    producer.init_transactions(30)
    producer.begin_transaction()
    for topic in topics:
        producer.produce(topic, name.encode())
    assert producer.flush(30) == 0
    return producer


def values(cluster, topic="t", **arguments):
    return [record.value for record in cluster.records(topic, **arguments)]


def follower_of(cluster, topic="t"):
    """Return a follower other than broker 1, in which the controls run."""
    return next(node for node in cluster.nodes.values() if node.node_id not in (1, cluster.leader(topic)))


@pytest.mark.parametrize(
    "rule", [{"do": "hold"}, {"do": "lose_request"}, {"do": "error", "error": "KAFKA_STORAGE_ERROR"}]
)
def test_a_stalled_follower_is_awaited_only_after_its_rule_is_gone(cluster, rule):
    with cluster.fault(**rule, follower=follower_of(cluster).node_id):
        write(cluster)
        assert values(cluster) == []
        with finds(Kind.STALE_RESULT, "follower"):
            cluster.wait(topic="t", max_records=0)
    assert values(cluster) == [b"v"]


@pytest.mark.parametrize("limit", [{"times": 1}, {"nth": [1, 100_000]}])
def test_a_follower_that_has_failed_only_once_is_awaited(cluster, limit):
    cluster.fault("error", follower="*", node=cluster.leader("t"), topic="t", error="KAFKA_STORAGE_ERROR", **limit)
    write(cluster)
    assert values(cluster) == [b"v"]


def test_a_rule_for_one_topic_does_not_end_the_wait_in_another(cluster):
    producer = begin(cluster, "both", "t", "u")
    cluster.fault("error", follower="*", topic="t", error="KAFKA_STORAGE_ERROR")
    cluster.fault("delay", follower="*", ms=50)
    write(cluster, "t")
    producer.commit_transaction(30)
    assert values(cluster, "u") == [b"both"]
    assert values(cluster, "t") == []


def test_a_moved_coordinator_lists_its_groups_at_once(cluster):
    cluster.seek("g", "t", to=0)
    cluster.fault("delay", follower="*", ms=50)
    for offset in (1, 2):
        cluster.seek("g", "t", to=offset)
        with WireClient(cluster.nodes[cluster.move(group="g")["leader"]].bootstrap_servers) as client:
            listed = client.ask(ListGroupsRequest(), 4, ListGroupsResponse)
        assert [group.group_id for group in listed.groups] == ["g"]


def test_offsets_are_sorted_although_several_brokers_report_them(cluster):
    cluster.create_topic("wide", 6)
    assert [row["partition"] for row in cluster.seek("g", "wide", to=0)["partitions"]] == list(range(6))


def test_an_open_transaction_is_not_awaited(cluster):
    cluster.fault("delay", follower="*", ms=30)
    first, _second = begin(cluster, "first", "t"), begin(cluster, "second", "t")
    first.commit_transaction(30)
    assert values(cluster) == [b"first"]


def test_a_control_answers_with_a_warning_at_its_timeout(cluster):
    cluster.produce("t", "old")
    cluster.fault("delay", follower="*", node=cluster.leader("t"), ms=60_000)
    write(cluster)
    with finds(Kind.STALE_RESULT, "t-0"):
        assert values(cluster, timeout=0.3) == [b"old"]
    assert values(cluster, "u") == []
    with finds(Kind.STALE_RESULT):
        assert cluster.advance("1s", timeout=2)["deleted_records"] == 0
    assert "the followers of t-0 have not replicated all records" in cluster.report(timeout=1)["text"]


def test_compaction_and_retention_include_unreplicated_records(cluster):
    cluster.create_topic("prices", config={"cleanup.policy": "compact"})
    cluster.produce("prices", "1", key="tea")
    cluster.fault("delay", follower="*", ms=50)
    producer = producer_of(cluster, **{"transactional.id": "prices"})
    producer.init_transactions(30)
    producer.begin_transaction()
    producer.produce("prices", b"2", key=b"tea")
    producer.commit_transaction(30)
    assert cluster.compact("prices") == {"removed_records": 1}
    write(cluster)
    assert cluster.advance("8d")["deleted_records"] == 1


def test_a_dead_follower_is_not_awaited():
    with Cluster(brokers=3, controllers=1, topics=TOPICS, config=PATIENT) as cluster:
        producer = producer_of(cluster, acks=1)
        producer.produce("t", b"before")
        producer.flush(30)
        assert values(cluster) == [b"before"]
        follower_of(cluster).kill()
        producer.produce("t", b"after")
        assert producer.flush(30) == 0
        assert values(cluster) == [b"before"]
        cluster.nodes[cluster.leader("t")].kill()
        assert "omit the partitions without a running leader, in t" in cluster.report(timeout=2)["text"]


def test_too_few_replicas_for_the_minimum_are_not_awaited():
    topics = {"t": {"replication_factor": 3, "config": {"min.insync.replicas": 3}}}
    with Cluster(brokers=3, controllers=1, topics=topics) as cluster:
        follower_of(cluster).stop()
        write(cluster)
        assert values(cluster) == []


def test_a_transaction_whose_coordinator_is_dead_causes_a_warning():
    config = PATIENT | {"transaction.state.log.replication.factor": 1, "transaction.state.log.min.isr": 1}
    with Cluster(brokers=2, controllers=1, topics={"t": {"replication_factor": 1}}, config=config) as cluster:
        cluster.move("t", to=1)
        cluster.move(transactional_id="pay", to=2)
        _producer = begin(cluster, "pay", "t")
        cluster.nodes[2].kill()
        with finds(Kind.STALE_RESULT, "transaction", "t-0"):
            assert values(cluster) == []


def test_a_produce_that_has_timed_out_does_not_block_later_controls(cluster):
    cluster.move("t", to=2)  # the controls run in broker 1, and reach this one through a connection
    cluster.fault("hold", follower="*", node=2)
    with pytest.raises(TimeoutError):
        cluster.produce("t", "held", timeout=0)
    assert values(cluster, timeout=1) == []


@pytest.mark.posix("it has SIGSTOP")
def test_a_frozen_node_causes_a_warning():
    with Cluster(brokers=3, topics=TOPICS, config=PATIENT, process=True) as cluster:
        cluster.produce("t", "old")
        frozen = follower_of(cluster)
        os.kill(frozen.pid, signal.SIGSTOP)
        try:
            with finds(Kind.STALE_RESULT, f"node {frozen.node_id}"):
                assert values(cluster, timeout=1) == [b"old"]
        finally:
            os.kill(frozen.pid, signal.SIGCONT)
        assert cluster.produce("t", "new", timeout=60)["records"][0]["offset"] == 1
