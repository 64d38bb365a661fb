"""Connects to the two servers that get random request sequences, and makes their responses comparable.

Requests and responses are plain Python values, in which generated ids are replaced. A topic id becomes the topic's
name, and a member id or producer id becomes a name such as "a#2" or "producer#1".
"""

from __future__ import annotations

import select
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any, Final, NamedTuple

from compat.harness.providers import PlainKlamm, klamm_defaults
from compat.harness.targets import KafkaTarget, ProcessTarget, log4j_settings
from compat.harness.waiting import wait_until
from compat.kit.differential.run import fit
from klamm.client.wire_client import WireClient
from klamm.coordinators.groups.assignors.java_order import topic_order
from klamm.kproto.catalog import message_class
from klamm.kproto.schema import Struct
from klamm.proxy.normalize import Json

LONG_MS: Final = 600_000
"""The value for timeouts that must never expire during a test, such as session timeouts."""
LASTING: Final = {"fixed-3": 3, "fixed-4": 4}
"""The topics that all sequences share and none changes, with their partition counts.

Assignments depend on the hash order of topic ids. The setup ensures that on both servers, that order is the one listed
here.
"""
_RESPONSE_TIMEOUT_S: Final = 20.0
_CHOSEN_ID_MAX: Final = 16
"""The maximum length of a member id that a test chooses itself. Longer ids are taken to be server-generated."""
_CLOCK_MS: Final = 10**12

SETTINGS: Final = {
    "auto.create.topics.enable": "false",
    "broker.session.timeout.ms": LONG_MS,
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "share.coordinator.state.topic.num.partitions": 1,
    "log.cleaner.backoff.ms": 15,
    "log.cleaner.dedupe.buffer.size": 1 << 21,
    "log.segment.delete.delay.ms": 100,
    "log.index.size.max.bytes": 4096,
    "group.initial.rebalance.delay.ms": 0,
    "group.streams.initial.rebalance.delay.ms": 0,
    "group.share.record.lock.duration.ms": LONG_MS,
    "group.share.max.record.lock.duration.ms": LONG_MS,
    **{f"group.{kind}.assignment.interval.ms": 0 for kind in ("consumer", "share", "streams")},
    **{f"group.{kind}.session.timeout.ms": LONG_MS for kind in ("consumer", "share", "streams")},
    **{f"group.{kind}.max.session.timeout.ms": LONG_MS for kind in ("consumer", "share", "streams")},
}
_KAFKA_SETTINGS_FOR_RESTARTS: Final = {
    # A killed broker can register again only after its previous session has expired.
    "broker.session.timeout.ms": 6000,
    # See `_Kafka._await_checkpoint`.
    "log.initial.task.delay.ms": 0,
    "log.flush.start.offset.checkpoint.interval.ms": 200,
}
_KAFKA_SETTINGS: Final = {
    # Make Kafka handle requests in the order of their arrival, and without delay.
    "num.network.threads": 1,
    "num.io.threads": 1,
    "group.coordinator.threads": 1,
    "group.coordinator.append.linger.ms": 0,
    "share.coordinator.append.linger.ms": 0,
    "controller.quorum.append.linger.ms": 0,
    **{f"group.{kind}.assignor.offload.enable": "false" for kind in ("consumer", "share", "streams")},
}


class Connection(WireClient):
    """A connection that takes requests and returns responses as plain Python values."""

    def __init__(self, side: Side, client_id: str) -> None:
        super().__init__(side.address, _RESPONSE_TIMEOUT_S, client_id)
        self._side = side
        self.call("ApiVersions", 0)  # make sure that the server has accepted the connection

    def begin(self, api: str, version: int, **values: Any) -> Callable[[], Json]:
        """Send a request, without the fields that its version lacks. Return a function that waits for the response."""
        side = self._side
        sent = self.send(fit(message_class(f"{api}Request"), version, **side.actual(values)), version)

        def response() -> Json:
            try:
                return side.plain(self.receive(message_class(f"{api}Response"), version, sent), version)
            except OSError as error:
                raise ConnectionError(f"{side.name} has sent no response to {api}: {error}") from error

        return response

    def call(self, api: str, version: int, **values: Any) -> Json:
        return self.begin(api, version, **values)()

    @property
    def has_response(self) -> bool:
        return bool(select.select([self._socket], [], [], 0)[0])


