"""The `settlements` control, and the finding of a wait for lag when a share group's record was dropped."""

import warnings
from contextlib import contextmanager, nullcontext

import pytest

from compat.harness.waiting import wait_until
from klamm.findings import Kind
from klamm.kproto import errors
from klamm.server.shares import settlement_log
from klamm.testing import Cluster, ControlError
from klamm.testing.wire import WireClient
from tests.finding_kinds import finds, stops
from tests.server.shares.share_member import ACCEPT, REJECT, RELEASE, ShareMember, topic_id_of

pytestmark = pytest.mark.filterwarnings("error::klamm.testing.KlammWarning")

GAP = 0
SETTINGS = {"share.auto.offset.reset": "earliest", "share.delivery.count.limit": 2}


def new_cluster(topic=None, settings=(), **options):
    groups = {"g": {"type": "share", "config": SETTINGS | dict(settings)}}
    topics = {"t": topic or 1, "dlq.t": {"config": {"errors.deadletterqueue.group.enable": True}}}
    return Cluster(topics=topics, groups=groups, **options)


@contextmanager
def member_of(cluster):
    cluster.offsets("g")
    with WireClient(cluster.nodes[cluster.leader("t", 0)].bootstrap_servers) as wire:
        yield ShareMember(wire, "g", topic_id_of(wire, "t"))


def start_at_0(cluster):
    cluster.seek("g", "t", to="earliest")


def settle(cluster, *kinds):
    """Fetch once for each kind, and acknowledge all acquired records with it."""
    with member_of(cluster) as member:
        for kind in kinds:
            for first, last, _ in wait_until(member.fetch):
                assert member.acknowledge(first, last, kind) == errors.NONE
        member.leave()


def outcomes(cluster):
    return [(row["offset"], row["outcome"], row["deliveries"]) for row in cluster.settlements("g")["records"]]


@pytest.fixture
def cluster():
    with new_cluster() as cluster:
        start_at_0(cluster)
        yield cluster


def test_each_outcome_is_listed_with_its_deliveries(cluster):
    cluster.produce("t", values=["a", "b", "c", "d", "e"])
    with member_of(cluster) as member:
        assert member.fetch() == [(0, 4, 1)]
        for first, last, kind in [(0, 0, ACCEPT), (1, 1, REJECT), (2, 3, RELEASE)]:
            member.acknowledge(first, last, kind)
        assert outcomes(cluster) == [(0, "accepted", 1), (1, "rejected", 1)]
        assert member.fetch() == [(2, 3, 2)]
        member.acknowledge(2, 2, RELEASE)
        member.acknowledge(3, 3, ACCEPT)
        result = cluster.settlements("g", "t")
    assert (result["group"], result["accepted"], result["rejected"], result["dropped"]) == ("g", 2, 1, 1)
    assert result["records"][2] == {"topic": "t", "partition": 0, "offset": 2, "outcome": "dropped", "deliveries": 2}
    assert cluster.settlements("g", "dlq.t")["records"] == []


@pytest.mark.parametrize("ending", ["lock", "session"])
def test_the_broker_drops_a_record_that_is_never_acknowledged(cluster, ending):
    cluster.produce("t", "a")
    with member_of(cluster) as member:
        for delivery in (1, 2):
            assert wait_until(member.fetch) == [(0, 0, delivery)]
            cluster.advance("31s") if ending == "lock" else member.leave()
        assert outcomes(cluster) == [(0, "dropped", 2)]


@pytest.mark.parametrize("kind", [ACCEPT, RELEASE])
def test_markers_aborted_records_and_gaps_are_not_records(kind):
    with new_cluster({"config": {"cleanup.policy": "compact"}}, {"share.isolation.level": "read_committed"}) as cluster:
        start_at_0(cluster)
        cluster.produce("t", records=[{"key": key, "value": "x"} for key in "abcb"])
        cluster.compact("t")
        cluster.produce("t", "x", key="d", transaction="aborted")
        cluster.produce("t", "x", key="e", transaction="committed")
        with member_of(cluster) as member:
            while acquired := member.fetch():
                for first, last, _ in acquired:
                    member.acknowledge(first, last, kind)
        assert [offset for offset, _, _ in outcomes(cluster)] == [0, 2, 3, 6]


