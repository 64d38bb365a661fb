"""`--skip-others`, with the requests that Compose sends. compat/ runs the real Compose."""

import socket

import pytest
from docker import errors

from tests.testcontainers.conftest import running
from tests.testcontainers.test_containers import why_it_fails
from tests.testcontainers.test_real_engine import engine  # noqa: F401

pytestmark = [pytest.mark.slow, pytest.mark.posix("the endpoint is a Unix socket")]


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
        ("init-kafka", {"image": "shop-init-kafka", "environment": {"KAFKA_BOOTSTRAP_SERVERS": "kafka:9092"}}, False),
        ("setup", {"image": "confluentinc/cp-enterprise-kafka:5", "command": "kafka-topics"}, False),
        ("ui", {"image": "provectuslabs/kafka-ui"}, False),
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


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ({"image": "apache/kafka", "command": "bin/connect-distributed.sh x"}, b"cannot run connect-distributed"),
        ({"image": "confluentinc/cp-schema-registry", "environment": {"SCHEMA_REGISTRY_SSL_X": "1"}}, b"SSL_X"),
    ],
)
def test_a_server_that_klamm_lacks_is_skipped_in_a_known_image_too(endpoint, options, reason):
    container = endpoint.run(labels=labels("other"), **options)
    assert (container.health, reason in container.logs()) == ("healthy", True)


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
