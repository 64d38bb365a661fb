"""The node of a Kafka container: the precedence of its settings, its volumes and its roles."""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient, ConfigResource
from docker.errors import APIError

from klamm.client.wire_client import WireClient
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from tests.launch.test_refused_startup import make_zookeeper_folder, unchanged
from tests.testcontainers.conftest import port_of, running
from tests.testcontainers.kafka_containers import deliver, kafka, settings_for, wait_for_log, why_it_fails

ID = "MkU3OEVBNTcwNTJENDM2Qk"
APACHE_FILE = "/mnt/shared/config/server.properties"
BITNAMI_FILE = "/bitnami/kafka/config/server.properties"
CONFLUENT_FILE = "/etc/kafka/kafka.properties"
SECURED = """listeners=OUT://:9092,IN://:9094
inter.broker.listener.name=IN
sasl.enabled.mechanisms=PLAIN
listener.security.protocol.map=OUT:SASL_PLAINTEXT,IN:PLAINTEXT
listener.name.out.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_a="b";
"""
PLAIN = {"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "OUT:PLAINTEXT,IN:PLAINTEXT"}
STARTS = [("/own", "kafka-server-start /own"), (CONFLUENT_FILE, "/etc/confluent/docker/launch"), (BITNAMI_FILE, None)]


def metadata(container):
    wait_for_log(container)
    with WireClient(f"127.0.0.1:{port_of(container)}") as client:
        return client.ask(MetadataRequest(topics=[]), 4, MetadataResponse)


@pytest.mark.parametrize(("file", "command"), STARTS)
def test_a_secured_file_wins_over_plain_variables(endpoint, file, command):
    container = endpoint.run(files={file: SECURED}, command=command, environment=PLAIN, ports={9092: None})
    wait_for_log(container)
    with pytest.raises(OSError):
        metadata(container)


@pytest.mark.parametrize(("file", "command"), STARTS)
def test_a_plain_file_does_not_replace_a_secured_variable(endpoint, file, command):
    options = {"files": {file: "listeners=PLAINTEXT://:9092"}, "environment": {"KAFKA_LISTENERS": "SSL://:9092"}}
    assert "protocol SSL in the variables" in why_it_fails(lambda: endpoint.run(command=command, **options))


def test_apaches_variables_override_its_secured_file_with_a_warning(endpoint):
    container = endpoint.run(files={APACHE_FILE: SECURED}, environment=PLAIN)
    wait_for_log(container)
    assert b"other settings make it PLAINTEXT" in container.logs()


@pytest.mark.posix("the image's script runs on Linux")
@pytest.mark.parametrize("words", [["-m", "klamm", "kafka-server-start"], ["container/klamm-run", "--config"]])
def test_klamms_own_commands_do_not_serve_a_secured_file_plain(tmp_path, words):
    file = tmp_path / "own"
    file.write_text(f"{SECURED}num.partitions=invalid")
    if words[0] != "-m":  # keep the script's ready file out of this machine's /tmp
        script = (Path(__file__).parents[2] / words[0]).read_text()
        words = ["-c", script.replace("/tmp/", f"{tmp_path}/"), *words[1:]]
    result = subprocess.run([sys.executable, *words, file], env=os.environ | PLAIN, capture_output=True, timeout=60)
    assert result.returncode == 1
    assert b"other settings make it PLAINTEXT" in result.stderr


@pytest.mark.parametrize(
    ("file", "mode", "expected"),
    [
        (APACHE_FILE, "zookeeper.connect=localhost", ["4", "5"]),
        (CONFLUENT_FILE, "zookeeper.connect=localhost", ["3", "5"]),
        (BITNAMI_FILE, "zookeeper.connect=localhost", ["3", "168"]),
        (BITNAMI_FILE, "", ["3", "5"]),
    ],
)
def test_precedence(endpoint, file, mode, expected):
    script = f"""echo "num.partitions=3\n{mode}\nlisteners=$KAFKA_LISTENERS\ninter.broker.listener.name=BROKER
        advertised.listeners=$KAFKA_ADVERTISED_LISTENERS
        listener.security.protocol.map=$KAFKA_LISTENER_SECURITY_PROTOCOL_MAP" >> {file}"""
    variables = {"KAFKA_NUM_PARTITIONS": "4", "KAFKA_LOG_ROLL_HOURS": "5"}
    container = kafka(endpoint, variables=variables, files={"/etc/confluent/docker/ensure": script})
    admin = AdminClient(settings_for(container))
    (described,) = admin.describe_configs([ConfigResource("broker", "1")]).values()
    assert [described.result()[name].value for name in ("num.partitions", "log.roll.hours")] == expected


def test_bitnamis_settings_are_copied_at_each_startup(endpoint, tmp_path):
    (tmp_path / "server.properties").write_text("num.partitions=3")
    container = endpoint.run("bitnami/kafka", volumes=[f"{tmp_path}:/bitnami/kafka/config:ro"])
    wait_for_log(container)
    copy = "/opt/bitnami/kafka/config/server.properties"
    assert container.exec_run(["sh", "-c", f"echo > {copy}"]).exit_code == 0
    container.restart()
    wait_for_log(container, count=2)
    assert container.exec_run(f"cat {copy}").output == b"num.partitions=3"


def test_volumes_keep_their_records_when_the_endpoint_is_killed(tmp_path):
    places = ["/var/lib/kafka/data", "/var/lib/kafka", "/bitnami", "/bitnami/kafka", "/bitnami/kafka/data", "/kafka"]
    places += ["/tmp/kraft-combined-logs", "/tmp/kafka-logs"]
    for offset in (0, 1):
        with running() as endpoint:
            for number, place in enumerate(places):
                variables = {"CLUSTER_ID": ID} if number % 3 == offset else {}
                volumes = [f"{tmp_path}/{number}:{place}"]
                container = kafka(endpoint, variables=variables, image="wurstmeister/kafka", volumes=volumes)
                assert deliver(settings_for(container)) == offset, place
            if offset == 0:
                os.kill(container.attrs["State"]["Pid"], signal.SIGKILL)
                endpoint.docker.close()
                endpoint.process.communicate("0\n", timeout=60)
                folder = Path(endpoint.address.removeprefix("unix://")).parent
                assert folder.name.startswith("klamm-")
                shutil.rmtree(folder, ignore_errors=True)


def test_a_metadata_request_counts_as_a_request():
    with running() as endpoint:
        metadata(endpoint.run(ports={9092: None}))
        assert "no client" not in endpoint.end()


SERVERS = {"KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS": "node-1:9093,node-2:9093"}
QUORUMS = {
    "static": {"KAFKA_CONTROLLER_QUORUM_VOTERS": "1@node-1:9093,2@node-2:9093"},
    "initial": SERVERS | {"KAFKA_INITIAL_CONTROLLERS": f"1@node-1:9093:{'B' * 21}A,2@node-2:9093:{'C' * 21}A"},
    "standalone": SERVERS,
}


@pytest.mark.parametrize("quorum", QUORUMS)
def test_a_broker_can_start_before_its_controllers_and_stop_after_them(endpoint, quorum):
    network = endpoint.docker.networks.create(quorum).name

    def run(node_id, role, listeners, command=None):
        variables = {
            "KAFKA_NODE_ID": node_id, "KAFKA_PROCESS_ROLES": role, "KAFKA_LISTENERS": listeners, "CLUSTER_ID": ID,
            "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER", "KAFKA_INTER_BROKER_LISTENER_NAME": "PLAINTEXT",
            **QUORUMS[quorum],
        }  # fmt: skip
        name = f"node-{node_id}"
        return endpoint.run(name=name, network=network, environment=variables, command=command, ports={9092: None})

    founding = None
    if quorum == "standalone":
        founding = f"sh -c 'kafka-storage format -t {ID} -c {CONFLUENT_FILE} --standalone; /etc/kafka/docker/run'"
    broker = run(3, "broker", "PLAINTEXT://:9092")
    controllers = [run(1, "controller", "CONTROLLER://:9093", founding), run(2, "controller", "CONTROLLER://:9093")]
    assert [(each.node_id, each.host) for each in metadata(broker).brokers] == [(3, broker.id[:12])]
    created = broker.exec_run("kafka-topics --bootstrap-server localhost:9092 --create --topic orders")
    assert created.exit_code == 0, created.output
    for controller in controllers:
        wait_for_log(controller)
    for controller in controllers:
        controller.kill()
    broker.stop()
    assert b"this node is stopping" in broker.logs()  # and not a timeout
    assert b"stopped node 3" in broker.logs()


def test_a_refused_broker_leaves_a_mounted_folder_as_it_was(endpoint, tmp_path):
    make_zookeeper_folder(tmp_path / "old")
    variables = {"KAFKA_BROKER_ID": "1", "KAFKA_LOG_DIRS": "/data/old,/data/new/logs"}
    with unchanged(tmp_path), pytest.raises(APIError, match="from a Kafka in ZooKeeper mode"):
        endpoint.run(environment=variables, volumes=[f"{tmp_path}:/data"])


def test_a_static_quorum_forms_if_its_controllers_advertise_their_own_localhost(endpoint):
    """This is how Strimzi's test container configures and starts its nodes."""
    network = endpoint.docker.networks.create("advertised").name
    cluster_id = f"-{ID[1:]}"  # it needs the equals sign

    def run(node_id):
        settings = f"""node.id={node_id}
            process.roles=broker,controller
            controller.listener.names=CONTROLLER
            controller.quorum.voters=1@voter-1:9094,2@voter-2:9094
            listeners=PLAINTEXT://:9092,CONTROLLER://:9094
            advertised.listeners=PLAINTEXT://voter-{node_id}:9092,CONTROLLER://localhost:{40000 + node_id}"""
        command = f"sh -c 'kafka-storage format -t={cluster_id} -c=/own; kafka-server-start /own'"
        return endpoint.run(name=f"voter-{node_id}", network=network, files={"/own": settings}, command=command)

    nodes = [run(1), run(2)]
    for node in nodes:
        wait_for_log(node)
    shown = nodes[0].exec_run("kafka-cluster cluster-id --bootstrap-server localhost:9092")
    assert shown == (0, f"Cluster ID: {cluster_id}\n".encode())


@pytest.mark.parametrize(
    "options", [f"-t={ID} -c=/own", f"-gt{ID} -c/own", f"--cluster={ID} --conf /own", f"--config=/own -t {ID}"]
)
def test_kafka_storage_takes_every_spelling_of_its_options(endpoint, options):
    container = endpoint.run(command="sleep infinity", files={"/own": "log.dirs=/data"})
    formatted = container.exec_run(f"kafka-storage format {options} -f=group.version=1")
    assert formatted.exit_code == 0, formatted.output
    assert f"cluster.id={ID}".encode() in container.exec_run("cat /data/meta.properties").output


def test_the_tools_for_share_groups_and_elections_run_in_a_container(endpoint):
    files = {"/elect.json": '{"partitions": [{"topic": "jobs", "partition": 0}]}'}
    container = endpoint.run(files=files)
    wait_for_log(container)
    script = """set -e
        B='--bootstrap-server localhost:9092'
        kafka-configs $B --alter --group workers --add-config share.auto.offset.reset=earliest
        echo first | kafka-console-producer $B --topic jobs
        /opt/kafka/bin/kafka-console-share-consumer.sh $B --topic jobs --group workers --max-messages 1
        /opt/kafka/bin/kafka-share-groups.sh $B --list
        kafka-leader-election $B --election-type preferred --path-to-json-file /elect.json"""
    status, (output, _) = container.exec_run(["sh", "-c", script], demux=True)
    expected = ["first", "workers", "Valid replica already elected for partitions jobs-0"]
    assert (status, output.decode().splitlines()[1:]) == (0, expected)
