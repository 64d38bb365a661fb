"""The common interface of klamm and Kafka clusters on 127.0.0.1.

Each node is a child process with its own directory, and keeps its ports and data across `stop`, `kill` and `start`.
Broker ids are 1, 2, ..., and dedicated controllers have the ids 101, 102, ...
"""

from __future__ import annotations

import os
import shutil
import signal
import tempfile
from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from types import TracebackType
from typing import IO, ClassVar, NamedTuple, Self

from compat.harness.cluster_view import applied_end, committed_end
from compat.harness.ports import free_port
from compat.harness.targets import ProcessTarget, answers_api_versions
from compat.harness.waiting import wait_until
from klamm.engine.machine import Process

CONTROLLER_ID_FIRST = 101
_METADATA_TIMEOUT_S = 60.0


class NodeLocation(NamedTuple):
    """Where a node runs: its addresses for clients and for controllers, and its network namespace if it has one."""

    host: str = "127.0.0.1"
    controller_host: str = "127.0.0.1"
    namespace: str = ""


HERE = NodeLocation()


class NodeTarget(ProcessTarget):
    """One node of a cluster. Clients connect to `bootstrap`. A dedicated controller has only `controller_port`."""

    place: NodeLocation
    node_id: int
    is_broker: bool
    is_controller: bool
    controller_port: int
    former_controller_ports: tuple[int, ...] = ()

    @property
    def quorum_address(self) -> str:
        """The address of this node's controller listener."""
        return f"{self.place.controller_host}:{self.controller_port}"

    def move_controller(self) -> None:
        """Give the controller a new port, which it uses after its next restart."""
        self.former_controller_ports += (self.controller_port,)
        self.controller_port = free_port()
        self._write_listeners()

    @abstractmethod
    def _write_listeners(self) -> None:
        """Update the listener settings in the node's configuration to match its current addresses."""

    @abstractmethod
    def set(self, settings: Mapping[str, str]) -> None:
        """Change settings. They take effect when the node next starts."""

    @abstractmethod
    def replace_disk(self) -> None:
        """Replace the disk with an empty one, formatted for the same cluster. The log directory gets a new id."""

    @property
    @abstractmethod
    def log_dirs(self) -> list[Path]:
        """All log directories. The first one holds the metadata log."""

    def _spawn(self, command: Sequence[str], log: IO[bytes]) -> Process:
        inside = ["ip", "netns", "exec", self.place.namespace] if self.place.namespace else []
        return super()._spawn([*inside, *command], log)

    def _is_ready(self) -> bool:
        if self.is_broker:
            return answers_api_versions(self.port, host=self.place.host)
        return answers_api_versions(self.controller_port, host=self.place.controller_host)

    def pause(self) -> None:
        """Send SIGSTOP. The node's connections stay open, but it does not respond."""
        os.kill(self.pid, signal.SIGSTOP)

    def resume(self) -> None:
        """Send SIGCONT to a paused node."""
        os.kill(self.pid, signal.SIGCONT)


class ClusterTarget(ABC):
    """The base class of klamm and Kafka test clusters.

    The nodes keep their files in `directory`, which must be empty. By default it is a temporary directory, which
    `remove` deletes.
    """

    name: ClassVar[str]

    def __init__(self, directory: Path | None) -> None:
        self._own_directory = directory is None
        self.directory = directory or Path(tempfile.mkdtemp(prefix=f"compat-{self.name}-cluster-"))

    @property
    @abstractmethod
    def nodes(self) -> Mapping[int, NodeTarget]:
        """The nodes by id. Use them to start, stop, kill or signal a single node."""

    @property
    def bootstrap(self) -> str:
        """The client listeners of all brokers, for `bootstrap.servers`."""
        return ",".join(node.bootstrap for node in self.brokers)

    @property
    def brokers(self) -> list[NodeTarget]:
        return [node for node in self.nodes.values() if node.is_broker]

    @property
    def controllers(self) -> list[NodeTarget]:
        return [node for node in self.nodes.values() if node.is_controller]

    def data_dir(self, node_id: int) -> Path:
        """Return a node's first log directory, which holds `__cluster_metadata-0`."""
        return self.nodes[node_id].log_dirs[0]

    def start(self, node_ids: Iterable[int] | None = None) -> None:
        """Start the given nodes, or all stopped nodes, and wait until each serves requests."""
        chosen = [node for node in self._chosen(node_ids) if not node.is_running]
        try:
            # Start the controllers first, so that the brokers find an active controller at once.
            for node in sorted(chosen, key=lambda node: not node.is_controller):
                node.launch()
            for node in chosen:
                node.await_ready()
        except BaseException:
            self.kill()
            raise

    def stop(self, node_ids: Iterable[int] | None = None) -> None:
        """Shut down the given nodes, or all running nodes, cleanly. Brokers stop before dedicated controllers."""
        chosen = [node for node in self._chosen(node_ids) if node.is_running]
        for are_brokers in (True, False):
            stopping = [node for node in chosen if node.is_broker is are_brokers]
            for node in stopping:
                node.ask_to_stop()
            for node in stopping:
                node.await_end()

    def kill(self, node_id: int | None = None) -> None:
        """Send SIGKILL to one node, or by default to all."""
        for node in self._chosen(None if node_id is None else [node_id]):
            node.kill()

    def await_metadata(self) -> None:
        """Wait until each running broker has applied all metadata that the quorum has committed so far.

        A change is acknowledged once it is committed, so a broker can still respond with the old state after that.
        After a change of voters, this waits for the next record, so `metadata.max.idle.interval.ms` must not be 0.
        """
        brokers = [node.bootstrap for node in self.brokers if node.is_running]
        end = wait_until(lambda: committed_end(brokers), "the quorum has a leader", timeout_s=_METADATA_TIMEOUT_S)
        what = f"all brokers have applied the metadata before offset {end}"
        wait_until(lambda: min(map(applied_end, brokers)) >= end, what, timeout_s=_METADATA_TIMEOUT_S)

    def remove(self) -> None:
        """Kill all nodes, and delete the cluster's directory if the cluster created it."""
        self.kill()
        if self._own_directory:
            shutil.rmtree(self.directory, ignore_errors=True)

    def _chosen(self, node_ids: Iterable[int] | None) -> list[NodeTarget]:
        return [self.nodes[node_id] for node_id in (self.nodes if node_ids is None else node_ids)]

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None,
                 trace: TracebackType | None) -> None:  # fmt: skip
        if error is None:
            self.remove()
        else:
            self.kill()
