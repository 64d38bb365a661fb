"""`--advertise-localhost`, and the warning that tells of it."""

import itertools

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from compat.harness.ports import free_port
from compat.harness.waiting import wait_until
from klamm.client.wire_client import WireClient
from klamm.kproto import errors
from klamm.kproto.messages.describe_cluster import DescribeClusterRequest, DescribeClusterResponse
from klamm.kproto.messages.fetch import FetchRequest, FetchResponse
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.presets.certificates import certificates
from tests.testcontainers.conftest import port_of, running
from tests.testcontainers.kafka_containers import deliver, http, settings_for, wait_for_log

pytestmark = pytest.mark.posix("the endpoint is a Unix socket")
NUMBERS = itertools.count()
PLAIN = {"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "IN:PLAINTEXT,OUT:PLAINTEXT,CONTROLLER:PLAINTEXT"}
TWO_LISTENERS = PLAIN | {"KAFKA_LISTENERS": "IN://:9092,OUT://:9094", "KAFKA_INTER_BROKER_LISTENER_NAME": "IN"}
ONLY_NAME = {"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://kafka:9092"}


@pytest.fixture(scope="module")
def shared():
    with running("--advertise-localhost", "--override", "offsets.topic.num.partitions=1") as endpoint:
        yield endpoint


def new_network(endpoint):
    return endpoint.docker.networks.create(f"project-{next(NUMBERS)}").name


def broker(endpoint, variables, ports, network=None, hostname="kafka", **options):
    network = network or new_network(endpoint)
    return endpoint.run(environment=variables, ports=ports, hostname=hostname, network=network, **options)


def ask(port, request, version, response):
    with WireClient(f"127.0.0.1:{port}") as client:
        return client.ask(request, version, response)


def told(port):
    """Return the addresses that a client on this machine gets, by node id."""
    brokers = ask(port, MetadataRequest(topics=[]), 4, MetadataResponse).brokers
    return {each.node_id: (each.host, each.port) for each in brokers}


def told_inside(container, server):
    """Return the addresses that a tool in a container gets. It connects to each of them."""
    status, output = container.exec_run(f"kafka-broker-api-versions --bootstrap-server {server}")
    assert status == 0 and b"ERROR" not in output, output
    return sorted(line.split()[0] for line in output.decode().splitlines() if "(id: " in line)


@pytest.mark.parametrize(
    ("variables", "options"),
    [
        ({"KAFKA_ADVERTISED_HOST_NAME": "kafka"}, {"image": "wurstmeister/kafka"}),
        ({"KAFKA_CFG_ADVERTISED_LISTENERS": "PLAINTEXT://:9092"}, {"image": "bitnami/kafka"}),
        ({"KAFKA_LISTENERS": "PLAINTEXT://:9092", "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://192.0.2.1:1"}, {}),
        ({}, {"image": "redpandadata/redpanda", "command": "redpanda start --advertise-kafka-addr kafka:9092"}),
    ],
)
def test_a_client_on_this_machine_gets_the_published_port(endpoint, variables, options):
    container = broker(endpoint, variables, {9092: None}, **options)
    wait_for_log(container, "Successfully started" if "command" in options else "Kafka Server started")
    assert list(told(port_of(container)).values()) == [("localhost", port_of(container))]


def test_containers_keep_the_name_also_after_a_restart(endpoint):
    network = new_network(endpoint)
    container = broker(endpoint, ONLY_NAME, {9092: None}, network)
    variables = {"SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS": "kafka:9092"}
    registry = endpoint.run(
        "confluentinc/cp-schema-registry", environment=variables, ports={8081: None}, network=network
    )
    setup = endpoint.run(command="sleep infinity", network=network)
    assert deliver(settings_for(container)) == 0
    assert http(port_of(registry, 8081), "/subjects") == []
    container.restart()
    wait_for_log(container, count=2)
    assert deliver(settings_for(container)) == 1
    assert told_inside(setup, "kafka:9092") == ["kafka:9092"]
    assert told_inside(container, f"localhost:{port_of(container)}") == ["kafka:9092"]


def test_containers_keep_the_name_of_this_machine(endpoint):
    port = free_port()
    address = f"host.docker.internal:{port}"
    variables = TWO_LISTENERS | {"KAFKA_ADVERTISED_LISTENERS": f"IN://kafka:9092,OUT://{address}"}
    wait_for_log(broker(endpoint, variables, {9094: port}))
    assert told(port) == {1: ("localhost", port)}
    assert told_inside(endpoint.run(command="sleep infinity"), address) == [address]
    variables = {"SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS": f"PLAINTEXT://{address}"}
    wait_for_log(endpoint.run("confluentinc/cp-schema-registry", environment=variables), "Server started")


def test_a_container_in_this_machines_network(endpoint):
    port = free_port()
    variables = {"KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://kafka:{port}"}
    container = endpoint.run(environment=variables, hostname="kafka", network_mode="host")
    wait_for_log(container)
    assert told(port) == {1: ("localhost", port)}
    assert told_inside(container, f"localhost:{port}") == [f"kafka:{port}"]


def test_a_listener_that_advertises_loopback_is_unchanged_even_if_its_port_is_wrong(endpoint):
    port, wrong_port = free_port(), free_port()
    variables = TWO_LISTENERS | {"KAFKA_ADVERTISED_LISTENERS": f"IN://kafka:9092,OUT://127.0.0.1:{wrong_port}"}
    container = broker(endpoint, variables, {9092: None, 9094: port})
    assert told(port) == {1: ("127.0.0.1", wrong_port)}
    assert told(port_of(container)) == {1: ("localhost", port_of(container))}


def test_without_the_option_a_client_gets_the_name():
    with running() as endpoint:
        assert told(port_of(broker(endpoint, ONLY_NAME, {9092: None}))) == {1: ("kafka", 9092)}


def test_tls_and_sasl(endpoint, tmp_path):
    files = certificates(tmp_path, "localhost", "admin")
    login = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_ann="word";'
    variables = TWO_LISTENERS | {
        "KAFKA_ADVERTISED_LISTENERS": "IN://kafka:9094,OUT://kafka:9092",
        "KAFKA_LISTENERS": "IN://:9094,OUT://:9092",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "IN:PLAINTEXT,OUT:SASL_SSL",
        "KAFKA_SSL_KEYSTORE_LOCATION": "/server.pem",
        "KAFKA_SSL_KEYSTORE_TYPE": "PEM",
        "KAFKA_SASL_ENABLED_MECHANISMS": "PLAIN",
        "KAFKA_LISTENER_NAME_OUT_PLAIN_SASL_JAAS_CONFIG": login,
    }
    container = broker(endpoint, variables, {9092: None}, files={"/server.pem": files.server.read_bytes()})
    secure = settings_for(container, security_protocol="SASL_SSL", ssl_ca_location=str(files.authority))
    assert deliver(secure | {"sasl.mechanism": "PLAIN", "sasl.username": "ann", "sasl.password": "word"}) == 0


def cluster(endpoint, mode):
    """Start two brokers that replicate through their names. Return them by node id."""
    network, brokers = new_network(endpoint), {}
    for node_id in (1, 2):
        variables = {"KAFKA_BROKER_ID": node_id, "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": 2}
        if mode == "zookeeper":  # without listeners, Kafka advertises its host name
            variables["KAFKA_ZOOKEEPER_CONNECT"] = "zookeeper:2181"
        else:
            variables["KAFKA_ADVERTISED_LISTENERS"] = f"PLAINTEXT://kafka{node_id}:9092"
            variables["KAFKA_PROCESS_ROLES"] = "broker,controller"
            variables["KAFKA_LISTENERS"] = "PLAINTEXT://:9092,CONTROLLER://:9093"
            variables["KAFKA_CONTROLLER_LISTENER_NAMES"] = "CONTROLLER"
            variables["KAFKA_CONTROLLER_QUORUM_VOTERS"] = "1@kafka1:9093,2@kafka2:9093"
        brokers[node_id] = broker(endpoint, variables, {9092: None}, network, f"kafka{node_id}")
    for each in brokers.values():
        wait_for_log(each)
    return brokers


def leader_hint(port, topic_id):
    """Return the addresses in the response to a fetch from a broker that has no replica."""
    partition = FetchRequest.FetchTopic.FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1)
    topic = FetchRequest.FetchTopic(topic_id=topic_id, partitions=[partition])
    response = ask(port, FetchRequest(max_wait_ms=0, min_bytes=0, topics=[topic]), 16, FetchResponse)
    return {each.node_id: (each.host, each.port) for each in response.node_endpoints or ()}


