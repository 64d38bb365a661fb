"""`klamm embed --shared`: independent clusters in one process."""

import json
import os
import selectors
import signal
import socket
import ssl
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from contextlib import closing, contextmanager
from http.client import HTTPSConnection
from pathlib import Path

import pytest
from confluent_kafka import Producer
from kafka.admin import ConfigResource, ConfigResourceType, KafkaAdminClient

from compat.harness.ports import free_port
from compat.harness.waiting import wait_until
from klamm import __version__
from tests.cli.http_calls import control

API_VERSIONS = bytes.fromhex("0000000b 0012 0000 00000001 0001 74")
on_linux = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")


class Shared:
    def __init__(self, process):
        self.process, self.count, self.early = process, 0, {}
        assert json.loads(process.stdout.readline()) == {"version": __version__}

    def write(self, line):
        self.process.stdin.write(line.encode() + b"\n")
        self.process.stdin.flush()

    def response(self, number):
        while number not in self.early:
            response = json.loads(self.process.stdout.readline())
            self.early[response["id"]] = response
        return self.early.pop(number)

    def begin(self, options=None, **fields):
        self.count += 1
        self.write(json.dumps({"id": self.count, "start": options or {}, **fields}))
        return self.count

    def try_start(self, options=None, **fields):
        return self.response(self.begin(options, **fields))

    def start(self, options=None, **fields):
        response = self.try_start(options, **fields)
        assert "ready" in response, response
        return response["ready"] | {"id": response["id"]}

    def stop(self, cluster):
        self.write(json.dumps({"id": cluster["id"], "stop": True}))
        assert self.response(cluster["id"]) == {"id": cluster["id"], "stopped": True}


@contextmanager
def shared_process(prefix=(), **options):
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    command = [*prefix, sys.executable, "-m", "klamm", "embed", "--shared"]
    with subprocess.Popen(command, **pipes, **options) as process:
        yield Shared(process)
        assert process.communicate()[1] == b"" and process.returncode == 0


@pytest.fixture(scope="module")
def shared():
    with shared_process() as one:
        yield one


def values(cluster, topic):
    return [record["value"] for record in control(cluster["control"], "records", topic=topic)]


def warnings_in_report(cluster):
    return [row["text"] for row in control(cluster["control"], "report")["warnings"]]


def connect(cluster):
    host, _, port = cluster["bootstrap_servers"].rpartition(":")
    return socket.create_connection((host, int(port)), timeout=30)


def test_concurrent_starts_get_their_own_data_warnings_and_errors():
    kinds = [
        lambda n: {"topics": [{"name": "t", "records": [{"value": f"of {n}"}]}], "brokers": 1 + 2 * (n == 0)},
        lambda n: {"settings": {"zookeeper.connect": "zk:2181"}},
        lambda n: {"settings": {f"no.such.setting{n}": 1}},
    ]
    with shared_process() as shared:  # a new process, so that the clusters also import modules concurrently
        numbers = [shared.begin(kinds[n % 3](n)) for n in range(21)]
        responses = [shared.response(number) for number in numbers]
        for n in range(0, 21, 3):
            plain, warned, failed = responses[n : n + 3]
            assert plain["warnings"] == [] and values(plain["ready"], "t") == [f"of {n}"]
            assert warnings_in_report(plain["ready"]) == []
            assert len(warned["warnings"]) == 1 and "zookeeper.connect" in warned["warnings"][0]
            assert f"no.such.setting{n + 2}" in failed["error"]


def is_silent(connection):
    with selectors.DefaultSelector() as selector:
        selector.register(connection, selectors.EVENT_READ)
        return not selector.select(0.2)


def pause(cluster):
    """Send SIGSTOP, and return a connection with a request that the cluster has not responded to."""

    def waiting_connection():
        connection = connect(cluster)
        connection.sendall(API_VERSIONS)
        if is_silent(connection):
            return connection
        connection.close()
        return None

    os.kill(cluster["nodes"][0]["pid"], signal.SIGSTOP)
    return wait_until(waiting_connection)


