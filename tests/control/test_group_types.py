"""Each control and each cause of the report, for each of the four group types."""

import contextlib
import struct
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from compat.harness.waiting import wait_until
from klamm.client import configs, groups
from klamm.client.routing import find_topic
from klamm.kproto import errors
from klamm.kproto.catalog import message_class
from klamm.kproto.messages.streams_group_heartbeat import TaskIds
from klamm.testing import Cluster, ControlError
from klamm.testing.wire import WireClient
from tests.control.members import producer_of
from tests.coordinators.streams.streams_harness import SIMPLE

TYPES = ["classic", "consumer", "share", "streams"]
EARLIEST = {"share.auto.offset.reset": "earliest"}
CONFIG = {
    "group.streams.initial.rebalance.delay.ms": 0,
    "group.initial.rebalance.delay.ms": 0,
    **{f"group.{kind}.assignment.interval.ms": 0 for kind in TYPES[1:]},
}
JOIN_APIS = {"classic": "JoinGroup", **{kind: f"{kind.capitalize()}GroupHeartbeat" for kind in TYPES[1:]}}
RETRIED = (errors.COORDINATOR_NOT_AVAILABLE, errors.COORDINATOR_LOAD_IN_PROGRESS, errors.NOT_COORDINATOR)
ENGINES = ["klamm", pytest.param("kafka", marks=pytest.mark.soak("starts real Kafka"))]


@pytest.fixture(scope="module", params=ENGINES)
def shared_cluster(request):
    with Cluster(topics=["t"], config=CONFIG, engine=request.param, provider=provider_of(request.param)) as cluster:
        yield cluster


@pytest.fixture
def cluster(shared_cluster):
    shared_cluster.reset()
    return shared_cluster


def provider_of(engine):
    return "jars" if engine == "kafka" else None


def run(cluster, operation):
    with cluster._client() as client:
        return client.run(operation)


def types_of(cluster):
    return {group.group_id: group.type for group in run(cluster, groups.list_groups())}


def own_settings(cluster, group):
    rows = run(cluster, configs.describe_configs(configs.GROUP, [group]))[group]
    return {row.name: row.value for row in rows if row.config_source == configs.GROUP_SOURCE}


class Member:
    """A member of group g that reads t-0. It sends a request only when the test tells it to."""

    def __init__(self, cluster, kind, client):
        self.kind, self._client = kind, client
        self._topic_id = run(cluster, find_topic("t")).topic_id
        self._id, self._epoch, self._session_epoch = "" if kind == "classic" else "bWVtYmVyLW9mLWctLS0tLQ", 0, 0
        self.is_assigned = False

    def ask(self, api, version, **fields):
        request = message_class(f"{api}Request")(**fields)
        return self._client.ask(request, version, message_class(f"{api}Response"))

    def try_to_join(self):
        """Return the error code of the first request that the coordinator handles."""

        def attempt():
            self.ask("FindCoordinator", 3, key="g")
            return [code] if (code := self.beat()) not in (*RETRIED, errors.MEMBER_ID_REQUIRED) else None

        return wait_until(attempt, timeout_s=60)[0]

    def join(self):
        assert self.try_to_join() == 0
        wait_until(lambda: self.beat() == 0 and self.is_assigned, timeout_s=60)
        assert self.beat() == 0

    def beat(self):
        if self.kind == "classic":
            return self._classic_beat()
        fields = {"subscribed_topic_names": ["t"]}
        if self.kind == "consumer":
            row = message_class("ConsumerGroupHeartbeatRequest").TopicPartitions
            owned = [row(topic_id=self._topic_id, partitions=[0])] if self.is_assigned else []
            fields |= {"rebalance_timeout_ms": 60_000, "topic_partitions": owned}
        if self.kind == "streams":
            tasks = [TaskIds(subtopology_id="0", partitions=[0])] if self.is_assigned else []
            fields = {"active_tasks": tasks, "standby_tasks": [], "warmup_tasks": []}
            if not self._epoch:
                fields |= {"topology": SIMPLE, "rebalance_timeout_ms": 60_000, "process_id": "p"}
        version = 0 if self.kind == "streams" else 1
        response = self.ask(
            JOIN_APIS[self.kind], version, group_id="g", member_id=self._id, member_epoch=self._epoch, **fields
        )
        if not response.error_code:
            self._epoch = response.member_epoch
            if self.kind == "streams":
                self.is_assigned |= bool(response.active_tasks)
            else:
                self.is_assigned |= bool(response.assignment and response.assignment.topic_partitions)
        return response.error_code

    def _classic_beat(self):
        if self.is_assigned:
            code = self.ask("Heartbeat", 4, group_id="g", generation_id=self._epoch, member_id=self._id).error_code
            if code != errors.REBALANCE_IN_PROGRESS:
                return code
        subscription = struct.pack(">hih1si", 0, 1, 1, b"t", -1)
        protocol = message_class("JoinGroupRequest").JoinGroupRequestProtocol(name="range", metadata=subscription)
        timeouts = {"session_timeout_ms": 45_000, "rebalance_timeout_ms": 60_000}
        joined = self.ask(
            "JoinGroup", 5, group_id="g", member_id=self._id, protocol_type="consumer", protocols=[protocol], **timeouts
        )
        self._id = joined.member_id
        if joined.error_code:
            return joined.error_code
        self._epoch, self.is_assigned = joined.generation_id, True
        row = message_class("SyncGroupRequest").SyncGroupRequestAssignment
        rows = [row(member_id=self._id, assignment=struct.pack(">hih1siii", 0, 1, 1, b"t", 1, 0, -1))]
        return self.ask(
            "SyncGroup", 3, group_id="g", generation_id=self._epoch, member_id=self._id, assignments=rows
        ).error_code

    def position(self):
        """Return the offset at which the protocol tells this member to start."""
        if self.kind == "share":
            return wait_until(self.share_fetch, timeout_s=60)[0].first_offset
        topic = message_class("OffsetFetchRequest").OffsetFetchRequestTopic(name="t", partition_indexes=[0])
        return self.ask("OffsetFetch", 7, group_id="g", topics=[topic]).topics[0].partitions[0].committed_offset

    def share_fetch(self):
        """Return the acquired ranges."""
        topic = message_class("ShareFetchRequest").FetchTopic
        topics = [topic(topic_id=self._topic_id, partitions=[topic.FetchPartition(partition_index=0)])]
        limits = {"max_wait_ms": 200, "min_bytes": 1, "max_bytes": 10_000, "max_records": 10, "batch_size": 10}
        session = {"member_id": self._id, "share_session_epoch": self._session_epoch}
        response = self.ask("ShareFetch", 1, group_id="g", topics=topics, **session, **limits)
        self._session_epoch += 1
        return [each for topic in response.responses for row in topic.partitions for each in row.acquired_records]


