"""Manages one workload client's connections: finds leaders and coordinators, and retries as client libraries do."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from typing import Any, Final, NamedTuple, TypeVar

from compat.harness.fitting import fit
from compat.kit.guard.client import Client, Server, error_codes
from compat.kit.workload.schedule import Schedule
from klamm.kproto import errors
from klamm.kproto.catalog import message_class
from klamm.kproto.errors import KafkaError, ProtocolError

R = TypeVar("R")

GROUP, TRANSACTION = 0, 1
"""The values of FindCoordinator's `key_type`."""
_NEWEST: Final = {
    "Metadata": 12, "FindCoordinator": 3, "OffsetFetch": 7, "OffsetCommit": 9, "AddPartitionsToTxn": 3,
    "InitProducerId": 5, "EndTxn": 4, "TxnOffsetCommit": 4,
}  # fmt: skip
"""The highest version of each API that load test clients send by default.

Later versions have a different request layout, or use KIP-890 transactions.
"""
_OLD_CLIENT: Final = {"Produce": 7, "Fetch": 11, "JoinGroup": 5, "SyncGroup": 3, "Heartbeat": 3, "OffsetCommit": 7}
"""The highest versions that a client with `is_old` sends. It imitates a library without flexible versions."""
_WITHOUT_TOPIC_IDS: Final = {"Produce": 12, "Fetch": 12}
_BRIEF_WAITS: Final = (errors.CONCURRENT_TRANSACTIONS, errors.UNSTABLE_OFFSET_COMMIT)
"""Retriable errors that occur in normal operation.

Any other retriable error is taken as a sign that a leader or coordinator has changed.
"""
_BACKOFF_MIN_S, _BACKOFF_MAX_S = 0.01, 0.5


class Failure(Exception):
    """A request has failed. `code` is Kafka's error code, or None for other failures such as a timeout.

    If `code` is None, the message is the API name followed by `detail`, as in "SyncGroup returned no assignment".
    `has_lasted` is true if retries kept getting this same error for most of the timeout.
    """

    def __init__(self, api: str, code: int | None, detail: str = "", *, is_timeout: bool = False) -> None:
        super().__init__(f"{api} {detail}" if code is None else f"{api} failed with {errors.name_of(code)} ({code})")
        self.api, self.code, self.has_lasted = api, code, False
        self.is_timeout, self.time_s = is_timeout, time.monotonic()

    @property
    def may_be_slowness(self) -> bool:
        waits = errors.COORDINATOR_LOAD_IN_PROGRESS, errors.REQUEST_TIMED_OUT, *_BRIEF_WAITS
        return self.is_timeout or self.code in waits

    @property
    def is_retriable(self) -> bool:
        return self.code is None or errors.info(self.code).retriable


@dataclass(frozen=True)
class Context:
    """The server details and the schedule that all workload clients share.

    `versions` maps each API name to the version range that both the server and the kit support.
    """

    server: Server
    versions: Mapping[str, tuple[int, int]]
    schedule: Schedule
    has_second_transaction_protocol: bool
    sweep_s: float
    """The interval at which the server scans for timed-out transactions in order to abort them."""

    def supports(self, api: str, version: int = 0) -> bool:
        low, high = self.versions.get(api, (0, -1))
        return high >= version and low <= max(_NEWEST.get(api, high), version)

    def describe_missing(self, api: str, version: int) -> str:
        """Say what the server lacks, for arguments with which `supports` has returned False."""
        if api not in self.versions:
            return f"the server does not advertise {api}"
        low, high = self.versions[api]
        if high < version:
            return f"the server does not advertise {api} v{version} or later"
        return f"the workload needs {api} v{_NEWEST[api]} or earlier, but the server's versions begin with v{low}"


class Topic(NamedTuple):
    """A topic of the workload. `topic_id` is all zeros if the server has no topic ids."""

    name: str
    topic_id: bytes
    partitions: int


class Pending(NamedTuple):
    """A request that has been sent and awaits its response. Pass it to `Connections.receive`."""

    client: Client
    api: str
    version: int
    number: int
    sent_s: float


