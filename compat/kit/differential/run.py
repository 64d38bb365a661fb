"""Runs one case on one broker: manages the connection, records the steps, and provides setup helpers.

A step records the normalized response, or how the connection was closed. Setup requests are not recorded and must
succeed. A `Plan` selects the API versions, from those that both brokers support. If the kit did not start the server,
requests go through `compat.kit.guard`, and a step that the guard rejects is `Skipped`.
"""

from __future__ import annotations

import socket
import struct
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, NamedTuple, TypeVar

from compat.harness.access import OPEN, Access, connect
from compat.harness.external import ExternalTarget
from compat.harness.fitting import fit
from compat.harness.providers import OwnedTarget
from compat.harness.targets import ProcessTarget
from compat.kit.guard.client import Client, Server, UnsuitableServer, error_codes
from compat.kit.guard.rules import READS, Guard, Refused, api_of
from klamm.kproto import errors, records
from klamm.kproto.apis import APIS
from klamm.kproto.catalog import message_class
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.list_offsets import ListOffsetsRequest
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.record_encoding import Record
from klamm.kproto.schema import Message
from klamm.kproto.uuids import uuid_text
from klamm.proxy.normalize import Json, NormalizedNames, normal_form, texts_in
from klamm.testing.wire import WireClient

M = TypeVar("M", bound=Message)

ANSWER_TIMEOUT_S = 20.0
SETTLE_TIMEOUT_S = 20.0
TIMESTAMP = 1_600_000_000_000
"""The timestamps of the records of all cases begin here: long ago, so that no rule takes them for the present."""

_AFTER_FRAME_S = 0.3
_AFTER_SKIP_S = 4.0
"""After a skipped step, what a case waits for may never happen."""
_DENIED = {
    errors.POLICY_VIOLATION: "a policy of the server",
    errors.TOPIC_AUTHORIZATION_FAILED: "the ACLs of the server",
    errors.GROUP_AUTHORIZATION_FAILED: "the ACLs of the server",
    errors.CLUSTER_AUTHORIZATION_FAILED: "the ACLs of the server",
    errors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED: "the ACLs of the server",
}
"""Errors that are decisions of a server's owner."""
_NOT_DENIED = {("DeleteRecords", errors.POLICY_VIOLATION), ("Produce", errors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED)}
"""Kafka's own errors for a compacted topic, and for a transactional batch without a transactional id."""
_OF_THE_OWNER = ("DescribeAcls", "DescribeClientQuotas", "DescribeUserScramCredentials")

ON_CONTROLLER = " @controller"
CLOSED = "closed"
SILENT = "no answer"


Show = Callable[[Any], Json]


class Step(NamedTuple):
    """One answer, or what came in its place."""

    api: str
    version: int
    note: str
    outcome: Json
    texts: Sequence[Sequence[str]] = ()
    """The path and the words of each error message in `outcome`."""


class Skipped(NamedTuple):
    """The outcome of a step that was not taken."""

    reason: str


class Topic(NamedTuple):
    name: str
    topic_id: bytes


class NotServed(Exception):
    """A case cannot go on, because one of the brokers does not serve what it would ask."""


class Plan(NamedTuple):
    """How much of the cases is run."""

    served: Mapping[int, range] | None = None
    """The versions that both brokers serve, by API key; None: all of the table's."""
    served_by_controllers: Mapping[int, range] | None = None
    """The same for their controllers' listeners."""
    is_short: bool = False
    """Only the lowest and the highest version, and few random requests."""
    token: str = ""
    """Stands before the names of topics and groups, for brokers that have served other runs."""
    prefix: str = ""
    """The prefix of the run, if one of the brokers is guarded. The other one then skips the same steps."""

    def on_controller(self) -> Plan:
        """The same for requests to the controllers."""
        return self._replace(served=self.served_by_controllers)

    def versions(self, request: type[Message], low: int = 0, high: int = 99) -> Sequence[int]:
        """The versions of an API to ask, between two bounds."""
        api = APIS[request.__schema__.key]
        served = range(api.low, api.high + 1) if self.served is None else self.served.get(api.key, range(0))
        found = [version for version in range(max(api.low, low), min(api.high, high) + 1) if version in served]
        return found[:1] + found[1:][-1:] if self.is_short else found

    def allows(self, request: type[Message], version: int) -> bool:
        """Whether both brokers serve that version."""
        return self.served is None or version in self.served.get(request.__schema__.key, ())


