"""The kinds of restart, and the servers that go through them: `klamm start`, and Kafka for comparison."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from compat.clients.scenario import PARTITIONS
from compat.harness.connection import run_operation
from compat.harness.kafka_cluster import KafkaCluster
from compat.harness.ports import free_port
from compat.harness.targets import KafkaTarget, KlammTarget, answers_api_versions
from compat.harness.waiting import wait_until
from klamm.client import topics
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError


@dataclass(frozen=True)
class Restart:
    """How a server is restarted, and what happens before and after that."""

    name: str
    keeps_data: bool = False
    is_killed: bool = False
    """Whether the server gets SIGKILL. If not, it gets Ctrl-C."""
    brokers: int = 1
    is_reset: bool = False
    """Whether `reset` runs before the restart, while the clients are connected."""
    has_raised_epochs: bool = False
    """Whether the broker has restarted with its data before the clients connect, which raises the leader epochs."""
    has_new_producers: bool = False
    """Whether new idempotent producers write to the topics of the running producers, before those send again."""

    @property
    def applies_to_kafka(self) -> bool:
        """Whether the restart can run on Kafka, which has no reset. Only a single node is emptied."""
        return not self.is_reset and (self.brokers == 1 or self.keeps_data)


RESTARTS = {
    restart.name: restart
    for restart in (
        Restart("data-ctrl-c", keeps_data=True),
        Restart("data-kill", keeps_data=True, is_killed=True),
        Restart("memory-ctrl-c"),
        Restart("memory-kill", is_killed=True),
        Restart("memory-reset", is_reset=True),
        Restart("memory-new-producers", is_killed=True, has_new_producers=True),
        Restart("memory-raised-epochs", is_killed=True, has_raised_epochs=True),
        Restart("three-data-ctrl-c", keeps_data=True, brokers=3),
        Restart("three-data-kill", keeps_data=True, is_killed=True, brokers=3),
        Restart("three-memory-ctrl-c", brokers=3),
        Restart("three-memory-kill", is_killed=True, brokers=3),
    )
}


class Klamm(KlammTarget):
    """Runs `klamm start` with declared topics, from the source tree `tree`."""

    def __init__(self, restart: Restart, topic_names: Sequence[str], tree: Path) -> None:
        super().__init__()
        self.tree, self._restart, self._topic_names = tree, restart, topic_names
        self._control_port = free_port()
        self._client_ports = [self.port, *(free_port() for _ in range(restart.brokers - 1))]
        self._node_pids: list[int] = []

    def _command(self) -> Sequence[str]:
        self._ready_file.unlink(missing_ok=True)
        spec: dict[str, Any] = {
            "topics": [f"{name}:{PARTITIONS}" for name in self._topic_names],
            "control": f"{self.host}:{self._control_port}",
            **({"data_dir": str(self.data_dir)} if self._restart.keeps_data else {"memory": True}),
        }
        if self._restart.brokers == 1:
            spec["port"] = self.port
        else:
            spec["brokers"] = self._restart.brokers
            spec["listeners"] = [f"PLAINTEXT://{self.host}:{port}" for port in self._client_ports]
        file = self.directory / "klamm.json"
        file.write_text(json.dumps(spec))
        return [self.python, "-m", "klamm", "start", "--spec", str(file), "--ready-file", str(self._ready_file)]

    def _is_ready(self) -> bool:
        if not self._ready_file.exists():
            return False
        self._node_pids = [node["pid"] for node in json.loads(self._ready_file.read_text())["nodes"]]
        return answers_api_versions(self.port)

    def raise_epochs(self) -> None:
        self._control("node", "id=1", "do=restart")

    def reset(self) -> None:
        self._control("reset")

    def stop_and_start(self) -> None:
        if self._restart.is_killed:
            self.kill()
        else:
            os.kill(self.pid, signal.SIGINT)
            self.await_end()
        self.start()

    def kill(self) -> None:
        """Kill `klamm start`, and wait for its child processes, which then stop by themselves."""
        super().kill()
        wait_until(lambda: not any(map(_is_running, self._node_pids)), "the nodes have exited", timeout_s=60)
        self._node_pids = []

    def _control(self, *words: str) -> None:
        url = f"http://{self.host}:{self._control_port}"
        command = [self.python, "-m", "klamm", "control", "--url", url, *words]
        subprocess.run(command, cwd=self.tree, check=True, stdout=subprocess.DEVNULL)


class Kafka(KafkaTarget):
    """Runs Kafka. In place of `--memory`, its directory is emptied and formatted with a new cluster id."""

    def __init__(self, restart: Restart, topic_names: Sequence[str]) -> None:
        # Running clients may auto-create their topics before `start` does.
        super().__init__({"num.partitions": str(PARTITIONS)})
        self._restart, self._topic_names = restart, topic_names

    def start(self) -> None:
        super().start()
        _create_topics(self.bootstrap, self._topic_names)

    def raise_epochs(self) -> None:
        self.restart()

    def stop_and_start(self) -> None:
        if self._restart.is_killed:
            self.kill()
        else:
            self.stop()
        if not self._restart.keeps_data:
            shutil.rmtree(self.data_dir)
            self._is_formatted, self.cluster_id = False, "a2xhbW0tY29tcGF0LTAwMg"
        self.start()


class SeveralKafkas(KafkaCluster):
    """Runs a Kafka cluster that keeps its data. Every broker has a replica of each partition, as with `--brokers 3`."""

    def __init__(self, restart: Restart, topic_names: Sequence[str]) -> None:
        super().__init__(restart.brokers, {"default.replication.factor": str(restart.brokers)})
        self._restart, self._topic_names = restart, topic_names

    @property
    def bootstrap(self) -> str:
        return self.brokers[0].bootstrap  # the client adapters take a single address

    def start(self, node_ids: Iterable[int] | None = None) -> None:
        super().start(node_ids)
        _create_topics(self.bootstrap, self._topic_names)

    def stop_and_start(self) -> None:
        if self._restart.is_killed:
            self.kill()
        else:
            self.stop()
        self.start()


def new_server(restart: Restart, topic_names: Sequence[str], tree: Path | None) -> Klamm | Kafka | SeveralKafkas:
    """Return the server for a restart: klamm from the source tree `tree`, or Kafka if that is None."""
    if tree is not None:
        return Klamm(restart, topic_names, tree)
    return Kafka(restart, topic_names) if restart.brokers == 1 else SeveralKafkas(restart, topic_names)


def _create_topics(bootstrap: str, names: Sequence[str]) -> None:
    for name in names:
        try:
            run_operation(bootstrap, topics.create_topic(name, partitions=PARTITIONS))
        except KafkaError as error:
            if error.code != errors.TOPIC_ALREADY_EXISTS:
                raise
    run_operation(bootstrap, topics.await_topics(names, partitions=PARTITIONS))


def _is_running(pid: int) -> bool:
    """Return whether a process is running. An orphan may stay a zombie, if the container's init does not reap it."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    except OSError:
        return False
