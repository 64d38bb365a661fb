"""The health checks and setup commands of Compose files, and the start scripts of frameworks."""

import json
import socket
import urllib.request

import pytest

from compat.harness.waiting import wait_until
from klamm.client.wire_client import WireClient
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from tests.testcontainers.conftest import copy, port_of

REDPANDA = "docker.io/redpandadata/redpanda:v24.1.2"
SERVER = "--bootstrap-server localhost:9093"


def wait_for_log(container, text):
    wait_until(lambda: text.encode() in container.logs(), f"{text} in the log", timeout_s=60)


def sh(container, script, status=0):
    result = container.exec_run(["sh", "-c", script])
    assert result.exit_code == status, result.output
    return result.output.decode()


def kraft(node_id, voters):
    return {
        "CLUSTER_ID": "4L6g3nShT-eMCtK--X86sw",
        "KAFKA_NODE_ID": str(node_id),
        "KAFKA_PROCESS_ROLES": "broker,controller",
        "KAFKA_LISTENERS": "PLAINTEXT://0.0.0.0:9093,CONTROLLER://0.0.0.0:9094",
        "KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://broker-{node_id}:9093",
        "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_CONTROLLER_QUORUM_VOTERS": voters,
    }


def test_the_checks_of_a_cluster_count_its_brokers(endpoint):
    network = endpoint.docker.networks.create("cluster").name
    voters = "0@broker-0:9094"
    first = endpoint.run("confluentinc/cp-kafka:7.4.0", name="broker-0", environment=kraft(0, voters), network=network)
    wait_for_log(first, "Kafka Server started")
    log = "/var/lib/kafka/data/__cluster_metadata-0/00000000000000000000.log"
    registered = f"kafka-metadata-shell --snapshot {log} ls /brokers | wc -l"
    assert sh(first, registered) == "1\n"
    assert "No such file" in sh(first, f"kafka-metadata-shell --snapshot /other{log} ls /brokers", 1)
    only_broker = {"KAFKA_PROCESS_ROLES": "broker", "KAFKA_LISTENERS": "PLAINTEXT://:9093"}
    second = endpoint.run(name="broker-1", environment=kraft(1, voters) | only_broker, network=network)
    wait_for_log(second, "Kafka Server started")
    described = f"/opt/kafka/bin/kafka-log-dirs.sh {SERVER} --describe | grep -o '\"broker\"' | wc -l"
    wait_until(lambda: sh(first, described) == "2\n", "two brokers", timeout_s=60)
    assert sh(first, registered) == "2\n"
    assert sh(first, f"kafka-cluster.sh cluster-id {SERVER}") == "Cluster ID: 4L6g3nShT-eMCtK--X86sw\n"
    assert sh(first, f"kafka-metadata-quorum {SERVER} describe --status | grep LeaderId").split() == ["LeaderId:", "0"]


def test_quarkus_starts_kafka_and_a_producer_gets_lines_as_they_come(endpoint):
    variables = kraft(1, "1@localhost:9094") | {
        "KAFKA_GROUP_COORDINATOR_REBALANCE_PROTOCOLS": "classic,consumer,share",
        "KAFKA_UNSTABLE_API_VERSIONS_ENABLE": "true",
        "KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR": "1",
    }
    command = ["sh", "-c", "while [ ! -x /tmp/start.sh ]; do sleep 0.1; done; /tmp/start.sh"]
    container = endpoint.run("docker.io/apache/kafka-native:4.2.0", command=command, environment=variables)
    script = """export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9093
        if [ -f /opt/kafka/kafka.Kafka ]; then
          export HOST=${HOST:-$(hostname -i | cut -d' ' -f1)}
          exec /opt/kafka/kafka.Kafka start ${KAFKA_OPTS-}
        else exec /etc/kafka/docker/run; fi"""
    copy(container, "/tmp/start.sh", script)
    wait_for_log(container, "Transitioning from RECOVERY to RUNNING")
    script = f"""until [ -f /done ]; do echo tea; sleep 0.05; done | kafka-console-producer {SERVER} --topic t &
        kafka-console-consumer {SERVER} --topic t --from-beginning 2>/dev/null | head -1; touch /done; wait $!"""
    assert sh(container, script) == "tea\n"
    # The tool leaves the input for the next command.
    lines = sh(container, f"echo left | {{ kafka-log-dirs {SERVER} --describe --topic-list t; cat; }}").splitlines()
    (partition,) = json.loads(lines[2])["brokers"][0]["logDirs"][0]["partitions"]
    assert (partition["partition"], partition["size"] > 0, lines[3]) == ("t-0", True, "left")


