"""The client for a server that the kit did not start.

It checks each request against the rules that protect the server's existing data (`rules.py`), and then sends it to the
right broker at that broker's advertised address.

An advertised address can lead to a different server. Containers often advertise localhost:9092, and many share one
cluster id, so comparing ids does not help. The kit therefore sends only Metadata requests to an advertised address
until `Server.verify` has confirmed it. This check is skipped if a broker advertises the bootstrap address itself.
The one exception is the first trial topic, which may have to be created at the controller's unconfirmed address.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any, Final, Self, TypeVar

from compat.harness.access import OPEN, Access, connect
from compat.harness.fitting import fit
from compat.kit.guard.addresses import Address, DifferingAddress, differing_addresses, is_same_address
from compat.kit.guard.rules import READS, Guard, Refused, api_of, as_list, structs, topic_of
from klamm.kproto import errors
from klamm.kproto.apis import APIS, METADATA
from klamm.kproto.catalog import message_class
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.kproto.schema import Message
from klamm.kproto.uuids import uuid_text
from klamm.system.addresses import address_text, split_address
from klamm.testing.wire import WireClient

M = TypeVar("M", bound=Message)

TIMEOUT_S: Final = 20.0
FIRST_RESPONSE_TIMEOUT_S: Final = 5.0
"""The timeout for the first response from an address, which shows whether a server is listening there."""
_ATTEMPTS: Final = 3
_PAUSE_S: Final = 0.1
_CONNECTION_FAILURES: Final = (OSError, ValueError, OverflowError, ProtocolError, KafkaError)
_ANOTHER_CLUSTER: Final = "another cluster responds there"
_GROUP, _TRANSACTION, _SHARE_STATE = 0, 1, 2
_TO_LEADERS: Final = (
    "Produce", "Fetch", "ListOffsets", "OffsetForLeaderEpoch", "DeleteRecords", "DescribeProducers", "WriteTxnMarkers",
    "ShareFetch", "ShareAcknowledge",
)  # fmt: skip
_TO_TRANSACTION: Final = ("InitProducerId", "AddPartitionsToTxn", "AddOffsetsToTxn", "EndTxn", "DescribeTransactions")
_TO_CONTROLLER: Final = (
    "CreateTopics", "DeleteTopics", "CreatePartitions", "ElectLeaders", "AlterPartitionReassignments",
    "ListPartitionReassignments",
)  # fmt: skip
_TO_ALL: Final = {"ListGroups": "groups", "ListTransactions": "transaction_states"}
"""The APIs that must be sent to every broker, because each broker returns only its own entries.

Each API maps to the response field whose lists are then merged.
"""
_OF_A_BROKER: Final = (4, 8)
"""The config resource types for a broker's settings and loggers."""
_ERROR_FIELDS: Final = ("error_code", "partition_error_code")
_MOVED: Final = {errors.NOT_LEADER_OR_FOLLOWER, errors.NOT_COORDINATOR, errors.NOT_CONTROLLER}


class UnsuitableServer(RuntimeError):
    """A case or test cannot continue on this server. This does not count as a difference."""


