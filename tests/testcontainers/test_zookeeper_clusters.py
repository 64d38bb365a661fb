"""The brokers of one ZooKeeper form a cluster. librdkafka says what a client sees of it."""

import pytest
from confluent_kafka import Consumer, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from compat.harness.ports import free_port
from compat.harness.waiting import wait_until
from tests.testcontainers.conftest import running
from tests.testcontainers.kafka_containers import deliver, wait_for_log, why_it_fails


class Brokers:
    """Creates brokers as a Compose file does. Each keeps its port and its folder when it is created again."""

    def __init__(self, endpoint, folder, image="confluentinc/cp-kafka:7.7.1", prefix="KAFKA_"):
        self.endpoint, self.folder, self.image, self.prefix = endpoint, folder, image, prefix
        self.network = endpoint.docker.networks.create(folder.name.replace("_", "-")).name
        self.ports = {}

    def create(self, number, variables=None, **settings):
        port = self.ports.setdefault(number, free_port())
        settings = {
            "BROKER_ID": number,
            "ZOOKEEPER_CONNECT": "zookeeper:2181" if number % 2 else "other:2181,zookeeper",
            "ADVERTISED_LISTENERS": f"IN://{self.network}-{number}:9093,OUT://localhost:{port}",
            "LISTENER_SECURITY_PROTOCOL_MAP": "IN:PLAINTEXT,OUT:PLAINTEXT",
            "INTER_BROKER_LISTENER_NAME": "IN",
            **settings,
        }
        return self.endpoint.docker.containers.create(
            self.image,
            name=f"{self.network}-{number}",
            network=self.network,
            environment={self.prefix + name: value for name, value in settings.items()} | (variables or {}),
            ports={port: port},
            volumes=[f"{self.folder}/{number}:/var/lib/kafka/data"],
        )

    def up(self, *numbers, **options):
        containers = [self.create(number, **options) for number in numbers]
        for container in containers:
            container.start()
        for container in containers:
            wait_for_log(container)
        return containers

    def client(self, number):
        return {"bootstrap.servers": f"localhost:{self.ports[number]}", "log_level": 0}

    def await_ids(self, number, ids, **security):
        admin = AdminClient(self.client(number) | security)
        wait_until(lambda: sorted(admin.list_topics(timeout=60).brokers) == ids, f"the brokers {ids}", timeout_s=60)
        return admin

    def values(self, number):
        consumer = Consumer(self.client(number) | {"group.id": "none"})
        try:
            _, end = consumer.get_watermark_offsets(TopicPartition("orders", 0), timeout=60)
            consumer.assign([TopicPartition("orders", 0, 0)])
            return [each.value() for each in consumer.consume(end, timeout=60)]
        finally:
            consumer.close()


def down(containers):
    for container in containers:
        container.stop()
        container.remove()


def test_any_broker_can_stop_and_any_can_start_without_the_others(endpoint, tmp_path):
    brokers = Brokers(endpoint, tmp_path)
    missing_folder = {"LOG_DIRS": "/var/lib/kafka/data/new/logs"}
    first, second = brokers.up(1, 2, NUM_PARTITIONS=5, **missing_folder)
    admin = brokers.await_ids(1, [1, 2])
    for created in admin.create_topics([NewTopic("orders", 1, replica_assignment=[[1, 2]]), NewTopic("b")]).values():
        created.result()
    assert deliver(brokers.client(1), b"tea") == 0
    assert len(admin.list_topics(timeout=60).topics["b"].partitions) == 5
    first.stop()
    assert deliver(brokers.client(2), b"cake") == 1
    first.start()
    brokers.await_ids(2, [1, 2])
    down([first, second])
    brokers.up(2, **missing_folder)
    assert brokers.values(2) == [b"tea", b"cake"]
    brokers.up(1, **missing_folder)
    brokers.await_ids(2, [1, 2])


@pytest.mark.parametrize("is_running", [True, pytest.param(False, marks=pytest.mark.soak("a variant"))])
def test_a_broker_that_has_run_alone_brings_its_topics_into_the_cluster(endpoint, tmp_path, is_running):
    brokers = Brokers(endpoint, tmp_path)
    alone = brokers.up(2)
    assert deliver(brokers.client(2), b"tea") == 0
    if is_running:
        brokers.up(1)
    else:
        down(alone)
        brokers.up(1, 2)
    brokers.await_ids(1, [1, 2])
    assert brokers.values(1) == [b"tea"]


def test_a_broker_with_a_taken_id_or_other_records_is_refused(endpoint, tmp_path):
    brokers = Brokers(endpoint, tmp_path)
    for number in (1, 2):
        alone = brokers.up(number)
        assert deliver(brokers.client(number), b"%d" % number) == 0
        down(alone)
    first = brokers.up(1)
    for number, broker_id, reason in (3, 1, "the same broker.id, 1"), (2, 2, "another cluster's data"):
        refused = brokers.create(number, BROKER_ID=broker_id)
        assert reason in why_it_fails(lambda: refused.start() or refused)  # noqa: B023
        refused.remove()
    down(first)
    brokers.up(2)
    assert brokers.values(2) == [b"2"]


def test_a_broker_needs_the_controllers_authorizer_and_is_warned_of_other_settings(endpoint, tmp_path):
    brokers = Brokers(endpoint, tmp_path)
    refused = brokers.create(2, AUTHORIZER_CLASS_NAME="kafka.security.authorizer.AclAuthorizer")
    brokers.up(1)
    assert "need the same authorizer.class.name" in why_it_fails(lambda: refused.start() or refused)
    (third,) = brokers.up(3, NUM_PARTITIONS=7)
    assert b"those of broker 1: num.partitions" in third.logs()


