"""Health checks, restart policies, networks, events and terminals behave as Docker's do."""

import asyncio
import re
import shutil
import socket
import subprocess
import time

import pytest
from docker import errors

from compat.harness.ports import free_port
from compat.harness.waiting import wait_until
from klamm.testcontainers.docker_requests import Fields, HealthCheck, container_spec
from klamm.testcontainers.engine_search import find_engine
from klamm.testcontainers.errors import ApiError
from klamm.testcontainers.health import Health, Probe
from klamm.testcontainers.options import Options
from tests.testcontainers.conftest import command, port_of, running
from tests.testcontainers.kafka_containers import http, wait_for_log
from tests.testcontainers.stand_in_engine import engine  # noqa: F401

pytestmark = pytest.mark.posix("the endpoint is a Unix socket")

IDLE = "sleep infinity"


@pytest.mark.parametrize(
    ("start_period_s", "exit_codes", "status"),
    [
        (0, {1: 1, 2: 1, 3: 1, 10: 1}, "starting"),
        (0, {1: 0}, "healthy"),
        (0, {10: 1, 20: 1}, "unhealthy"),
        (0, {10: 1, 20: 0, 30: 1}, "healthy"),
        (25, {10: 1, 20: 1, 30: 1}, "starting"),
        (99, {10: 0, 20: 1, 30: 1}, "unhealthy"),
    ],
)
def test_which_failed_probes_count(start_period_s, exit_codes, status):
    health = Health(HealthCheck(["check"], interval_s=10, timeout_s=1, start_period_s=start_period_s, retries=2), 0)
    for time_s, exit_code in exit_codes.items():
        health.add(Probe(time_s, time_s, exit_code, ""))
    assert health.status == status


@pytest.mark.parametrize(("check", "status"), [("true", "healthy"), ("keytool", "unhealthy")])
def test_a_health_check_needs_no_port_and_never_stops_its_container(endpoint, check, status):
    container = endpoint.run(command=IDLE, healthcheck={"test": check, "interval": 10**7})
    wait_until(lambda: endpoint.docker.containers.list(filters={"health": status}) == [container], status)


@pytest.mark.parametrize("fields", [{"Env": 5}, {"HostConfig": "x"}, {"Healthcheck": [1]}, {"Labels": ["a"]}])
def test_a_field_of_the_wrong_type_is_named(fields):
    with pytest.raises(ApiError, match=f"{min(fields)} must be"):
        container_spec(Fields({"Image": "apache/kafka", **fields}))


def test_a_restart_policy_and_its_events(endpoint):
    container = endpoint.run(command="false", restart_policy={"Name": "on-failure", "MaximumRetryCount": 2})
    wait_until(lambda: endpoint.docker.containers.get(container.id[:6]).status == "exited", "the last exit")
    container.remove()
    events = endpoint.docker.events(1, int(time.time()) + 1, {"container": container.id}, decode=True)
    assert [each["Action"] for each in events] == ["create", *["start", "die"] * 3, "destroy"]


def test_a_container_ends_with_its_node_and_its_restart_policy_applies(endpoint, tmp_path):
    policy = {"Name": "on-failure", "MaximumRetryCount": 1}
    container = endpoint.run(volumes=[f"{tmp_path}/data:/var/lib/kafka/data"], restart_policy=policy)
    for count in (1, 2):
        wait_for_log(container, count=count)
        (tmp_path / "data").rename(tmp_path / "gone")  # the node's next write fails
        shutil.rmtree(tmp_path / "gone")
        container.exec_run("kafka-topics --bootstrap-server localhost:9092 --create --topic orders", detach=True)
    wait_until(lambda: (container.reload(), container.status)[1] == "exited", "the last exit", timeout_s=60)
    assert (container.attrs["State"]["ExitCode"], container.attrs["RestartCount"]) == (1, 1)
    assert container.logs().count(b"klamm: the node has failed: ") == 2


def test_a_stop_ends_the_restarts(endpoint):
    container = endpoint.run(command="true", restart_policy={"Name": "always"})
    container.stop()
    container.reload()
    assert container.status == "exited"


def test_networks_and_links(endpoint):
    with pytest.raises(errors.NotFound, match="network once not found"):
        endpoint.run(network="once")
    endpoint.docker.networks.create("once")
    dangling = {each.name for each in endpoint.docker.networks.list(filters={"dangling": True})}
    assert dangling & {"once", "bridge"} == {"once"}
    with pytest.raises(errors.APIError, match="already exists"):
        endpoint.docker.networks.create("once")
    endpoint.run("confluentinc/cp-zookeeper", name="keeper")
    linked = endpoint.run(command=IDLE, links={"keeper": "zk"})
    assert [linked.exec_run(f"nc -z {name} 2181").exit_code for name in ("zk", "other")] == [0, 1]


