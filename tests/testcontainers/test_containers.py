"""The containers through Docker's API, with real Kafka clients."""

import json
import socket
import ssl
import sys
import urllib.request

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, ConfigResource
from docker import errors

from compat.harness.ports import free_port
from compat.harness.waiting import wait_until
from klamm.client.wire_client import WireClient
from klamm.kproto.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.presets.certificates import certificates
from tests.system.ipv6 import needs_ipv6
from tests.testcontainers.conftest import copy, port_of
from tests.testcontainers.kafka_containers import (
    TOOL,
    deliver,
    http,
    kafka,
    settings_for,
    values,
    wait_for_log,
    why_it_fails,
)

REDPANDA = "docker.redpanda.com/redpandadata/redpanda:v25.1.1"


def refusal(settings):
    """Return the first error that a client gets."""
    seen = []
    producer = Producer(settings | {"error_cb": lambda error: seen.append(error.name())})
    producer.produce("orders", b"x")
    wait_until(lambda: (producer.poll(0.05), seen)[1], "an error")
    producer.purge()
    return seen[0]


def test_settings_come_from_variables_files_and_the_script(endpoint, tmp_path):
    (tmp_path / "server.properties").write_text("num.partitions=3\nlog.retention.hours=5\n")
    mounts = {str(tmp_path): {"bind": "/mnt/shared/config", "mode": "ro"}}
    variables = {"KAFKA_NUM_PARTITIONS": "4", "KAFKA_CREATE_TOPICS": "seeded:2:1"}
    container = kafka(endpoint, variables=variables, before="export KAFKA_MESSAGE_MAX_BYTES=777", volumes=mounts)
    admin = AdminClient(settings_for(container))
    (described,) = admin.describe_configs([ConfigResource("broker", "1")]).values()
    found = [described.result()[name].value for name in ("num.partitions", "log.retention.hours", "message.max.bytes")]
    assert (found, list(admin.list_topics(timeout=30).topics)) == (["4", "5", "777"], ["seeded"])
    assert container.exec_run(["sh", "-c", "echo > /mnt/shared/config/new"]).exit_code == 1
    container.remove(force=True)
    assert [each.name for each in tmp_path.iterdir()] == ["server.properties"]


def test_a_script_can_write_the_files_of_confluents_image(endpoint):
    script = """echo log.retention.hours=5 >> /etc/kafka/kafka.properties
        echo export KAFKA_NUM_PARTITIONS=7 >> /etc/confluent/docker/bash-config"""
    admin = AdminClient(settings_for(kafka(endpoint, before=script)))
    (described,) = admin.describe_configs([ConfigResource("broker", "1")]).values()
    assert [described.result()[name].value for name in ("num.partitions", "log.retention.hours")] == ["7", "5"]


def test_klamm_writes_nothing_into_a_read_only_mount_or_outside_the_container(endpoint, tmp_path):
    mounted, outside = tmp_path / "mounted", tmp_path / "outside"
    mounted.mkdir()
    mounts = {str(mounted): {"bind": "/opt/bitnami/kafka/config", "mode": "ro"}}
    with pytest.raises(errors.APIError, match="Read-only"):
        endpoint.run(environment={"KAFKA_METADATA_LOG_DIR": "/opt/bitnami/kafka/config/meta"}, volumes=mounts)
    files = {"/s.properties": f"metadata.log.dir={outside}", "/bitnami/kafka/config/other": ""}
    container = endpoint.run(command="sleep infinity", volumes=mounts, files=files)
    formatting = "kafka-storage format -t MkU3OEVBNTcwNTJENDM2Qk --config=/s.properties --feature group.version=1"
    assert container.exec_run(formatting).exit_code == 0
    assert container.exec_run("touch /opt/bitnami/kafka/config/new") == (1, b"touch: Read-only file system\n")
    assert container.exec_run(f"test -d {outside}").exit_code == 0
    assert list(tmp_path.rglob("*")) == [mounted]


def test_loose_forms_of_kafka_storage_format(endpoint):
    container = endpoint.run(command="sleep infinity", files={"/own": "log.dirs=/data"})
    for options in "-t -kU3OEVBNTcwNTJENDM2Qk -c /own", "-t MkU3OEVBNTcwNTJENDM2Qk --ignore-formatted=true":
        assert container.exec_run(f"kafka-storage format {options}") == (0, b"")
    assert container.exec_run("kafka-storage random-uuid extra").exit_code != 0


