"""Apache Kafka in a container, for `Cluster` and for the kit, with an image that is made from its jars."""

import subprocess
import sys

import pytest
from confluent_kafka import Producer

from compat.features.image.engine import NoEngine, find_engine
from compat.features.image.kafka_image import PREFIX, make_kafka_image
from compat.harness.kafka_jars import ROOT
from compat.harness.waiting import wait_until
from klamm.testing import Cluster, ClusterError

pytestmark = [pytest.mark.soak("needs a container engine"), pytest.mark.needs("java", "mvn")]
CASES = ("metadata.describe_log_dirs", "placement.alter_replica_log_dirs", "live_configs.segment_bytes",
         "controllers.producer_id_blocks", "topics.create_partitions")  # fmt: skip


@pytest.fixture(scope="session")
def engine():
    try:
        return find_engine()
    except NoEngine as error:
        pytest.skip(str(error))


@pytest.fixture
def containers(engine, service, monkeypatch):
    """Lists those of the image. None may be left."""
    image = make_kafka_image(engine, "4.4")
    for name, value in {**service, "TESTCONTAINERS_HUB_IMAGE_NAME_PREFIX": PREFIX}.items():
        monkeypatch.setenv(name, value)

    def listed():
        return engine.run("ps", "--all", "--quiet", "--filter", f"ancestor={image}").split()

    yield listed
    assert listed() == []


def send(cluster, value):
    producer = Producer(cluster.client_config)
    producer.produce("orders", value)
    assert producer.flush(60) == 0


def test_a_container_is_the_default_and_has_all_nodes(containers):
    with Cluster(engine="kafka", brokers=2, controllers=1, topics=["orders"]) as cluster:
        assert len(containers()) == 1
        for end in ("kill", "stop"):
            node = cluster.nodes[cluster.leader("orders")]
            getattr(node, end)()
            with cluster.fault("error", api="Produce", error="NOT_ENOUGH_REPLICAS"):
                send(cluster, end.encode())
            node.start()
            cluster.move("orders", to=node.node_id, timeout=60)
        assert [record.value for record in cluster.records("orders")] == [b"kill", b"stop"]
        cluster.reset()
        assert cluster.records("orders") == []


def test_certificates_and_a_data_directory(containers, tmp_path):
    for count in (1, 2):
        with Cluster(engine="kafka", provider="containers", secure="tls,scram", data_dir=tmp_path / "d") as cluster:
            send(cluster, b"tea")
            assert len(cluster.records("orders")) == count


def test_a_failed_start_has_the_cause(containers):
    with pytest.raises(ClusterError, match=r"ClassNotFoundException: no\.Such"):
        Cluster(engine="kafka", provider="containers", config={"metric.reporters": "no.Such"}).start()


def test_it_ends_by_itself_when_its_owner_is_killed(containers, tmp_path):
    code = "import sys, pathlib; from klamm.engine.container import Container as C\n"
    code += "C('4.4.0', [pathlib.Path(sys.argv[1])], []); print(flush=True); input()"
    with subprocess.Popen([sys.executable, "-c", code, tmp_path], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as own:
        try:
            assert own.stdout.readline() and containers()
        finally:
            own.kill()
    wait_until(lambda: not containers(), timeout_s=60, pause_s=1)


def test_the_kit(containers, tmp_path):
    cases = [part for case in CASES for part in ("--only", case)]
    command = [sys.executable, "-m", "klamm", "compat", "run", "--provider", "containers", "--short", *cases]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize(("release", "scenario"), [("4.4", "kraft"), ("3.9", "zookeeper")])
def test_the_benchmark_runs_a_suite_on_klamm_and_on_kafka(engine, release, scenario):
    if not engine.is_podman:
        pytest.skip("the benchmark needs podman")
    command = [sys.executable, "-m", "compat.bench.in_containers", "--rounds", "1", "--release", release]
    command += ["--image", "confluentinc/cp-kafka:7.6.0", "--", sys.executable]
    program = ROOT / "compat/features/testcontainers/program.py"
    done = subprocess.run([*command, program, scenario], capture_output=True, text=True, check=False)
    assert (done.returncode, "times as long as Kafka" in done.stdout) == (0, True), done.stderr
    failed = subprocess.run([*command, program, "unknown"], capture_output=True, text=True, check=False)
    assert (failed.returncode, "times as long" in failed.stdout) == (1, False)
