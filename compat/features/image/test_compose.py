"""The compose files of docs/guides/containers.md: topics from an init container, and a client on the host."""

from __future__ import annotations

import re
import shutil
import subprocess
import threading
from base64 import b64encode
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import pytest
from kafka import KafkaConsumer, KafkaProducer
from kafka.admin import KafkaAdminClient, NewTopic

from compat.clients.scenario import free_name
from compat.features.image.engine import Engine
from compat.harness.ports import free_port
from compat.harness.waiting import wait_until
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.testing.wire import WireClient

pytestmark = pytest.mark.not_in_ci("needs a container engine")

HERE = Path(__file__).resolve().parent
_TIMEOUT_S = 60


@contextmanager
def health_checks(engine: Engine, project: str) -> Iterator[None]:
    """Run the health checks of a project's containers: podman leaves that to systemd, which may not run."""
    if not engine.is_podman:
        yield
        return
    done = threading.Event()

    def check() -> None:
        label = f"label=com.docker.compose.project={project}"
        while not done.wait(0.5):
            for container in engine.run("ps", "--quiet", "--filter", label).split():
                engine.succeeds("healthcheck", "run", container)

    thread = threading.Thread(target=check)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def compose_command(engine: Engine) -> list[str]:
    if shutil.which("docker-compose"):
        return ["docker-compose"]
    if engine.program == "docker" and engine.succeeds("compose", "version"):
        return ["docker", "compose"]
    pytest.skip("docker-compose is not installed")


@contextmanager
def running(name: str, engine: Engine, service: dict[str, str], directory: Path, *options: str) -> Iterator[list[str]]:
    """Run a compose file with `options` of `up`. Yields the addresses of its brokers and HTTP, on free ports."""
    text = (HERE / "compose" / name).read_text()
    addresses = []
    # Without `listeners`, the broker listens on the ports that it advertises.
    has_listeners = re.search(r"_LISTENERS(: |=)\w+://:", text)
    for port in re.findall(r'"(\d+):9092"', text):
        free = free_port()
        text = text.replace(f'"{port}:9092"', f'"{free}:{9092 if has_listeners else free}"').replace(
            f"://localhost:{port}", f"://localhost:{free}"
        )
        addresses.append(f"localhost:{free}")
    if ":8080:8080" in text:
        addresses.append(f"127.0.0.1:{free_port()}")
        text = text.replace("127.0.0.1:8080:", f"{addresses[-1]}:")
    file = directory / name
    file.write_text(text)
    project = free_name(f"klamm-{file.stem}")
    command = [*compose_command(engine), "--project-name", project, "--file", str(file)]

    def run(*arguments: str) -> str:
        done = subprocess.run(
            [*command, *arguments], env=service, stdin=subprocess.DEVNULL, capture_output=True, text=True,
            timeout=_TIMEOUT_S, check=False,
        )  # fmt: skip
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    try:
        with health_checks(engine, project):
            run("up", "--detach", *options)
            yield addresses
    except BaseException:
        print(run("logs"))
        raise
    finally:
        run("down", "--volumes", "--timeout", "3")


def wait_for_brokers(servers: list[str]) -> None:
    """Wait until each broker responds, and knows all others.

    kafka-python cannot do the waiting: it doubles its backoff after each failed connection, so its last attempt can be
    halfway through its 30 s for bootstrapping. An open port is not enough, because the engine's proxy opens it early.
    """

    def broker_count(server: str) -> int:
        try:
            with WireClient(server, timeout_s=5) as client:
                return len(client.ask(MetadataRequest(topics=[]), 12, MetadataResponse).brokers)
        except OSError:
            return 0

    def are_ready() -> bool:
        return all(broker_count(server) == len(servers) for server in servers)

    wait_until(are_ready, f"the brokers at {servers} know each other", timeout_s=_TIMEOUT_S, pause_s=0.1)


def send_and_read(servers: list[str], topic: str, **access: Any) -> None:
    with KafkaProducer(bootstrap_servers=servers, **access) as producer:
        producer.send(topic, b"a record").get(30)
    consumer = KafkaConsumer(
        topic, bootstrap_servers=servers, group_id="readers", auto_offset_reset="earliest", **access
    )
    assert next(consumer).value == b"a record"
    consumer.close()


@pytest.mark.parametrize("name", ["two-listeners.yaml", "zookeeper.yaml", "bitnami.yaml"])
def test_one_node(engine: Engine, service: dict[str, str], tmp_path: Path, name: str) -> None:
    with running(name, engine, service, tmp_path) as servers:
        wait_for_brokers(servers)
        admin = KafkaAdminClient(bootstrap_servers=servers)
        wait_until(lambda: "orders" in admin.list_topics(), "the init container has created the topic")
        (topic,) = admin.describe_topics(["orders"])
        assert len(topic["partitions"]) == 3
        admin.close()
        send_and_read(servers, "orders")


def test_console(engine: Engine, service: dict[str, str], tmp_path: Path) -> None:
    with running("console.yaml", engine, service, tmp_path) as (_, address):
        check_console(address)


def check_console(address: str) -> None:
    def status(path: str, **headers: str) -> int:
        with closing(HTTPConnection(address, timeout=_TIMEOUT_S)) as connection:
            try:
                connection.request("GET", path, headers=headers)
                return connection.getresponse().status
            except OSError:
                return 0

    login = f"Basic {b64encode(b'admin:choose-one').decode()}"
    wait_until(lambda: status("/", Accept="text/html") == 302, "the browser is sent to the console")
    assert status("/console/") == 401
    for host, expected in (("localhost:8080", 200), ("kafka:8080", 200), ("other:8080", 403)):
        assert status("/api/topics", Authorization=login, Host=host) == expected
    assert status("/subjects", Origin="http://localhost:3000") == 200


def test_three_controllers_and_three_brokers(engine: Engine, service: dict[str, str], tmp_path: Path) -> None:
    with running("cluster.yaml", engine, service, tmp_path) as servers:
        wait_for_brokers(servers)
        admin = KafkaAdminClient(bootstrap_servers=servers)
        assert len(admin.describe_cluster()["brokers"]) == 3
        admin.create_topics([NewTopic("orders", num_partitions=3, replication_factor=3)])

        def replica_counts() -> set[int]:  # the broker that responds may not know the topic yet
            return {len(each["replica_nodes"]) for each in admin.describe_topics(["orders"])[0]["partitions"]}

        wait_until(lambda: replica_counts() == {3}, "each partition has three replicas")
        admin.close()
        send_and_read(servers, "orders")
