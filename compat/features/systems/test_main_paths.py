"""Tests a developer's typical tasks with the installed `klamm` command and confluent-kafka.

Runs on any operating system.
"""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import sysconfig
import urllib.request
from contextlib import ExitStack, contextmanager

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from compat.harness.background import repeating
from compat.harness.waiting import wait_until
from klamm.testing import Cluster

pytestmark = pytest.mark.soak("is meant for Wine and exFAT; tests/ covers these paths on Linux")

KLAMM = shutil.which("klamm", path=sysconfig.get_path("scripts")) or "klamm"
IS_WINDOWS = sys.platform == "win32"
QUICK = ("log.retention.check.interval.ms=100", "log.cleaner.backoff.ms=100", "log.segment.delete.delay.ms=100")
API_VERSIONS = b"\0\0\0\x0a\0\x12\0\0\0\0\0\7\xff\xff"
TIMEOUT_S = 120


class Broker:
    def __init__(self, process, ready, log):
        self.process, self.ready, self.log = process, ready, log
        self.address = ready["bootstrap_servers"]
        self.config = {"bootstrap.servers": self.address, "log_level": 0}

    def command(self, *arguments, text=""):
        return klamm(*arguments, "-b", self.address, text=text)

    def stop(self):
        self.process.stdin.close()
        assert self.process.wait(TIMEOUT_S) == 0, self.log.read_text()


def klamm(*arguments, text=""):
    done = subprocess.run([KLAMM, *map(str, arguments)], input=text, capture_output=True, text=True, timeout=TIMEOUT_S)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@contextmanager
def started(folder, *options, settings=QUICK, **popen):
    """It must stop cleanly, without a traceback or an error in its log."""
    ready, log = folder / "ready.json", folder / "broker.log"
    ready.unlink(missing_ok=True)
    overrides = [word for setting in settings for word in ("--override", setting)]
    command = [KLAMM, "start", "--port", "0", "--ready-file", ready, "--stop-on-stdin-close", *overrides, *options]
    with log.open("w") as output:
        process = subprocess.Popen(command, cwd=folder, stdin=subprocess.PIPE, stdout=output, stderr=output, **popen)
    with process:
        wait_until(lambda: ready.exists() or process.poll() is not None, log.read_text, timeout_s=TIMEOUT_S)
        assert ready.exists(), log.read_text()
        broker = Broker(process, json.loads(ready.read_text()), log)
        yield broker
        if process.poll() is None:
            broker.stop()
    assert not [line for line in log.read_text().splitlines() if "Traceback" in line or " ERROR " in line]


def create(config, topic, settings=None, replicas=1):
    admin = AdminClient(config)
    admin.create_topics([NewTopic(topic, 1, replicas, config=settings or {})])[topic].result()


def produce(config, topic, rows):
    """Each (key, value) must be acknowledged."""
    errors = []
    producer = Producer({**config, "enable.idempotence": True, "batch.size": 100_000})
    for key, value in rows:
        producer.produce(topic, value, key, partition=0, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(TIMEOUT_S) == 0 and not any(errors)


def read(config, topic):
    """(offset, key, value) of all records."""
    more = {"group.id": "none", "enable.partition.eof": True, "check.crcs": True, "auto.offset.reset": "earliest"}
    consumer, rows = Consumer({**config, **more, "enable.auto.commit": False, "fetch.wait.max.ms": 20}), []
    consumer.assign([TopicPartition(topic, 0, -2)])
    try:
        while (message := consumer.poll(TIMEOUT_S)).error() is None:
            rows.append((message.offset(), message.key(), message.value()))
        assert message.error().code() == KafkaError._PARTITION_EOF
        return rows
    finally:
        consumer.close()


def fetch(url, body=None):
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data, {"Content-Type": "application/json"})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=TIMEOUT_S) as response:
        return response.read().decode()


def test_the_first_steps_of_the_readme(tmp_path):
    with started(tmp_path, "--http", "0") as broker:
        broker.command("produce", "orders", text="hello\n")
        once = ("--group", "shop", "--from-beginning", "--max-messages", "1")
        assert broker.command("consume", "orders", *once) == "hello\n"
        assert "orders" in broker.command("groups", "describe", "shop")
        assert "<title>" in fetch(broker.ready["console"])
        assert "process_resident_memory_bytes" in fetch(broker.ready["metrics"])
        registry = broker.ready["registry"]
        assert json.loads(fetch(f"{registry}/subjects/s/versions", {"schema": '"string"'}))["id"] == 1
    data = tmp_path / "klamm-data"
    assert (data / ".kafka_cleanshutdown").exists()
    klamm("log", "verify", data)
    klamm("log", "repair", data)
    assert "hello" in klamm("log", "dump", "--print-data-log", data / "orders-0")
    with started(tmp_path, "--http", "0") as broker:
        assert json.loads(fetch(f"{broker.ready['registry']}/subjects")) == ["s"]
        assert read(broker.config, "orders") == [(0, None, b"hello")]


