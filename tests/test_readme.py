"""One real use of each thing that the README promises. The thorough tests of most of them are too slow for `make test`.

The comparison with Kafka's responses is in tests/kit/test_kafka_responses.py.
"""

import re
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Producer
from kafka import KafkaConsumer

from compat.harness.ports import free_port
from compat.harness.targets import KlammTarget
from compat.harness.waiting import wait_until
from klamm.launch.spec import DEFAULT_DATA_DIR, DEFAULT_SECURE_DIR
from klamm.testing import Cluster
from tests.testcontainers.conftest import running
from tools.docs.explore_picture import write_example

README = Path(__file__).parents[1] / "README.md"


def send(settings, value):
    """Write a record with librdkafka, and return its offset."""
    delivered = []
    producer = Producer(settings | {"enable.idempotence": True, "log_level": 0})
    producer.produce("orders", value, on_delivery=lambda error, message: delivered.append(error or message.offset()))
    assert producer.flush(60) == 0
    return delivered[0]


def run_python(folder, *arguments):
    return subprocess.run([sys.executable, *arguments], cwd=folder, capture_output=True, text=True, check=False)


def test_the_example_passes_with_the_fixture(tmp_path):
    example = re.search(r"```python\n(.*?)```", README.read_text("utf-8"), re.DOTALL)[1]
    (tmp_path / "test_orders.py").write_text(example)
    done = run_python(tmp_path, "-m", "pytest")
    assert (done.returncode, "1 passed" in done.stdout) == (0, True), done.stdout


def test_git_ignores_the_folders_that_the_commands_create():
    gitignore = README.with_name(".gitignore")
    if not gitignore.exists():
        pytest.skip("not a checkout")
    folders = [DEFAULT_DATA_DIR, DEFAULT_SECURE_DIR, *re.findall(r"--data-dir ([\w-]+)", README.read_text("utf-8"))]
    assert {f"/{folder}/" for folder in folders} <= set(gitignore.read_text().split())


def test_records_and_a_groups_offset_survive_a_kill(tmp_path):
    def read_next():
        options = {"group_id": "billing", "auto_offset_reset": "earliest", "consumer_timeout_ms": 60_000}
        with closing(KafkaConsumer("orders", bootstrap_servers=broker.bootstrap, **options)) as consumer:
            record = next(consumer)
            consumer.commit()
        return record.value

    broker = KlammTarget(directory=tmp_path)
    try:
        broker.start()
        send({"bootstrap.servers": broker.bootstrap}, b"tea")
        assert read_next() == b"tea"
        send({"bootstrap.servers": broker.bootstrap}, b"coffee")
        broker.restart(kill=True)
        assert read_next() == b"coffee"
    finally:
        broker.kill()


def test_another_broker_takes_over_from_a_killed_leader():
    with Cluster(brokers=3) as cluster:
        cluster.create_topic("orders", replication_factor=3)
        assert send(cluster.client_config, b"tea") == 0
        cluster.nodes[cluster.leader("orders")].kill()
        assert send(cluster.client_config, b"coffee") == 1
        assert [record.value for record in cluster.records("orders")] == [b"tea", b"coffee"]


def test_a_client_logs_in_to_a_secured_cluster():
    with Cluster(secure="tls,scram,acl") as cluster:
        assert cluster.client_config["security.protocol"] == "SASL_SSL"
        assert send(cluster.client_config, b"tea") == 0


@pytest.mark.posix("its application needs SIGTERM")
def test_explore_finds_a_lost_record(tmp_path):
    write_example(tmp_path)
    options = ["--seed", "orders.toml", "--replay", "refused-write:invoices"]
    done = run_python(tmp_path, "-m", "klamm", "explore", *options, "--", sys.executable, "billing.py")
    assert (done.returncode, "1 fault: 1 lost" in done.stdout) == (1, True), done.stdout + done.stderr


@pytest.mark.posix("the endpoint is a Unix socket")
def test_dockers_client_starts_a_container_without_docker():
    port = free_port()
    listeners = {"KAFKA_LISTENERS": "PLAINTEXT://:9092", "KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://localhost:{port}"}
    with running() as endpoint:
        container = endpoint.run(environment=listeners, ports={9092: port})
        wait_until(lambda: b"Kafka Server started" in container.logs(), "the broker has started", timeout_s=60)
        assert send({"bootstrap.servers": f"localhost:{port}"}, b"tea") == 0
