"""`--skip-others`, with the requests that Compose sends. compat/ runs the real Compose."""

import json
import socket

import pytest
from docker import DockerClient, errors

from klamm.testcontainers.docker_requests import Fields, container_spec
from klamm.testcontainers.skipping import missing_feature
from tests.testcontainers.conftest import running
from tests.testcontainers.kafka_containers import why_it_fails
from tests.testcontainers.stand_in_engine import engine  # noqa: F401

pytestmark = pytest.mark.posix("the endpoint is a Unix socket")
REGISTRY = "confluentinc/cp-schema-registry"


@pytest.fixture(scope="module")
def shared():
    with running("--skip-others") as endpoint:
        yield endpoint


def labels(service, project="shop", **more):
    named = {"project": project, "service": service, **more}
    return {f"com.docker.compose.{name}": value for name, value in named.items()}


def test_a_skipped_service_is_healthy_and_takes_nothing_of_this_machine(endpoint, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as database:
        ports = {5432: database.getsockname()[1], "53/udp": None}
        volumes = [f"{tmp_path}/new:/data"]
        db = endpoint.run("postgres", labels=labels("db"), ports=ports, volumes=volumes, network_mode="none")
    assert (db.status, db.health, db.ports, list(tmp_path.iterdir())) == ("running", "healthy", {}, [])
    with pytest.raises(errors.APIError, match="klamm has skipped"):
        db.exec_run("true")


def test_a_skipped_service_exits_once_a_service_of_its_project_waits_for_that(endpoint):
    waits = {"depends_on": "db:service_healthy:false,migrate:service_completed_successfully:false"}
    endpoint.run("app", labels=labels("app", "other", **waits))
    db = endpoint.run("postgres", labels=labels("db"))
    migrate = endpoint.run("flyway", labels=labels("migrate"), restart_policy={"Name": "always"})
    assert migrate.status == "running"
    endpoint.run("app", labels=labels("app", **waits))
    assert migrate.wait(timeout=60)["StatusCode"] == 0
    assert endpoint.docker.containers.list(filters={"status": "exited"}) == [migrate]
    assert db in endpoint.docker.containers.list()
    statuses = {each["Id"]: each["Status"] for each in endpoint.docker.api.containers(all=True)}
    assert (statuses[migrate.id], statuses[db.id]) == ("Exited (0) (skipped)", "Up (skipped)")


@pytest.mark.parametrize("given", [{}, labels("db", oneoff="True")])
def test_only_the_services_of_compose_up_are_skipped(endpoint, given):
    with pytest.raises(errors.APIError, match="postgres needs a container engine"):
        endpoint.run("postgres", labels=given)


@pytest.mark.parametrize(
    ("service", "options", "is_broker"),
    [
        ("bus", {"image": "quay.io/debezium/kafka:3"}, True),
        ("bus", {"image": "confluentinc/cp-enterprise-kafka:5"}, True),
        ("bus", {"image": "shop-bus", "environment": {"KAFKA_CFG_PROCESS_ROLES": "broker"}}, True),
        ("bus", {"image": "shop-bus", "command": "bin/kafka-server-start.sh x"}, True),
        ("kafka-1", {"image": "shop-kafka-1"}, True),
        ("broker", {"image": "shop-broker"}, True),
        ("bus", {"image": "shop-bus", "ports": {9092: 26139}}, True),
        ("init-kafka", {"image": "shop-init-kafka", "environment": {"KAFKA_BOOTSTRAP_SERVERS": "kafka:9092"}}, False),
        ("setup", {"image": "confluentinc/cp-enterprise-kafka:5", "command": "kafka-topics"}, False),
        ("ui", {"image": "provectuslabs/kafka-ui"}, False),
        (
            "connect",
            {
                "image": "confluentinc/cp-kafka-connect",
                "command": "/etc/confluent/docker/run",
                "environment": {"CONNECT_BOOTSTRAP_SERVERS": "kafka:9092"},
            },
            False,
        ),
    ],
)
def test_a_projects_only_broker_is_not_skipped(endpoint, service, options, is_broker):
    create = endpoint.docker.containers.create
    create("apache/kafka", "kafka-topics", labels=labels("topics"))
    create("apache/kafka", labels=labels("kafka", "other"))
    container = create(labels=labels(service), **options)
    if is_broker:
        with pytest.raises(errors.APIError, match=r"would have no Kafka.*--image [^:]*=kafka"):
            container.start()
        create("apache/kafka", labels=labels("served"))
    container.start()
    assert (b"looks like a broker" in container.logs()) == is_broker
    assert b"skipped, nothing runs" in container.logs()


def test_a_broker_that_will_be_refused_is_not_called_skipped(endpoint):
    created = endpoint.docker.api.create_container("shop-broker", "redpanda start", labels=labels("broker"))
    (warning,) = created["Warnings"]
    assert (warning.startswith("cannot run"), "--image shop-broker=redpanda" in warning) == (True, True)


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ({"image": "apache/kafka", "command": "bin/connect-distributed.sh x"}, b"cannot run connect-distributed"),
        ({"image": REGISTRY, "environment": {"SCHEMA_REGISTRY_SSL_X": "1"}}, b"SSL_X"),
        ({"image": "apache/kafka", "command": ["bash", "-c", "cd /; A=b exec connect-standalone x"]}, b"standalone"),
        ({"image": REGISTRY, "environment": {"SCHEMA_REGISTRY_LISTENERS": "https://:8081"}}, b"no https"),
    ],
)
def test_a_server_that_klamm_lacks_is_skipped_in_a_known_image_too(endpoint, options, reason):
    container = endpoint.run(labels=labels("other"), **options)
    assert (container.health, reason in container.logs()) == ("healthy", True)