def test_options_without_effect_are_named(endpoint):
    container = endpoint.run(command="sleep infinity", tmpfs={"/data": ""}, mem_limit="1g", user="root")
    assert container.logs().decode().splitlines() == [
        f"klamm: the option {each} has no effect" for each in ("Memory", "Tmpfs")
    ]


def test_records_survive_a_stop_a_kill_and_a_restart(endpoint):
    container = kafka(endpoint)
    settings = settings_for(container)
    for number, (end, exit_code) in enumerate([(container.stop, 143), (container.kill, 137)]):
        assert deliver(settings, b"%d" % number) == number
        end()
        assert container.wait()["StatusCode"] == exit_code
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(("127.0.0.1", int(settings["bootstrap.servers"].split(":")[1])))
        container.start()
        wait_for_log(container, count=number + 2)
    container.restart()
    wait_for_log(container, count=4)
    assert values(container, 2) == [b"0", b"1"]


def can_bind(port):
    with socket.socket() as other:
        try:
            other.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


@pytest.mark.skipif(sys.platform != "linux", reason="not applicable: ports are reserved only on Linux")
def test_a_stopped_container_reserves_its_port_until_it_is_removed(endpoint):
    released = []
    for _ in range(3):  # another process can get a port as soon as it is released
        container = endpoint.run(command="sleep infinity", ports={9092: None})
        port = port_of(container)
        container.kill()
        container.wait()
        assert not can_bind(port)
        container.remove()
        released.append(can_bind(port))
    assert any(released)


@needs_ipv6
def test_a_container_warns_if_another_program_has_its_port_on_ipv6(endpoint):
    port = free_port()
    with socket.create_server(("::1", port), family=socket.AF_INET6):
        container = endpoint.run(command="sleep infinity", ports={9092: port})
    assert f"another program has [::1]:{port}" in container.logs().decode()


def test_a_container_that_has_lost_its_port_says_so(endpoint):
    container = endpoint.run(command="sleep infinity", ports={9092: None})
    first = port_of(container)
    container.kill()
    container.wait()
    endpoint.run(command="sleep infinity", ports={9092: first})
    container.start()
    second = port_of(container)
    container.restart()
    assert first != second == port_of(container)
    (warning,) = container.logs().decode().splitlines()
    assert f"port 9092 has moved from {first} to {second}" in warning
    assert "in use" in warning


def test_a_paused_broker_does_not_respond(endpoint):
    container = kafka(endpoint)
    settings = settings_for(container)
    container.pause()
    assert deliver(settings, timeout_ms=300) == "_MSG_TIMED_OUT"
    with pytest.raises(errors.APIError, match="is paused"):
        container.exec_run("true")
    container.unpause()
    assert deliver(settings) == 0
    container.pause()
    container.remove(force=True)
    assert endpoint.docker.containers.list(all=True) == []


def test_tls_and_sasl_use_the_copied_files(endpoint, tmp_path):
    files = certificates(tmp_path, "localhost", "admin")
    variables = {
        "KAFKA_SSL_KEYSTORE_LOCATION": "/etc/kafka/secrets/server.pem",
        "KAFKA_SSL_KEYSTORE_TYPE": "PEM",
        "KAFKA_SASL_ENABLED_MECHANISMS": "PLAIN,SCRAM-SHA-512",
        "KAFKA_OPTS": "-Djava.security.auth.login.config=/etc/kafka/jaas.conf",
    }
    module = "org.apache.kafka.common.security"
    client = f"""security.protocol=SASL_SSL\nsasl.mechanism=PLAIN
        ssl.truststore.type=PEM\nssl.truststore.location=/ca.pem
        sasl.jaas.config={module}.plain.PlainLoginModule required username="ann" password="word";"""
    copied = {
        "/etc/kafka/secrets/server.pem": files.server.read_bytes(),
        "/etc/kafka/jaas.conf": f'KafkaServer {{ {module}.plain.PlainLoginModule required user_ann="word"; }};',
        "/ca.pem": files.authority.read_bytes(),
        "/client.properties": client,
    }
    user = "kafka-storage format -g -t MkU3OEVBNTcwNTJENDM2Qk -c /etc/kafka/kafka.properties"
    user += " --add-scram 'SCRAM-SHA-512=[name=bob,password=other]'"
    container = kafka(
        endpoint, "SASL_SSL", variables, f'echo "{user}" >> /etc/confluent/docker/configure', files=copied
    )
    secure = settings_for(container, security_protocol="SASL_SSL", ssl_ca_location=str(files.authority))
    ann = secure | {"sasl.mechanism": "PLAIN", "sasl.username": "ann", "sasl.password": "word"}
    bob = secure | {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "bob", "sasl.password": "other"}
    assert [deliver(ann), deliver(bob), refusal(ann | {"sasl.password": "wrong"})] == [0, 1, "_AUTHENTICATION"]
    assert deliver(settings_for(container), timeout_ms=300) == "_MSG_TIMED_OUT"
    listed = container.exec_run(
        "kafka-topics --bootstrap-server localhost:9092 --command-config /client.properties --list"
    )
    assert listed == (0, b"orders\n")


