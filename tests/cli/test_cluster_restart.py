"""`klamm cluster restart`: all nodes restart one by one, and clients see at most a retry."""

from __future__ import annotations

import json
import threading
from pathlib import Path

import pytest
from kafka import KafkaConsumer, KafkaProducer

from klamm.launch.directories import is_in_use
from klamm.testing import Cluster
from tests.cli.commands import run_here, started


class Load:
    """A producer with acks=all that sends in the background."""

    def __init__(self, client: dict[str, str]) -> None:
        self._producer = KafkaProducer(**client, acks="all", retries=1000, retry_backoff_ms=20)
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._send)
        self.refused: list[BaseException] = []
        self.count = 0

    def __enter__(self) -> Load:
        self._producer.partitions_for("t")  # creates the topic
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join()
        self._producer.close()

    def _send(self) -> None:
        sent = []
        while not self._stop.wait(0.02):
            sent.append(self._producer.send("t", b"%d" % self.count).add_errback(self.refused.append))
            self.count += 1
        self._producer.flush(60)


PROTECTED = ["--secure", "scram,acl", "--override", "super.users=User:bob"]
AS_BOB = {
    "security_protocol": "SASL_PLAINTEXT",
    "sasl_mechanism": "SCRAM-SHA-512",
    "sasl_plain_username": "bob",
    "sasl_plain_password": "bob-secret",
}


@pytest.mark.posix("it stops klamm with SIGTERM")
@pytest.mark.parametrize(
    ("brokers", "controllers", "protection", "output"), [(3, 0, [], []), (2, 1, PROTECTED, ["--json"])]
)
def test_clients_do_not_notice(
    tmp_path: Path, brokers: int, controllers: int, protection: list[str], output: list[str]
) -> None:
    counts = [
        "--brokers",
        str(brokers),
        "--controllers",
        str(controllers),
        "--override",
        "num.partitions=3",
        *protection,
    ]
    with started(tmp_path, "--data-dir", "d", *counts) as (process, ready):
        client = {"bootstrap_servers": ready["bootstrap_servers"], **(AS_BOB if protection else {})}
        with Load(client) as load:
            done = run_here("cluster", "restart", "--data-dir", str(tmp_path / "d"), *output)
        assert done.returncode == 0, done.stderr
        *restarted, last = (done.stderr + done.stdout if output else done.stdout).splitlines()
        nodes = sorted(row["id"] for row in ready["nodes"])
        assert sorted(line.split(",")[0] for line in restarted) == sorted(f"restarting node {n}" for n in nodes)
        assert last == (json.dumps({"restarted": nodes}) if output else f"restarted all {len(nodes)} nodes")
        assert load.refused == []
        consumer = KafkaConsumer("t", **client, auto_offset_reset="earliest", fetch_max_wait_ms=10)
        assert {int(next(consumer).value) for _ in range(load.count)} == set(range(load.count))
        consumer.close()
        process.terminate()
        assert process.wait(30) == 0
        said = process.stderr.read().splitlines()
    assert sum("was down for" in line for line in said) == len(nodes)
    again = run_here("cluster", "restart", "--data-dir", str(tmp_path / "d"))
    assert (again.returncode, again.stderr) == (
        2,
        f"klamm: no cluster is running in {tmp_path / 'd'}: use the --data-dir of `klamm start --brokers`\n",
    )


def test_one_command_runs_a_cluster(tmp_path: Path) -> None:
    with Cluster(brokers=2, data_dir=tmp_path / "d"):
        assert is_in_use(str(tmp_path / "d"))
        before = (tmp_path / "d/node-1/server.properties").stat()
        second = run_here("start", "--brokers", "2", "--port", "0", "--data-dir", str(tmp_path / "d"))
        assert (second.returncode, "already running" in second.stderr) == (1, True)
        assert (tmp_path / "d/node-1/server.properties").stat().st_ino == before.st_ino
    assert not is_in_use(str(tmp_path / "d"))
    assert not is_in_use(str(tmp_path / "elsewhere"))