def batch(*values: bytes | None, **options: Any) -> bytes:
    """A record batch of those values, one millisecond apart from TIMESTAMP on; `key` is the key of all of them."""
    key, at, headers = options.pop("key", None), options.pop("timestamp", TIMESTAMP), options.pop("headers", ())
    rows = [Record(offset=i, timestamp=at + i, key=key, value=v, headers=headers) for i, v in enumerate(values)]
    return records.build_batch(rows, **options)


WHOLE = Plan()
"""All versions of everything."""


class Peer:
    """A recorded client with one connection, which it opens again after it was closed."""

    def __init__(
        self, run: Run, client_id: str, bootstrap: str, listener: str = "", access: Access | None = None
    ) -> None:
        self._run, self._access = run, access
        self._bootstrap = bootstrap
        self._listener = listener
        self._plan = run.plan.on_controller() if listener else run.plan
        self.client_id = client_id
        self.timeout_s = ANSWER_TIMEOUT_S
        self._wire: WireClient | Client | None = None

    def versions(self, request: type[Message], low: int = 0, high: int = 99) -> Sequence[int]:
        """The versions of an API to ask here, between two bounds."""
        return self._plan.versions(request, low, high)

    def wire(self) -> WireClient | Client:
        """The connection."""
        if self._wire is None:
            if self._run.server is not None and not self._listener:
                self._wire = Client(self._run.server, self.client_id, self.timeout_s)
            else:
                self._wire = connect(self._bootstrap, self.timeout_s, self.client_id, self._access or OPEN)
        return self._wire

    @contextmanager
    def patience(self, timeout_s: float) -> Iterator[None]:
        """Wait no longer than that for answers: where Kafka is known never to answer."""
        self.close()
        before, self.timeout_s = self.timeout_s, timeout_s
        yield
        self.close()
        self.timeout_s = before

    def send(self, cls: type[Message], version: int, **values: Any) -> int:
        """Send a request (`fit`) without waiting; `receive` takes what this gives."""
        if not self._plan.allows(cls, version):
            raise NotServed(f"{self._name(cls)} {version} is not served by both")
        return self.wire().send(self._run.request(cls, version, values), version)

    def receive(
        self, response: type[M], version: int, correlation_id: int, note: str = "", show: Show | None = None
    ) -> M | None:
        """Record the answer that `send` has asked for, or its absence; None stands for no answer."""
        answer: M | None = None
        try:
            answer = self.wire().receive(response, version, correlation_id)
            self._run.check_allowed(answer)
            outcome = show(answer) if show is not None else normal_form(answer, version, self._run.names)
        except Refused as error:
            outcome = Skipped(str(error))
        except TimeoutError:
            outcome = SILENT
            self.close()
        except (ConnectionError, OSError):
            outcome = CLOSED
            self.close()
        self._run.record(self._name(response), version, note, outcome)
        return answer

    def ask(self, cls: type[Message], version: int, note: str = "", show: Show | None = None, **values: Any) -> Any:
        """Send a request (`fit`) and record its answer, which is also given back: None when there was none.

        `show` says what of the answer is recorded, where its normal form would be each broker's own.
        """
        name = cls.__schema__.name.removesuffix("Request")
        response = message_class(f"{name}Response")
        try:
            correlation_id = self.send(cls, version, **values)
        except Refused as error:
            self._run.record(self._name(cls), version, note, Skipped(str(error)))
            return None
        except OSError:
            self.close()
            self._run.record(self._name(cls), version, note, CLOSED)
            return None
        return self.receive(response, version, correlation_id, note, show)

    def _name(self, cls: type[Message]) -> str:
        return cls.__schema__.name.removesuffix("Request").removesuffix("Response") + self._listener

    def close(self) -> None:
        """End the connection."""
        if self._wire is not None:
            self._wire.close()
            self._wire = None