class Server:
    """The state that all clients of one server share: its address, its brokers, and the `Guard` that protects its data.

    `guard` is None if the user has marked the server as disposable.
    """

    def __init__(self, bootstrap: str, guard: Guard | None, access: Access = OPEN) -> None:
        self.bootstrap, self.guard, self.access = bootstrap, guard, access
        self.brokers: dict[int, Address] = {}
        """The advertised host and port of each broker."""
        self.unreachable: dict[int, str] = {}
        """The brokers that a client cannot reach at their advertised addresses, each with the reason."""
        self.unverified: set[int] = set()
        """The brokers whose advertised address responds, but may belong to a different cluster."""
        self._verified: set[Address] = set()
        self._is_bootstrap: dict[Address, bool] = {}
        self.differing_addresses: set[DifferingAddress] = set()
        """The addresses in responses to any `Client` that contradict Metadata."""
        self.home = -1
        """The id of the default broker, used for requests that need no particular leader or coordinator."""
        self.controller = -1
        self.places: dict[tuple[Any, ...], int] = {}
        """The cached leader of each (topic, partition), and the cached coordinator of each (key type, key)."""
        self.session_brokers: dict[tuple[int, bool], int] = {}
        """The broker that holds each thread's fetch session, keyed by (thread, whether it is a share session).

        A Fetch or ShareFetch that names no partitions is sent to that broker.
        """

    def look(self, timeout_s: float = TIMEOUT_S) -> None:
        """Find the brokers, and connect to each advertised address that is new or has failed before.

        `timeout_s` applies to each address separately.
        """
        cluster = self._metadata(self.bootstrap, TIMEOUT_S)
        brokers = _brokers_in(cluster)

        def why_unreachable(node: int) -> str:
            has_worked = self.brokers.get(node) == brokers[node] and node not in self.unreachable
            return "" if has_worked else self._why_unreachable(brokers[node], cluster, timeout_s)

        with ThreadPoolExecutor() as pool:
            reasons = dict(zip(brokers, pool.map(why_unreachable, brokers), strict=True))
        is_given = any(map(self.is_bootstrap, brokers.values()))
        self.unverified = {
            node
            for node, reason in reasons.items()
            if reason.startswith(_ANOTHER_CLUSTER) or not (reason or is_given or brokers[node] in self._verified)
        }
        self.brokers, self.unreachable = brokers, {node: reason for node, reason in reasons.items() if reason}
        host, port = split_address(self.bootstrap)
        fitness = {node: (not reasons[node], at[1] == port, at[0] == host) for node, at in brokers.items()}
        self.home = max(sorted(fitness), key=fitness.__getitem__, default=-1)
        self.controller = cluster.controller_id

    def verify(self, topic: str, timeout_s: float) -> None:
        """Confirm that the advertised addresses lead to this cluster, by looking for a newly created topic at each.

        An address is confirmed once both it and the bootstrap address list `topic`. If only the bootstrap address lists
        the topic after the timeout, the advertised address is marked as unreachable.
        """
        # A single broker does not have to wait for the news from another one.
        deadline = time.monotonic() + (timeout_s if len(self.brokers) > 1 else min(timeout_s, FIRST_RESPONSE_TIMEOUT_S))
        while nodes := self.unverified - self.unreachable.keys():
            is_last = time.monotonic() > deadline
            exists = self._lists(self.bootstrap, topic, timeout_s)
            for node in nodes:
                is_listed = self._lists(address_text(*self.brokers[node]), topic, timeout_s)
                if is_listed and exists:
                    self._verified.add(self.brokers[node])
                    self.unverified.remove(node)
                elif is_last and exists and is_listed is False:
                    self.unreachable[node] = f"{_ANOTHER_CLUSTER}, which lacks a topic that the kit has just created"
            if is_last:
                return
            time.sleep(_PAUSE_S)

    def address(self, node_id: int) -> str:
        """Return a broker's advertised address if it is `reachable`, or else the bootstrap address."""
        # Another name for the given host may also resolve to an IP address at which another server listens. But the
        # given name of a cluster may resolve to all of its brokers.
        at_bootstrap = [node for node, address in self.brokers.items() if self.is_bootstrap(address)]
        if node_id not in self.reachable() or at_bootstrap == [node_id]:
            return self.bootstrap
        return address_text(*self.brokers[node_id])

    def reachable(self) -> list[int]:
        """Return the brokers that are known to respond at their advertised addresses."""
        return [node for node in self.brokers if node not in self.unreachable and node not in self.unverified]

    def is_bootstrap(self, address: Address) -> bool:
        if address not in self._is_bootstrap:
            self._is_bootstrap[address] = is_same_address(address, split_address(self.bootstrap))
        return self._is_bootstrap[address]

    def note_addresses(self, response: Message, version: int) -> None:
        """Record the broker addresses in a response that contradict Metadata.

        Metadata is refreshed first, because a broker may have moved.
        """
        if api_of(response) == "Metadata":
            return
        if set(differing_addresses(response, version, self.brokers)) - self.differing_addresses:
            with suppress(*_CONNECTION_FAILURES):
                brokers = _brokers_in(self._metadata(self.bootstrap, FIRST_RESPONSE_TIMEOUT_S))
                self.differing_addresses.update(differing_addresses(response, version, brokers))

    def _lists(self, address: str, topic: str, timeout_s: float) -> bool | None:
        """Return whether the server at an address has a topic, or None if that cannot be determined."""
        try:
            # A request that named the topic could create it.
            return any(row.name == topic for row in self._metadata(address, timeout_s, has_topics=True).topics)
        except _CONNECTION_FAILURES:
            return None

    def _metadata(self, address: str, timeout_s: float, *, has_topics: bool = False) -> MetadataResponse:
        """Request Metadata in the oldest version that includes the cluster id. If that fails, try the newest one."""
        request = MetadataRequest(topics=None if has_topics else [])
        with connect(address, timeout_s, "compat-ready", self.access) as wire:
            low, high = wire.versions().get(METADATA, (1, 1))
            with suppress(OSError, ProtocolError):
                if (cluster := wire.ask(request, max(low, 1, min(high, 2)), MetadataResponse)).brokers:
                    return cluster
        with connect(address, timeout_s, "compat-ready", self.access) as wire:
            return wire.ask(request, max(1, min(high, APIS[METADATA].high)), MetadataResponse)

    def _why_unreachable(self, address: Address, cluster: MetadataResponse, timeout_s: float) -> str:
        """Return why clients cannot use an advertised address, or "" if they can."""
        if address == split_address(self.bootstrap):  # a TLS certificate need not cover the host's other names
            return ""
        for attempts_left in reversed(range(_ATTEMPTS)):
            try:
                found = self._metadata(address_text(*address), timeout_s)
                break
            except _CONNECTION_FAILURES as error:
                if not attempts_left or isinstance(error, TimeoutError):
                    return str(error) or type(error).__name__
                time.sleep(_PAUSE_S)
        if found.cluster_id and cluster.cluster_id and found.cluster_id != cluster.cluster_id:
            return f"{_ANOTHER_CLUSTER}, with the id {found.cluster_id}"
        return ""