class Side:
    """One of the two compared servers (klamm or Kafka), with a connection for each simulated client."""

    def __init__(self, name: str, address: str, marker: str = "") -> None:
        """Store the server's name and address.

        `marker` is a helper topic. `await_metadata` changes its config to detect when the broker has caught up.
        """
        self.name, self.address, self._marker = name, address, marker
        self.topic_ids: dict[str, bytes] = {}
        self._generated: dict[str, Any] = {}
        self._names: dict[Any, str] = {}
        self._counts = Counter[str]()
        self._connections: dict[str, Connection] = {}
        self._changes = 0

    def __getitem__(self, client: str) -> Connection:
        if client not in self._connections:
            self._connections[client] = Connection(self, client)
        return self._connections[client]

    def call(self, api: str, version: int, **values: Any) -> Json:
        """Send a request on the admin connection and return its response."""
        return self["admin"].call(api, version, **values)

    def disconnect(self, client: str) -> None:
        self._connections.pop(client).close()

    def disconnect_all(self) -> None:
        for client in list(self._connections):
            self.disconnect(client)

    def reset(self) -> None:
        """Close all connections and forget the generated ids, after a sequence has ended."""
        self.disconnect_all()
        self._generated, self._names, self._counts = {}, {}, Counter()

    # Names

    def actual(self, value: Any, field: str = "") -> Any:
        """Replace the placeholders in a request, such as "producer#1", with the ids that this server generated.

        If a value is a function, it is called with this `Side` to get the value to send.
        """
        if isinstance(value, dict):
            return {name: self.actual(inner, name) for name, inner in value.items()}
        if isinstance(value, list):
            return [self.actual(item, field) for item in value]
        if callable(value):
            return value(self)
        if field == "topic_id":
            return self.topic_ids[value]
        return self._generated.get(value, value) if field.endswith(("member_id", "producer_id")) else value

    def plain(self, value: Any, version: int, field: str = "") -> Json:
        """Convert a response to dicts and lists that can be compared between servers.

        Generated ids become placeholders such as "producer#1". Lists are sorted, as Kafka's are mostly in hash order.
        """
        if isinstance(value, Struct):
            names = [field.name for field in value.__schema__.fields if field.exists_in(version)]
            return {name: self.plain(getattr(value, name), version, name) for name in names}
        if isinstance(value, list):
            items = [self.plain(item, version, field) for item in value]
            return sorted(items, key=lambda item: (item if isinstance(item, int) else 0, repr(item)))
        if field == "topic_id":
            return next((name for name, known in self.topic_ids.items() if known == value), value)
        if field in ("member_id", "leader") and len(value or "") > _CHOSEN_ID_MAX:
            return self.named(value, value[:-37] or "member")  # a classic group appends a dash and a UUID
        if field == "producer_id" and value >= 0:
            return self.named(value, "producer")
        if field == "error_message" and value:
            return " ".join(self._names.get(word.rstrip("."), word) for word in value.split(" "))
        if field.endswith(("timestamp", "time_ms")) and value > _CLOCK_MS:
            return "a time"
        return bytes(value) if isinstance(value, memoryview | bytearray) else value

    def named(self, value: Any, kind: str) -> str:
        """Return a placeholder such as "producer#1" for a server-generated id, numbered by first appearance."""
        if value not in self._names:
            self._counts[kind] += 1
            name = self._names[value] = f"{kind}#{self._counts[kind]}"
            self._generated[name] = value
        return self._names[value]

    # Setup

    def start_coordinators(self) -> None:
        """Make the server create its internal topics, and wait until the coordinators have loaded them."""
        self._create_lasting()
        for key_type, key in enumerate(("g", "t", "g:AAAAAAAAAAAAAAAAAAAAAQ:0")):
            self.call("FindCoordinator", 6, coordinator_keys=[key], key_type=key_type)
        self.await_coordinators()

    def await_coordinators(self) -> None:
        state = [{"topic_id": next(iter(LASTING)), "partitions": [{"partition": 0, "leader_epoch": 0}]}]
        wait_until(lambda: not self.call("OffsetFetch", 5, group_id="g", topics=None)["error_code"])
        wait_until(lambda: self._gets_producer_id("t"))
        wait_until(lambda: self._gets_producer_id(None))  # after a restart, "t" has one, but the broker has no new ids
        wait_until(
            lambda: (
                not self.call("ReadShareGroupStateSummary", 0, group_id="g", topics=state)["results"][0]["partitions"][
                    0
                ]["error_code"]
            )
        )

    def _gets_producer_id(self, transactional_id: str | None) -> bool:
        response = self.call("InitProducerId", 1, transactional_id=transactional_id, transaction_timeout_ms=1000)
        return not response["error_code"]

    def _create_lasting(self) -> None:
        ids: list[bytes] = []
        while not (ids and topic_order(ids) == topic_order(ids[::-1]) == ids):
            for name, partitions in LASTING.items():
                self.delete_topic(name)
                self.create_topic(name, partitions, {})
            ids = [self.topic_ids[name] for name in LASTING]

    def for_job(self, number: int) -> Side:
        """Return an independent set of connections to the same server, so that sequences can run in parallel."""
        side = Side(self.name, self.address, f"changes-{number}")
        side.topic_ids.update(self.topic_ids)
        side.create_topic(side._marker, 1, {})
        side.await_metadata()
        return side

    def create_topic(self, name: str, partitions: int, settings: dict[str, Any]) -> None:
        configs = [{"name": key, "value": str(value)} for key, value in settings.items()]
        topic = {"name": name, "num_partitions": partitions, "replication_factor": 1, "assignments": []}
        self.topic_ids.pop(name, None)
        (row,) = self.call("CreateTopics", 7, topics=[{**topic, "configs": configs}], timeout_ms=LONG_MS)["topics"]
        assert not row["error_code"], row
        self.topic_ids[name] = row["topic_id"]

    def delete_topic(self, name: str) -> None:
        self.call("DeleteTopics", 5, topic_names=[name], timeout_ms=LONG_MS)

    def configure(self, resource_type: int, name: str, settings: dict[str, Any]) -> None:
        configs = [{"name": key, "config_operation": 0, "value": str(value)} for key, value in settings.items()]
        resource = {"resource_type": resource_type, "resource_name": name, "configs": configs}
        (row,) = self.call("IncrementalAlterConfigs", 1, resources=[resource], validate_only=False)["responses"]
        assert not row["error_code"], row

    def await_metadata(self) -> None:
        """Wait until the broker has applied all metadata changes made so far.

        This changes a helper topic's config, and waits until that later change is visible.
        """
        for _ in range(2):  # the first change may be published together with the earlier ones
            self._changes += 1
            self.configure(2, self._marker, {"retention.bytes": self._changes})
            wait_until(self._has_last_change, pause_s=0.003)

    def _has_last_change(self) -> bool:
        resource = {"resource_type": 2, "resource_name": self._marker, "configuration_keys": ["retention.bytes"]}
        (row,) = self.call("DescribeConfigs", 1, resources=[resource])["results"]
        return [config["value"] for config in row["configs"]] == [str(self._changes)]


