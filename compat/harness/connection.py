"""Helpers that create topics, change settings and look up offsets in tests, on both klamm and Kafka.

They use klamm's own client. `Connection` is for tests that must control the exact request. Tests that verify records
read them with a real client library instead.
"""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple, Self, TypeVar

from compat.harness.fitting import fit
from compat.harness.waiting import wait_until
from klamm.client import configs, topics
from klamm.client.blocking import Client
from klamm.client.offsets import LATEST, list_offsets
from klamm.client.operation import Operation
from klamm.client.routing import partitions_of
from klamm.client.wire_client import WireClient
from klamm.kproto import errors
from klamm.kproto.catalog import message_class
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.list_offsets import ListOffsetsRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.schema import Message

R = TypeVar("R")

TIMEOUT_S = 60.0
GROUP = 32
"""The resource type for group settings."""
OF_GROUP, OF_TRANSACTION, OF_SHARE = 0, 1, 2
"""The coordinator types of FindCoordinator."""
UNCOMMITTED, COMMITTED = 0, 1
"""Isolation levels."""
WHOLE = 64 << 20
"""The default `max_bytes` for a fetch. It is large enough to read a whole log segment in any test."""
_RETRIED = (
    errors.COORDINATOR_LOAD_IN_PROGRESS,
    errors.COORDINATOR_NOT_AVAILABLE,
    errors.NOT_COORDINATOR,
    errors.CONCURRENT_TRANSACTIONS,
)


def run_operation(bootstrap: str, operation: Operation[R]) -> R:
    """Connect to `bootstrap` with klamm's client, run `operation`, and return its result. Raises KafkaError."""
    with Client(bootstrap.split(","), time, timeout_s=TIMEOUT_S, client_id="compat") as client:
        return client.run(operation)


def create_topic(
    bootstrap: str,
    name: str,
    partitions: int = 1,
    config: Mapping[str, str] | None = None,
    *,
    replicas: int = -1,
    assignments: Sequence[Sequence[int]] = (),
) -> None:
    """Create a topic, and wait until its partition leaders respond.

    `assignments` lists each partition's replicas. If it is given, it overrides `partitions` and `replicas`.
    """

    def create() -> Operation[None]:
        yield from topics.create_topic(
            name,
            partitions=-1 if assignments else partitions,
            replication_factor=replicas,
            config=(config or {}).items(),
            assignments=enumerate(assignments),
        )
        yield from topics.await_topics([name])
        yield from _await_leaders([name])

    run_operation(bootstrap, create())


def await_leaders(bootstrap: str) -> dict[str, topics.Topic]:
    """Wait until a newly started broker lists its topics, and all their leaders respond. Return the topics by name."""
    known = wait_until(lambda: run_operation(bootstrap, topics.list_topics()), "topics", timeout_s=TIMEOUT_S)
    run_operation(bootstrap, _await_leaders([topic.name for topic in known]))
    return {topic.name: topic for topic in run_operation(bootstrap, topics.list_topics())}


def _await_leaders(names: Sequence[str]) -> Operation[None]:
    """Wait until each partition leader responds, because Metadata can name a leader before it is ready."""
    yield from list_offsets((yield from partitions_of(names)), LATEST)


def alter(bootstrap: str, name: str, changes: Mapping[str, str], resource_type: int = configs.TOPIC) -> None:
    """Change the settings of a topic or another resource, without waiting for them to take effect."""
    run_operation(bootstrap, configs.alter_configs(resource_type, name, changes.items()))


class Offset(NamedTuple):
    """The result of ListOffsets for one partition."""

    timestamp: int
    offset: int
    leader_epoch: int


class Produced(NamedTuple):
    """The broker's response to one produced batch. `error` is the error's name, or "NONE" if the batch was accepted."""

    error: str
    base_offset: int