def test_the_checks_of_zookeeper_and_of_a_registry_with_two_listeners(endpoint):
    network = endpoint.docker.networks.create("companions").name
    zookeeper = endpoint.run("confluentinc/cp-zookeeper:7.6.0", network=network)
    wait_for_log(zookeeper, "binding to port")
    checks = "zkServer.sh status && echo srvr | nc localhost 2181 | grep Mode && echo ruok | nc -w 30 localhost 2181"
    assert sh(zookeeper, f"cub zk-ready localhost:2181 30 && {checks}") == "Mode: standalone\n" * 2 + "imok"
    assert sh(zookeeper, "zookeeper-shell localhost:2181 ls / && ! zookeeper-shell localhost:1 ls /")
    for check in ("nc -vz localhost ", "</dev/tcp/localhost/", "echo >/dev/tcp/localhost/", "exec 3<>/dev/tcp/::1/"):
        sh(zookeeper, f"{check}2181")
        sh(zookeeper, f"{check}2182", 1)
    endpoint.run(name="broker-1", environment=kraft(1, "1@localhost:9094"), network=network)
    variables = {
        "SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS": "broker-1:9093",
        "SCHEMA_REGISTRY_LISTENERS": "http://registry:8081, http://localhost:8081,http://0.0.0.0:18081",
    }
    registry = endpoint.run("confluentinc/cp-schema-registry:7.6.0", environment=variables, network=network)
    wait_for_log(registry, "Server started")
    assert "imok" not in sh(registry, "echo ruok | nc localhost 8081")
    assert sh(registry, "cub sr-ready localhost 8081 30 && wget -qO- localhost:18081/subjects") == "[]"
    sh(zookeeper, "cub sr-ready localhost 2181 0", 1)
    sh(registry, "wget --no-verbose --tries=1 --spider http://localhost:8081/subjects/no/versions", 8)
    assert sh(registry, "curl -sf --max-time 30 -o /dev/null -w '%{http_code}' http://localhost:18081") == "200"


@pytest.mark.parametrize(
    ("volumes", "variable", "subjects"),
    [
        (["kept:/var/lib/kafka/data"], "BOOTSTRAP_SERVERS=absent:9092,kafka:9092", '["tea"]'),
        (["older:/var/lib/kafka/data"], "CONNECTION_URL=zk:2181", '["tea"]'),
        ([], "BOOTSTRAP_SERVERS=kafka:9092", "[]"),
    ],
)
def test_schemas_last_as_long_as_the_brokers_data(endpoint, tmp_path, volumes, variable, subjects):
    beside = {"network": endpoint.docker.networks.create(tmp_path.name).name}
    variables = [f"SCHEMA_REGISTRY_KAFKASTORE_{variable}"]
    for expected in ("[]", subjects):
        zookeeper = endpoint.run("confluentinc/cp-zookeeper", name="zk", **beside)
        broker = endpoint.run(name="kafka", environment=["KAFKA_ZOOKEEPER_CONNECT=zk:2181"], volumes=volumes, **beside)
        registry = endpoint.run("confluentinc/cp-schema-registry", environment=variables, ports={8081: None}, **beside)
        wait_for_log(registry, "Server started")
        assert sh(registry, "curl localhost:8081/subjects") == expected
        url = f"http://127.0.0.1:{port_of(registry, 8081)}/subjects/tea/versions"
        body = json.dumps({"schema": '"int"'}).encode()
        request = urllib.request.Request(url, body, {"Content-Type": "application/json"})
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30).close()
        for container in (registry, broker, zookeeper):
            container.remove(force=True)


@pytest.mark.parametrize(
    ("script", "is_closed"),
    [("cub ensure KAFKA_A && head -1 | sh", False), ("cat > /f; sh /f", True), ("bash -s", True)],
)
def test_only_a_program_that_needs_all_input_waits_for_its_end(endpoint, script, is_closed):
    container = endpoint.run(command="sleep infinity", environment=["KAFKA_A=1"])
    stream = container.exec_run(["sh", "-c", script], stdin=True, socket=True).output
    with stream, socket.fromfd(stream.fileno(), socket.AF_UNIX, socket.SOCK_STREAM) as connection:
        connection.settimeout(60)
        connection.sendall(b"echo $((6 * 7))\n")
        if is_closed:
            connection.shutdown(socket.SHUT_WR)
        assert b"".join(iter(lambda: connection.recv(100), b"")).endswith(b"42\n")


