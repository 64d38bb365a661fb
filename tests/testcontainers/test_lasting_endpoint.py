"""`klamm testcontainers --socket`: its socket, its volumes, and what it prints while it runs."""

import contextlib
import itertools
import re
import socket
import stat
import subprocess
import sys

import docker
import javaproperties
import pytest
from confluent_kafka import Producer

from compat.harness.docker_endpoint import lasting_endpoint
from compat.harness.waiting import wait_until
from tests.testcontainers.conftest import Endpoint, port_of
from tests.testcontainers.kafka_containers import deliver, kafka, settings_for, values

pytestmark = pytest.mark.posix("the endpoint is a Unix socket")


class Client(Endpoint):
    def __init__(self, lasting):
        self.docker = docker.DockerClient(lasting.address, timeout=100)

    def __enter__(self):
        return self

    def __exit__(self, *error):
        self.docker.close()


def start_again(lasting):
    return subprocess.run(lasting.command, env=lasting.environ, capture_output=True, text=True, timeout=60)


def test_the_socket_is_private_and_klamm_replaces_only_its_own():
    with lasting_endpoint() as lasting:
        assert stat.S_IMODE(lasting.socket.stat().st_mode) == 0o600
        assert "another klamm is serving" in start_again(lasting).stderr
        assert (lasting.socket.exists(), lasting.stop(), lasting.socket.exists()) == (True, 0, False)
        with socket.socket(socket.AF_UNIX) as foreign:
            foreign.bind(str(lasting.socket))
        assert "klamm has not made it" in start_again(lasting).stderr
        assert lasting.socket.exists()


def test_the_printed_properties_name_the_socket_for_java_and_for_go():
    with lasting_endpoint() as lasting:
        lines = itertools.takewhile(lambda line: b"Volumes are kept" not in line, lasting.process.stdout)
        properties = javaproperties.loads(b"".join(lines))
    assert (properties["docker.host"], properties["tc.host"]) == (lasting.address, lasting.address)


def test_a_volume_keeps_acknowledged_records_through_a_kill():
    volume = {"volumes": ["data:/var/lib/kafka/data"]}
    acknowledged = []

    def on_delivery(error, message):
        if error is None:
            acknowledged.append(message.value())

    with lasting_endpoint() as lasting:
        with Client(lasting) as client:
            producer = Producer(settings_for(kafka(client, **volume), enable_idempotence=True))
        for number in itertools.takewhile(lambda _: len(acknowledged) < 1000, range(90_000)):
            producer.produce("orders", str(number), on_delivery=on_delivery)
            producer.poll(0.001)
        lasting.kill()
        while producer.flush(0):  # a purge can miss a record that is being queued for a retry
            producer.purge()
        lasting.start()
        with Client(lasting) as client:
            container = kafka(client, **volume)
            assert len(acknowledged) >= 1000 and values(container, len(acknowledged)) == acknowledged
            with pytest.raises(docker.errors.APIError, match="volume is in use"):
                client.docker.volumes.get("data").remove()
            container.remove(force=True)
            client.docker.volumes.get("data").remove()
            assert list(lasting.home.rglob("*.log")) == []


def test_a_broker_has_klamms_tools_and_its_report_appears_when_it_ends():
    with lasting_endpoint("--console", "--control") as lasting, Client(lasting) as client:
        container = kafka(client, name="shop")
        (url,) = re.findall(r"control port: (\S+)", lasting.printed())
        assert url == f"http://localhost:{port_of(container, 61081)}"
        fault = ["fault", "error", "api=Produce", "error=INVALID_RECORD", "times=1"]
        control = [sys.executable, "-m", "klamm", "control", "--url", url]
        subprocess.run([*control, *fault], check=True)
        assert [deliver(settings_for(container)) for _ in range(2)] == ["INVALID_RECORD", 0]
        assert f"console: http://localhost:{port_of(container, 61080)}" in lasting.printed()
        assert container.exec_run("curl -fs localhost:61080/").exit_code == 0
        for action in ("kill", "start"):  # the container outlasts a node that a control has stopped
            subprocess.run([*control, "node", "id=1", f"do={action}"], check=True)
        container.exec_run("kafka-topics --bootstrap-server localhost:9093 --create --topic t --replication-factor 3")
        container.stop()
        assert "INVALID_REPLICATION_FACTOR" in lasting.printed().partition("(shop)")[2]


@pytest.mark.soak("waits for Ryuk's delay")
def test_each_test_run_is_cleaned_up_while_another_goes_on():
    with lasting_endpoint() as lasting, Client(lasting) as client, contextlib.ExitStack() as resources:
        client.run(name="reused", command="sleep infinity")
        for run in ("busy", "done"):
            ryuk = client.run("testcontainers/ryuk", ports={8080: None}, auto_remove=True, name=f"ryuk-{run}")
            connection = resources.enter_context(socket.create_connection(("127.0.0.1", port_of(ryuk, 8080)), 60))
            connection.sendall(f"label=run%3D{run}\n".encode())
            assert connection.recv(4) == b"ACK\n"
            client.docker.networks.create(run, labels={"run": run})
            client.run(name=run, command="sleep infinity", labels={"run": run})
        connection.close()
        wait_until(lambda: not client.docker.networks.list(["done"]), "the cleanup", timeout_s=60)
        assert {each.name for each in client.docker.containers.list(all=True)} == {"reused", "busy", "ryuk-busy"}