@contextlib.contextmanager
def member_of(cluster, kind):
    with WireClient(cluster.bootstrap_servers, client_id="app") as client:
        yield Member(cluster, kind, client)


def causes_after(cluster, **wait):
    with pytest.raises(TimeoutError) as failure:
        cluster.wait(**wait, timeout=0.1 if cluster.engine == "klamm" else 1)
    return " ".join([str(failure.value), *cluster.report()["causes"]])


# -- the controls, on a group with one member that is at offset 1 of 3 --


def check_wait(cluster, member):
    state = cluster.wait(group="g", members=1)
    assert (state["type"], state["members"][0]["partitions"]) == (member.kind, {"t": [0]})
    assert cluster.wait(group="g", lag=2)["lag"] == 2
    text = causes_after(cluster, group="g", lag=0)
    assert "lag of 2" in text and "no client has fetched" in text


def check_offsets(cluster, member):
    assert cluster.offsets("g")["partitions"] == [{"topic": "t", "partition": 0, "offset": 1, "lag": 2, "end": 3}]
    assert member.position() == 1


def check_seek(cluster, member):
    member.position()
    with pytest.raises(ControlError, match="has members"):
        cluster.seek("g", to=0)
    cluster.expel("g")
    if cluster.engine != "klamm":
        member._client.close()
    assert cluster.seek("g", to=0, type=member.kind)["lag"] == 3
    with member_of(cluster, member.kind) as successor:
        successor.join()
        assert successor.position() == 0


def check_expel(cluster, member):
    assert [row["client_id"] for row in cluster.expel("g", client_id="app")["members"]] == ["app"]
    assert member.beat() == errors.UNKNOWN_MEMBER_ID


def check_rebalance(cluster, member):
    before = cluster.wait(group="g")["epoch"]
    with ThreadPoolExecutor() as pool:
        rebalance = pool.submit(cluster.rebalance, "g")
        wait_until(lambda: member.beat() == 0 and rebalance.done())
    assert rebalance.result()["epoch"] > before


def check_events(cluster, member):
    cluster.expel("g")
    assert {"join", "rebalance", "remove"} <= {event["kind"] for event in cluster.events("g")}


def check_move(cluster, member):
    cluster.move(group="g", to=1)
    assert member.beat() == 0


def check_advance(cluster, member):
    member._client.close()
    wait_until(lambda: cluster.advance("1m") and not run(cluster, groups.describe_group("g")).members)