def test_redpandas_usual_command_line_checks_and_setup(endpoint):
    network = endpoint.docker.networks.create("redpanda").name
    command = [
        "redpanda start",
        "--kafka-addr internal://0.0.0.0:29092",
        "--kafka-addr external://0.0.0.0:19092",
        "--advertise-kafka-addr internal://panda:29092,external://localhost:19092",
        "--pandaproxy-addr internal://0.0.0.0:8082,external://0.0.0.0:18082",
        "--schema-registry-addr internal://0.0.0.0:8081,external://0.0.0.0:18081",
        "--rpc-addr panda:33145 --mode dev-container --smp 1 --default-log-level=info",
        "--check=false --node-id 0 --overprovisioned --set redpanda.enable_transactions=true",
    ]
    broker = endpoint.run(REDPANDA, name="panda", command=command, network=network)
    wait_for_log(broker, "Successfully started")
    assert b"no effect" not in broker.logs()
    sh(broker, "rpk cluster health | grep -E 'Healthy:.+true' && curl -f localhost:18081 && curl -f panda:18082/topics")
    setup = endpoint.run(REDPANDA, entrypoint="sleep infinity", network=network)
    sh(setup, "rpk cluster health || rpk cluster info", 1)
    sh(setup, "rpk topic create a -p3 -r 1 -c cleanup.policy=compact --brokers=panda:29092")
    assert "TOPIC_ALREADY_EXISTS" in sh(setup, "rpk -X brokers=panda:29092 topic create a b", 1)
    assert sh(broker, "rpk topic list") == "NAME  PARTITIONS  REPLICAS\na     3           1\nb     1           1\n"
    assert "NAME=VALUE" in sh(broker, "rpk topic alter-config a --set cleanup.policy", 1)
    creator = endpoint.run(REDPANDA, command=["topic", "-X brokers=panda:29092", "create", "c"], network=network)
    assert creator.wait(timeout=60)["StatusCode"] == 0
    assert "`rpk topic consume`" in sh(broker, "rpk topic consume a -n 1", 127)
    sh(broker, "rpk cluster health && curl -f localhost:8081/status/ready")
    assert json.loads(sh(broker, "curl -f localhost:9644/v1/brokers"))[0]["is_alive"]
    assert sh(broker, "rpk topic list --format json a") == '[{"name":"a","partitions":3,"replicas":1}]\n'
    post = "curl -f -X POST -H 'Content-Type: application/vnd.schemaregistry.v1+json' panda:8081/subjects/s/versions"
    copy(setup, "/schema.json", json.dumps({"schema": '"int"'}, indent=1))
    assert json.loads(sh(setup, f"{post} --data @/schema.json"))["id"] == 1
    assert json.loads(sh(setup, f"""{post} -d '{{"schema": "\\"long\\""}}'"""))["id"] == 2


def test_redpandas_cluster_properties_take_effect_and_last_with_the_volume(endpoint):
    def start():
        options = {"volumes": ["panda:/var/lib/redpanda/data"], "ports": {9092: None}}
        container = endpoint.run(REDPANDA, command="redpanda start --smp 1", **options)
        wait_for_log(container, "Successfully started")
        return container

    def partition_counts(container, topic):
        """Ask for a topic as a producer does, and return the partition count of each topic."""
        with WireClient(f"127.0.0.1:{port_of(container)}") as client:
            wanted = [MetadataRequest.MetadataRequestTopic(name=topic)]
            client.ask(MetadataRequest(topics=wanted, allow_auto_topic_creation=True), 4, MetadataResponse)
        return sh(container, "rpk topic list | awk 'NR>1 {print $1, $2}'").splitlines()

    broker = start()
    assert partition_counts(broker, "a") == ["a 1"]
    sh(broker, "rpk cluster config set default_topic_partitions=3 segment_fallocation_step=4096")
    assert b"segment_fallocation_step has no effect" in broker.logs()
    assert partition_counts(broker, "b") == ["a 1", "b 3"]
    assert "num.partitions" in sh(broker, "rpk cluster config set default_topic_partitions many", 1)
    assert "true or false" in sh(broker, "rpk cluster config set enable_sasl never", 1)
    sh(broker, "rpk cluster config set enable_sasl no")
    assert "oidc_url" in sh(broker, "rpk cluster config set oidc_url x", 1)
    sh(broker, "rpk cluster config set auto_create_topics_enabled false --no-confirm && curl -f localhost:8082/topics")
    sh(broker, "rpk topic alter-config a b --set retention.ms=5000 -s segment.ms=7000")
    sh(broker, "rpk topic alter-config a --delete segment.ms")
    configs = json.loads(sh(broker, "curl -f localhost:8082/topics/a"))["configs"]
    assert (configs["retention.ms"], configs["segment.ms"]) == ("5000", "604800000")
    broker.stop()
    broker = start()
    assert partition_counts(broker, "c") == ["a 1", "b 3"]
    sh(broker, "rpk cluster health")


def test_rpk_needs_a_login_only_for_kafkas_api(endpoint):
    command = "redpanda start --set redpanda.enable_sasl=true --set redpanda.superusers=[admin]"
    broker = endpoint.run(REDPANDA, command=command, environment={"RP_BOOTSTRAP_USER": "admin:secret"})
    wait_for_log(broker, "Successfully started")
    sh(broker, "rpk cluster health --exit-when-healthy")
    assert "0*  127.0.0.1  9092" in sh(broker, "rpk cluster info -X user=admin -X pass=secret")
    sh(broker, "rpk cluster info --user admin --password wrong", 1)
    sh(broker, "rpk cluster config set superusers other && rpk topic create a --user admin --password secret", 1)
    sh(broker, "rpk cluster config set superusers admin && rpk topic create a --user admin --password secret")