def test_the_fixture_of_the_readme(tmp_path):
    (tmp_path / "test_order.py").write_text(
        "from kafka import KafkaConsumer, KafkaProducer\n"
        "def test_an_order_arrives(klamm_cluster):\n"
        "    servers = klamm_cluster.bootstrap_servers\n"
        "    KafkaProducer(bootstrap_servers=servers).send('orders', b'coffee').get(timeout=60)\n"
        "    consumer = KafkaConsumer('orders', bootstrap_servers=servers, auto_offset_reset='earliest')\n"
        "    assert next(consumer).value == b'coffee'\n"
    )
    done = subprocess.run([sys.executable, "-m", "pytest", "-q"], cwd=tmp_path, capture_output=True, text=True)
    assert "1 passed" in done.stdout, done.stdout + done.stderr


def test_retention_while_clients_read_and_write(tmp_path):
    with started(tmp_path) as broker:
        create(broker.config, "t", {"segment.bytes": 1 << 20, "retention.bytes": 2 << 20})
        with repeating(lambda: read(broker.config, "t")):
            for _ in range(10):
                produce(broker.config, "t", [(None, b"\n" * 10_000)] * 200)
        files = tmp_path / "klamm-data/t-0"
        wait_until(lambda: len(list(files.glob("*.log*"))) <= 4, lambda: os.listdir(files), timeout_s=TIMEOUT_S)
        rows = read(broker.config, "t")
        assert rows == [(offset, None, b"\n" * 10_000) for offset in range(rows[0][0], 2000)] and rows[0][0] > 1500


def test_compaction_of_20_mb_while_clients_read(tmp_path):
    rows = [(b"%d" % (number % 100), b"%1000d" % number) for number in range(20_000)]
    with started(tmp_path) as broker:
        create(broker.config, "t", {"segment.bytes": 1 << 20})
        produce(broker.config, "t", rows)
        with repeating(lambda: read(broker.config, "t")):
            broker.command("topics", "alter-config", "t", "--set", "cleanup.policy=compact")
            wait_until(lambda: len(read(broker.config, "t")) < 1200, broker.log.read_text, timeout_s=TIMEOUT_S)
        assert {key: value for _, key, value in read(broker.config, "t")} == dict(rows)
    assert "a thread compacts" not in broker.log.read_text()
    klamm("log", "verify", tmp_path / "klamm-data")


def test_deletion_under_writes(tmp_path):
    with started(tmp_path, settings=(*QUICK, "auto.create.topics.enable=false")) as broker:
        admin, producer = AdminClient(broker.config), Producer({**broker.config, "message.timeout.ms": 500})

        def write():
            producer.produce("t", b"old" * 100_000, partition=0)
            producer.flush(1)

        for _ in range(5):
            create(broker.config, "t", {"segment.bytes": 1 << 20})
            with repeating(write):
                produce(broker.config, "t", [(None, b"old" * 100_000)] * 5)
                admin.delete_topics(["t"])["t"].result()
        producer.flush(TIMEOUT_S)
        create(broker.config, "t")
        produce(broker.config, "t", [(None, b"new")])
        assert read(broker.config, "t") == [(0, None, b"new")]
        wait_until(lambda: [path.name for path in tmp_path.glob("klamm-data/t-*")] == ["t-0"], timeout_s=TIMEOUT_S)


def test_files_that_another_program_has_open(tmp_path):
    data = tmp_path / "klamm-data"
    with started(tmp_path, settings=(*QUICK, "replica.high.watermark.checkpoint.interval.ms=100")) as broker:
        create(broker.config, "t", {"segment.bytes": 1 << 20})
        produce(broker.config, "t", [(None, b"v" * 10_000)] * 300)
        with ExitStack() as files:
            for path in [*data.glob("t-0/*.log"), *data.glob("*-checkpoint"), *data.glob("*/quorum-state")]:
                files.enter_context(path.open("rb"))
            broker.command("topics", "alter-config", "t", "--set", "retention.bytes=1")
            produce(broker.config, "t", [(None, b"v" * 10_000)] * 200)
            assert read(broker.config, "t")[-1][0] == 499
        wait_until(lambda: not list(data.glob(f"t-0/{'0' * 20}.log*")), broker.log.read_text, timeout_s=TIMEOUT_S)


@pytest.mark.parametrize("topic", ["aux.events", "NUL", "com1.x", "x" * 249], ids=lambda topic: topic[:10])
def test_reserved_and_long_names(tmp_path, topic):
    with started(tmp_path) as broker:
        produce(broker.config, topic, [(None, b"a")])
    klamm("log", "verify", tmp_path / "klamm-data")
    with started(tmp_path) as broker:
        assert read(broker.config, topic) == [(0, None, b"a")]
        broker.command("topics", "delete", topic)
        data = tmp_path / "klamm-data"
        wait_until(lambda: not any(name.startswith(topic[:200]) for name in os.listdir(data)), timeout_s=TIMEOUT_S)