def check_reset(cluster, member):
    member._client.close()
    assert cluster.reset()["deleted"]["groups"] == ["g"]
    assert types_of(cluster) == {}


def check_restore(cluster, member):
    member._client.close()
    cluster.expel("g")
    snapshot = cluster.snapshot()
    cluster.seek("g", to=3)
    cluster.restore(snapshot)
    assert (cluster.offsets("g")["lag"], types_of(cluster)) == (2, {"g": member.kind})


def check_requests(cluster, member):
    assert JOIN_APIS[member.kind] in {row["api"] for row in cluster.requests(group="g")}
    assert cluster.requests(JOIN_APIS[member.kind], group="other") == []


def check_fault(cluster, member):
    with cluster.fault("error", api="*Heartbeat", group="g", error="NOT_COORDINATOR"):
        assert member.beat() == errors.NOT_COORDINATOR
    assert member.beat() == 0


CHECKS = {name.removeprefix("check_"): check for name, check in globals().items() if name.startswith("check_")}


@pytest.mark.parametrize("kind", TYPES)
@pytest.mark.parametrize("control", CHECKS)
def test_a_control_works_for_each_type(cluster, control, kind):
    if cluster.engine != "klamm" and control in ("rebalance", "events", "advance", "restore"):
        pytest.skip("not offered with Kafka")
    cluster.produce("t", values=["a", "b", "c"])
    cluster.seek("g", "t", to=1, type=kind)
    with member_of(cluster, kind) as member:
        member.join()
        CHECKS[control](cluster, member)


@pytest.mark.parametrize("existing", TYPES)
def test_seek_refuses_the_types_that_the_coordinator_refuses(cluster, existing):
    for kind in TYPES:
        with member_of(cluster, existing) as member:
            member.join()
        cluster.expel("g")
        try:
            cluster.seek("g", "t", to=0, type=kind)
            refusal = ""
        except ControlError as error:
            refusal = str(error)
        with member_of(cluster, kind) as member:
            assert bool(member.try_to_join()) == bool(refusal), kind
        if refusal:
            assert f"group g is a {existing} group, not a {kind} group" in refusal
            assert f"is a {existing} group, but the client needs a {kind} group" in str(cluster.report()["causes"])
        else:
            cluster.expel("g")
        run(cluster, groups.delete_group("g"))


# -- the report --


@pytest.mark.parametrize("has_later_record", [False, True])
def test_the_report_explains_a_share_group_that_has_started_at_latest(cluster, has_later_record):
    cluster.produce("t", "early")
    with member_of(cluster, "share") as member:
        member.join()
        assert member.share_fetch() == []
        cluster.wait(group="g")
        if has_later_record:
            cluster.produce("t", "late")
            assert member.position() == 1
        text = causes_after(cluster, group="g", lag=0)
    assert "Share group g has started at the end of t-0" in text
    assert "commit" not in text and " auto.offset.reset" not in text


@pytest.mark.parametrize("start", ["seek", "setting", "joins first"])
def test_a_share_group_that_has_missed_nothing_lacks_only_acknowledgements(cluster, start):
    if start != "joins first":
        cluster.produce("t", values=["a", "b"])
    if start == "seek":
        cluster.seek("g", "t", to=1, type="share")
    if start == "setting":
        run(cluster, configs.alter_configs(configs.GROUP, "g", EARLIEST.items()))
    with member_of(cluster, "share") as member:
        member.join()
        if start == "joins first":
            member.share_fetch()
            cluster.produce("t", "a")
        member.position()
        text = causes_after(cluster, group="g", lag=0)
    assert "have not acknowledged any" in text and "has started at the end" not in text


def test_a_lookup_with_the_api_of_another_type_is_no_cause(cluster):
    cluster.seek("g", "t", to=0)
    with member_of(cluster, "share") as admin:
        assert admin.ask("ConsumerGroupDescribe", 0, group_ids=["g"]).groups[0].error_code
    assert cluster.report()["causes"] == []


@pytest.mark.parametrize("process", [False, pytest.param(True, marks=pytest.mark.soak("starts a process"))])
def test_the_report_names_retention_only_for_old_timestamps(process):
    old_ms, names = 1_704_067_200_000, ["by-client", "by-control", "deleted", "current"]
    with Cluster(topics=names, process=process) as cluster:
        producer = producer_of(cluster)
        producer.produce("by-client", b"a", timestamp=old_ms)
        assert producer.flush(30) == 0
        cluster.produce("by-control", "a", timestamp=old_ms)
        cluster.produce("deleted", "a", timestamp=old_ms)
        cluster.delete_records("deleted")
        cluster.produce("current", "a", timestamp=int(time.time() * 1000))
        cluster.advance("8d")
        for name in names:
            text = causes_after(cluster, topic=name)
            assert (f"Retention has deleted records of {name}-0" in text) == name.startswith("by-")
        assert "2024-01-01T00:00:00Z" in text


