"""`reset` returns to the state after the start, with clients connected."""

import asyncio
import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from unittest import mock
from urllib.request import Request, urlopen

import confluent_kafka
import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialDeletion,
    UserScramCredentialUpsertion,
)

from compat.harness.waiting import wait_until
from klamm.client import quotas, topics
from klamm.client.blocking import Client
from klamm.control.call import ControlCall
from klamm.control.rollback.recreated_topics import _EpochRaiser
from klamm.control.rollback.reset import _await_assignments
from klamm.kproto.errors import MEMBER_ID_REQUIRED, OUT_OF_ORDER_SEQUENCE_NUMBER
from klamm.kproto.formats.metadata_records import RegisterBrokerRecord
from klamm.kproto.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from klamm.kproto.messages.join_group import JoinGroupRequest, JoinGroupResponse
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.kproto.messages.produce import ProduceRequest, ProduceResponse
from klamm.kproto.messages.update_features import UpdateFeaturesRequest, UpdateFeaturesResponse
from klamm.kproto.records import Record, build_batch
from klamm.log.state_machine import Decision
from klamm.runtime.steps import waited
from klamm.testing import Cluster, ControlError
from klamm.testing.wire import WireClient
from tests.clock import FakeClock
from tests.control.members import cluster_id_of, member, produce, producer_of
from tests.control.timer_scenarios import join
from tests.control.timer_world import CONFIG, world_of

FEW = {"offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 1}


def done(futures):
    return [future.result(30) for future in futures.values()]


@pytest.mark.parametrize("brokers", [1, 3])
def test_connected_consumers_read_exactly_the_records_of_the_next_test(brokers):
    with (
        Cluster(brokers=brokers, topics=["t:1"], config=FEW) as cluster,
        member(cluster, "old") as old,
        member(cluster, "new", protocol="consumer") as new,
    ):
        for count in (3, 5, 2):
            values = [b"%d of %d" % (number, count) for number in range(count)]
            produce(cluster, "t", *values)
            for group in ("old", "new"):
                cluster.wait(group=group, lag=0, topic="t")
            assert old.values == new.values == values
            cluster.reset()
            old.values.clear(), new.values.clear()


def test_a_consumer_that_is_back_before_its_topic_gets_it():
    slow = {"topic.metadata.refresh.interval.ms": 300_000}
    with Cluster(config=FEW, topics=["stays:1"]) as cluster:
        cluster.create_topic("t", 2)
        # librdkafka does not join at all once it has noticed that all its topics are gone.
        with member(cluster, topic="t stays", **slow) as reader:
            cluster.wait(group="g")
            cluster.reset()
            wait_until(lambda: cluster.wait(group="g")["members"][0]["partitions"] == {"stays": [0]})
            cluster.create_topic("t", 2)
            assert cluster.wait(group="g")["members"][0]["partitions"] == {"stays": [0], "t": [0, 1]}
            produce(cluster, "t", b"a", partition=1)
            wait_until(lambda: reader.values == [b"a"])


def test_a_batch_does_not_overtake_one_that_was_sent_to_the_deleted_topic():
    with Cluster(topics=["t"]) as cluster, WireClient(cluster.bootstrap_servers) as wire:

        def send(sequence, producer_id=7):
            batch = build_batch(
                [Record(0, 0, None, b"v")], producer_id=producer_id, producer_epoch=0, base_sequence=sequence
            )
            topic = ProduceRequest.TopicProduceData
            data = [topic(name="t", partition_data=[topic.PartitionProduceData(index=0, records=batch)])]
            response = wire.ask(ProduceRequest(acks=-1, timeout_ms=5000, topic_data=data), 12, ProduceResponse)
            return response.responses[0].partition_responses[0].error_code

        assert [send(0), send(1), send(0, 8)] == [0, 0, 0]
        for _ in range(2):
            cluster.reset()
        assert [send(3), send(2), send(3), send(0, 8), send(5, 9)] == [OUT_OF_ORDER_SEQUENCE_NUMBER, 0, 0, 0, 0]
        with Client([cluster.bootstrap_servers], time) as client:
            client.run(topics.delete_topics(["t"]))
        cluster.create_topic("t")
        assert send(9) == 0  # as in Kafka


def test_a_share_consumer_goes_on_after_an_expulsion_and_a_reset():
    with Cluster(topics=["t:2"], config=FEW | {"share.coordinator.state.topic.num.partitions": 1}) as cluster:
        consumer = confluent_kafka.ShareConsumer({**cluster.client_config, "group.id": "g", "log_level": 0})
        consumer.subscribe(["t"])
        values, is_closing = [], threading.Event()

        def poll():
            while not is_closing.is_set():
                values.extend(record.value() for record in consumer.poll(0.02) if not record.error())
            consumer.close()

        thread = threading.Thread(target=poll)
        thread.start()
        try:
            for number, control in enumerate(
                (lambda: cluster.expel("g"), lambda: cluster.rebalance("g"), cluster.reset)
            ):
                cluster.wait(group="g", members=1)
                control()
                assert cluster.wait(group="g", members=1)["members"][0]["partitions"] == {"t": [0, 1]}
                produce(cluster, "t", b"%d" % number)  # a share group begins at the end
                cluster.wait(group="g", lag=0)
        finally:
            is_closing.set()
            thread.join()
        assert values == [b"0", b"1", b"2"]


@pytest.mark.filterwarnings("ignore:wait. group g has no members only because it does not exist")
def test_a_member_id_that_was_never_used_does_not_keep_its_group():
    with Cluster(topics=["t"], config=FEW) as cluster, WireClient(cluster.bootstrap_servers) as wire:
        with member(cluster):
            cluster.wait(group="g")
            protocols = [JoinGroupRequest.JoinGroupRequestProtocol(name="range", metadata=b"")]
            times = {"session_timeout_ms": 45_000, "rebalance_timeout_ms": 45_000}
            request = JoinGroupRequest(
                group_id="g", member_id="", protocol_type="consumer", protocols=protocols, **times
            )
            assert wire.ask(request, 5, JoinGroupResponse).error_code == MEMBER_ID_REQUIRED
        cluster.reset()
        assert cluster.wait(group="g", members=0, timeout=0)["state"] == "Dead"


def test_leader_epochs_go_on_for_a_producer_that_knows_them():
    with (
        Cluster(brokers=3, topics=["t:1"], config=FEW) as cluster,
        WireClient(cluster.nodes[1].bootstrap_servers) as wire,
    ):

        def epoch():
            request = MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name="t")])
            return wire.ask(request, 12, MetadataResponse).topics[0].partitions[0].leader_epoch

        producer = producer_of(cluster)
        for _ in range(2):
            cluster.move("t")
            producer.produce("t", b"a")
            assert producer.flush(30) == 0
            before = epoch()
            cluster.reset()
            wait_until(lambda: epoch() > before)  # noqa: B023


