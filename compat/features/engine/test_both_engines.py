"""Runs the same tests with klamm and with Apache Kafka as the engine, to check that `Cluster` behaves the
same on both.
"""

import asyncio
import json
import threading
import warnings
from contextlib import closing, contextmanager
from urllib.request import urlopen

import pytest
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.errors import ProducerFenced
from confluent_kafka import Consumer, KafkaException, Producer, ShareConsumer

from compat.harness.waiting import wait_until
from klamm.client import acls, configs, groups, quotas, users
from klamm.client.blocking import Client
from klamm.findings import Kind
from klamm.system import real_time
from klamm.testing import Cluster, ClusterError, ControlError, KlammWarning
from tests.control.members import member, produce
from tests.control.test_connection_numbers import (
    check_rule_for_one_of_several_connections,
    check_unused_rule_names_the_connections,
)
from tests.finding_kinds import stops
from tests.observations.clients import kinds, make_all_mistakes

pytestmark = [pytest.mark.soak("starts real Kafka"), pytest.mark.needs("java", "mvn")]
SEED = '[[topics]]\nname = "prices"\nrecords = [{ key = "tea", value = "2" }]\n'


@pytest.fixture(scope="module", params=["klamm", "kafka"])
def engine(request):
    return request.param


@pytest.fixture(scope="module")
def shared(engine, tmp_path_factory):
    seed = tmp_path_factory.mktemp("seed") / "seed.toml"
    seed.write_text(SEED)
    config = {"num.partitions": 2, "klamm.lenient": False, "auto.create.topics.enable": False}
    with Cluster(engine=engine, config=config, topics=["orders:3"], seed=seed, control=True) as cluster:
        yield cluster


@pytest.fixture
def cluster(shared):
    shared.reset()
    return shared


def send(config, topic, *values, **more):
    """Returns the errors."""
    producer, results = Producer({**config, "retry.backoff.ms": 10}), []
    for value in values:
        producer.produce(topic, value, **more, on_delivery=lambda error, _: results.append(error and error.name()))
    assert producer.flush(30) == 0
    return list(filter(None, results))


def values(cluster, topic):
    return sorted(record.value for record in cluster.records(topic))


def test_observations(cluster):
    assert make_all_mistakes(cluster) == kinds(cluster)


def test_a_wait_knows_whether_the_input_was_delivered(cluster):
    cluster.create_topic("refunds")
    cluster.produce("orders", "tea")
    with member(cluster, topic="refunds"):
        cluster.wait(group="g")
        with stops(Kind.UNREAD_INPUT, "orders"):
            cluster.wait(group="g", lag=0, timeout=5)
        with member(cluster, "other", "orders") as other:
            wait_until(lambda: other.values)
        with warnings.catch_warnings(record=True, action="always", category=KlammWarning) as given:
            cluster.wait(group="g", lag=0)
    assert given == []


def test_arranging_and_asserting(cluster):
    cluster.produce("orders", records=[{"key": "tea", "value": {"cups": 1}}, {"value": None, "partition": 0}])
    cluster.produce("orders", "aborted", partition=1, transaction="aborted")
    pending = cluster.produce("orders", "late", partition=1, transaction="open")
    with pytest.raises(TimeoutError):
        cluster.records("orders", where={"value": "late"}, timeout=0)
    assert "is still open in orders-1" in cluster.report()["causes"][0]
    cluster.end_transaction(pending["transactional_id"])
    assert cluster.records("orders", where={"key": "tea"}, decode="json")[0].value == {"cups": 1}
    assert cluster.seek("billing", "orders", to="earliest")["lag"] == 3
    cluster.add_partitions("orders", 4)
    cluster.produce("orders", "new", partition=3)
    cluster.delete_records("orders", 1)
    assert cluster.offsets("billing")["lag"] == 3
    with pytest.raises(ControlError, match="did you mean orders"):
        cluster.produce("order", "a")
    assert send(cluster.client_config, "prices", b"3") == []
    assert [each["request"]["acks"] for each in cluster.requests("Produce", topic="prices")] == [-1]
    cluster.delete_topic("prices")
    report = cluster.report()
    assert report["topics"] == [{"topic": "orders", "partitions": 4, "records": 3, "is_automatic": False}]
    assert [(row["group"], row["lag"]) for row in report["groups"]] == [("billing", 3)]