def test_names_that_differ_in_case_work_or_are_refused(tmp_path):
    with started(tmp_path) as broker:
        produce(broker.config, "Pay", [(None, b"A")])
        if (tmp_path / "klamm-data/pay-0").exists():
            with pytest.raises(Exception, match="case"):
                create(broker.config, "pay")
        else:
            produce(broker.config, "pay", [(None, b"b")])
        assert read(broker.config, "Pay") == [(0, None, b"A")]


def test_a_thousand_connections(tmp_path):
    with started(tmp_path, "--memory") as broker, ExitStack() as open_ones:
        host, _, port = broker.address.rpartition(":")
        connections = [open_ones.enter_context(socket.create_connection((host, port), TIMEOUT_S)) for _ in range(1000)]
        for connection in connections:
            connection.sendall(API_VERSIONS)
        assert {connection.recv(1000)[4:10] for connection in connections} == {b"\0\0\0\7\0\0"}


def test_a_port_and_a_directory_in_use_are_refused(tmp_path):
    with started(tmp_path) as broker:
        port = broker.address.rpartition(":")[2]
        for options, reason in (
            (("--memory", "--port", port), "cannot listen"),
            (("--port", "0"), "is in use by"),
        ):
            done = subprocess.run([KLAMM, "start", *options], cwd=tmp_path, capture_output=True, text=True, timeout=60)
            assert done.returncode == 1 and reason in done.stderr and "Traceback" not in done.stderr
        shutil.copytree(tmp_path / "klamm-data", tmp_path / "copy", ignore=shutil.ignore_patterns("*.tmp"))


def test_three_brokers_with_a_rolling_restart(tmp_path):
    with started(tmp_path, "--brokers", "3") as broker:
        create(broker.config, "t", replicas=3)
        produce(broker.config, "t", [(None, b"a")])
        assert "restarted all 3 nodes" in klamm("cluster", "restart", "--data-dir", tmp_path / "klamm-data")
        assert read(broker.config, "t") == [(0, None, b"a")]
    assert len(list(tmp_path.glob("klamm-data/node-*/data/.kafka_cleanshutdown"))) == 3


def test_nodes_end_with_their_parent(tmp_path):
    with started(tmp_path, "--brokers", "2"):
        os.kill(json.loads((tmp_path / "klamm-data/cluster.json").read_text())["pid"], 9)
        wait_until(lambda: len(list(tmp_path.glob("*/node-*/data/.kafka_cleanshutdown"))) == 2, timeout_s=TIMEOUT_S)


@pytest.mark.parametrize("secure", ["tls,scram,acl", "mtls", "oauth"])
def test_a_secured_broker(tmp_path, secure):
    with started(tmp_path, "--secure", secure) as broker:
        (settings,) = tmp_path.rglob("client.properties")
        broker.command("produce", "t", "--command-config", settings, text="secret\n")
        once = ("--from-beginning", "--max-messages", "1", "--command-config", settings)
        assert broker.command("consume", "t", *once) == "secret\n"


@pytest.mark.parametrize("options", [{"brokers": 3, "secure": "tls"}, {"process": True, "registry": True}], ids=str)
def test_a_cluster_in_a_test(options):
    with Cluster(**options) as cluster:
        cluster.create_topic("t")
        produce(cluster.client_config, "t", [(None, b"a")])
        node = cluster.nodes[cluster.leader("t")]
        node.kill()
        node.start()
        assert read(cluster.client_config, "t") == [(0, None, b"a")]


def test_the_proxy(tmp_path):
    with started(tmp_path, "--memory") as broker:
        ready = tmp_path / "proxy.json"
        command = [KLAMM, "proxy", "--listen", "127.0.0.1:0", "--to", broker.address, "--ready-file", ready]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as proxy:
            try:
                wait_until(ready.exists, timeout_s=TIMEOUT_S)
                klamm("produce", "t", "-b", json.loads(ready.read_text())["bootstrap_servers"], text="a\n")
                assert any("Produce" in line for line in proxy.stdout)
            finally:
                proxy.kill()
        assert read(broker.config, "t") == [(0, None, b"a")]


def test_a_command_ends_quietly_when_its_reader_does(tmp_path):
    with started(tmp_path, "--memory") as broker:
        produce(broker.config, "t", [(None, b"v" * 1000)] * 2000)
        command = [KLAMM, "consume", "t", "--from-beginning", "-b", broker.address]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as consumer:
            consumer.stdout.readline()
            consumer.stdout.close()
            assert consumer.stderr.read() == b""


@pytest.mark.skipif(IS_WINDOWS, reason="test_wine.py presses Ctrl-C in a console")
@pytest.mark.parametrize("options", [(), ("--brokers", "2")], ids=str)
def test_closing_the_terminal_is_a_clean_stop(tmp_path, options):
    # Also if the tests run with `nohup`, which klamm respects.
    with started(tmp_path, *options, preexec_fn=lambda: signal.signal(signal.SIGHUP, signal.SIG_DFL)) as broker:
        broker.process.send_signal(signal.SIGHUP)
        assert broker.process.wait(TIMEOUT_S) == 0
    assert len(list(tmp_path.rglob(".kafka_cleanshutdown"))) == (2 if options else 1)