def check_addresses(brokers):
    expected = {node_id: ("localhost", port_of(each)) for node_id, each in brokers.items()}
    ports = [port for _, port in expected.values()]
    wait_until(lambda: all(len(told(port)) == 2 for port in ports), "both brokers")
    admin = AdminClient(settings_for(brokers[1]))
    topics = [
        NewTopic("orders", 1, 2, config={"min.insync.replicas": "2"}),
        NewTopic("own", 1, replica_assignment=[[2]]),
    ]
    for created in admin.create_topics(topics).values():
        created.result()
    assert deliver(settings_for(brokers[2], acks="all")) == 0
    for port in ports:
        assert told(port) == expected
        request = DescribeClusterRequest(include_cluster_authorized_operations=False)
        described = ask(port, request, 0, DescribeClusterResponse).brokers
        assert {each.broker_id: (each.host, each.port) for each in described} == expected

        def find(port=port):
            return ask(port, FindCoordinatorRequest(key="group"), 3, FindCoordinatorResponse)

        wait_until(lambda: find().error_code == errors.NONE, "a coordinator")
        found = find()
        assert (found.host, found.port) == expected[found.node_id]
    listed = ask(ports[0], MetadataRequest(topics=None), 12, MetadataResponse).topics
    assert leader_hint(ports[0], next(each.topic_id for each in listed if each.name == "own")) == {2: expected[2]}


