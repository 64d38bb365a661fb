"""A blocking client for commands that talk to a running cluster, klamm or real Kafka, also older versions.

Without an event loop, a command starts in half the time: health checks run one every few seconds.
"""

from __future__ import annotations

import socket
import time
from collections.abc import Callable, Iterable, Sequence
from types import TracebackType
from typing import TYPE_CHECKING, Final, Self, TypeVar

from klamm.cli.client_access import OPEN, access_from, read_settings
from klamm.client.wire_client import WireClient
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.kproto.schema import Message
from klamm.server.config.addresses import Address, address_text, parse_address

if TYPE_CHECKING:
    import argparse

    from klamm.cli.client_access import Access

DEFAULT_SERVER: Final = "127.0.0.1:9092"
PAUSE_S: Final = 0.1
_SECONDS_MAX: Final = 1_000_000
_TIMEOUT_MIN_S: Final = 0.1
"""A socket with a timeout of 0 would not wait at all."""
R = TypeVar("R", bound=Message)


class Unreachable(Exception):
    """No bootstrap server responded. `is_final`: no host name can be resolved, so another try is useless."""

    def __init__(self, message: str, is_final: bool = False) -> None:
        super().__init__(message)
        self.is_final = is_final


class Refused(Unreachable):
    """A broker refused the client's credentials, or the client the broker's certificate."""


def add_server_argument(parser: argparse.ArgumentParser) -> None:
    """Add the options of all commands that talk to a running cluster."""
    parser.add_argument(
        "--bootstrap-server",
        metavar="HOST:PORT",
        default=DEFAULT_SERVER,
        help=f"one or more brokers, separated by commas; the first that responds is used (default: {DEFAULT_SERVER})",
    )
    parser.add_argument(
        "--command-config", metavar="FILE", help="a properties file of a Kafka client, for TLS and SASL"
    )


def access_of(args: argparse.Namespace) -> Access:
    """What --command-config says. Raises ConfigError and OSError."""
    return access_from(read_settings(args.command_config))


def seconds(text: str) -> float:
    """A number of seconds on the command line. Raises argparse.ArgumentTypeError."""
    import argparse

    try:
        value = float(text)
    except ValueError:
        value = -1.0
    if not 0 <= value <= _SECONDS_MAX:
        raise argparse.ArgumentTypeError(f"must be a number of seconds from 0 to {_SECONDS_MAX}, not {text!r}")
    return value


def parse_bootstrap(text: str) -> list[Address]:
    """`host:port` entries, separated by commas. Raises ValueError."""
    found = []
    for entry in text.split(","):
        address = parse_address(entry.strip())
        if address is None or not 0 < address.port <= 65535:
            raise ValueError(f"--bootstrap-server must be a list of host:port, not {entry!r}")
        found.append(address)
    return found


def describe_error(code: int, message: str | None = None) -> str:
    """Kafka's name of an error, with the server's message or the general one."""
    info = errors.info(code)
    return f"{info.name}: {message or info.message}"


class ClusterClient:
    """Connections to the nodes of a cluster, one request at a time.

    Every request raises OSError if the connection fails, ProtocolError for an invalid response, and KafkaError if the
    broker does not support the request.
    """

    def __init__(
        self, servers: Iterable[Address], *, timeout_s: float, client_id: str = "klamm", access: Access = OPEN
    ) -> None:
        """Connect to the first of `servers` that responds. Raises Unreachable with the reason of each."""
        self._timeout_s = max(timeout_s, _TIMEOUT_MIN_S)
        self._client_id, self._access = client_id, access
        self._brokers: dict[int, Address] = {}
        self._others: dict[Address, WireClient] = {}
        self.first: WireClient
        """The connection to the bootstrap server."""
        failures: dict[str, Exception] = {}
        for server in servers:
            try:
                self.first = self._connect(server)
                self.server = server
                return
            except (OSError, ProtocolError, KafkaError) as error:
                failures[address_text(*server)] = error
        is_final = all(isinstance(error, socket.gaierror) for error in failures.values())
        reasons = [
            f"{name}: {'not a Kafka broker: ' if isinstance(error, ProtocolError) else ''}{failure_text(error)}"
            for name, error in failures.items()
        ]
        raise (Refused if any(map(_is_refusal, failures.values())) else Unreachable)("; ".join(reasons), is_final)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        for connection in (self.first, *self._others.values()):
            connection.close()

    def ask(self, request: Message, response: type[R], newest: int | None = None) -> R:
        """Send a request to the bootstrap server. `newest` limits the version."""
        return self.first.ask_newest(request, response, newest)

    def ask_controller(
        self, request: Message, response: type[R], codes: Callable[[R], Sequence[int]], newest: int | None = None
    ) -> R:
        """Send a request that only the controller can serve. `codes` returns the errors of a response.

        A KRaft broker forwards it. Brokers of older clusters refuse it with NOT_CONTROLLER, and it is sent again to the
        controller that the metadata names.
        """
        deadline = time.monotonic() + self._timeout_s
        result = self.ask(request, response, newest)
        while errors.NOT_CONTROLLER in codes(result) and time.monotonic() < deadline:
            controller_id = self.metadata([]).controller_id
            if controller_id in self._brokers:
                result = self.connection_to(controller_id).ask_newest(request, response, newest)
            if errors.NOT_CONTROLLER in codes(result):
                time.sleep(PAUSE_S)  # an election is running
        return result

    def connection_to(self, node_id: int) -> WireClient:
        """The connection to a broker. Raises KafkaError with BROKER_NOT_AVAILABLE if it is not registered.

        An only broker is the bootstrap server, whatever address it advertises: inside a container, the address for
        clients outside cannot be reached.
        """
        if node_id not in self._brokers:
            self.metadata([])
        address = self._brokers.get(node_id)
        if address is None:
            raise KafkaError(errors.BROKER_NOT_AVAILABLE, f"the cluster has no broker {node_id}")
        if len(self._brokers) == 1 or address == self.server:
            return self.first
        if address not in self._others:
            self._others[address] = self._connect(address)
        return self._others[address]

    def metadata(self, topics: Iterable[str] | None, *, is_creating: bool = False) -> MetadataResponse:
        """The brokers and the given topics; None: all topics. `is_creating`: the broker can create missing topics."""
        rows = None if topics is None else [MetadataRequest.MetadataRequestTopic(name=name) for name in topics]
        response = self.ask(MetadataRequest(topics=rows, allow_auto_topic_creation=is_creating), MetadataResponse)
        self._brokers = {row.node_id: Address(row.host, row.port) for row in response.brokers}
        return response

    def _connect(self, address: Address) -> WireClient:
        connection = WireClient(address_text(*address), self._timeout_s, self._client_id, self._access.tls)
        try:
            if self._access.login is not None:
                connection.authenticate(self._access.login)
            connection.versions()
        except BaseException:
            connection.close()
            raise
        return connection


def _is_refusal(error: Exception) -> bool:
    """Whether SASL or TLS failed. The module `ssl` is loaded only for clients that use it."""
    return isinstance(error, KafkaError) or type(error).__module__ == "ssl"


def failure_text(error: Exception) -> str:
    """Why a connection or request failed."""
    if isinstance(error, TimeoutError):
        return "no response in time"
    if isinstance(error, KafkaError):
        return describe_error(error.code, error.message)
    return str(error.strerror or error) if isinstance(error, OSError) else str(error)