def end_running_transaction(cluster, *, commit):
    if commit:
        with stops(Kind.PARTIAL_COMMIT):
            cluster.end_transaction("billing")
    cluster.end_transaction("billing", commit=commit, allow=["partial-commit"])


@pytest.mark.parametrize("commit", [False, True])
def test_end_transaction_fences_librdkafka(cluster, commit):
    producer = Producer({**cluster.client_config, "transactional.id": "billing", "log_level": 0})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("orders", b"first", partition=0)
    assert producer.flush(30) == 0
    end_running_transaction(cluster, commit=commit)
    with pytest.raises(KafkaException, match="_FENCED"):
        producer.produce("orders", b"second", partition=1)
        producer.commit_transaction(30)
    assert values(cluster, "orders") == ([b"first"] if commit else [])


@pytest.mark.parametrize("commit", [False, True])
def test_end_transaction_fences_aiokafka(cluster, commit):
    async def application():
        async with AIOKafkaProducer(
            bootstrap_servers=cluster.bootstrap_servers, transactional_id="billing"
        ) as producer:
            await producer.begin_transaction()
            await producer.send_and_wait("orders", b"first", partition=0)
            end_running_transaction(cluster, commit=commit)
            with pytest.raises(ProducerFenced):
                await producer.send_offsets_to_transaction({TopicPartition("prices", 0): 1}, "billing")

    asyncio.run(application())
    assert values(cluster, "orders") == ([b"first"] if commit else [])


@pytest.mark.parametrize("level", [0, 1])
def test_end_transaction_fences_at_older_transaction_versions(engine, level):
    with Cluster(engine=engine, topics=["orders:2"], features={"transaction.version": level}) as cluster:
        for commit in (False, True):
            test_end_transaction_fences_librdkafka(cluster, commit)


def test_an_outage(cluster):
    cluster.outage()
    cluster.end_outage(timeout=120)
    assert values(cluster, "prices") == [b"2"]
    assert "outage" in cluster.report()["text"]


@contextmanager
def consuming(cluster, group, **config):
    """A consumer of `orders` on a thread. Gives the values that it has read."""

    def loop():
        with closing(Consumer({**cluster.client_config, "group.id": group, **config})) as consumer:
            consumer.subscribe(["orders"])
            while not stopped.is_set():
                if (record := consumer.poll(0.05)) is not None and record.error() is None:
                    read.append(record.value())
                    try:
                        consumer.commit(record, asynchronous=False)
                    except KafkaException:
                        pass

    read, stopped, thread = [], threading.Event(), threading.Thread(target=loop)
    thread.start()
    try:
        yield read
    finally:
        stopped.set()
        thread.join()


def test_settings_topics_and_seed(cluster, engine):
    assert (cluster.engine, cluster.topics()) == (engine, ["orders", "prices"])
    assert [record.value for record in cluster.records("prices")] == [b"2"]
    assert len(Producer(cluster.client_config).list_topics("prices", 10).topics["prices"].partitions) == 2
    with urlopen(f"{cluster.control_url}/control/wait?topic=prices", b"") as response:
        assert json.load(response) == {"topic": "prices", "records": 1}


@pytest.mark.parametrize("repetition", range(2))
def test_a_topic_is_created_once(cluster, repetition):
    cluster.create_topic("new", 4)
    assert cluster.leader("new", 3) == 1
    for name, cause in (("new", "TOPIC_ALREADY_EXISTS"), ("in valid", "INVALID_TOPIC_EXCEPTION")):
        with pytest.raises(ControlError, match=cause):
            cluster.create_topic(name, 4)


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_waits_for_a_group_and_expels(cluster, protocol):
    config = {"group.protocol": protocol, "auto.offset.reset": "latest"}
    cluster.wait(group="g", members=0, missing_ok=True)  # Kafka first has to create and load __consumer_offsets
    with pytest.raises(ControlError, match="group g does not exist"):
        cluster.wait(group="g", timeout=0.3)
    with consuming(cluster, "g", **config) as first, consuming(cluster, "g", **config, **{"client.id": "b"}) as second:
        before = cluster.wait(group="g", members=2, timeout=30)
        assert before["type"] == protocol and before["epoch"] > 0
        for partition in range(3):
            send(cluster.client_config, "orders", b"%d" % partition, partition=partition)
        assert cluster.wait(group="g", lag=0)["lag"] == 0
        assert sorted(first + second) == [b"0", b"1", b"2"]
        assert [each["client_id"] for each in cluster.expel("g", "b")["members"]] == ["b"]
        assert cluster.wait(group="g", members=2, timeout=30)["epoch"] > before["epoch"]