def test_the_epochs_of_topics_that_one_request_recreates_are_raised_together():
    new_topics = [NewTopic(f"t{number}", 1) for number in range(30)]
    with Cluster(config=FEW) as cluster:

        def epochs():
            with WireClient(cluster.bootstrap_servers) as wire:
                listed = wire.ask(MetadataRequest(topics=None), 12, MetadataResponse).topics
            return [topic.partitions[0].leader_epoch for topic in listed if not topic.is_internal]

        def create():
            admin = AdminClient({"bootstrap.servers": cluster.bootstrap_servers})
            done(admin.create_topics(new_topics))

        create()
        cluster.nodes[1].restart()
        before = max(epochs())
        cluster.reset()
        with mock.patch.object(_EpochRaiser, "_raise", autospec=True, side_effect=_EpochRaiser._raise) as step:
            create()
            wait_until(lambda: sum(epoch > before for epoch in epochs()) == 30)
        assert step.call_count < 30  # usually 1, but an unrelated metadata change adds a step


def test_groups_go_and_an_open_transaction_is_aborted():
    with Cluster(config=FEW) as cluster:
        produce(cluster, "t", b"a")
        with member(cluster):
            cluster.wait(group="g", lag=0)
        idle, busy = (producer_of(cluster, **{"transactional.id": name}) for name in ("idle", "busy"))
        for producer in (idle, busy):
            producer.init_transactions()
        busy.begin_transaction()
        busy.produce("t", b"open")
        busy.flush()
        assert "has aborted 1 transaction (busy)" in cluster.reset()["text"]
        assert cluster.events() == []
        admin = AdminClient(cluster.client_config)
        assert admin.list_consumer_groups().result(30).valid == []
        with pytest.raises(KafkaException):
            busy.commit_transaction(5)
        idle.begin_transaction()
        idle.produce("u", b"next")
        idle.commit_transaction()
        assert [record.value for record in cluster.records("u")] == [b"next"]