def test_a_tool_cannot_reach_a_broker_of_this_machine(endpoint):
    with socket.create_server(("127.0.0.1", 0)) as other:
        other.setblocking(False)
        container = endpoint.run(command="sleep infinity")
        status, output = container.exec_run(f"cub kafka-ready 1 0 -b localhost:{other.getsockname()[1]}")
        assert (status, b"none of klamm's containers" in output) == (1, True), output
        with pytest.raises(BlockingIOError):
            other.accept()


def test_older_modules_change_the_address_and_use_zookeeper_options(endpoint):
    variables = {
        "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://localhost:9092",
        "KAFKA_ZOOKEEPER_CONNECT": "localhost:2181",
    }
    container = endpoint.run("confluentinc/cp-kafka:6.1.1", environment=variables, ports={9092: None})
    wait_for_log(container)
    change = "kafka-configs --alter --bootstrap-server 0.0.0.0:9092 --entity-type brokers --entity-name 1 --add-config"
    assert container.exec_run(f"{change} advertised.listeners=[PLAINTEXT://localhost:{port_of(container)}]")[0] == 0
    assert container.exec_run(f"{change} advertised.listeners=[UNKNOWN://a:1]")[0] == 127
    assert deliver(settings_for(container)) == 0
    assert container.exec_run("/usr/bin/kafka-topics --zookeeper localhost:2181 --list") == (0, b"orders\n")


def test_containers_form_a_cluster_by_their_aliases(endpoint):
    network, containers = endpoint.docker.networks.create("cluster"), []
    for number in (1, 2, 3):
        variables = {
            "KAFKA_NODE_ID": number, "KAFKA_PROCESS_ROLES": "broker,controller",
            "KAFKA_LISTENERS": "PLAINTEXT://:9093,CONTROLLER://:9094", "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
            "KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://kafka-{number}:9093",
            "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@kafka-1:9094,2@kafka-2:9094,3@kafka-3:9094",
        }  # fmt: skip
        containers.append(endpoint.docker.containers.create("apache/kafka", environment=variables))
        network.connect(containers[-1], aliases=[f"kafka-{number}"])
    for container in containers:
        container.start()
    for container in containers:
        wait_for_log(container)
    script = f"""cub kafka-ready 3 60 -b kafka-2:9093
        kafka-topics {TOOL} --create --topic orders --replication-factor 3
        echo tea | kafka-console-producer {TOOL} --topic orders && kafka-topics {TOOL} --describe --topic orders"""
    status, output = containers[0].exec_run(["bash", "-ec", script])
    assert (status, sorted(output.split(b"Isr: ")[1].split()[0].split(b","))) == (0, [b"1", b"2", b"3"]), output