def test_waits_for_a_share_group(cluster):
    def loop():
        with closing(ShareConsumer({**cluster.client_config, "group.id": "s"})) as consumer:
            consumer.subscribe(["orders"])
            while not stopped.is_set():
                read.extend(record.value() for record in consumer.poll(0.05))

    read, stopped, thread = [], threading.Event(), threading.Thread(target=loop)
    thread.start()
    try:
        assert cluster.wait(group="s", timeout=60)["type"] == "share"
        send(cluster.client_config, "orders", b"a", b"b")  # it starts at the end, and misses nothing
        cluster.wait(group="s", lag=0, timeout=60)
        assert sorted(read) == [b"a", b"b"] and len(cluster.expel("s")["members"]) == 1
    finally:
        stopped.set()
        thread.join()


def test_a_wait_knows_that_a_member_has_no_position_yet(cluster):
    with cluster.fault("hold", api="ListOffsets") as held, consuming(cluster, "g"):
        cluster.wait(fault=held)
        with pytest.raises(ControlError, match="is stable, but has not fetched orders-"):
            cluster.wait(group="g", timeout=1)
        held.clear()
        cluster.wait(group="g")


def test_fault_rules(cluster):
    with cluster.fault("error", times=2, api="Produce", topic="orders", error="NOT_ENOUGH_REPLICAS", node=1) as fault:
        assert send(cluster.client_config, "prices", b"3") == [] and fault.hits == 0
        assert send(cluster.client_config, "orders", b"a") == []
    assert (fault.hits, values(cluster, "orders")) == (2, [b"a"])
    never = pytest.raises(AssertionError, match=r"never applied; the brokers saw instead: Produce v\d+ .*: .*orders")
    with never, cluster.fault("drop", api="Produce", topic="other"):
        send(cluster.client_config, "orders", b"b")


def test_a_rule_matches_the_connection_that_the_log_shows(cluster):
    check_rule_for_one_of_several_connections(cluster, cluster.bootstrap_servers)
    check_unused_rule_names_the_connections(cluster)


@pytest.mark.parametrize("rule", [{"do": "hold"}, {"do": "delay", "ms": 600_000}, {"do": "throttle", "bytes_per_s": 1}])
def test_clearing_a_rule_releases_its_response(cluster, rule):
    producer = Producer(cluster.client_config)
    with cluster.fault(**rule, api="Produce") as fault:
        producer.produce("orders", b"a")
        cluster.wait(fault=fault)
        assert values(cluster, "orders") == [b"a"] and producer.flush(0.1) == 1
    assert producer.flush(10) == 0


def test_a_rule_finds_the_topics_of_a_fetch_session_that_is_older(cluster):
    from kafka import KafkaConsumer

    with closing(
        KafkaConsumer("orders", bootstrap_servers=cluster.bootstrap_servers, fetch_max_wait_ms=50)
    ) as consumer:
        consumer.poll(1500)
        with cluster.fault("count", api="Fetch", topic="orders") as fault:
            wait_until(lambda: consumer.poll(50) or fault.hits, "a Fetch")