def _brokers_in(cluster: MetadataResponse) -> dict[int, Address]:
    return {broker.node_id: (broker.host, broker.port) for broker in cluster.brokers}


class Client:
    """A raw Kafka client that routes each request to the right broker, or to the broker `node_id` if that is given."""

    def __init__(
        self, server: Server, client_id: str = "compat", timeout_s: float = TIMEOUT_S, node_id: int | None = None
    ) -> None:
        self._server, self._client_id, self._timeout_s, self._node_id = server, client_id, timeout_s, node_id
        self._wires: dict[int | None, WireClient] = {}
        self._sent: dict[int, tuple[Message, list[tuple[WireClient, int]]]] = {}
        self._count = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        while self._wires:
            self._wires.popitem()[1].close()

    def send(self, request: Message, version: int) -> int:
        """Send a request without waiting, and return a number to pass to `receive`.

        Raises Refused if the request could change the server's existing data.
        """
        if self._server.guard is not None:
            self._server.guard.check(request, version)
        wires = [self._wire(node_id) for node_id in self._brokers_for(request, version)]
        self._count += 1
        self._sent[self._count] = request, [(wire, wire.send(request, version)) for wire in wires]
        return self._count

    def receive(self, response: type[M], version: int, number: int) -> M:
        """Wait for the response to a request."""
        request, sent = self._sent.pop(number)
        responses = [wire.receive(response, version, correlation_id) for wire, correlation_id in sent]
        first, *others = sorted(responses, key=lambda one: not any(error_codes(one)))
        for other in others:
            field = _TO_ALL[api_of(request)]
            getattr(first, field).extend(getattr(other, field))
        if self._server.guard is not None:
            self._server.guard.learn(request, first)
        self._server.note_addresses(first, version)
        if api_of(request) in _TO_CONTROLLER or error_codes(first) & _MOVED:
            self._server.places.clear()
        return first

    def ask(self, request: Message, version: int, response: type[M]) -> M:
        """Send a request and wait for its response."""
        return self.receive(response, version, self.send(request, version))

    def call(self, api: str, newest: int = 99, /, **values: Any) -> Any:
        """Send a request and return its response, using the highest common version that does not exceed `newest`.

        Raises KafkaError if there is no such version.
        """
        cls = message_class(f"{api}Request")
        known = APIS[cls.__schema__.key]
        low, high = self.versions().get(known.key, (0, -1))
        version = min(high, known.high, newest)
        if version < max(low, known.low):
            raise KafkaError(errors.UNSUPPORTED_VERSION, f"the server does not serve {api}")
        return self.ask(fit(cls, version, **values), version, message_class(f"{api}Response"))

    def versions(self) -> Mapping[int, tuple[int, int]]:
        """Return the bootstrap broker's version range for each API key."""
        return self._wire(None).versions()

    def _wire(self, node_id: int | None) -> WireClient:
        """Return the connection to a broker.

        None selects a separate connection for lookups, so that they never queue behind a blocking request.
        """
        if node_id not in self._wires:
            address = self._server.bootstrap if node_id is None else self._server.address(node_id)
            self._wires[node_id] = connect(address, self._timeout_s, self._client_id, self._server.access)
        return self._wires[node_id]

    def _brokers_for(self, request: Any, version: int) -> list[int]:
        server, api = self._server, api_of(request)
        if self._node_id is not None or len(server.brokers) < 2:
            return [server.home if self._node_id is None else self._node_id]
        if api in _TO_ALL:
            return server.reachable() or [server.home]
        if api in _TO_CONTROLLER:
            return [server.controller if server.controller in server.reachable() else server.home]
        if api.endswith("Configs"):
            named = {row.resource_name for row in request.resources if row.resource_type in _OF_A_BROKER}
            nodes = {node_id for node_id in server.brokers if str(node_id) in named}
        elif api in _TO_LEADERS:
            nodes = {self._leader(*place) for place in _partitions(request)} & server.brokers.keys()
        else:
            nodes = {self._coordinator(*key) for key in _keys(request, version)} & server.brokers.keys()
        if lost := nodes.difference(server.reachable()):
            raise UnsuitableServer(f"broker {min(lost)} cannot be reached at its advertised address")
        if len(nodes) > 1:
            # Without a read the case can go on; without a write the two servers would have different states.
            raise (Refused if api in READS else UnsuitableServer)(f"{api} names parts that are on different brokers")
        if api in ("Fetch", "ShareFetch", "ShareAcknowledge"):
            session = threading.get_ident(), api != "Fetch"  # cases that overlap run in different threads
            nodes = nodes or {server.session_brokers.get(session, server.home)}
            server.session_brokers[session] = min(nodes)
        return [min(nodes, default=server.home)]

    def _leader(self, topic: str | bytes, partition: int) -> int:
        places = self._server.places.copy()  # another thread may clear the cache
        if (topic, partition) not in places:
            row = MetadataRequest.MetadataRequestTopic
            named = row(name=topic) if isinstance(topic, str) else row(name=None, topic_id=topic)
            request = MetadataRequest(topics=[named], allow_auto_topic_creation=False)
            wire = self._wire(None)
            # Before version 4 the request would create the topic; ids need version 12.
            if wire.versions().get(METADATA, (0, 0))[1] >= (4 if isinstance(topic, str) else 12):
                for described in wire.ask_newest(request, MetadataResponse).topics:
                    led = [row for row in described.partitions if row.leader_id >= 0]
                    places |= {(topic, row.partition_index): row.leader_id for row in led}
            self._server.places |= {place: node for place, node in places.items() if place[0] == topic}
        return places.get((topic, partition), -1)

    def _coordinator(self, kind: int, key: str) -> int:
        node_id = self._server.places.get((kind, key), -1)
        if node_id < 0:
            wire = self._wire(None)
            with suppress(KafkaError):
                if kind == _SHARE_STATE:
                    request = FindCoordinatorRequest(key_type=kind, coordinator_keys=[key])
                    place: Any = wire.ask_newest(request, FindCoordinatorResponse).coordinators[0]
                else:
                    place = wire.ask_newest(FindCoordinatorRequest(key_type=kind, key=key), FindCoordinatorResponse, 3)
                if not place.error_code:
                    node_id = self._server.places[kind, key] = int(place.node_id)
        return node_id


