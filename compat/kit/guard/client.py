"""The client for a server that the kit did not start.

It has the guard check each request, and routes it to the right broker.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any, Final, Self, TypeVar

from compat.harness.access import OPEN, Access, connect
from compat.harness.fitting import fit
from compat.kit.guard.rules import READS, Guard, Refused, api_of, as_list, structs, topic_of
from klamm.kproto import errors
from klamm.kproto.apis import APIS, METADATA
from klamm.kproto.catalog import message_class
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.kproto.schema import Message
from klamm.kproto.uuids import uuid_text
from klamm.system.addresses import address_text
from klamm.testing.wire import WireClient

M = TypeVar("M", bound=Message)

TIMEOUT_S: Final = 20.0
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
"""API -> the list in its response, of which each broker has a part."""
_OF_A_BROKER: Final = (4, 8)
"""Types of config resources: settings and loggers."""
_ERROR_FIELDS: Final = ("error_code", "partition_error_code")
_MOVED: Final = {errors.NOT_LEADER_OR_FOLLOWER, errors.NOT_COORDINATOR, errors.NOT_CONTROLLER}


class UnsuitableServer(RuntimeError):
    """A case or test cannot go on with this server. That is no difference."""


class Server:
    """What the clients of one server share: its address, its brokers, and the guard (None if it is disposable)."""

    def __init__(self, bootstrap: str, guard: Guard | None, access: Access = OPEN) -> None:
        self.bootstrap, self.guard, self.access = bootstrap, guard, access
        self.brokers: dict[int, tuple[str, int]] = {}
        """Id -> advertised host and port."""
        self.home = -1
        """The broker for requests that any broker serves."""
        self.controller = -1
        self.places: dict[tuple[Any, ...], int] = {}
        """(topic, partition) or (type of key, key) -> the leader or coordinator."""
        self.session_brokers: dict[bool, int] = {}
        """Whether it is a share session -> the broker of the last fetch. Later requests need not name partitions."""

    def look(self) -> None:
        """Find the brokers."""
        with connect(self.bootstrap, TIMEOUT_S, "compat-ready", self.access) as wire:
            lowest = wire.versions().get(METADATA, (1, 1))[0]
            cluster = wire.ask(MetadataRequest(topics=[]), max(lowest, 1), MetadataResponse)
        self.brokers = {broker.node_id: (broker.host, broker.port) for broker in cluster.brokers}
        host, _, port = self.bootstrap.rpartition(":")
        likeness = {node: (at[1] == int(port), at[0] == host.strip("[]")) for node, at in self.brokers.items()}
        self.home = max(sorted(likeness), key=likeness.__getitem__, default=-1)
        self.controller = cluster.controller_id

    def address(self, node_id: int) -> str:
        """Where a broker is. A single one is at the given address, whatever it advertises."""
        return address_text(*self.brokers[node_id]) if len(self.brokers) > 1 else self.bootstrap


class Client:
    """Like `WireClient`, with a connection to each broker that it needs. `node_id`: send everything to that one."""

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
        """Send a request, or raise Refused. Returns the number for `receive`."""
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
        if api_of(request) in _TO_CONTROLLER or error_codes(first) & _MOVED:
            self._server.places.clear()
        return first

    def ask(self, request: Message, version: int, response: type[M]) -> M:
        """Send a request and wait for its response."""
        return self.receive(response, version, self.send(request, version))

    def call(self, api: str, newest: int = 99, /, **values: Any) -> Any:
        """Ask in the newest version that the server has. Raises KafkaError if it has none."""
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
        """None is a connection for lookups, on which no request waits."""
        if node_id not in self._wires:
            address = self._server.bootstrap if node_id is None else self._server.address(node_id)
            self._wires[node_id] = connect(address, self._timeout_s, self._client_id, self._server.access)
        return self._wires[node_id]

    def _brokers_for(self, request: Any, version: int) -> list[int]:
        server, api = self._server, api_of(request)
        if self._node_id is not None or len(server.brokers) < 2:
            return [server.home if self._node_id is None else self._node_id]
        if api in _TO_ALL:
            return list(server.brokers)
        if api in _TO_CONTROLLER:
            return [server.controller if server.controller in server.brokers else server.home]
        if api.endswith("Configs"):
            named = {row.resource_name for row in request.resources if row.resource_type in _OF_A_BROKER}
            nodes = {node_id for node_id in server.brokers if str(node_id) in named}
        elif api in _TO_LEADERS:
            nodes = {self._leader(*place) for place in _partitions(request)} & server.brokers.keys()
        else:
            nodes = {self._coordinator(*key) for key in _keys(request, version)} & server.brokers.keys()
        if len(nodes) > 1:
            # Without a read the case can go on; without a write the two servers would have different states.
            raise (Refused if api in READS else UnsuitableServer)(f"{api} names parts that are on different brokers")
        if api in ("Fetch", "ShareFetch", "ShareAcknowledge"):
            last = server.session_brokers.get(api != "Fetch", server.home)
            nodes = nodes or {last}
            server.session_brokers[api != "Fetch"] = min(nodes)
        return [min(nodes, default=server.home)]

    def _leader(self, topic: str | bytes, partition: int) -> int:
        places = self._server.places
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
        return places.get((topic, partition), -1)

    def _coordinator(self, kind: int, key: str) -> int:
        places = self._server.places
        if (kind, key) not in places:
            wire = self._wire(None)
            with suppress(KafkaError):
                if kind == _SHARE_STATE:
                    request = FindCoordinatorRequest(key_type=kind, coordinator_keys=[key])
                    place: Any = wire.ask_newest(request, FindCoordinatorResponse).coordinators[0]
                else:
                    place = wire.ask_newest(FindCoordinatorRequest(key_type=kind, key=key), FindCoordinatorResponse, 3)
                if not place.error_code:
                    places[kind, key] = place.node_id
        return places.get((kind, key), -1)


def error_codes(response: Message) -> set[int]:
    """All error codes in a response."""
    return {getattr(struct, name) for struct in structs(response) for name in _ERROR_FIELDS if hasattr(struct, name)}


def _partitions(request: Any) -> Iterator[tuple[str | bytes, int]]:
    """The partitions in a request for leaders."""
    owners = getattr(request, "markers", [request])
    for topic in (topic for owner in owners for topic in _first(owner, "topics", "topic_data")):
        for row in _first(topic, "partitions", "partition_data", "partition_indexes"):
            yield topic_of(topic), row if isinstance(row, int) else _first(row, "index", "partition", "partition_index")


def _keys(request: Any, version: int) -> list[tuple[int, str]]:
    """The keys of the coordinators that a request is for."""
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