def test_a_reset(cluster):
    quota = {quotas.CLIENT_ID: "c"}
    with Client([cluster.bootstrap_servers], real_time) as admin, consuming(cluster, "live") as read:
        cluster.create_topic("other")
        admin.run(groups.commit_offsets("old", {("orders", 0): 1}))
        admin.run(quotas.alter_quotas(quota, {"producer_byte_rate": 1e6}))
        admin.run(configs.alter_configs(configs.BROKER, "", [("log.retention.ms", "77777777")]))
        admin.run(configs.alter_configs(32, "old", [("consumer.session.timeout.ms", "50000")]))
        admin.run(users.set_password("eve", "SCRAM-SHA-256", b"p", b"salt", 4096))
        producer = Producer({**cluster.client_config, "transactional.id": "t"})
        producer.init_transactions(30)
        producer.begin_transaction()
        producer.produce("prices", b"open")
        producer.flush(10)
        cluster.fault("drop", api="Produce", optional=True)
        (before,) = cluster.wait(group="live")["members"]
        cluster.reset()
        assert cluster.topics() == ["orders", "prices"] and values(cluster, "prices") == [b"2"]
        assert "old" not in [each.group_id for each in admin.run(groups.list_groups())]
        assert admin.run(quotas.list_quotas({})) == [] and admin.run(users.list_users()) == {}
        assert admin.run(configs.describe_configs(configs.BROKER, [""])).keys() == {""}
        settings = [
            *admin.run(configs.describe_configs(4, ["1"]))["1"],
            *admin.run(configs.describe_configs(32, ["old"]))["old"],
        ]
        assert not {"77777777", "50000"} & {row.value for row in settings}
        with pytest.raises(KafkaException, match="FENCED"):
            producer.commit_transaction(10)
        (after,) = cluster.wait(group="live", timeout=30)["members"]
        assert after["member_id"] != before["member_id"]
        assert send(cluster.client_config, "orders", b"next") == []
        wait_until(lambda: read == [b"next"], "the record after the reset")


def test_a_reset_restores_log_levels(cluster):
    with Client([cluster.bootstrap_servers], real_time) as admin:

        def levels():
            return {
                row.name: row.value for row in admin.run(configs.describe_configs(configs.BROKER_LOGGER, ["1"]))["1"]
            }

        before = levels()
        changes = [("root", "FATAL"), (max(before.keys() - {"root"}), "ERROR")]
        admin.run(configs.alter_configs(configs.BROKER_LOGGER, "1", changes))
        cluster.reset()
        assert before.items() - levels().items() == set()


def test_the_report_has_requests_with_errors(cluster):
    assert send({**cluster.client_config, "message.max.bytes": 9_000_000}, "orders", bytes(2_000_000), partition=0)
    assert "from rdkafka at node 1: MESSAGE_TOO_LARGE" in cluster.report()["text"]
    cluster.reset()
    assert cluster.report()["errors"] == []


@pytest.mark.parametrize("layout", [{"brokers": 3}, {"brokers": 2, "controllers": 1, "features": {"kraft.version": 1}}])
def test_nodes(engine, layout):
    with Cluster(engine=engine, **layout, topics=["orders"], faults=["api=Produce,do=count"]) as cluster:
        assert [node.roles for node in cluster.nodes.values()][-1][-1] == "controller"
        for number, end in enumerate(("kill", "stop")):
            node = cluster.nodes[cluster.leader("orders")]
            address = node.bootstrap_servers
            getattr(node, end)()
            assert not node.is_running and f"not running: {node.node_id}" in cluster.report()["text"]
            assert send(cluster.client_config, "orders", b"%d" % number) == []
            node.start()
            assert cluster.move("orders", to=node.node_id, timeout=60) == {"leader": node.node_id}
            assert (cluster.leader("orders"), node.bootstrap_servers) == (node.node_id, address)
        assert values(cluster, "orders") == [b"0", b"1"] and cluster.wait(fault=1, hits=2)
        assert cluster.move(group="g", to=2, timeout=60) == {"leader": 2}
        with pytest.raises(ControlError, match="7 is not a running broker"):
            cluster.move("orders", to=7)


@pytest.mark.parametrize("secure", ["tls,scram,acl", "mtls,acl", "plain,acl", "oauth,acl"])
def test_secure(engine, secure):
    with Cluster(engine=engine, secure=secure, topics=["orders"]) as cluster:
        config = cluster.client_config
        with consuming(cluster, "g") as read:
            cluster.wait(group="g")
            assert send(config, "orders", b"a") == []
            wait_until(lambda: read == [b"a"], "the record")
        if "sasl.username" in config:
            alice = {**config, "sasl.username": "alice", "sasl.password": "alice-secret"}
            with cluster.nodes[1]._connect() as admin:
                admin.run(acls.create_acls([acls.Acl("TOPIC", "orders", "LITERAL", "User:alice", "*", "ALL", "ALLOW")]))
                admin.run(users.set_password("admin", "SCRAM-SHA-512", b"other", b"salt", 4096))
            wait_until(lambda: send(alice, "orders", b"b") == [], "the ACL")
            cluster.reset()
            assert send(alice, "orders", b"b") == ["TOPIC_AUTHORIZATION_FAILED"] and send(config, "orders", b"c") == []


