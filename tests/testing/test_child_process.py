"""A cluster in a child process: it only changes its own broker, and ends if the test is killed."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from compat.harness.waiting import wait_until
from klamm.log.disk.disk import ReadOnlyDisk
from klamm.testing import Cluster, ClusterError


@pytest.mark.posix("it has no ps")
def test_settings_come_neither_from_the_environment_nor_by_the_command_line(monkeypatch: pytest.MonkeyPatch) -> None:
    with Cluster() as other:
        other.create_topic("precious")
        monkeypatch.setenv("KAFKA_ADVERTISED_LISTENERS", f"PLAINTEXT://{other.bootstrap_servers}")
        monkeypatch.setenv("KAFKA_NUM_PARTITIONS", "many")
        monkeypatch.setenv("CLUSTER_ID", "nonsense!")
        with Cluster(process=True, config={"delegation.token.secret.key": "a-word", "num.partitions": 3}) as cluster:
            assert b"a-word" not in subprocess.check_output(
                ["ps", "-ww", "-o", "args=", "-p", str(cluster.nodes[1].pid)]
            )
            assert cluster.bootstrap_servers != other.bootstrap_servers
            cluster.produce("mine", "tea")
            assert cluster.leader("mine", 2) == 1
            cluster.reset()
        assert other.topics() == ["precious"]


@pytest.mark.parametrize("process", [False, True])
def test_nothing_is_changed_on_another_cluster(process: bool) -> None:
    with Cluster() as other:
        other.create_topic("precious")
        advertised = {"advertised.listeners": f"PLAINTEXT://{other.bootstrap_servers}"}
        with Cluster(process=process, config=advertised) as cluster:
            cluster.create_topic("t")
            with pytest.raises(ClusterError, match="belongs to another cluster"):
                cluster.topics()
            cluster.reset()
        assert other.topics() == ["precious"]


_TEST = """
import sys
from klamm.testing import Cluster
cluster = Cluster(process=True, data_dir=sys.argv[1]).start()
print("ready", flush=True)
input()
"""


def test_a_killed_test_leaves_no_broker(tmp_path: Path) -> None:
    lock, disk = str(tmp_path / ".lock"), ReadOnlyDisk()
    test = subprocess.Popen(
        [sys.executable, "-c", _TEST, tmp_path], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    )
    assert test.stdout is not None
    assert test.stdout.readline() == "ready\n" and disk.is_locked(lock)
    test.kill()
    test.communicate()
    wait_until(lambda: not disk.is_locked(lock), "the end of the broker after that of its test")