class _Kafka(KafkaTarget):
    log4j = log4j_settings("SYSTEM_OUT", "warn")

    def restart(self, kill: bool = False) -> None:
        if kill:
            self._await_checkpoint()
        super().restart(kill)

    def _await_checkpoint(self) -> None:
        """Wait until the log start offsets are stored, because SIGKILL would otherwise undo recent DeleteRecords."""
        path = self.data_dir / "log-start-offset-checkpoint"
        for _ in range(2):  # the first checkpoint may have been under way
            written_ns = path.stat().st_mtime_ns
            wait_until(lambda: path.stat().st_mtime_ns != written_ns)  # noqa: B023


class _Klamm(PlainKlamm):
    def __init__(self, settings: Mapping[str, str], command: str | None) -> None:
        super().__init__({**klamm_defaults(), **settings})
        self._program = command

    def _command(self) -> Sequence[str]:
        command = super()._command()
        return [self._program, *command[command.index("start") :]] if self._program else command


class Servers(NamedTuple):
    """The running klamm and Kafka. Each item of `pairs` has connections to both, and serves one sequence at a time."""

    targets: list[ProcessTarget]
    pairs: list[tuple[Side, Side]]

    def restart(self, *, kill: bool) -> None:
        """Restart both servers with SIGTERM or SIGKILL, and wait until they have loaded their state."""

        def restart(target: ProcessTarget, sides: Sequence[Side]) -> None:
            target.restart(kill)
            # Disconnecting any earlier would let the server release what its clients hold.
            for side in sides:
                side.disconnect_all()
            sides[0].await_coordinators()
            sides[0].await_metadata()

        with ThreadPoolExecutor(2) as pool:
            list(pool.map(restart, self.targets, zip(*self.pairs, strict=True)))


def _as_strings(settings: Mapping[str, object]) -> dict[str, str]:
    return {name: str(value) for name, value in settings.items()}


@contextmanager
def started(
    pair_count: int = 1,
    klamm: str | None = None,
    *,
    has_restarts: bool = False,
    more_settings: Mapping[str, str] | None = None,
) -> Iterator[Servers]:
    """Start klamm and Kafka, with `pair_count` independent pairs of connections.

    To test another klamm installation, pass its command as `klamm`. `Servers.restart` needs `has_restarts`.
    """
    settings = {**SETTINGS, **(more_settings or {})}
    for_kafka = {**settings, **_KAFKA_SETTINGS, **(_KAFKA_SETTINGS_FOR_RESTARTS if has_restarts else {})}
    targets: list[ProcessTarget] = [_Klamm(_as_strings(settings), klamm), _Kafka(_as_strings(for_kafka), heap="1g")]

    def start(target: ProcessTarget) -> list[Side]:
        target.start()
        side = Side(target.name, target.bootstrap)
        side.start_coordinators()
        side.reset()
        return [side.for_job(number) for number in range(pair_count)]

    try:
        with ThreadPoolExecutor(2) as pool:
            left, right = pool.map(start, targets)
        yield Servers(targets, list(zip(left, right, strict=True)))
        for side in (*left, *right):
            side.reset()
    finally:
        for target in targets:
            target.remove()
