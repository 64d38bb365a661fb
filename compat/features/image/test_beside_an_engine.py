"""`klamm testcontainers` with a real database, in a podman service that the test starts."""

import json
import subprocess
import sys

import pytest

from compat.features.image.engine import Engine, NoEngine, find_engine
from compat.features.image.postgres_image import make_postgres_image
from compat.harness.waiting import wait_until

pytestmark = [pytest.mark.not_in_ci("needs a container engine"), pytest.mark.timeout(1800)]
PROGRAM = """
import json, sys
from kafka import KafkaProducer
from testcontainers.core.container import DockerContainer
from testcontainers.core.network import Network
from testcontainers.kafka import KafkaContainer
from testcontainers.postgres import PostgresContainer

network = Network().create()
kafka = KafkaContainer().with_network(network).with_network_aliases("kafka").start()
database = PostgresContainer(sys.argv[1], driver=None).with_command("-c max_connections=42")
database.with_network(network).start()
offset = KafkaProducer(bootstrap_servers=kafka.get_bootstrap_server()).send("orders", b"tea").get(30).offset
answer = database.exec(["psql", "-U", "test", "-Atc", "show max_connections"]).output.decode()
try:
    DockerContainer(sys.argv[1]).with_network(network).with_env("BROKERS", "kafka:9092").start()
except Exception as error:
    print(json.dumps([offset, answer, str(error), database.get_wrapped_container().id, network.id]), flush=True)
sys.exit(int(input()))
"""


@pytest.fixture(scope="module")
def podman() -> Engine:
    try:
        return find_engine(["podman"])
    except NoEngine as error:
        pytest.skip(str(error))


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_database_runs_in_the_engine_and_is_removed(
    podman: Engine, tmp_path_factory: pytest.TempPathFactory, is_killed: bool
) -> None:
    image = make_postgres_image(podman)
    with podman.service(tmp_path_factory.mktemp("engine")) as service:
        environment = {name: value for name, value in service.items() if not name.startswith("TESTCONTAINERS_")}
        command = [sys.executable, "-m", "klamm", "testcontainers", "--docker-host", service["DOCKER_HOST"]]
        command += ["--", sys.executable, "-c", PROGRAM, image]
        pipe = subprocess.PIPE
        with subprocess.Popen(command, env=environment, text=True, stdin=pipe, stdout=pipe, stderr=pipe) as process:
            assert process.stdout is not None and process.stderr is not None
            line = process.stdout.readline()
            assert line, process.stderr.read()
            offset, answer, error, container, network = json.loads(line)
            assert (offset, answer, "cannot reach kafka:9092" in error) == (0, "42\n", True)
            assert podman.succeeds("container", "exists", container)
            if is_killed:
                process.kill()
            else:
                assert "shared a network with Kafka" in process.communicate("1\n")[1]
            wait_until(lambda: not podman.succeeds("network", "exists", network), "no network", timeout_s=60)
            assert not podman.succeeds("container", "exists", container)