@pytest.mark.parametrize(("keys", "exit_code"), [(b"tex\x7fa\r\x04", 0), (b"tex\r\x04", 1), (b"\x03", 130)])
def test_a_terminal_edits_lines_and_interrupts(endpoint, keys, exit_code):
    api = endpoint.docker.api
    created = api.exec_create(endpoint.run(command=IDLE).id, "grep -q ^tea$", stdin=True, tty=True)
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(endpoint.address.removeprefix("unix://"))
        connection.sendall(f"POST /exec/{created['Id']}/start HTTP/1.1\r\nHost: d\r\n\r\n".encode())
        assert connection.recv(1000).startswith(b"HTTP/1.1 200")
        connection.sendall(keys)
        while connection.recv(1000):
            pass
    assert api.exec_inspect(created)["ExitCode"] == exit_code


def test_errors_name_the_way_out(endpoint):
    with pytest.raises(errors.APIError, match="--image someone/cp-kafka=kafka"):
        endpoint.run("someone/cp-kafka:7")
    with pytest.raises(errors.APIError, match="no interactive shell"):
        endpoint.run(command=IDLE).exec_run("bash", stdin=True, tty=True)


def test_the_user_is_told_of_services_left_running_and_of_unused_parameters():
    with running() as own:
        own.run(command=IDLE, labels={"com.docker.compose.service": "kafka"})
        own.docker.api.containers(size=True)
        printed = own.end()
        assert "--socket PATH" in printed
        assert re.findall("the parameter .*", printed) == ["the parameter size of GET /containers/json has no effect"]


def test_the_host_of_a_virtual_machine_is_replaced(monkeypatch):
    monkeypatch.setenv("TESTCONTAINERS_HOST_OVERRIDE", "vm.invalid")
    assert subprocess.check_output(command("--", "sh", "-c", "echo $TESTCONTAINERS_HOST_OVERRIDE")) == b"localhost\n"


def test_the_engine_in_the_properties_is_used_only_if_its_ports_are_local(engine, tmp_path, monkeypatch):  # noqa: F811
    monkeypatch.setattr("klamm.testcontainers.real_engine._SOCKETS", ())  # never this machine's engine
    options = Options({}, None, None, {}, None, has_command=True, has_console=False, has_control=False)
    (tmp_path / ".testcontainers.properties").write_text("docker.host=" + engine.url.replace(":", "\\:"))
    assert asyncio.run(find_engine(options, {"HOME": str(tmp_path)}))[1] == ""
    assert engine.requests == ["GET /_ping"]
    far = {"DOCKER_HOST": engine.url, "TC_HOST": "vm.invalid"}
    assert "its ports are on vm.invalid" in asyncio.run(find_engine(options, far))[1]


def test_the_engines_events_and_volumes_are_included(engine):  # noqa: F811
    with running(docker_host=engine.url) as own:
        own.run(command=IDLE, volumes=["data:/data"]).remove(force=True)
        events = own.docker.events(1, filters={"event": "destroy"}, decode=True)
        assert [each.get("Action") or each["Id"] for each in events] == ["destroy", "any"]
        own.docker.volumes.get("data").remove()
        assert (own.docker.volumes.list(), "DELETE /volumes/data" in engine.requests) == ([], True)


def test_a_setup_container_reaches_a_published_listener_without_a_host(endpoint):
    network = endpoint.docker.networks.create("setup").name
    port = free_port()
    variables = dict.fromkeys(("KAFKA_LISTENERS", "KAFKA_ADVERTISED_LISTENERS"), f"PLAINTEXT://:{port}")
    endpoint.run(name="kafka", network=network, environment=variables, ports={port: port})
    script = f"echo tea | kafka-console-producer --bootstrap-server kafka:{port} --topic orders"
    assert endpoint.run(command=IDLE, network=network).exec_run(["sh", "-c", script]).exit_code == 0


def test_variables_win_over_a_file_that_confluents_image_would_replace(endpoint):
    files = {"/etc/kafka/kafka.properties": "num.partitions=3"}
    container = endpoint.run("confluentinc/cp-kafka", files, environment={"KAFKA_NUM_PARTITIONS": "5"})
    tool = "kafka-configs --bootstrap-server localhost:9092 --describe --all --entity-type brokers --entity-name 1"
    assert b"num.partitions=5" in container.exec_run(tool).output.split()