def test_zookeeper_and_a_registry_beside_kafka(endpoint):
    endpoint.docker.networks.create("beside")
    beside = {"network": "beside"}
    health = {"test": "echo ruok | nc localhost 2182 | grep imok", "interval": 10**9}
    zookeeper = endpoint.run(
        "confluentinc/cp-zookeeper",
        name="zk",
        environment={"ZOOKEEPER_CLIENT_PORT": 2182},
        healthcheck=health,
        **beside,
    )
    wait_until(lambda: (zookeeper.reload(), zookeeper.health)[1] == "healthy", "a healthy ZooKeeper")
    kafka(endpoint, variables={"KAFKA_ZOOKEEPER_CONNECT": "zk:2182"}, name="kafka", **beside)
    variables = {
        "SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS": "PLAINTEXT://kafka:9093",
        "SCHEMA_REGISTRY_LISTENERS": "http://0.0.0.0:8085",
        "SCHEMA_REGISTRY_SCHEMA_COMPATIBILITY_LEVEL": "full",
    }
    for subjects in ([], ["orders-value"]):  # a second container finds the schemas of the first
        registry = endpoint.run(
            "confluentinc/cp-schema-registry:7.6.0", environment=variables, ports={8085: None}, **beside
        )
        wait_for_log(registry, "Server started")
        port = port_of(registry, 8085)
        assert (http(port, "/subjects"), http(port, "/config")["compatibilityLevel"]) == (subjects, "FULL")
        assert http(port, "/subjects/orders-value/versions", {"schema": '"string"'})["id"] == 1
        checks = [f"curl -fs localhost:{path}" for path in ("8085/subjects", "8085/subjects/no/versions", "1/")]
        assert [registry.exec_run(each)[0] for each in checks] == [0, 22, 7]
        registry.remove(force=True)


def test_a_registry_gets_its_default_level_only_from_its_own_variables(endpoint):
    beside = {"network": endpoint.docker.networks.create("levels").name}
    kafka(endpoint, name="store", **beside)

    def level_with(variable, change=None):
        variables = {"SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS": "store:9093"}
        variables |= {"SCHEMA_REGISTRY_SCHEMA_COMPATIBILITY_LEVEL": variable} if variable else {}
        registry = endpoint.run(**REGISTRY, environment=variables, ports={8081: None}, **beside)
        wait_for_log(registry, "Server started")
        port = port_of(registry, 8081)
        level = http(port, "/config")["compatibilityLevel"]
        if change:
            body, headers = json.dumps({"compatibility": change}).encode(), {"Content-Type": "application/json"}
            request = urllib.request.Request(f"http://127.0.0.1:{port}/config", body, headers, method="PUT")
            urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30).close()
        registry.remove(force=True)
        return level

    assert [level_with("none"), level_with(None, change="FULL"), level_with("forward")] == ["NONE", "BACKWARD", "FULL"]


@pytest.mark.parametrize(
    ("address", "is_wrong"), [("nowhere:29093", True), ("localhost:1234", True), ("localhost:29093", False)]
)
def test_a_wrong_address_of_the_only_voter_gets_a_warning(endpoint, address, is_wrong):
    variables = {"KAFKA_CONTROLLER_QUORUM_VOTERS": f"1@{address}"}
    container = endpoint.run("confluentinc/confluent-local", environment=variables)
    wait_for_log(container)
    assert (f"the only voter is not at {address}" in container.logs().decode()) == is_wrong


def test_a_section_in_redpandas_command_can_turn_on_sasl(endpoint):
    command = [*START.split(), '--set=redpanda={"enable_sasl":true}', "--set=pandaproxy_client={}"]
    container = endpoint.run(REDPANDA, command=command, ports={9092: None})
    wait_for_log(container, "Successfully started")
    with WireClient(f"127.0.0.1:{port_of(container)}") as client, pytest.raises(OSError):
        client.ask(MetadataRequest(topics=[]), 4, MetadataResponse)


def test_redpanda_announces_its_startup_on_the_standard_error(endpoint):
    container = endpoint.run(REDPANDA, command=START)
    wait_for_log(container, "Initialized cluster_id to ")
    assert b"Successfully started Redpanda!" in container.logs(stdout=False)