def test_all_responses_agree_in_two_clusters_with_the_same_names(endpoint):
    clusters = [cluster(endpoint, mode) for mode in ("kraft", "zookeeper")]
    for brokers in clusters:
        check_addresses(brokers)
    assert told_inside(clusters[0][1], "kafka2:9092") == ["kafka1:9092", "kafka2:9092"]


def warning(endpoint, variables, published=(), image="apache/kafka", **body):
    body |= {"Image": image, "Hostname": "kafka", "Labels": {"com.docker.compose.service": "kafka"}}
    body["Env"] = [f"{name}={value}" for name, value in variables.items()]
    body.setdefault("HostConfig", {"PortBindings": {f"{port}/tcp": [] for port in published}})
    return "".join(endpoint.docker.api.create_container_from_config(body)["Warnings"])


def test_with_the_option_only_an_unpublished_broker_gets_the_warning(endpoint):
    assert warning(endpoint, ONLY_NAME, [9092]) == ""
    assert warning(endpoint, ONLY_NAME | {"KAFKA_LISTENERS": "PLAINTEXT://:1234"}, [1234]) == ""
    assert warning(endpoint, ONLY_NAME, HostConfig={"NetworkMode": "host"}) == ""
    assert warning(endpoint, ONLY_NAME, HostConfig={"PublishAllPorts": True}) == ""
    command = ["redpanda", "start", "--kafka-addr 0.0.0.0:1234", "--advertise-kafka-addr kafka:9092"]
    assert warning(endpoint, {}, [1234], "redpandadata/redpanda", Cmd=command) == ""
    for published in ([], [9101]):
        assert warning(endpoint, ONLY_NAME, published).endswith("needs you to publish the container's port 9092")


def test_without_the_option_the_warning_tells_of_it():
    with running() as endpoint:
        assert warning(endpoint, ONLY_NAME, [9092]).endswith("For them, pass --advertise-localhost to klamm")
        assert "publish the container's port 9092, and pass --advertise-localhost" in warning(endpoint, ONLY_NAME)
        for host in ("host.docker.internal", "host.containers.internal", "docker.for.mac.localhost"):
            variables = {"KAFKA_ADVERTISED_LISTENERS": f"IN://Kafka:9092,OUT://{host}:9094"}
            assert f"advertises only the names Kafka and {host}," in warning(endpoint, variables, [9094])