def test_a_data_directory_passes_between_the_engines(tmp_path):
    for number, engine in enumerate(("klamm", "kafka", "kafka", "klamm")):
        with Cluster(engine=engine, data_dir=tmp_path / "dätä 1", topics=["orders"]) as cluster:
            assert send(cluster.client_config, "orders", b"%d" % number) == []
            assert len(cluster.records("orders")) == number + 1


def test_an_invalid_setting_fails_the_start(engine):
    with pytest.raises(ClusterError, match=r"num\.partition\b"):
        Cluster(engine=engine, config={"num.partition": 2}).start()


async def test_an_expelled_member_does_not_commit_its_old_position(cluster):
    """aiokafka commits with generation -1 before it rejoins."""
    options = {"group_id": "a", "auto_offset_reset": "earliest", "heartbeat_interval_ms": 300, "fetch_max_wait_ms": 50}
    options["auto_commit_interval_ms"] = 600_000  # so that no later commit replaces that one
    partition = TopicPartition("orders", 0)
    assert send(cluster.client_config, "orders", b"old", partition=0) == []
    async with AIOKafkaConsumer("orders", bootstrap_servers=cluster.bootstrap_servers, **options) as consumer:
        await consumer.getone()
        consumer.pause(*consumer.assignment())  # so that no OFFSET_OUT_OF_RANGE resets the position
        assert await consumer.getmany(timeout_ms=300) == {}  # meanwhile, the last fetch completes
        await cluster.aio.reset()
        assert await consumer.committed(partition) is None


def test_consumers_get_the_records_of_each_next_test(engine):
    """A KIP-848 consumer must not find its group missing, nor aiokafka its topic, which is not declared."""

    async def consume():
        options = {"group_id": "a", "auto_offset_reset": "earliest", "heartbeat_interval_ms": 300}
        async with AIOKafkaConsumer("created", bootstrap_servers=cluster.bootstrap_servers, **options) as consumer:
            while not stopped.is_set():
                for records in (await consumer.getmany(timeout_ms=50)).values():
                    by_aiokafka.extend(record.value for record in records)

    by_aiokafka, stopped, thread = [], threading.Event(), threading.Thread(target=lambda: asyncio.run(consume()))
    settings = {"group.protocol": "consumer", "auto.offset.reset": "earliest"}
    with Cluster(engine=engine, topics=["orders:2"]) as cluster, consuming(cluster, "new", **settings) as by_librdkafka:
        cluster.create_topic("created", 2)
        thread.start()
        try:
            sent = []
            for value in (b"a", b"b", b"c", b"d"):
                sent.append(value)
                for topic in ("orders", "created"):
                    assert send(cluster.client_config, topic, value, partition=1) == []
                wait_until(lambda: by_aiokafka == by_librdkafka == sent, lambda: (by_aiokafka, by_librdkafka))
                cluster.reset()
                cluster.create_topic("created", 2)
        finally:
            stopped.set()
            thread.join()


def test_expect(cluster):
    cluster.create_topic("invoices")
    cluster.produce("orders", "tea", transaction="committed")
    cluster.produce("prices", "3")
    with pytest.raises(AssertionError, match="nobody has read the input"):
        cluster.expect("invoices", [], timeout=3)
    with member(cluster, "billing", "orders") as billing:
        assert cluster.expect("invoices", []) == [] and billing.values == [b"tea"]
        assert cluster.expect("prices", [{"value": "3"}])[0].key is None  # not the declared record
        produce(cluster, "invoices", "late")
    with pytest.raises(AssertionError, match=r'"late"} at offset 0 of invoices-0'):
        cluster.recheck()