def error_codes(response: Message) -> set[int]:
    """Return all error codes in a response."""
    return {getattr(struct, name) for struct in structs(response) for name in _ERROR_FIELDS if hasattr(struct, name)}


def _partitions(request: Any) -> Iterator[tuple[str | bytes, int]]:
    """Yield (topic name or id, partition) for each partition in a request, in order to find its leader."""
    owners = getattr(request, "markers", [request])
    for topic in (topic for owner in owners for topic in _first(owner, "topics", "topic_data")):
        for row in _first(topic, "partitions", "partition_data", "partition_indexes"):
            yield topic_of(topic), row if isinstance(row, int) else _first(row, "index", "partition", "partition_index")


def _keys(request: Any, version: int) -> list[tuple[int, str]]:
    """Return the (key type, key) pairs with which FindCoordinator can find the coordinators for a request."""
    api = api_of(request)
    if "ShareGroupState" in api:
        places = [(topic.topic_id, row.partition) for topic in request.topics for row in topic.partitions]
        return [(_SHARE_STATE, f"{request.group_id}:{uuid_text(topic)}:{partition}") for topic, partition in places]
    if api in _TO_TRANSACTION:
        kind, fields = _TRANSACTION, ["transactional_id", "transactional_ids", "v3_and_below_transactional_id"]
    else:
        kind, fields = _GROUP, ["group_id", "group_ids", "groups", "groups_names"]
    values = [
        getattr(struct, field.name)
        for struct in structs(request)
        for field in struct.__schema__.fields
        if field.name in fields and field.exists_in(version)
    ]
    return [(kind, key) for value in values for key in as_list(value) if isinstance(key, str)]


def _first(struct: Any, *fields: str) -> Any:
    return next(getattr(struct, field) for field in fields if hasattr(struct, field))