class Connection:
    """A connection that sends raw Kafka requests to one node. Requests are not retried unless a method says so."""

    def __init__(self, bootstrap: str, timeout_s: float = TIMEOUT_S) -> None:
        self.bootstrap = bootstrap
        self._wire = WireClient(bootstrap, timeout_s, "compat")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._wire.close()

    def ask(self, cls: type[Message], version: int, **values: Any) -> Any:
        """Send a request and return its response. Fields in `values` that `version` lacks are left out."""
        name = cls.__schema__.name.removesuffix("Request")
        return self._wire.ask(fit(cls, version, **values), version, message_class(f"{name}Response"))

    def coordinated(self, kind: int, key: str, cls: type[Message], version: int, **values: Any) -> Any:
        """Send a request to the coordinator of `key`, retrying until this broker is ready to act as that coordinator.

        Each attempt sends FindCoordinator first, which makes a new broker create the coordinator's internal topic.
        """

        def attempt() -> Any:
            self.ask(FindCoordinatorRequest, 6, key_type=kind, coordinator_keys=[key])
            response = self.ask(cls, version, **values)
            return None if _first_error(response) in _RETRIED else response

        return wait_until(attempt, f"a coordinator for {key}", timeout_s=TIMEOUT_S)

    def producer_id(self) -> int:
        """Return a new id for an idempotent producer. Retries until the broker has ids to give out."""

        def attempt() -> Any:
            response = self.ask(InitProducerIdRequest, 4, transactional_id=None, transaction_timeout_ms=60000)
            return None if response.error_code else response

        return int(wait_until(attempt, "a producer id", timeout_s=TIMEOUT_S).producer_id)

    def produce(
        self, topic: str, data: bytes, index: int = 0, version: int = 12, timeout_ms: int = 30_000, **more: Any
    ) -> Produced:
        """Produce one batch with acks=all."""
        rows = [{"name": topic, "partition_data": [{"index": index, "records": data}]}]
        response = self.ask(ProduceRequest, version, acks=-1, timeout_ms=timeout_ms, topic_data=rows, **more)
        result = response.responses[0].partition_responses[0]
        return Produced(errors.name_of(result.error_code), result.base_offset)

    def list_offsets(self, topic: str, indexes: Sequence[int], timestamp: int, isolation: int = UNCOMMITTED) -> Any:
        """Send ListOffsets, and return the result for each partition, including its error code."""
        rows = [{"name": topic, "partitions": [{"partition_index": n, "timestamp": timestamp} for n in indexes]}]
        response = self.ask(ListOffsetsRequest, 8, replica_id=-1, isolation_level=isolation, topics=rows)
        return response.topics[0].partitions

    def offset(self, topic: str, index: int, timestamp: int, isolation: int = UNCOMMITTED) -> Offset:
        """Look up one partition's offset with ListOffsets. Raises LookupError if the partition has an error."""
        (row,) = self.list_offsets(topic, [index], timestamp, isolation)
        if row.error_code:
            raise LookupError(f"{topic}-{index}: {errors.name_of(row.error_code)}")
        return Offset(row.timestamp, row.offset, row.leader_epoch)

    def fetch(self, topic: str, index: int, offset: int, isolation: int = UNCOMMITTED, max_bytes: int = WHOLE) -> Any:
        """Fetch from one partition without waiting for records. Return its result, including its error code."""
        row = {"partition": index, "fetch_offset": offset, "partition_max_bytes": max_bytes}
        rows = [{"topic": topic, "partitions": [row]}]
        limits = {"max_wait_ms": 0, "min_bytes": 0, "max_bytes": WHOLE}
        return self.ask(FetchRequest, 12, isolation_level=isolation, topics=rows, **limits).responses[0].partitions[0]


def _first_error(response: Any) -> int:
    """Return a response's top-level error code. If it has no such field, return that of its first topic or item."""
    while not hasattr(response, "error_code"):
        lists = [getattr(response, field.name) for field in type(response).__schema__.fields if field.array]
        response = next(items[0] for items in lists if items)
    return int(response.error_code)