def test_redpanda_with_tls_users_and_authorization(endpoint, tmp_path):
    files = certificates(tmp_path, "localhost", "admin")
    script = "until grep -q ready /etc/redpanda/redpanda.yaml; do sleep 0.1; done; exec /entrypoint.sh $@"
    copied = {
        "/wait.sh": script,
        "/etc/redpanda/server.pem": files.server.read_bytes(),
        "/etc/redpanda/.bootstrap.yaml": "superusers:\n  - root\nkafka_enable_authorization: true\n",
    }
    ports = dict.fromkeys((9092, 8081, 9644))
    container = endpoint.run(
        REDPANDA, copied, entrypoint="/wait.sh", command="redpanda start --mode=dev-container", ports=ports
    )
    tls = [{"enabled": True, "cert_file": "/etc/redpanda/server.pem", "key_file": "/etc/redpanda/server.pem"}]
    own = {
        "kafka_api": [{"address": "0.0.0.0", "port": 9092, "name": "out", "authentication_method": "sasl"}],
        "advertised_kafka_api": [{"address": "localhost", "port": port_of(container), "name": "out"}],
        "kafka_api_tls": [tls[0] | {"name": "out"}],
        "admin_api_tls": tls,
    }
    config = {"redpanda": own, "schema_registry": {"schema_registry_api_tls": tls}}
    copy(container, "/etc/redpanda/redpanda.yaml", f"# ready\n{json.dumps(config)}")
    wait_for_log(container, "Successfully started Redpanda!")
    context = ssl.create_default_context(cafile=files.authority)
    for name in ("root", "guest"):
        user = {"username": name, "password": "word", "algorithm": "SCRAM-SHA-256"}
        http(port_of(container, 9644), "/v1/security/users", user, context=context)
    settings = settings_for(
        container, security_protocol="SASL_SSL", ssl_ca_location=str(files.authority), sasl_mechanism="SCRAM-SHA-256",
        sasl_username="root", sasl_password="word",
    )  # fmt: skip
    assert deliver(settings) == 0
    assert deliver(settings | {"sasl.username": "guest"}) == "TOPIC_AUTHORIZATION_FAILED"
    assert refusal(settings | {"sasl.password": "wrong"}) == "_AUTHENTICATION"
    assert http(port_of(container, 8081), "/subjects", context=context) == []


REGISTRY = {"image": "confluentinc/cp-schema-registry"}
NODE_FILE = "/etc/redpanda/redpanda.yaml"
PROXY_WITH_TLS = "pandaproxy: {pandaproxy_api_tls: [{enabled: true, cert_file: /pem, key_file: /pem}]}"
SASL = '{"port":9092,"authentication_method":"sasl"}'
START = "redpanda start --kafka-addr a://0.0.0.0:9092"


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ({"image": "postgres:16"}, "postgres:16 needs a container engine"),
        ({"image": "confluentinc/cp-kafka-connect:7.6.0"}, "cp-kafka-connect:7.6.0 needs a container engine"),
        ({"command": "sh -c 'apt-get install x; /etc/kafka/docker/run'"}, "cannot run `apt-get`"),
        ({"environment": {"KAFKA_NUM_PARTITIONS": "many"}}, "num.partitions"),
        ({"environment": {"KAFKA_AUTHORIZER_CLASS_NAME": "com.example.Ours"}}, "com.example.Ours"),
        ({"environment": {"KAFKA_LISTENERS": "SSL://:9092"}}, "ssl.keystore"),
        ({"environment": {"KAFKA_CONFIG_PROVIDERS": "file"}}, "config.providers"),
        ({"environment": {"KLAMM_SECURE": "tls"}}, "KLAMM_SECURE"),
        ({"environment": {"HOSTNAME_COMMAND": "hostname"}}, "HOSTNAME_COMMAND"),
        ({"environment": {"KAFKA_SASL_JAAS_CONFIG": 'Krb5 required keyTab="/k";'}}, "Kerberos"),
        (
            {"files": {"/etc/kafka/kafka.properties": "a", "/etc/kafka/server.properties": "b"}},
            "only one settings file",
        ),
        ({"image": REDPANDA, "volumes": ["v:/var/lib/redpanda:ro"]}, "Read-only file system"),
        ({"files": {"/docker-entrypoint-initdb.d/a.sh": "#!/bin/bash -e\nfalse\ntrue"}}, "a.sh has failed"),
        ({"command": "sh -c 'mkdir /ro/a || keytool'", "volumes": ["v:/ro:ro"]}, "cannot run `keytool`"),
        ({"network_disabled": True}, "NetworkDisabled"),
        ({"image": REDPANDA, "command": f"{START} --config /own.yaml"}, "Redpanda's config"),
        ({"image": REDPANDA, "command": [*START.split(), '--set=redpanda={"oidc_url":"x"}']}, "Redpanda's oidc_url"),
        ({"image": REDPANDA, "files": {NODE_FILE: "redpanda: {kafka_api_tls: {enabled: true}}"}}, "without key_file"),
        ({"image": REDPANDA, "command": [*START.split(), f"--set=redpanda.kafka_api[0]={SASL}"]}, "kafka_api[0]"),
        ({"image": REDPANDA, "command": [*START.split(), f"--set=redpanda.other=[{SASL}]"]}, "Redpanda's other"),
        ({"image": REDPANDA, "command": f"{START} -v"}, "`-v`"),
        ({"image": REDPANDA, "environment": {"REDPANDA_KAFKA_ADDRESS": "a:1"}}, "REDPANDA_KAFKA_ADDRESS"),
        ({"image": REDPANDA, "files": {NODE_FILE: PROXY_WITH_TLS, "/pem": "text"}}, "pandaproxy_api_tls"),
        ({"network_mode": "container:other"}, "network mode `container`"),
        ({"network_mode": "none"}, "network mode `none`"),
        ({"ports": {"9092/udp": None}}, "only single TCP ports"),
        ({"volumes": ["a:/data", "b:/data/inside"]}, "overlaps another mount"),
        (REGISTRY | {"environment": {"SCHEMA_REGISTRY_AUTHENTICATION_METHOD": "BASIC"}}, "AUTHENTICATION_METHOD"),
        (REGISTRY | {"environment": {"SCHEMA_REGISTRY_LISTENERS": "https://0.0.0.0:8081"}}, "only one http listener"),
        (
            {"image": REDPANDA, "command": f"{START} --set redpanda.admin_api_require_auth=true"},
            "admin_api_require_auth",
        ),
        ({"image": REDPANDA, "files": {NODE_FILE: "a: ["}}, "must have a mapping in YAML"),
        (
            {
                "image": REDPANDA,
                "files": {NODE_FILE: "redpanda: {kafka_api: [{port: 1, authentication_method: mtls}]}"},
            },
            "mtls",
        ),
        (
            {
                "image": REDPANDA,
                "command": START,
                "files": {NODE_FILE: "redpanda: {kafka_api_tls: [{name: b, enabled: true}]}"},
            },
            "kafka_api_tls",
        ),
    ],
)
def test_what_cannot_be_honoured_is_refused_by_name(endpoint, options, reason):
    assert reason in why_it_fails(lambda: endpoint.run(**options))
    assert endpoint.docker.containers.list() == []