def test_the_controller_allows_everyone_if_the_brokers_do(endpoint, tmp_path):
    brokers = Brokers(endpoint, tmp_path)
    authorizer = "kafka.security.authorizer.AclAuthorizer"
    brokers.up(1, 2, AUTHORIZER_CLASS_NAME=authorizer, ALLOW_EVERYONE_IF_NO_ACL_FOUND="true")
    admin = brokers.await_ids(1, [1, 2])
    admin.create_topics([NewTopic("orders", 1, 2)])["orders"].result()
    wait_until(lambda: "orders" in admin.list_topics(timeout=60).topics, "the topic", timeout_s=60)


def test_each_name_of_a_zookeeper_leads_to_its_cluster_and_another_address_is_named(endpoint, tmp_path):
    brokers = Brokers(endpoint, tmp_path)
    name = f"{brokers.network}-zk"
    endpoint.docker.containers.run("zookeeper", name=name, hostname="zk", network=brokers.network, detach=True)
    brokers.up(1, ZOOKEEPER_CONNECT="zk:2181")
    (second,) = brokers.up(2, ZOOKEEPER_CONNECT=f"{name}:2181/")
    brokers.await_ids(1, [1, 2])
    (third,) = brokers.up(3, ZOOKEEPER_CONNECT="zk:2999")
    assert b"ZooKeepers differ: zk:2999 and zk:2181" in third.logs()
    assert b"ZooKeepers differ" not in second.logs()


@pytest.mark.soak("starts two more brokers")
def test_a_broker_serves_groups_and_topics_before_the_next_one_starts(endpoint, tmp_path):
    brokers = Brokers(endpoint, tmp_path, "wurstmeister/kafka")
    second = brokers.create(2)
    brokers.up(1, CREATE_TOPICS="both:2:2,orders:1:1")
    assert deliver(brokers.client(1), b"tea") == 0
    consumer = Consumer(brokers.client(1) | {"group.id": "g", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    assert consumer.poll(60).value() == b"tea"
    consumer.close()
    second.start()
    admin = brokers.await_ids(1, [1, 2])
    wait_until(lambda: "both" in admin.list_topics(timeout=60).topics, "the topic", timeout_s=60)


@pytest.mark.soak("starts four more brokers")
def test_killed_brokers_do_not_wait_for_their_old_sessions(endpoint, tmp_path):
    brokers = Brokers(endpoint, tmp_path)
    for container in brokers.up(1, 2, BROKER_SESSION_TIMEOUT_MS=3_600_000):
        container.remove(force=True)
    brokers.up(1, 2, BROKER_SESSION_TIMEOUT_MS=3_600_000)
    brokers.await_ids(1, [1, 2])


@pytest.mark.soak("starts endpoints of its own")
def test_folders_that_were_used_under_another_socket_keep_their_topics(endpoint, tmp_path):
    brokers = Brokers(endpoint, tmp_path)
    down(brokers.up(1, 2))
    with running() as other:
        elsewhere = Brokers(other, tmp_path)
        containers = elsewhere.up(1, 2)
        assert deliver(elsewhere.client(1), b"tea") == 0
        down(containers)
    brokers.up(1, 2)
    assert brokers.values(1) == [b"tea"]


@pytest.mark.soak("starts three more brokers")
def test_other_zookeepers_have_other_clusters_and_missing_ids_are_generated(endpoint, tmp_path):
    brokers = Brokers(endpoint, tmp_path)
    brokers.up(1, 2, BROKER_ID=-1)
    brokers.up(3, ZOOKEEPER_CONNECT="zookeeper:2181/other")
    brokers.await_ids(1, [1001, 1002])
    brokers.await_ids(3, [3])


def test_users_and_acls_hold_for_the_whole_cluster(endpoint, tmp_path):
    brokers = Brokers(endpoint, tmp_path, "bitnami/kafka:3.4", "KAFKA_CFG_")
    brokers.up(
        1,
        2,
        variables={"KAFKA_CLIENT_USERS": "ann,bob", "KAFKA_CLIENT_PASSWORDS": "word,word"},
        LISTENER_SECURITY_PROTOCOL_MAP="IN:PLAINTEXT,OUT:SASL_PLAINTEXT",
        AUTHORIZER_CLASS_NAME="kafka.security.authorizer.AclAuthorizer",
        SUPER_USERS="User:ANONYMOUS;User:ann",
    )
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-256", "sasl.password": "word"}
    ann, bob = (brokers.await_ids(2, [1, 2], **login, **{"sasl.username": name}) for name in ("ann", "bob"))
    ann.create_topics([NewTopic("allowed", 1, 2)])["allowed"].result()
    with pytest.raises(KafkaException, match="TOPIC_AUTHORIZATION_FAILED"):
        bob.create_topics([NewTopic("denied", 1, 2)])["denied"].result()


@pytest.mark.soak("starts endpoints of its own")
def test_mounted_folders_outlast_the_endpoint_and_its_controller(tmp_path):
    with running() as endpoint:
        brokers = Brokers(endpoint, tmp_path)
        first, _ = brokers.up(1, 2)
        first.stop()  # so only the second broker knows the topic
        assert deliver(brokers.client(2), b"tea") == 0
        down(endpoint.docker.containers.list(all=True))
    with running() as endpoint:
        brokers = Brokers(endpoint, tmp_path)
        brokers.up(1, 2)
        assert brokers.values(1) == [b"tea"]