@pytest.mark.parametrize("process", [False, True])
def test_settings_acls_and_users_are_those_of_the_start(process):
    with Cluster(secure="scram,acl", process=process) as cluster:
        admin = AdminClient({**cluster.client_config, "log_level": 0})
        settings = {("broker", "1"): "message.max.bytes", ("group", "g"): "consumer.session.timeout.ms"}
        any_acl = AclBindingFilter(
            ResourceType.ANY, None, ResourcePatternType.ANY, None, None, AclOperation.ANY, AclPermissionType.ANY
        )

        def state():
            values = [
                done(admin.describe_configs([ConfigResource(*key)]))[0][name].value for key, name in settings.items()
            ]
            users = admin.describe_user_scram_credentials().result(30)
            return values, sorted(users), admin.describe_acls(any_acl).result(30)

        at_the_start = state()
        for key, name in settings.items():
            change = ConfigEntry(name, "50000", incremental_operation=AlterConfigOpType.SET)
            done(admin.incremental_alter_configs([ConfigResource(*key, incremental_configs=[change])]))
        acl = "t", ResourcePatternType.LITERAL, "User:bob", "*", AclOperation.READ, AclPermissionType.ALLOW
        done(admin.create_acls([AclBinding(ResourceType.TOPIC, *acl)]))
        mechanism = ScramMechanism[cluster.client_config["sasl.mechanism"].replace("-", "_")]
        added = [
            UserScramCredentialUpsertion(name, ScramCredentialInfo(mechanism, 4096), b"x") for name in ("eve", "admin")
        ]
        done(admin.alter_user_scram_credentials([*added, UserScramCredentialDeletion("alice", mechanism)]))
        assert all(now != before for now, before in zip(state(), at_the_start, strict=True))
        cluster.reset()
        assert state() == at_the_start
        produce(cluster, "t", b"with the first password")


def test_quotas_features_and_schemas_are_those_of_the_start():
    with Cluster(registry=True) as cluster, WireClient(cluster.bootstrap_servers) as wire:

        def levels():
            request = ApiVersionsRequest(client_software_name="a", client_software_version="1")
            return {
                row.name: row.max_version_level for row in wire.ask(request, 3, ApiVersionsResponse).finalized_features
            }

        def register(schema):
            body, url = json.dumps({"schema": schema}).encode(), f"{cluster.registry_url}/subjects/s/versions"
            with urlopen(Request(url, body, {"Content-Type": "application/json"})) as response:
                return json.load(response)["id"]

        at_the_start = levels()
        row = UpdateFeaturesRequest.FeatureUpdateKey(feature="share.version", max_version_level=0, upgrade_type=2)
        assert not wire.ask(UpdateFeaturesRequest(feature_updates=[row]), 2, UpdateFeaturesResponse).error_code
        assert levels() != at_the_start
        assert register('"string"') == 1
        with Client([cluster.bootstrap_servers], time) as client:
            client.run(quotas.alter_quotas({"client-id": "c"}, {"producer_byte_rate": 1.0}))
            cluster.reset()
            assert not client.run(quotas.list_quotas({}))
        assert levels() == at_the_start
        assert register('"int"') == 2


@pytest.mark.parametrize("partitions", [1, 5])
def test_a_topic_that_a_client_has_created_again_can_be_created(partitions):
    with Cluster(config={"num.partitions": 3}) as cluster, WireClient(cluster.bootstrap_servers) as wire:

        def partitions_of(name):
            request = MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name=name)])
            return len(wire.ask(request, 12, MetadataResponse).topics[0].partitions)

        for name in ("t", "used"):
            cluster.create_topic(name)
        cluster.reset()
        for name in ("t", "used", "never-deleted"):
            wait_until(lambda: partitions_of(name) == 3)  # noqa: B023
        produce(cluster, "used", b"a")
        cluster.create_topic("t", partitions, config={"retention.ms": "5"})
        assert partitions_of("t") == partitions
        admin = AdminClient(cluster.client_config)
        assert done(admin.describe_configs([ConfigResource("topic", "t")]))[0]["retention.ms"].value == "5"
        for name in ("t", "used", "never-deleted"):
            with pytest.raises(ControlError, match="TOPIC_ALREADY_EXISTS"):
                cluster.create_topic(name)


def test_the_result_names_the_cluster_and_what_was_deleted():
    with Cluster(topics=["t"], config=FEW) as cluster:
        produce(cluster, "u", b"a")
        with member(cluster):
            cluster.wait(group="g")
        assert cluster.control("reset") == {
            "cluster_id": cluster_id_of(cluster),
            "deleted": {"topics": ["t", "u"], "groups": ["g"]},
            "text": f"reset of cluster {cluster_id_of(cluster)} has deleted 2 topics (t, u) and 1 group (g)",
        }