def test_exec_neither_stops_its_container_nor_edits_a_mounted_file(endpoint, tmp_path):
    (tmp_path / "template").write_text("HOST")
    container = endpoint.run(command=IDLE, volumes=[f"{tmp_path}/template:/template"])
    assert container.exec_run(["sh", "-c", "keytool & wait $!"]).exit_code == 127
    assert container.exec_run("sed -i s/HOST/x/ /template").exit_code == 4
    assert (tmp_path / "template").read_text() == "HOST"


@pytest.mark.parametrize("is_named", [False, True])
def test_another_klamm_is_the_engine_only_if_the_option_names_it(endpoint, tmp_path, monkeypatch, is_named):
    monkeypatch.setattr("klamm.testcontainers.real_engine._SOCKETS", ())  # never this machine's engine
    named = endpoint.address if is_named else None
    options = Options({}, named, None, {}, None, has_command=True, has_console=False, has_control=False)
    found, _ = asyncio.run(find_engine(options, {"HOME": str(tmp_path), "DOCKER_HOST": endpoint.address}))
    assert (found is not None) == is_named


@pytest.mark.parametrize("file_id", [0, 7])
def test_a_file_does_not_cost_the_data_that_variables_have_kept(endpoint, tmp_path, file_id):
    variables = {"KAFKA_CFG_BROKER_ID": "7", "KAFKA_CFG_LOG_RETENTION_MS": "-1"}
    options = {"environment": variables, "volumes": [f"{tmp_path}:/bitnami/kafka/data"]}
    file = f"broker.id={file_id}\nzookeeper.connect=localhost:2181"
    tool = "kafka-configs --bootstrap-server localhost:9092 --describe --all --entity-type brokers --entity-name 7"
    for files in ({}, {"/bitnami/kafka/config/server.properties": file}):
        container = endpoint.run("bitnami/kafka", files, **options)
        assert b"log.retention.ms=-1" in container.exec_run(tool).output.split()
        container.remove(force=True)


def test_schemas_stay_with_any_of_their_brokers_data_and_with_a_running_registry(endpoint, tmp_path):
    beside = {"network": endpoint.docker.networks.create("stores").name}
    variables = {"SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS": "a:9092,b:9092"}
    ids = []
    for names, schema in ("ab", '"int"'), ("b", '"long"'):
        volumes = {"a": [], "b": [f"{tmp_path}:/var/lib/kafka/data"]}
        brokers = [endpoint.run(name=name, volumes=volumes[name], **beside) for name in names]
        for broker in brokers:
            wait_for_log(broker)
        registry = endpoint.run("confluentinc/cp-schema-registry", environment=variables, ports={8081: None}, **beside)
        wait_for_log(registry, "Server started")
        for broker in brokers:
            broker.remove(force=True)
        ids.append(http(port_of(registry, 8081), f"/subjects/{names}/versions", {"schema": schema})["id"])
        registry.remove(force=True)
    assert ids == [1, 2]


def test_a_container_stops_quietly_before_its_background_job_has_begun():
    with running() as endpoint:
        container = endpoint.run(entrypoint=["sh", "-c", "{ sleep 100 & } &"])
        assert container.wait()["StatusCode"] == 0
        container.remove()
        assert "never awaited" not in endpoint.end()


def warnings_of(endpoint, image="apache/kafka", **body):
    return "".join(endpoint.docker.api.create_container_from_config({"Image": image, **body})["Warnings"])


def in_network(**fields):
    return {"NetworkingConfig": {"EndpointsConfig": {"bridge": fields}}}


@pytest.mark.parametrize(
    ("body", "name"),
    [
        ({"User": "1000"}, "User"),
        ({"NewInDocker": 1}, "NewInDocker"),
        ({"Healthcheck": {"StartInterval": 5}}, "StartInterval"),
        ({"HostConfig": {"Memory": 5}}, "Memory"),
        ({"HostConfig": {"RestartPolicy": {"Name": "often"}}}, "RestartPolicy"),
        ({"HostConfig": {"PortBindings": {"1/tcp": [{"HostIp": "192.0.2.1"}]}}}, "HostIp"),
        ({"HostConfig": {"Binds": ["v:/v:ro,rshared"]}}, "rshared"),
        ({"HostConfig": {"Mounts": [{"Type": "tmpfs", "Target": "/t"}]}}, "Type=tmpfs"),
        ({"HostConfig": {"Mounts": [{"Source": "v", "Target": "/v", "VolumeOptions": {"Subpath": "a"}}]}}, "Subpath"),
        (in_network(IPAMConfig={"IPv4Address": "192.0.2.7"}), "IPv4Address"),
        (in_network(MacAddress="02:00:00:00:00:01"), "MacAddress"),
    ],
)
def test_the_response_names_a_field_without_effect(endpoint, body, name):
    assert warnings_of(endpoint, **body) == f"the option {name} has no effect"