class Run:
    """What a case is given: a client that records, and set-up that does not."""

    def __init__(self, target: OwnedTarget, case: str, plan: Plan = WHOLE) -> None:
        self.target = target
        self.case = case
        self.plan = plan
        port = int(target.bootstrap.rpartition(":")[2])
        self.names = NormalizedNames(port, "", f"{plan.token}{case}", now_ms=[time.time() * 1000])
        self.names.host = target.bootstrap.rpartition(":")[0]
        self.names.node_id = target.node_id
        self.server = Server(target.bootstrap, Guard(plan.prefix)) if plan.prefix else None
        if isinstance(target, ExternalTarget):
            self.server = target.server
            self.names.brokers = target.server.brokers
        else:
            self.names.data_dir = str(target.data_dir)
            self.names.controller_port = target.controller_port
        self.last_skip = ""
        """The reason of the last skipped step."""
        self.steps: list[Step] = []
        self._peers: list[Peer] = []
        self._topics = 0
        self.client = self.peer("compat")

    def record(self, api: str, version: int, note: str, outcome: Json) -> None:
        texts = [(path, self.names.in_text(words)) for path, words in texts_in(outcome)]
        self.steps.append(Step(api, version, note, outcome, texts))
        if isinstance(outcome, Skipped):
            self.last_skip = outcome.reason

    def request(self, cls: type[M], version: int, values: Mapping[str, Any]) -> M:
        """Build a request (`fit`), and note the names in it."""
        if self.names.requested is not None:
            self.names.requested.update(_texts(values))
        return fit(cls, version, **values)

    def bypass_guard(self, what: str) -> None:
        """Call this before sending anything that is not a single request. Raises Refused if there is a guard."""
        if self.plan.prefix or (self.server is not None and self.server.guard is not None):
            raise Refused(f"the guard cannot check {what}")
        if isinstance(self.target, ExternalTarget) and self.target.access != OPEN:
            raise NotServed(f"{what} cannot go through TLS or SASL")

    def check_allowed(self, response: Message) -> None:
        """Raises Refused or, after a write, Unsuitable if the response is up to the owner of a running server."""
        api = api_of(response)
        if self.plan.prefix and api in _OF_THE_OWNER:
            raise Refused(f"{api} shows what the owner of the server has set")
        if isinstance(self.target, ExternalTarget):
            for code in sorted(error_codes(response) & _DENIED.keys()):
                if (api, code) not in _NOT_DENIED:
                    raise (Refused if api in READS else UnsuitableServer)(f"{api} is denied by {_DENIED[code]}")

    def peer(self, client_id: str) -> Peer:
        """A client with a connection of its own."""
        return self._peer(Peer(self, client_id, self.target.bootstrap))

    def user(self, name: str) -> Peer:
        """One of `compat.kit.users`."""
        assert isinstance(self.target, ProcessTarget)
        self.names.port = self.target.users_port
        return self._peer(
            Peer(self, name, f"127.0.0.1:{self.target.users_port}", access=Access(None, "PLAIN", name, name))
        )

    def controller(self) -> Peer:
        """A client of the controller's listener; its answers count as those of "API @controller"."""
        if isinstance(self.target, ExternalTarget) or self.plan.prefix:
            raise NotServed("the controller's listener of a server elsewhere is not known")
        return self._peer(Peer(self, "compat", f"127.0.0.1:{self.target.controller_port}", ON_CONTROLLER))

    def _peer(self, peer: Peer) -> Peer:
        self._peers.append(peer)
        return peer

    def ask(self, cls: type[Message], version: int, note: str = "", **values: Any) -> Any:
        """Ask by the case's own client and record the answer."""
        return self.client.ask(cls, version, note, **values)

    def close(self) -> None:
        for peer in self._peers:
            peer.close()

    def versions(self, request: type[Message], low: int = 0, high: int = 99) -> Sequence[int]:
        """The versions of an API to ask, between two bounds."""
        return self.plan.versions(request, low, high)

    # set-up

    def quiet(self, cls: type[Message], version: int, **values: Any) -> Any:
        """Ask without recording."""
        name = cls.__schema__.name.removesuffix("Request")
        if not self.plan.allows(cls, version):
            raise NotServed(f"{name} {version} is not served by both")
        response = self.client.wire().ask(self.request(cls, version, values), version, message_class(f"{name}Response"))
        self.check_allowed(response)
        return response

    def new_name(self, of: str = "topic") -> str:
        """A name that is new on this broker and the same on the other one."""
        self._topics += 1
        return f"{self.plan.token}{self.case}.{of}{self._topics}".replace("[", ".").replace("]", "").replace("/", ".")

    def topic(self, partitions: int = 1, **configs: str) -> Topic:
        """Create a topic and wait until its partitions have leaders. `cleanup_policy` stands for cleanup.policy."""
        name = self.new_name()
        rows = [{"name": k.replace("_", "."), "value": value} for k, value in configs.items()]
        asked = {
            "name": name,
            "num_partitions": partitions,
            "replication_factor": 1,
            "assignments": [],
            "configs": rows,
        }
        if isinstance(self.target, ExternalTarget):
            asked |= self.target.placement(partitions)
        created = self.quiet(CreateTopicsRequest, 7, topics=[asked], timeout_ms=30000).topics[0]
        if created.error_code:
            raise RuntimeError(f"{name}: error {created.error_code}, {created.error_message}")
        self.wait_for(name, partitions)
        self.names.call("id of", uuid_text(created.topic_id), name)
        return Topic(name, created.topic_id)

    def wait_for(self, name: str, partitions: int = 1) -> None:
        """Wait until the broker leads all partitions of a topic: metadata reaches it after the controller answers."""
        rows = [{"partition_index": i, "timestamp": -1} for i in range(partitions)]
        is_cluster = len(self.names.brokers) > 1
        for of_one_leader in [[row] for row in rows] if is_cluster else [rows]:
            topics = [{"name": name, "partitions": of_one_leader}]
            for _ in self.attempts(f"{name} has no leader"):
                answer = self.quiet(ListOffsetsRequest, 1, replica_id=-1, topics=topics)
                if not any(p.error_code for p in answer.topics[0].partitions):
                    break
        if is_cluster:
            self._wait_for_all_brokers(name)

    def _wait_for_all_brokers(self, name: str) -> None:
        """Any of them can be the coordinator that must know the topic."""
        assert self.server is not None
        request = fit(MetadataRequest, 4, topics=[{"name": name}], allow_auto_topic_creation=False)
        for node_id in self.server.brokers:
            with Client(self.server, node_id=node_id) as client:
                for _ in self.attempts(f"broker {node_id} does not know {name}"):
                    if not client.ask(request, 4, MetadataResponse).topics[0].error_code:
                        break

    def settle(self) -> None:
        """Wait until the broker has seen every change that the controller has answered."""
        self.topic()

    def attempts(self, failure: str) -> Iterator[int]:
        """Numbers of attempts, some milliseconds apart; raises when they take too long."""
        deadline = time.monotonic() + (_AFTER_SKIP_S if self.last_skip else SETTLE_TIMEOUT_S)
        n = 0
        while time.monotonic() < deadline:
            yield n
            n += 1
            time.sleep(0.005 * min(n, 20))
        raise RuntimeError(f"{self.target.name}: {failure}")

    def produce(self, topic: Topic, *batches: bytes, partition: int = 0, acks: int = -1) -> int:
        """Append batches one after the other; gives the base offset of the last."""
        base_offset = -1
        for data in batches:
            answer = self.quiet(ProduceRequest, 9, **records_for(topic, data, partition=partition, acks=acks))
            result = answer.responses[0].partition_responses[0]
            if result.error_code:
                raise RuntimeError(f"produce to {topic.name}: error {result.error_code}, {result.error_message}")
            base_offset = result.base_offset
        return base_offset

    def producer_id(self) -> int:
        """A new producer id; the epoch is 0."""
        for _ in self.attempts("no producer id"):
            answer = self.quiet(InitProducerIdRequest, 4, transactional_id=None, transaction_timeout_ms=60000)
            if not answer.error_code:
                self.names.name("producer", answer.producer_id)
                return int(answer.producer_id)
        raise AssertionError

    # bytes that are no request

    def raw(self, note: str, data: bytes, *, half_close: bool = False, wait_s: float = 2.0) -> list[bytes]:
        """Send bytes on a connection of their own and record how it went: the frames that came, then the end."""
        self.bypass_guard("malformed requests")
        host, _, port = self.target.bootstrap.rpartition(":")
        frames: list[bytes] = []
        with socket.create_connection((host.strip("[]"), int(port)), timeout=wait_s) as connection:
            try:
                connection.sendall(data)
                if half_close:
                    connection.shutdown(socket.SHUT_WR)
                while (frame := _frame(connection)) is not None:
                    frames.append(frame)
                    connection.settimeout(_AFTER_FRAME_S)
                end = CLOSED
            except TimeoutError:
                end = "open"
            except OSError:
                end = CLOSED
        self.record("frame", 0, note, {"frames": [frame.hex() for frame in frames], "then": end})
        return frames


def _texts(value: Any) -> Iterator[str]:
    if isinstance(value, str):
        yield value
    elif isinstance(value, dict | list | tuple):
        for item in value.values() if isinstance(value, dict) else value:
            yield from _texts(item)


def _frame(connection: socket.socket) -> bytes | None:
    head = _receive(connection, 4)
    return None if head is None else _receive(connection, struct.unpack(">i", head)[0])


def _receive(connection: socket.socket, size: int) -> bytes | None:
    data = b""
    while len(data) < size:
        part = connection.recv(size - len(data))
        if not part:
            return None
        data += part
    return data


def records_for(topic: Topic, data: bytes | None, partition: int = 0, acks: int = -1, **more: Any) -> dict[str, Any]:
    """The values of a Produce request with one partition's records."""
    row = {"index": partition, "records": data}
    asked = {"name": topic.name, "topic_id": topic.topic_id, "partition_data": [row]}
    return {"acks": acks, "timeout_ms": 30000, "topic_data": [asked], **more}