# -- declared groups --


@pytest.mark.parametrize("engine", ENGINES)
def test_declared_groups_exist_at_startup_and_after_a_reset(engine):
    declared = [*(f"{kind}:group:{kind}" for kind in TYPES), "plain", {"name": "g", "config": EARLIEST}]
    expected = {f"{kind}:group": kind for kind in TYPES} | {
        "streams:group": "classic",
        "plain": "classic",
        "g": "share",
    }
    with Cluster(topics=["t"], groups=declared, config=CONFIG, engine=engine, provider=provider_of(engine)) as cluster:
        for _ in range(2):
            assert (types_of(cluster), own_settings(cluster, "g")) == (expected, EARLIEST)
            report = cluster.report()
            assert report["causes"] == report["events"] == report["errors"] == []
            assert {(row["state"], row["members"]) for row in report["groups"]} == {("Empty", 0)}
            cluster.produce("t", "a")
            with member_of(cluster, "share") as member:
                member.join()
                assert member.position() == 0
            run(cluster, configs.alter_configs(configs.GROUP, "g", [("share.auto.offset.reset", "latest")]))
            cluster.reset()


@pytest.mark.parametrize("kind", TYPES)
def test_a_client_of_the_declared_type_can_join(kind):
    with (
        Cluster(topics=["t"], seed={"groups": {"g": kind}}, config=CONFIG) as cluster,
        member_of(cluster, kind) as member,
    ):
        member.join()
        assert types_of(cluster) == {"g": kind}


def test_a_restart_applies_only_the_edited_settings_of_a_group(tmp_path, caplog):
    with Cluster(data_dir=tmp_path, topics=["t"], groups={"g": {"config": EARLIEST}, "h": "share"}) as cluster:
        cluster.seek("g", "t", to=0)
    changed = {"share.auto.offset.reset": "latest", "share.isolation.level": "read_committed"}
    with Cluster(data_dir=tmp_path, groups={"g": {"config": changed}}) as cluster:
        assert own_settings(cluster, "g") == changed
        run(cluster, configs.alter_configs(configs.GROUP, "g", EARLIEST.items()))
    with Cluster(data_dir=tmp_path, groups={"g": {"config": changed}, "h": "classic"}) as cluster:
        assert own_settings(cluster, "g") == changed | EARLIEST
        assert cluster.offsets("g")["partitions"][0]["offset"] == 0
        assert "group g keeps share.auto.offset.reset=earliest in place of latest" in caplog.text
        assert "group h exists, and keeps its type share in place of classic" in caplog.text
        cluster.reset(keep=["settings"], allow=["earlier-data"])
        assert own_settings(cluster, "g") == changed | EARLIEST
        cluster.reset()
        assert (own_settings(cluster, "g"), types_of(cluster)) == (changed, {"g": "share", "h": "classic"})


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"groups": ["g:queue"]}, "type of group g must be one of classic, consumer, share, streams, not 'queue'"),
        ({"groups": [":share"]}, "name must not be empty"),
        ({"groups": "g"}, "groups must be a list"),
        ({"groups": ["g", "g:share"]}, "group g is declared twice"),
        ({"groups": {"g": EARLIEST}}, "settings belong into config"),
        ({"groups": {"g": {"type": "consumer", "config": EARLIEST}}}, "is a setting of share groups"),
        ({"groups": {"g": {"config": {"auto.offset.reset": "earliest"}}}}, "group g: Unknown group config name"),
        ({"groups": {"g": {"config": {"share.auto.offset.reset": "first"}}}}, "group g: .*share.auto.offset.reset"),
        (
            {"groups": ["g:share"], "features": {"share.version": 0}},
            "share group g: the cluster's feature levels or API",
        ),
        ({"groups": ["g"], "profile": "kafka"}, "offsets.topic.replication.factor is 3"),
    ],
)
def test_a_bad_declaration_is_refused(options, message):
    with pytest.raises(Exception, match=message), Cluster(**options):
        pass


@pytest.mark.parametrize("group_type", ["classic", "share"])
def test_a_group_beyond_the_end_has_not_caught_up(group_type):
    with Cluster(topics=["t"]) as cluster:
        cluster.produce("t", "tea")
        cluster.seek("g", "t", to=99, type=group_type)
        with pytest.raises(ControlError, match="is beyond the end"):
            cluster.wait(group="g", lag=0, timeout=0.5)