class Connections:
    """One connection to each broker that the client needs. Not thread-safe. Requests raise Failure.

    `disturbed_s` is the last time at which a connection failed, or a leader or coordinator was unavailable.
    """

    def __init__(self, context: Context, name: str, topic: Topic, *, is_old: bool = False, wait_s: float = 0) -> None:
        """Prepare a client's connections, which are opened on first use.

        `wait_s` is added to every timeout. Group members need this, because JoinGroup can block.
        """
        self._context, self._name, self._topic = context, name, topic
        self.timeout_s = context.schedule.timeout_s + wait_s
        self._newest = _NEWEST | ({} if any(topic.topic_id) else _WITHOUT_TOPIC_IDS) | (_OLD_CLIENT if is_old else {})
        self._clients: dict[int, Client] = {}
        self._leaders: dict[int, int] = {}
        self._coordinators: dict[tuple[int, str], int] = {}
        self.disturbed_s = -math.inf
        self.working_apis: set[str] = set()
        """The APIs for which this client has had a response without an error."""
        self.unanswered: Pending | None = None
        """The first request that got no response since this client's latest response."""

    def cut(self) -> None:
        """Close all connections, even with requests in flight. The next request opens a new one."""
        while self._clients:
            self._clients.popitem()[1].close()

    def version(self, api: str, newest: int | None = None) -> int:
        low, high = self._context.versions[api]
        return max(low, min(high, self._newest.get(api, high) if newest is None else newest))

    def send(self, broker: int, api: str, newest: int | None = None, /, **fields: Any) -> Pending:
        """Send a request without waiting. Fields that its version lacks are left out."""
        server, version = self._context.server, self.version(api, newest)
        self._context.schedule.pause(0)
        request = fit(message_class(f"{api}Request"), version, **fields)
        if broker not in self._clients:
            self._clients[broker] = Client(server, self._name, self.timeout_s, broker)
        try:
            number = self._clients[broker].send(request, version)
        except (OSError, ProtocolError, KafkaError) as error:
            raise self._no_response(api, error) from None
        return Pending(self._clients[broker], api, version, number, time.monotonic())

    def receive(self, pending: Pending) -> Any:
        """Wait for a response. The caller must check its error codes."""
        try:
            response = pending.client.receive(message_class(f"{pending.api}Response"), pending.version, pending.number)
        except (OSError, ProtocolError, KafkaError) as error:
            self.unanswered = self.unanswered or pending
            raise self._no_response(pending.api, error) from None
        self.unanswered = None
        return response

    def _no_response(self, api: str, error: Exception) -> Failure:
        failure = self.failure(api, None, f"got no valid response ({error})")
        failure.is_timeout = isinstance(error, TimeoutError)
        return failure

    def failure(self, api: str, code: int | None, detail: str = "") -> Failure:
        """Build a Failure for the caller to raise, and drop the cached state that it may have made stale.

        A failure without an error code closes all connections. Most retriable failures clear the cached leaders and
        coordinators.
        """
        failure = Failure(api, code, detail)
        if code is None:
            self.cut()
        if failure.is_retriable and code not in _BRIEF_WAITS:
            self.disturbed_s = time.monotonic()
            self._leaders, self._coordinators = {}, {}
        return failure

    def call(
        self, broker: int, api: str, newest: int | None = None, /, *, expected: Collection[int] = (), **fields: Any
    ) -> Any:
        """Send a request without retrying, and return the response. Raises Failure for errors not in `expected`."""
        response = self.receive(self.send(broker, api, newest, **fields))
        if codes := error_codes(response) - {errors.NONE, *expected}:
            # OPERATION_NOT_ATTEMPTED only follows from another partition's error.
            raise self.failure(api, min(codes, key=lambda code: code == errors.OPERATION_NOT_ATTEMPTED))
        self.working_apis.add(api)
        return response

    def retrying(self, attempt: Callable[[], R], also: Collection[int] = ()) -> R:
        """Call `attempt` until it succeeds or the timeout expires, and return its result.

        A Failure is retried if it is retriable or its code is in `also`. Any other Failure is raised at once.
        """
        schedule = self._context.schedule
        began_s = changed_s = time.monotonic()
        code, backoff_s = None, _BACKOFF_MIN_S
        while True:
            try:
                return attempt()
            except Failure as failure:
                if failure.code != code:
                    code, changed_s = failure.code, time.monotonic()
                if not (failure.is_retriable or code in also) or schedule.is_overdue(began_s):
                    failure.has_lasted = schedule.is_overdue(changed_s - schedule.timeout_s / 4)
                    raise
                schedule.pause(backoff_s)
                backoff_s = min(2 * backoff_s, _BACKOFF_MAX_S)

    def ask(self, kind: int, key: str, api: str, newest: int | None = None, /, **fields: Any) -> Any:
        """Send a request to the coordinator of the group or transaction `key`, with retries. Return the response."""
        return self.retrying(lambda: self.call(self.coordinator(kind, key), api, newest, **fields))

    def describe(self) -> Any:
        """Return the topic's entry in a Metadata response, in which partitions may have errors."""
        topics = [{"name": self._topic.name}]
        home = self._context.server.home
        response = self.receive(self.send(home, "Metadata", topics=topics, allow_auto_topic_creation=False))
        if code := next((row.error_code for row in response.topics), errors.UNKNOWN_TOPIC_OR_PARTITION):
            raise self.failure("Metadata", code)
        self.working_apis.add("Metadata")
        return response.topics[0]

    def leader(self, partition: int) -> int:
        if partition not in self._leaders:
            rows = [row for row in self.describe().partitions if row.leader_id >= 0]
            self._leaders = {row.partition_index: self._known(row.leader_id) for row in rows}
            if partition not in self._leaders:
                raise self.failure("Metadata", errors.LEADER_NOT_AVAILABLE)
        return self._leaders[partition]

    def coordinator(self, kind: int, key: str) -> int:
        if (kind, key) not in self._coordinators:
            response = self.call(self._context.server.home, "FindCoordinator", key=key, key_type=kind)
            self._coordinators[kind, key] = self._known(response.node_id)
        return self._coordinators[kind, key]

    def _known(self, broker: int) -> int:
        server = self._context.server
        return broker if broker in server.brokers else server.home