def test_an_offset_that_a_member_calls_a_gap_is_not_dropped(cluster):
    cluster.produce("t", "a")
    settle(cluster, GAP)
    assert outcomes(cluster) == []


def test_the_latest_outcome_counts_after_a_seek(cluster):
    cluster.produce("t", "a")
    settle(cluster, ACCEPT)
    start_at_0(cluster)
    settle(cluster, REJECT)
    assert outcomes(cluster) == [(0, "rejected", 1)]


@pytest.mark.parametrize("excuse", [None, "settlements", "dead letter", "allow", "another topic"])
def test_a_dropped_record_fails_the_end_of_a_test_that_has_waited_for_it(cluster, excuse):
    cluster.produce("t", values=["a", "b"])
    settle(cluster, RELEASE, RELEASE)
    topic, allow = "dlq.t" if excuse == "another topic" else None, ["dropped-record"] * (excuse == "allow")
    cluster.wait(group="g", topic=topic, lag=0, allow=allow)
    if excuse == "settlements":
        assert cluster.settlements("g")["dropped"] == 2
    elif excuse == "dead letter":
        cluster.produce("dlq.t", values=["a", "b"])
    dropped = stops(Kind.DROPPED_RECORD, "dropped offset 0 of t-0 after 2 delivery attempts, and 1 more")
    with nullcontext() if excuse else dropped:
        cluster.stop()


def test_a_dead_letter_is_listed_without_a_finding():
    with new_cluster(settings={"errors.deadletterqueue.topic.name": "dlq.t"}) as cluster:
        start_at_0(cluster)
        cluster.produce("t", "a")
        settle(cluster, RELEASE, RELEASE)
        cluster.produce("t", "b")
        with member_of(cluster) as member, warnings.catch_warnings(record=True) as caught:
            assert wait_until(member.fetch) == [(1, 1, 1)]
            member.acknowledge(1, 1, REJECT)
            cluster.wait(topic="dlq.t", records=2)
            cluster.wait(group="g", lag=0)
        assert not caught
        assert outcomes(cluster) == [(0, "dropped", 2), (1, "rejected", 1)]


@pytest.mark.parametrize("control", ["reset", "restore"])
def test_a_rollback_forgets_the_settlements(cluster, control):
    snapshot = cluster.snapshot()
    cluster.produce("t", "a")
    settle(cluster, ACCEPT)
    cluster.reset() if control == "reset" else cluster.restore(snapshot)
    assert outcomes(cluster) == []
    start_at_0(cluster)
    cluster.produce("t", "b")
    settle(cluster, REJECT)
    assert outcomes(cluster) == [(0, "rejected", 1)]


@pytest.mark.parametrize("process", [False, True])
def test_settlements_survive_a_leader_move_and_a_stopped_broker(process):
    with new_cluster({"replication_factor": 3}, brokers=3, process=process) as cluster:
        start_at_0(cluster)
        first = cluster.leader("t", 0)
        cluster.produce("t", "a")
        settle(cluster, ACCEPT)
        cluster.move("t", 0)
        cluster.produce("t", "b")
        settle(cluster, REJECT)
        assert outcomes(cluster) == [(0, "accepted", 1), (1, "rejected", 1)]
        cluster.node(first, "stop")
        assert outcomes(cluster) == [(0, "accepted", 1), (1, "rejected", 1)]


def test_an_incomplete_list_warns_and_keeps_the_dropped_record(cluster, monkeypatch):
    monkeypatch.setattr(settlement_log, "KEPT_MAX", 2)
    cluster.produce("t", "a")
    settle(cluster, RELEASE, RELEASE)
    cluster.produce("t", values=["b", "c", "d"])
    settle(cluster, ACCEPT)
    with finds(Kind.PARTIAL_LIST):
        assert outcomes(cluster) == [(0, "dropped", 2), (2, "accepted", 1), (3, "accepted", 1)]


def test_wrong_names_are_refused(cluster):
    cluster.seek("billing", "t", to=0)
    with pytest.raises(ControlError, match="group biling does not exist; did you mean billing"):
        cluster.settlements("biling")
    with pytest.raises(ControlError, match="billing is a classic group, and not a share group"):
        cluster.settlements("billing")
    with pytest.raises(ControlError, match="nowhere"):
        cluster.settlements("g", "nowhere")