def test_a_fixed_port_in_use_is_an_error_and_an_unused_port_does_not_hang(endpoint):
    with socket.create_server(("127.0.0.1", 0)) as taken, pytest.raises(errors.APIError, match="already allocated"):
        endpoint.run(ports={9092: taken.getsockname()[1]})
    container = endpoint.run(ports={9999: None})
    with socket.create_connection(("127.0.0.1", port_of(container, 9999)), 60) as client:
        assert client.recv(1) == b""
    assert b"nothing listens" not in container.logs()  # that was only a probe
    with socket.create_connection(("127.0.0.1", port_of(container, 9999)), 60) as client:
        client.sendall(b"?")
        assert client.recv(1) == b""
    assert b"nothing listens on the container's port 9999. The container listens on 9092" in container.logs()


def test_logs_lists_and_files(endpoint):
    script = "echo one; echo two >&2; echo text > /made; while [ ! -f /go ]; do sleep 0.1; done; echo three; exit 5"
    container = endpoint.run(command=["sh", "-c", script], labels={"a": "1"}, name="lines")
    following = container.logs(stream=True, follow=True)
    assert [next(following), next(following)] == [b"one\n", b"two\n"]
    found = [len(endpoint.docker.containers.list(filters=each)) for each in ({"label": "a=1"}, {"label": "a=2"})]
    assert (found, b"text\n" in b"".join(container.get_archive("/made")[0])) == ([1, 0], True)
    with pytest.raises(errors.APIError, match="already in use"):
        endpoint.run(name="lines")
    copy(container, "/go", "")
    assert (list(following), container.wait()["StatusCode"]) == ([b"three\n"], 5)
    assert (container.logs(stderr=False), container.logs(tail=1)) == (b"one\nthree\n", b"three\n")
    with pytest.raises(errors.APIError, match=r"do not support GET /containers/\{id}/top"):
        container.top()


def test_ryuk_logs_the_line_that_pythons_module_waits_for(endpoint):
    ryuk = endpoint.run("testcontainers/ryuk:0.7.0", ports={8080: None})
    assert next(ryuk.logs(stream=True, follow=True)).endswith(b" Started!\n")