def test_protected_topics_are_refused_before_anything_changes():
    with Cluster(topics=["t"], config={"delete.topic.enable": "false"}) as cluster:
        with Client([cluster.bootstrap_servers], time) as client:
            client.run(quotas.alter_quotas({"client-id": "c"}, {"producer_byte_rate": 1.0}))
            with pytest.raises(ControlError, match=r"would delete the topic t, but delete\.topic\.enable is false"):
                cluster.reset()
            assert client.run(quotas.list_quotas({}))
        assert cluster.topics() == ["t"]


@pytest.mark.parametrize(("name", "arguments"), [("reset", {}), ("advance", {"by": 1}), ("compact", {"topic": "t"})])
def test_controls_that_delete_refuse_while_a_foreign_broker_is_registered(name, arguments):
    with Cluster(topics=["t:1:1:compact"]) as cluster:
        register_broker(cluster, 7)
        with pytest.raises(ControlError, match="broker 7 was started elsewhere and is not running") as raised:
            cluster.control(name, **arguments)
        assert raised.value.status == 409
        cluster.fault("drop", api="Produce", optional=True)  # it deletes nothing


def register_broker(cluster, node_id):
    """A broker that has registered, and is not running."""

    def work(inside):
        record = RegisterBrokerRecord(broker_id=node_id, broker_epoch=1, fenced=True, end_points=[], features=[])
        yield from waited(inside.broker.metadata.execute(lambda: Decision(None, [record])))

    async def control(order, **_):
        await order.run_on_any_broker(work)
        await order.wait_for_metadata()
        return {"deleted": {}}

    with mock.patch("klamm.control.dispatch.function_of", lambda _: control):
        cluster.control("reset")


def test_a_member_that_is_reconnecting_is_waited_for():
    with Cluster(topics=["t"], config=CONFIG) as cluster, world_of(cluster) as world:
        world.create_topic()
        (former,) = join(world, "classic", 1)
        cluster.nodes[1].restart()
        with pytest.raises(ControlError, match=f"member {former.id} .* has not joined again"):
            cluster.reset(timeout=0.5)
        produce(cluster, "t", b"clients are not held after a failed reset")


def test_a_member_that_has_rejoined_gets_time_for_its_assignment():
    """kafkajs keeps fetching its old partitions between its JoinGroup and its SyncGroup."""
    with Cluster(config=CONFIG) as cluster, world_of(cluster) as world, ThreadPoolExecutor(1) as pool:
        world.create_topic()
        (member,) = join(world, "classic", 1)
        resetting = pool.submit(cluster.reset, timeout=60)
        wait_until(lambda: member.beat() == "UNKNOWN_MEMBER_ID")
        member.id = ""
        member.begin_join()
        member.end_join()
        with pytest.raises(TimeoutError):
            resetting.result(0.5)
        assert member.sync() == "NONE"
        assert resetting.result(30)["deleted"]["groups"] == [world.name]


@pytest.mark.parametrize("remaining_ms", [0, 400, 20_000])
async def test_the_wait_for_assignments_ends_before_the_reset_times_out(remaining_ms):
    clock = FakeClock()
    call = ControlCall(mock.Mock(clock=clock), 30)
    call.run_on_brokers = mock.AsyncMock(return_value=[True])  # a member never sends its SyncGroup
    clock.advance(30_000 - remaining_ms)  # the earlier steps took this long
    waiting = asyncio.ensure_future(_await_assignments(call))
    while not (await asyncio.wait([waiting], timeout=0))[0]:
        clock.advance(5)
    waiting.result()
    assert call.remaining_ms >= remaining_ms / 2 - 20


def test_a_member_whose_process_has_ended_is_not_waited_for():
    with Cluster(config=CONFIG) as cluster, world_of(cluster) as world:
        world.create_topic()
        join(world, "classic", 1)[0].wire.close()
        assert cluster.control("reset", timeout=1)["deleted"]["groups"] == [world.name]


def test_a_client_never_sees_a_declared_topic_missing():
    with Cluster(topics=["t"], config={"auto.create.topics.enable": False}) as cluster:
        codes, is_done = set(), threading.Event()

        def ask():
            request = MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name="t")])
            with WireClient(cluster.bootstrap_servers) as wire:
                while not is_done.is_set():
                    codes.add(wire.ask(request, 12, MetadataResponse).topics[0].error_code)

        thread = threading.Thread(target=ask)
        thread.start()
        try:
            wait_until(lambda: codes)
            for _ in range(30):
                cluster.reset()
        finally:
            is_done.set()
            thread.join()
        assert codes == {0}
