"""Lets tests use a server that is already running, in place of a broker that they start themselves.

Tests cannot stop such a server or read its files, and `compat.kit.guard` protects its existing data.
"""

from __future__ import annotations

import re
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from compat.harness.access import OPEN, Access, connect
from compat.harness.bounded_wire import InvalidResponse
from compat.harness.targets import Startable
from compat.harness.topic_setup import TopicSetup, probe
from compat.harness.wait_history import WaitHistory
from compat.kit.guard.cleanup import clean_up
from compat.kit.guard.client import FIRST_RESPONSE_TIMEOUT_S, TIMEOUT_S, Server, UnsuitableServer
from compat.kit.guard.rules import Guard, new_prefix
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.system.calls import SYSTEM

DISPOSABLE_HELP = "allow everything on a running server, also changes to its settings, ACLs, users and other topics"
_FIRST_LOOK_S = 2.0
"""The timeout for the first connection to each broker's advertised address.

`probe_topics` later retries the addresses that failed, with the full timeout.
"""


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
    except InvalidResponse as error:
        hint = "check the port, and whether the server requires --tls"
        raise RuntimeError(f"{bootstrap} does not respond as a Kafka server does ({error}): {hint}") from error
    except (KafkaError, PermissionError) as error:
        raise RuntimeError(f"{bootstrap}: {error}") from error
    except (OSError, ProtocolError) as error:
        hint = "check that the server runs, that this is its Kafka port, and whether it requires --tls or --sasl"
        raise RuntimeError(f"no answer from {bootstrap}: {error}; {hint}") from error


class ExternalTarget(Startable):
    """An already running server at `bootstrap` ("host:port"), with the same interface as a broker that tests start.

    Unless the server is marked as disposable, `compat.kit.guard` rejects requests that could change existing data.
    """

    def __init__(self, bootstrap: str, access: Access | None = None, *, is_disposable: bool = False) -> None:
        if not (address := re.fullmatch(r"[^,\s/]+:([0-9]{1,5})", bootstrap)) or int(address[1]) > 65535:
            raise ValueError(f"{bootstrap!r} must have the form HOST:PORT, with one address")
        self.name = self.bootstrap = bootstrap
        self.access = access or OPEN
        self.server = Server(bootstrap, None if is_disposable else Guard(new_prefix()), self.access)
        self.topics = TopicSetup()
        self.waits = WaitHistory()
        self.setup_versions: dict[tuple[str, int], int] = {}
        """The API version to use for test setup when the usual one has failed on this server.

        The format is {(API name, failed version): replacement version}.
        """
        self.left_behind = ""
        """A message that lists the resources which the cleanup could not delete because the server lacks an API."""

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
        """Check that the server responds, and find its brokers. Raises RuntimeError."""
        with _as_runtime_error(self.bootstrap):
            with connect(self.bootstrap, FIRST_RESPONSE_TIMEOUT_S, "compat-ready", self.access) as wire:
                wire.versions()
            try:
                self.server.look(_FIRST_LOOK_S)
            except (TimeoutError, ConnectionError) as error:
                problem = f"responds to ApiVersions, but not to Metadata ({error})"
                raise RuntimeError(f"{self.bootstrap} {problem}; no client can work without Metadata") from error

    def probe_topics(self, timeout_s: float = TIMEOUT_S, *, prefers_one_replica: bool = True) -> None:
        """Create trial topics to learn which request version and topic settings the server accepts.

        Raises RuntimeError if the server forbids creating or deleting topics.
        """
        with _as_runtime_error(self.bootstrap):
            if self.server.unreachable:
                self.server.look(timeout_s)
            self.topics = probe(self.server, timeout_s, prefers_one_replica=prefers_one_replica)

    def is_there(self, timeout_s: float, *, may_restart: bool = True) -> bool:
        """Return whether the server responds to ApiVersions.

        With `may_restart`, keep trying to connect until the timeout, in case the server is restarting. Otherwise try
        only once.
        """
        deadline = time.monotonic() + (timeout_s if may_restart else 0)
        while True:
            with (
                suppress(OSError, ProtocolError, KafkaError),
                connect(self.bootstrap, timeout_s, "compat-ready", self.access) as wire,
            ):
                return bool(wire.versions())
            if time.monotonic() >= deadline:
                return False
            time.sleep(0.2)

    def stop(self) -> None:
        """Remove what the run has created, and leave the server running. Raises RuntimeError if that fails."""
        if left_behind := clean_up(self.server):
            self.left_behind = left_behind
            sys.stderr.write(f"{left_behind}\n")

    kill = remove = stop

    def restart(self, kill: bool = False) -> None:
        raise self._refused("it cannot be killed" if kill else "it cannot be restarted")

    def log_tail(self) -> str:
        """Return a placeholder for failure reports, because the server's log is not available."""
        return f"{self.bootstrap} runs elsewhere"

    def _refused(self, what: str) -> UnsuitableServer:
        return UnsuitableServer(f"{self.bootstrap} runs elsewhere: {what}")