def test_a_container_gets_the_warnings_about_its_network_and_its_volume(endpoint):
    endpoint.docker.networks.create("closed", driver="bridge", internal=True)
    endpoint.docker.volumes.create("remote", driver="local", driver_opts={"type": "nfs"})
    warnings = warnings_of(endpoint, HostConfig={"NetworkMode": "closed", "Binds": ["remote:/data"]})
    assert "network closed have no effect: Internal;" in warnings
    assert "volume remote have no effect: DriverOpts. Its data is in /" in warnings


@pytest.mark.parametrize(
    ("body", "is_unusable"),
    [
        ({"Env": ["KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka:9092"]}, True),
        ({"Env": ["KAFKA_ADVERTISED_HOST_NAME=kafka"]}, True),
        ({"Env": ["KAFKA_CFG_LISTENERS=A://kafka:1,C://:2", "KAFKA_CFG_CONTROLLER_LISTENER_NAMES=C"]}, True),
        ({"image": "redpandadata/redpanda", "Cmd": ["redpanda", "start", "--advertise-kafka-addr kafka:9092"]}, True),
        ({"Env": ["KAFKA_ADVERTISED_LISTENERS=A://kafka:9092,B://localhost:9093"]}, False),
        ({"Env": ["KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka:9092"], "Cmd": ["kafka-topics"]}, False),
    ],
)
def test_a_service_that_advertises_only_its_own_name_gets_a_warning(endpoint, body, is_unusable):
    warnings = warnings_of(endpoint, Labels={"com.docker.compose.service": "kafka"}, Hostname="kafka", **body)
    assert ("advertises only the name kafka" in warnings) == is_unusable


def test_query_parameters_apply(endpoint):
    api = endpoint.docker.api
    first, second = endpoint.run(command=IDLE), endpoint.run(command=IDLE)
    removal = api.post(f"{api.base_url}/containers/{second.id}/wait?condition=removed", stream=True, timeout=60)
    api.post(f"{api.base_url}/containers/{second.id}/stop?signal=SIGKILL")
    assert endpoint.docker.containers.list(limit=1) == [second]
    second.start()
    second.stop()
    second.remove()
    assert removal.json() == {"StatusCode": 143}  # and not the first exit's
    api.post(f"{api.base_url}/containers/{first.id}/stop?signal=SIGKILL")
    assert first.wait()["StatusCode"] == 137
    with pytest.raises(errors.APIError, match="cannot remove a link"):
        first.remove(link=True)


@pytest.mark.parametrize(
    ("method", "path", "status", "text"),
    [
        ("GET", "/exec/gone/json", 404, "No such exec instance"),
        ("DELETE", "/images/postgres", 404, "No such image"),
        ("GET", "/images/postgres/history", 404, "No such image"),
        ("DELETE", "/images/apache/kafka:4.1.0", 200, "Untagged"),
        ("GET", "/images/apache/kafka/history", 400, "images do not support"),
        ("POST", "/volumes/prune", 400, "does not prune volumes"),
        ("GET", "/nothing", 404, "page not found"),
        ("GET", "/system/df", 400, "needs a container engine"),
        ("GET", "/plugins/missing/json", 404, "No such plugin: missing"),
        ("GET", "/services/missing", 404, "No such service: missing"),
        ("POST", "/services/create", 400, "needs a container engine"),
    ],
)
def test_only_a_request_for_an_engine_asks_for_one(endpoint, method, path, status, text):
    response = endpoint.docker.api.request(method, endpoint.docker.api.base_url + path)
    assert (response.status_code, text in response.text) == (status, True)


def test_a_network_in_use_stays(endpoint):
    network = endpoint.docker.networks.create("used")
    container = endpoint.run(command=IDLE, network="used")
    with pytest.raises(errors.APIError, match=r"403 .* has active endpoints"):
        network.remove()
    container.stop()
    network.remove()


def test_a_link_applies_when_a_container_is_connected_later(endpoint):
    network = endpoint.docker.networks.create("linked")
    endpoint.run("zookeeper", name="keeper", network="linked")
    client = endpoint.run(command="sleep infinity")
    network.connect(client, links=[("keeper", "alias")])
    assert client.exec_run("nc -z alias 2181").exit_code == 0
