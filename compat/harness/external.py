"""A target for a server that is already running.

Tests cannot stop it or read its files, and `compat.kit.guard` protects its data.
"""

from __future__ import annotations

import re
import secrets
import signal
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from compat.harness.access import OPEN, Access, connect
from compat.harness.targets import Startable
from compat.kit.guard.cleanup import clean_up
from compat.kit.guard.client import Client, Server, UnsuitableServer
from compat.kit.guard.rules import Guard, new_prefix
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from klamm.system.calls import SYSTEM

_ANSWER_TIMEOUT_S = 10.0
DISPOSABLE_HELP = "allow everything on a running server, also changes to its settings, ACLs, users and other topics"


def interrupt_on_signals() -> None:
    """Treat SIGTERM and SIGHUP like Ctrl-C, so that a run still cleans up."""
    for number in SYSTEM.STOP_SIGNALS:
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, _interrupt)


def _interrupt(number: int, frame: object) -> None:
    raise KeyboardInterrupt(number)


@contextmanager
def _as_runtime_error(bootstrap: str) -> Iterator[None]:
    try:
        yield
    except (KafkaError, PermissionError) as error:
        raise RuntimeError(f"{bootstrap}: {error}") from error
    except (OSError, ProtocolError) as error:
        raise RuntimeError(f"no answer from {bootstrap}: {error}") from error


class ExternalTarget(Startable):
    """The server at `bootstrap` ("host:port") as a target. Unless it is disposable, all requests pass a guard."""

    def __init__(self, bootstrap: str, access: Access | None = None, *, is_disposable: bool = False) -> None:
        if not (address := re.fullmatch(r"[^,\s/]+:([0-9]{1,5})", bootstrap)) or int(address[1]) > 65535:
            raise ValueError(f"{bootstrap!r} must have the form HOST:PORT, with one address")
        self.name = self.bootstrap = bootstrap
        self.access = access or OPEN
        self.server = Server(bootstrap, None if is_disposable else Guard(new_prefix()), self.access)
        self.replicas = 1
        """The replication factor of new topics; `find_placement` sets it."""
        self._assignment: list[int] = []

    @property
    def node_id(self) -> int:
        return self.server.home

    @property
    def data_dir(self) -> Path:
        raise self._refused("its disk cannot be looked at")

    @property
    def log_file(self) -> Path:
        raise self._refused("its log cannot be looked at")

    @property
    def pid(self) -> int:
        raise self._refused("its process is not ours")

    @property
    def controller_port(self) -> int:
        raise self._refused("its controllers are not known")

    def start(self) -> None:
        """It must answer; RuntimeError if not."""
        with _as_runtime_error(self.bootstrap):
            with connect(self.bootstrap, _ANSWER_TIMEOUT_S, "compat-ready", self.access) as wire:
                answer = wire.ask(ApiVersionsRequest(), 0, ApiVersionsResponse)
            self.server.look()
        if answer.error_code:
            raise RuntimeError(f"{self.bootstrap} answers ApiVersions with error {answer.error_code}")

    def find_placement(self) -> None:
        """Create topics to learn the replication factor, and whether one broker may lead all partitions.

        Raises RuntimeError if the server does not create topics, or if it is guarded and does not delete them.
        """
        name = f"{self.server.guard.prefix if self.server.guard else new_prefix()}probe-{secrets.token_hex(3)}"
        others = sorted(self.server.brokers.keys() - {self.node_id})
        with _as_runtime_error(self.bootstrap), Client(self.server) as client:

            def create(suffix: str, **placement: Any) -> Any:
                row = {"name": f"{name}-{suffix}", "num_partitions": 1, "assignments": [], "configs": [], **placement}
                return client.call("CreateTopics", topics=[row], timeout_ms=30000).topics[0]

            default = created = create("default", replication_factor=-1)
            self.replicas = default.replication_factor if default.replication_factor > 0 else -1
            for replicas in dict.fromkeys((min(3, 1 + len(others)), 1)):  # a policy may demand more than the default
                if created.error_code:
                    self.replicas, created = replicas, create(str(replicas), replication_factor=replicas)
            if created.error_code:
                cause = f"{errors.name_of(default.error_code)} ({default.error_message})"
                raise RuntimeError(f"{self.bootstrap} refuses to create the topic {default.name}: {cause}")
            if self.server.guard:
                topics = {"topic_names": [created.name], "topics": [{"name": created.name}]}
                if code := client.call("DeleteTopics", timeout_ms=30000, **topics).responses[0].error_code:
                    cause = f"{errors.name_of(code)}; the run could not remove its topics"
                    raise RuntimeError(f"{self.bootstrap} refuses to delete the topic {created.name}: {cause}")
            if others and self.replicas > 0:
                self._assignment = [self.node_id, *others][: self.replicas]
                if create("assigned", **self.placement(1)).error_code:
                    self._assignment = []

    def placement(self, partitions: int) -> dict[str, Any]:
        """The fields of CreateTopics for a new topic. With one leader, a request can name several partitions."""
        if not self._assignment:
            return {"num_partitions": partitions, "replication_factor": self.replicas}
        rows = [{"partition_index": index, "broker_ids": self._assignment} for index in range(partitions)]
        return {"num_partitions": -1, "replication_factor": -1, "assignments": rows}

    def is_there(self) -> bool:
        """Whether anybody accepts a connection."""
        host, _, port = self.bootstrap.rpartition(":")
        try:
            socket.create_connection((host.strip("[]"), int(port)), timeout=_ANSWER_TIMEOUT_S).close()
        except OSError:
            return False
        return True

    def stop(self) -> None:
        """The server goes on. Removes what the run has created; raises RuntimeError if something is left."""
        clean_up(self.server)

    kill = remove = stop

    def restart(self, kill: bool = False) -> None:
        raise self._refused("it cannot be killed" if kill else "it cannot be restarted")

    def log_tail(self) -> str:
        """For a failure's report, in place of its log."""
        return f"{self.bootstrap} runs elsewhere"

    def _refused(self, what: str) -> UnsuitableServer:
        return UnsuitableServer(f"{self.bootstrap} runs elsewhere: {what}")
