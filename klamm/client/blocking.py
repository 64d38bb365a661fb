"""The blocking driver for client operations. It works with klamm and with Kafka, including older releases.

It avoids importing asyncio, which would double a command's startup time. That matters because health checks run a
command every few seconds.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from contextlib import closing, suppress
from typing import TYPE_CHECKING, Any, Final, Protocol, Self, TypeVar

from klamm.client.operation import (
    ANY_BROKER,
    CONTROLLER,
    LOOKUP_CLIENT_ID,
    Backoff,
    FindCoordinator,
    FindCoordinators,
    FindLeaders,
    Incomplete,
    Notice,
    Offload,
    Operation,
    ReadClock,
    Send,
    TopicLeaders,
    Unobserved,
    WantsWarnings,
    check,
)
from klamm.client.wire_client import WireClient
from klamm.kproto import errors
from klamm.kproto.apis import APIS
from klamm.kproto.catalog import message_class
from klamm.kproto.codec_writer import UnsupportedField
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.system.addresses import address_text

if TYPE_CHECKING:
    import ssl

    from klamm.client.bootstrap import Outcome
    from klamm.client.sasl_login import Login
    from klamm.kproto.schema import Message

R = TypeVar("R")

_TIMEOUT_MIN_S: Final = 0.1
"""The minimum socket timeout. A socket with a timeout of 0 would not wait at all."""
_LOOKUP_AGE_S: Final = 5.0
"""How long partition leaders are cached. After that, a new lookup discovers added partitions."""
_FIND_ONE_KEY: Final = 3
"""The last FindCoordinator version that looks up a single group instead of a list."""
_NAMES_SOFTWARE: Final = 3
"""The version of the ApiVersions request that `probe` sends. It is the first version whose response lists features.