def test_an_image_has_an_id_and_a_wait_can_begin_before_the_start(endpoint):
    """Compose creates containers by the image's id, and `docker run` needs the head of the response to go on."""
    api, image = endpoint.docker.api, endpoint.docker.images.get("apache/kafka:4.0.0")
    container = endpoint.docker.containers.create(endpoint.docker.images.get(image.id).id, "sh -c 'exit 4'")
    response = api.post(f"{api.base_url}/containers/{container.id}/wait?condition=next-exit", stream=True, timeout=60)
    container.start()
    assert response.json() == {"StatusCode": 4}


@pytest.mark.parametrize(
    ("image", "result"),
    [("confluentinc/cp-kafka:7.6.0", 0), ("apache/kafka:3.9.1", 0), ("apache/kafka:4.0.0", "INVALID_TIMESTAMP")],
)
def test_an_image_before_kafka_4_accepts_timestamps_in_the_future(endpoint, image, result):
    assert deliver(settings_for(kafka(endpoint, image=image)), timestamp=2**42) == result


@pytest.mark.parametrize(("image", "has_them"), [("apache/kafka:3.7.0", False), ("apache/kafka:4.2.0", True)])
def test_an_image_offers_only_the_group_protocols_of_its_release(endpoint, image, has_them):
    with WireClient(settings_for(kafka(endpoint, image=image))["bootstrap.servers"]) as client:
        offered = {row.api_key for row in client.ask(ApiVersionsRequest(), 0, ApiVersionsResponse).api_keys}
    consumer, share, streams = 68, 76, 88
    assert [key in offered for key in (consumer, share, streams)] == [has_them] * 3


def test_confluent_local_has_its_own_default_listeners(endpoint):
    files, variables = {"/etc/kafka/kafka.properties": "num.partitions=3"}, {"KAFKA_PROCESS_ROLES": "broker,controller"}
    container = endpoint.run("confluentinc/confluent-local:7.5.0", files, environment=variables)
    assert container.exec_run("cub kafka-ready 1 60 -b localhost:29092").exit_code == 0


@pytest.mark.parametrize(
    ("file", "override"),
    [
        ("/etc/kafka/kafka.properties", "advertised.listeners=PLAINTEXT://localhost:29092"),
        ("/etc/kafka/server.properties", "listeners=PLAINTEXT://localhost:29092"),
    ],
)
def test_only_the_generated_file_keeps_the_defaults_of_confluent_local_beside_an_override(endpoint, file, override):
    command = f"kafka-server-start {file} --override {override}"
    for files in ({file: "num.partitions=3"}, {}):
        container = endpoint.run("confluentinc/confluent-local:7.5.0", files, command=command)
        wait_for_log(container)
        assert container.exec_run("kafka-topics --bootstrap-server localhost:29092 --list") == (0, b"")


def test_the_defaults_of_confluent_local_do_not_replace_a_secured_listener(endpoint):
    module = "org.apache.kafka.common.security.plain.PlainLoginModule"
    text = f"""listeners=SASL_PLAINTEXT://:9092\nsasl.enabled.mechanisms=PLAIN
        listener.name.sasl_plaintext.plain.sasl.jaas.config={module} required user_ann="word";"""
    client = f"""security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN
        sasl.jaas.config={module} required username="ann" password="word";"""
    files = {"/own": text, "/client": client}
    container = endpoint.run("confluentinc/confluent-local", files, command="kafka-server-start /own")
    wait_for_log(container)
    # A plain listener refuses a client that tries to log in.
    assert container.exec_run("kafka-topics --bootstrap-server localhost:9092 --command-config /client --list") == (
        0,
        b"",
    )


def test_bitnamis_files_are_linked_beside_a_mount_but_not_into_it(endpoint, tmp_path):
    files = {"/bitnami/kafka/config/own.txt": "text", "/bitnami/kafka/config/certs/other": ""}
    container = endpoint.run("bitnami/kafka", files, volumes=[f"{tmp_path}:/opt/bitnami/kafka/config/certs"])
    wait_for_log(container)
    assert (container.exec_run("cat /opt/bitnami/kafka/config/own.txt"), [*tmp_path.iterdir()]) == ((0, b"text"), [])