@pytest.mark.parametrize("topic", ["connect-distributed-offsets", "connect-distributed", "\\\n connect-standalone"])
def test_a_topic_with_the_name_of_a_server_does_not_skip_its_setup_service(topic):
    body = {"Image": "apache/kafka", "Cmd": ["sh", "-c", f"kafka-topics.sh --create --topic {topic}"]}
    assert missing_feature(container_spec(Fields.parse(json.dumps(body).encode())), "kafka") == ""


def test_only_the_hooks_of_compose_succeed_in_a_skipped_service(endpoint):
    compose = DockerClient(endpoint.address, user_agent="compose/v5.5.1")
    db = compose.containers.get(endpoint.run("postgres", labels=labels("db")).id)
    assert db.exec_run("false") == (0, f"klamm has skipped {db.name}, so this command has not run\n".encode())
    with pytest.raises(errors.APIError, match="klamm has skipped"):
        db.exec_run("true", stdin=True)
    compose.close()


@pytest.mark.soak("starts an endpoint of its own")
def test_each_start_of_a_skipped_service_is_announced():
    with running("--skip-others") as own:
        db = own.run("postgres", labels=labels("db"))
        db.restart()
        assert b"stays up until it is stopped" in db.logs()
        assert own.end().count("db: skipped, nothing runs") == 2


@pytest.mark.soak("starts an endpoint of its own")
def test_without_the_option_a_server_that_klamm_lacks_names_it():
    with running() as own:
        for options in (
            {"command": "connect-distributed x"},
            {"image": REGISTRY, "environment": {"SCHEMA_REGISTRY_SSL_X": "1"}},
        ):
            assert "--skip-others" in why_it_fails(lambda: own.run(labels=labels("other"), **options))  # noqa: B023


def test_a_setup_service_that_klamm_cannot_run_still_fails(endpoint):
    assert "cannot run `python`" in why_it_fails(lambda: endpoint.run(command="python a.py", labels=labels("setup")))


@pytest.mark.soak("starts an endpoint of its own")
def test_an_engine_keeps_the_services_that_need_no_kafka(engine):  # noqa: F811
    with running("--skip-others", docker_host=engine.url) as own:
        create = own.docker.api.create_container
        create("apache/kafka", name="kafka", labels=labels("kafka"))
        init = create("kcat", "-b kafka:9092", labels=labels("init"))
        assert "cannot reach kafka:9092" in init["Warnings"][0]
        waits = labels("db", depends_on="init:service_completed_successfully:false")
        assert create("postgres", labels=waits)["Id"] == "postgres"
        own.docker.api.start(init)
        assert own.docker.api.wait(init, timeout=60)["StatusCode"] == 0