@on_linux
@pytest.mark.parametrize("ending", ["SIGKILL", "SIGTERM", "request", "request while paused"])
def test_a_signal_to_a_node_hits_only_its_cluster(shared, ending):
    def responds(cluster):
        with connect(cluster) as connection:
            connection.sendall(API_VERSIONS)
            return connection.recv(1)

    def is_closed(cluster):
        try:
            connect(cluster).close()
        except ConnectionError:
            return True

    calm, target = shared.start(), shared.start()
    pid = target["nodes"][0]["pid"]
    with pause(target) as waiting:
        assert responds(calm) and is_silent(waiting)
        if ending != "request while paused":
            os.kill(pid, signal.SIGCONT)
            assert waiting.recv(1)
    if ending.startswith("SIG"):
        os.kill(pid, getattr(signal, ending))
        wait_until(lambda: is_closed(target))
    shared.stop(target)
    assert is_closed(target) and not Path(f"/proc/{pid}").exists() and responds(calm)
    shared.stop(calm)


@on_linux
def test_a_paused_cluster_that_is_killed_writes_nothing_more(shared, tmp_path):
    cluster = shared.start({"data_dir": str(tmp_path), "topics": ["t"]})
    producer, errors = Producer({"bootstrap.servers": cluster["bootstrap_servers"], "linger.ms": 0, "log_level": 0}), []
    producer.produce("t", b"before the pause", on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(30) == 0
    with pause(cluster):
        producer.produce("t", b"in the pause", on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(0.2) == 1
        os.kill(cluster["nodes"][0]["pid"], signal.SIGKILL)
        shared.stop(cluster)
    producer.poll(0)
    stored = b"".join(path.read_bytes() for path in tmp_path.rglob("*.log"))
    assert errors == [None] and b"before the pause" in stored and b"in the pause" not in stored
    producer.purge()


@on_linux
@pytest.mark.parametrize("ending", ["SIGKILL", "SIGTERM"])
def test_the_data_directory_is_free_when_the_process_id_is_gone(shared, tmp_path, ending):
    first = shared.start({"data_dir": str(tmp_path), "topics": ["t:20"]})
    pid = first["nodes"][0]["pid"]
    os.kill(pid, getattr(signal, ending))
    deadline = time.monotonic() + 30
    while Path(f"/proc/{pid}").exists():  # without a pause, in which the shutdown could finish
        assert time.monotonic() < deadline
    shared.stop(shared.start({"data_dir": str(tmp_path)}))
    shared.stop(first)


@on_linux
@pytest.mark.parametrize(("ending", "is_clean"), [("SIGKILL", False), ("SIGTERM", True), ("request", True)])
def test_sigkill_leaves_the_data_directory_as_a_crash_does(shared, tmp_path, ending, is_clean):
    cluster = shared.start({"data_dir": str(tmp_path)})
    if ending != "request":
        os.kill(cluster["nodes"][0]["pid"], getattr(signal, ending))
    shared.stop(cluster)
    assert any(tmp_path.rglob(".kafka_cleanshutdown")) == is_clean


@on_linux
def test_a_cluster_stops_if_the_program_ignores_sigchld():
    with shared_process(prefix=["env", "--ignore-signal=CHLD"]) as shared:
        shared.stop(shared.start())


def test_a_cluster_that_is_killed_held_advanced_or_flooded_does_not_change_another(shared):
    options = {"topics": [{"name": "t", "records": [{"value": "old"}]}]}
    calm, killed, held, advanced, flooded = (shared.start(options | {"brokers": n}) for n in (3, 1, 1, 1, 1))
    is_over, sent = threading.Event(), []

    def flood():
        with connect(flooded) as connection:
            while not is_over.is_set() and len(sent) < 10_000:
                connection.sendall(API_VERSIONS * 500)
                sent.append(sum(len(reader.read(int.from_bytes(reader.read(4)))) for reader in replies(connection)))

    def replies(connection):
        with connection.makefile("rb") as reader:
            yield from [reader] * 500

    flooding = threading.Thread(target=flood)
    flooding.start()
    try:
        wait_until(lambda: sent)
        control(killed["control"], "node", id=1, do="kill")
        control(held["control"], "fault", do="hold", times=0)
        assert control(advanced["control"], "advance", by="8d")["deleted_records"] == 1
        producer = Producer(calm["client_config"])
        producer.produce("t", b"new")
        assert producer.flush(30) == 0
        del producer
        assert values(calm, "t") == ["old", "new"]
        report = control(calm["control"], "report")
        assert report["warnings"] == [] and "not running" not in report["text"] and "fault" not in report["text"]
    finally:
        is_over.set()
        flooding.join()
    for cluster in calm, killed, held, advanced, flooded:
        shared.stop(cluster)


def test_a_later_warning_is_only_in_its_own_report(shared):
    quiet, warned = shared.start(), shared.start()
    with closing(KafkaAdminClient(bootstrap_servers=warned["bootstrap_servers"])) as admin:
        admin.alter_configs([ConfigResource(ConfigResourceType.BROKER, "1", {"metric.reporters": "shop.Reporter"})])
    assert "metric.reporters" in wait_until(lambda: warnings_in_report(warned))[0]
    assert warnings_in_report(quiet) == []
    shared.stop(warned)
    shared.stop(quiet)


def test_a_slow_startup_delays_no_other_and_can_be_cancelled(shared):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        settings = {
            "process.roles": "broker",
            "node.id": 2,
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": f"1@127.0.0.1:{silent.getsockname()[1]}",
        }
        slow = shared.begin({"settings": settings})
        shared.stop(shared.start())
        assert slow not in shared.early
        shared.write(json.dumps({"id": slow, "stop": True}))
        assert shared.response(slow)["error"] == "the cluster was stopped during its startup"


@on_linux
def test_a_stopped_cluster_frees_its_threads_ports_and_memory(shared, tmp_path):
    def usage():
        folder = Path(f"/proc/{shared.process.pid}")
        return len(os.listdir(folder / "task")), len(os.listdir(folder / "fd"))

    def resident_mb():
        return int(Path(f"/proc/{shared.process.pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") >> 20

    def fill_and_stop(options):
        cluster = shared.start({"topics": ["t"], "registry": True, **options})
        producer = Producer(cluster["client_config"])
        for _ in range(40):
            producer.produce("t", bytes(900_000))
        assert producer.flush(30) == 0
        del producer
        shared.stop(cluster)
        with pytest.raises(ConnectionRefusedError):
            connect(cluster)

    lasting = shared.start()
    before_mb = resident_mb()
    fill_and_stop({"data_dir": str(tmp_path / "first")})
    fill_and_stop({})
    before = usage()
    for options in {}, {}, {}, {}, {"data_dir": str(tmp_path / "second")}:
        fill_and_stop(options)
    wait_until(lambda: all(now <= then for now, then in zip(usage(), before, strict=True)))
    wait_until(lambda: resident_mb() < before_mb + 50)  # the five clusters in memory held 180 MB
    shared.stop(lasting)


def test_each_cluster_has_its_own_log_levels(shared):
    def root_level(cluster, new=None):
        with closing(KafkaAdminClient(bootstrap_servers=cluster["bootstrap_servers"])) as admin:
            if new:
                admin.alter_configs([ConfigResource(ConfigResourceType.BROKER_LOGGER, "1", {"root": new})])
            levels = admin.describe_configs(
                [ConfigResource(ConfigResourceType.BROKER_LOGGER, "1")], config_filter="all"
            )
        return levels["broker_logger"]["1"]["root"]["value"]

    changed, other = shared.start(), shared.start()
    assert (root_level(changed, "FATAL"), root_level(other)) == ("FATAL", "WARN")
    shared.stop(changed)
    shared.stop(other)


def test_a_cluster_gets_the_directory_and_environment_of_its_request(tmp_path):
    for name in "ab":
        (tmp_path / name).mkdir()
        (tmp_path / name / "seed.json").write_text(json.dumps({"topics": [{"name": name}]}))
    seeded, a, b = {"seed": "seed.json"}, str(tmp_path / "a"), str(tmp_path / "b")
    provided = {
        "config.providers": "env",
        "config.providers.env.class": "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
        "num.partitions": "${env:PARTITIONS}",
    }
    with shared_process(cwd=a) as shared:
        first = shared.start(seeded, directory=a, environment={})
        assert values(first, "a") == []
        assert shared.try_start(seeded, directory=b)["needs_new_process"]
        shared.stop(first)
        if sys.platform == "linux":
            assert os.readlink(f"/proc/{shared.process.pid}/cwd") == "/"
        assert values(shared.start(seeded, directory=b), "b") == []
        refusal = shared.try_start({"settings": provided}, directory=b, environment={"PARTITIONS": "0"})
        assert "num.partitions" in refusal["error"] and "needs_new_process" not in refusal
        shared.start({"settings": provided}, directory=b, environment={"PARTITIONS": "2"})
        refusal = shared.try_start(directory=b, environment={"TMPDIR": b})
        assert refusal["needs_new_process"] and "TMPDIR" in refusal["error"]


def test_numbers_in_the_options_keep_their_digits(shared):
    shared.write('{"id": -1, "start": {"topics": [{"name": "t", "records": [{"value": {"price": 1.10}}]}]}}')
    assert values(shared.response(-1)["ready"], "t")[0].replace(" ", "") == '{"price":1.10}'
    shared.stop({"id": -1})


@pytest.mark.parametrize(
    ("line", "number", "cause"),
    [
        ("start", None, "must be a JSON object"),
        ('{"brokers": 3}', None, "must be a JSON object"),
        ('{"id": "a", "start": {}}', None, "invalid key 'id'"),
        ('{"id": 0, "start": {', 0, "must be a JSON object"),
        ('{"id": 0, "start": []}', 0, "invalid key 'start'"),
        ('{"id": 0, "start": {}, "cwd": "/"}', 0, "unknown key 'cwd'"),
        ('{"id": 0, "start": {}, "environment": {"A": 1}}', 0, "names to strings"),
        ('{"id": 0, "start": {"broker": 3}}', 0, "unknown key 'broker'"),
        ('{"id": 0, "stop": true}', 0, "no cluster has the id 0"),
    ],
)
def test_an_invalid_request_gets_an_error(shared, line, number, cause):
    shared.write(line)
    assert cause in shared.response(number)["error"]


def test_an_id_that_is_in_use_is_refused(shared):
    cluster = shared.start({"topics": ["t"]})
    shared.write(json.dumps({"id": cluster["id"], "start": {}}))
    assert "belongs to a running cluster" in shared.response(cluster["id"])["error"]
    assert values(cluster, "t") == []
    shared.stop(cluster)


def test_the_control_port_describes_the_cluster(shared):
    def describe(url):
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"{url}/cluster") as response:
            return json.load(response)

    cluster = shared.start({"secure": "scram", "registry": True})
    assert "sasl.password" in cluster["client_config"]
    assert describe(cluster["control"]) | {"control": cluster["control"], "id": cluster["id"]} == cluster
    with pytest.raises(urllib.error.HTTPError, match="403") as refusal:
        describe(cluster["control"].rpartition("/")[0])
    refusal.value.close()
    shared.stop(cluster)


def test_a_public_control_port_has_no_client_settings(shared):
    port = free_port()
    cluster = shared.start({"secure": "tls", "control": port})
    trust = ssl.create_default_context(cafile=cluster["client_config"]["ssl.ca.location"])
    with closing(HTTPSConnection("localhost", port, context=trust, timeout=30)) as connection:
        connection.request("GET", "/cluster")
        described = json.load(connection.getresponse())
    servers = {"bootstrap.servers": cluster["bootstrap_servers"]}
    assert described["client_config"] == described["client_properties"] == servers
    assert "control" not in described and described["nodes"] == cluster["nodes"]
    shared.stop(cluster)