The version is not negotiated, because Kafka allows no second ApiVersions request before the client logs in.
"""


class BlockingClock(Protocol):
    """A clock in seconds. The `time` module satisfies this protocol."""

    def monotonic(self) -> float: ...
    def sleep(self, seconds: float, /) -> None: ...


class ConnectionFailed(KafkaError):
    """A broker cannot be reached, or did not respond. The message names its address."""


class Unreachable(ConnectionFailed):
    """No bootstrap server responded.

    `is_final` is set if none of the host names could be resolved, so retrying is useless.
    """

    def __init__(self, message: str, is_final: bool = False) -> None:
        super().__init__(errors.BROKER_NOT_AVAILABLE, message)
        self.is_final = is_final

    def __str__(self) -> str:
        return self.message


class Refused(Unreachable):
    """A broker rejected the client's credentials, or the client rejected the broker's certificate."""


class Client:
    """A blocking Kafka client that runs operations. It opens and reopens broker connections as needed.

    `timeout_s` limits the wait for each response. `retry_s` limits the total time for retries, and defaults to
    `timeout_s`.
    """

    def __init__(
        self,
        servers: Iterable[str],
        clock: BlockingClock,
        *,
        timeout_s: float = 30.0,
        client_id: str = "klamm",
        tls: ssl.SSLContext | None = None,
        login: Login | None = None,
    ) -> None:
        """Connect to the first of `servers` (host:port) that responds. Raises Unreachable with each server's error."""
        self.retry_s = timeout_s
        self._servers, self._clock, self._timeout_s = list(servers), clock, max(timeout_s, _TIMEOUT_MIN_S)
        self._client_id, self._tls, self._login = client_id, tls, login
        self._connections: dict[str, WireClient] = {}
        self._brokers: dict[int, str] = {}
        self._topics: dict[str, tuple[float, TopicLeaders]] = {}
        self._coordinators: dict[str, int] = {}
        self.server = ""
        """The address of the broker that receives `ANY_BROKER` requests."""
        self.uses_advertised = False
        """Whether to connect to a broker's advertised address even if the cluster lists only one broker.

        By default, the bootstrap server is assumed to be that broker. Set this if the bootstrap server may be a
        different broker, which is fenced and therefore not listed.
        """
        self.on_warning: Callable[[str], object] | None = None
        """Called with each distinct warning: what a result leaves out, or that a request is retried after a timeout."""
        self.is_incomplete = False
        """Whether a result has left something out."""
        self._warnings: set[str] = set()
        self._opener: Client | None = None
        """The client whose `Unobserved` operation this one runs."""
        self._timeout_message = ""
        """The error of the last requests, if one of them has timed out."""
        self._any_connection()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        while self._connections:
            self._connections.popitem()[1].close()

    def for_lookups(self, timeout_s: float, retry_s: float) -> Client:
        """Open another client to the same cluster, whose requests tests do not observe. Raises Unreachable."""
        client = Client(
            [self.server, *self._servers],
            self._clock,
            timeout_s=timeout_s,
            client_id=LOOKUP_CLIENT_ID,
            tls=self._tls,
            login=self._login,
        )
        client.retry_s, client.uses_advertised = retry_s, self.uses_advertised
        return client

    def run(self, operation: Operation[R]) -> R:
        """Run an operation. Raises KafkaError, and ProtocolError for an invalid request or response."""
        result: Any = None
        while True:
            try:
                effect = operation.throw(result) if isinstance(result, KafkaError) else operation.send(result)
            except StopIteration as done:
                return done.value  # type: ignore[no-any-return]
            try:
                result = None if effect is None else self._fulfil(effect)
            except KafkaError as error:
                result = error

    def _fulfil(self, effect: object) -> Any:
        match effect:
            case Send():
                return self._send(effect)
            case list():
                return self._send_all(effect)
            case FindLeaders():
                return self._find_leaders(effect)
            case FindCoordinator():
                return self._find_coordinator(effect.group_id)
            case FindCoordinators():
                return [broker.node_id for broker in self.metadata().brokers]
            case ReadClock():
                return self._clock.monotonic() * 1000
            case Unobserved():
                with self.for_lookups(self._timeout_s, self.retry_s) as client:
                    client._opener = self._opener or self
                    return client.run(effect.operation)
            case Offload():
                return effect.function()
            case Incomplete() | Notice():
                self.is_incomplete = self.is_incomplete or isinstance(effect, Incomplete)
                self._warn(effect.warning)
                return None
            case WantsWarnings():
                return self.on_warning is not None
        assert isinstance(effect, Backoff)
        return self._pause(effect)

    def _pause(self, backoff: Backoff) -> bool:
        pause_ms = backoff.pause_ms(self._clock.monotonic() * 1000, self.retry_s * 1000)
        if pause_ms is None:
            return False
        if self._timeout_message:  # the user's timeout is over, but another broker may take over
            (self._opener or self)._warn(f"{self._timeout_message}; trying again")
        self._forget()
        self._clock.sleep(pause_ms / 1000)
        return True

    def _warn(self, warning: str) -> None:
        if self.on_warning is not None and warning not in self._warnings:
            self._warnings.add(warning)
            self.on_warning(warning)

    # -- lookups

    def metadata(self, topics: Iterable[str] = (), *, is_creating: bool = False) -> MetadataResponse:
        """Request metadata for the given topics, and refresh the cached broker addresses. Raises KafkaError."""
        rows = [MetadataRequest.MetadataRequestTopic(name=name) for name in topics]
        request = MetadataRequest(topics=rows, allow_auto_topic_creation=is_creating)
        response: MetadataResponse = self._send(Send(ANY_BROKER, request))
        self._brokers = {row.node_id: address_text(row.host, row.port) for row in response.brokers}
        return response

    def versions(self, broker_id: int) -> Mapping[int, tuple[int, int]]:
        """Return the broker's supported version range for each API key. Raises KafkaError."""
        _, connection = self._connection(broker_id)
        return connection.versions()

    def probe(self, address: str, request: Message, timeout_s: float, *, is_broker: bool) -> Any:
        """Send an ApiVersions request on a new connection, without logging in.

        Returns the response, or None on failure.

        A controller is tried both without and with TLS, because its listener can use another protocol than the client
        listener.
        """
        for tls in [self._tls] if is_broker else dict.fromkeys([None, self._tls]):
            with (
                suppress(OSError, ProtocolError, KafkaError),
                WireClient(address, timeout_s, self._client_id, tls) as connection,
            ):
                return connection.ask(request, _NAMES_SOFTWARE, message_class("ApiVersionsResponse"))
        return None

    def _forget(self) -> None:
        self._topics.clear()
        self._coordinators.clear()

    def _find_leaders(self, lookup: FindLeaders) -> dict[str, TopicLeaders | KafkaError]:
        now_s = self._clock.monotonic()
        topics: dict[str, TopicLeaders | KafkaError] = {}
        for name in lookup.topics:
            if name in self._topics:
                expires_s, cached = self._topics[name]
                if now_s < expires_s:
                    topics[name] = cached
        missing = [name for name in lookup.topics if name not in topics]
        try:
            rows = self.metadata(missing, is_creating=lookup.is_creating).topics if missing else []
        except KafkaError as error:
            return topics | dict.fromkeys(missing, error)
        for row in rows:
            name = row.name or ""
            if row.error_code:
                topics[name] = KafkaError(row.error_code, f"topic {name}: {errors.info(row.error_code).message}")
            else:
                leaders = dict(sorted((one.partition_index, one.leader_id) for one in row.partitions))
                topics[name] = topic = TopicLeaders(row.topic_id, leaders)
                self._topics[name] = now_s + _LOOKUP_AGE_S, topic
        return topics

    def _find_coordinator(self, group_id: str) -> int:
        from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest

        if group_id not in self._coordinators:
            response = self._send(Send(ANY_BROKER, FindCoordinatorRequest(key=group_id), _FIND_ONE_KEY))
            check(response)
            self.metadata()  # the broker may be new, or have a new address
            self._coordinators[group_id] = response.node_id
        return self._coordinators[group_id]

    # -- requests

    def _send(self, send: Send) -> Any:
        (response,) = self._send_all([send])
        if isinstance(response, KafkaError):
            raise response
        return response

    def _send_all(self, sends: Sequence[Send]) -> list[Any]:
        """Send all requests, then read all responses. A failed request's result is a KafkaError."""
        results: list[Any] = [None] * len(sends)
        connections, sent = {}, []
        self._timeout_message = ""
        try:
            for number, send in enumerate(sends):  # connect first, because that may need a Metadata request
                try:
                    connections[number] = self._connection(send.destination)
                except KafkaError as error:
                    results[number] = error
            for number, (address, connection) in connections.items():
                _, request, newest = sends[number]
                try:
                    version = connection.newest_version(request, newest)
                    sent.append((number, version, connection.send(request, version)))
                except (KafkaError, UnsupportedField, OSError) as error:
                    results[number] = self._failure(address, error)
            for number, version, correlation_id in sent:
                address, connection = connections[number]
                response = message_class(f"{APIS[sends[number].request.__schema__.key].name}Response")
                try:
                    results[number] = connection.receive(response, version, correlation_id)
                except OSError as error:
                    results[number] = self._failure(address, error)
        except BaseException:
            self.close()  # a pending response must not be matched to a later request
            raise
        if any(send.destination == CONTROLLER for send in sends):
            self._forget()
        return results

    def _failure(self, address: str, error: Exception) -> KafkaError:
        if not isinstance(error, OSError):
            return error if isinstance(error, KafkaError) else KafkaError(errors.UNSUPPORTED_VERSION, str(error))
        if address in self._connections:
            self._connections.pop(address).close()
        code = errors.REQUEST_TIMED_OUT if isinstance(error, TimeoutError) else errors.NETWORK_EXCEPTION
        return self._connection_failed(code, f"the connection to {address} failed", error)

    def _connection_failed(self, code: int, what: str, cause: Exception) -> ConnectionFailed:
        message = f"{what}: {failure_text(cause)}"
        if isinstance(cause, TimeoutError):
            self._timeout_message = message
        return ConnectionFailed(code, message)

    # -- connections

    def _connection(self, destination: int) -> tuple[str, WireClient]:
        """Return the address of the destination broker and a connection to it.

        If the cluster has only one broker, the bootstrap connection is used instead of the advertised address. This is
        needed inside a container, where the address that is advertised to outside clients is unreachable.
        """
        if destination >= 0 and destination not in self._brokers:
            self.metadata()
            if destination not in self._brokers:
                raise KafkaError(errors.BROKER_NOT_AVAILABLE, f"the cluster has no broker {destination}")
        if destination < 0 or (len(self._brokers) == 1 and not self.uses_advertised):
            return self._any_connection()
        address = self._brokers[destination]
        try:
            return address, self._connect(address)
        except (OSError, ProtocolError, KafkaError) as error:
            what = f"broker {destination} cannot be reached at {address}"
            raise self._connection_failed(errors.BROKER_NOT_AVAILABLE, what, error) from None

    def _any_connection(self) -> tuple[str, WireClient]:
        """Return a connection to the last used broker.

        If that fails, connect to the first other broker that responds.
        """
        if (connection := self._live_connection(self.server)) is not None:
            return self.server, connection
        addresses = list(dict.fromkeys(filter(None, [self.server, *self._servers, *self._brokers.values()])))
        failures: dict[str, Exception] = {}
        with closing(self._open_each(addresses)) as outcomes:
            for address, outcome in outcomes:
                try:
                    if isinstance(outcome, Exception):
                        raise outcome
                    connection = self._adopt(address, outcome)
                except (OSError, ProtocolError, KafkaError) as error:
                    failures[address] = error
                else:
                    self.server = address
                    return address, connection
        failures = {address: failures[address] for address in addresses}
        is_final = all(isinstance(error, socket.gaierror) for error in failures.values())
        reasons = [
            f"{name}: {'not a Kafka broker: ' if isinstance(error, ProtocolError) else ''}{failure_text(error)}"
            for name, error in failures.items()
        ]
        raise (Refused if any(map(_is_refusal, failures.values())) else Unreachable)("; ".join(reasons), is_final)

    def _open_each(self, addresses: Sequence[str]) -> Generator[Outcome, None, None]:
        if len(addresses) > 1:
            from klamm.client.bootstrap import connect_to_each  # imports `threading`, which one server does not need

            yield from connect_to_each(addresses, self._open, self._timeout_s, self._clock.monotonic)
            return
        for address in addresses:
            try:
                yield address, self._open(address)
            except (OSError, ProtocolError, KafkaError) as error:
                yield address, error

    def _connect(self, address: str) -> WireClient:
        return self._live_connection(address) or self._adopt(address, self._open(address))

    def _live_connection(self, address: str) -> WireClient | None:
        if address in self._connections and self._connections[address].is_closed_by_peer():
            self._connections.pop(address).close()  # after a restart or an idle timeout
        return self._connections.get(address)

    def _open(self, address: str) -> WireClient:
        """Open a connection, and wait for the broker's first response. This can run on another thread."""
        connection = WireClient(address, self._timeout_s, self._client_id, self._tls)
        try:
            connection.versions()
        except BaseException:
            connection.close()
            raise
        return connection

    def _adopt(self, address: str, connection: WireClient) -> WireClient:
        """Log in on a new connection and keep it, unless there is one to that address already."""
        if (existing := self._live_connection(address)) is not None:
            connection.close()
            return existing
        try:
            if self._login is not None:
                connection.authenticate(self._login)
        except BaseException:
            connection.close()
            raise
        self._connections[address] = connection
        return connection


def _is_refusal(error: Exception) -> bool:
    """Return whether the error is a SASL or TLS failure.

    The check does not import `ssl`, which only TLS clients load.
    """
    return isinstance(error, KafkaError) or type(error).__module__ == "ssl"


def failure_text(error: Exception) -> str:
    """Return a short message that says why a connection or request failed."""
    if isinstance(error, TimeoutError):
        return "no response in time"
    if isinstance(error, ConnectionFailed):
        return error.message
    return str(error.strerror or error) if isinstance(error, OSError) else str(error)
