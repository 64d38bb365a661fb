"""One broker asked by raw requests: what the stories here set up, and what they read."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple, TypeVar

from compat.harness.waiting import wait_until
from compat.kit.differential.run import Topic as Place
from compat.kit.differential.run import fit, records_for
from klamm.kproto import errors
from klamm.kproto.catalog import message_class
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.delete_records import DeleteRecordsRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.list_offsets import ListOffsetsRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.schema import Message
from klamm.testing.wire import WireClient

T = TypeVar("T")

LATEST, EARLIEST, MAX_TIMESTAMP = -1, -2, -3
SETTLE_TIMEOUT_S = 60.0
TOPIC, GROUP = 2, 32
"""Types of resources with settings."""
OF_GROUP, OF_TRANSACTION, OF_SHARE = 0, 1, 2
"""Types of coordinators."""
_RETRIED = (
    errors.COORDINATOR_LOAD_IN_PROGRESS,
    errors.COORDINATOR_NOT_AVAILABLE,
    errors.NOT_COORDINATOR,
    errors.CONCURRENT_TRANSACTIONS,
)


class Found(NamedTuple):
    """What ListOffsets tells of one partition."""

    timestamp: int
    offset: int
    leader_epoch: int


class Produced(NamedTuple):
    """The answer to a produced batch; `error` is a name, NONE if it was taken."""

    error: str
    base_offset: int


class Asking:
    """A connection to one broker."""

    def __init__(self, bootstrap: str) -> None:
        self.bootstrap = bootstrap
        self._wire = WireClient(bootstrap, 30.0, "shared-directory")

    def close(self) -> None:
        self._wire.close()

    def ask(self, cls: type[Message], version: int, **values: Any) -> Any:
        """The answer to a request of those values (`compat.kit.differential.run.fit`)."""
        name = cls.__schema__.name.removesuffix("Request")
        return self._wire.ask(fit(cls, version, **values), version, message_class(f"{name}Response"))

    def until(self, what: str, attempt: Callable[[], T | None]) -> T:
        """The first result of `attempt` that is not None."""
        results = wait_until(
            lambda: [] if (result := attempt()) is None else [result], what, timeout_s=SETTLE_TIMEOUT_S
        )
        return results[0]

    def coordinated(self, kind: int, key: str, cls: type[Message], version: int, **values: Any) -> Any:
        """The response of the coordinator for `key`, whose topic the first request creates."""

        def attempt() -> Any:
            self.ask(FindCoordinatorRequest, 6, key_type=kind, coordinator_keys=[key])
            response = self.ask(cls, version, **values)
            return None if _first_error(response) in _RETRIED else response

        return self.until(f"no coordinator for {key}", attempt)

    # -- topics --

    def create(self, name: str, partitions: int = 1, **configs: str) -> None:
        """Create a topic and wait until this broker leads it. `cleanup_policy` stands for cleanup.policy."""
        self.request_topic(name, partitions, **configs)
        self.wait_for(name, partitions)

    def request_topic(self, name: str, partitions: int, **configs: str) -> None:
        """Create a topic, which any broker may lead."""
        rows = [{"name": key.replace("_", "."), "value": value} for key, value in configs.items()]
        row = {
            "name": name,
            "num_partitions": partitions,
            "replication_factor": -1,
            "assignments": [],
            "configs": rows,
        }
        result = self.ask(CreateTopicsRequest, 7, topics=[row], timeout_ms=30000).topics[0]
        if result.error_code:
            raise RuntimeError(f"{name}: {errors.name_of(result.error_code)} {result.error_message}")

    def topics(self) -> dict[str, tuple[bytes, int]]:
        """Topic names to their ids and numbers of partitions."""
        answer = self.ask(MetadataRequest, 12, topics=None)
        return {t.name: (t.topic_id, len(t.partitions)) for t in answer.topics}

    def wait_for(self, name: str, partitions: int) -> None:
        """Wait until the broker leads all partitions of a topic."""

        def led() -> bool | None:
            try:
                for index in range(partitions):
                    self.offset(name, index, LATEST)
            except LookupError:
                return None
            return True

        self.until(f"{name} has no leader", led)

    def wait_for_all(self) -> None:
        """Wait until the broker leads all partitions that it knows of."""
        self.until("no topics", lambda: self.topics() or None)
        for name, (_, partitions) in self.topics().items():
            self.wait_for(name, partitions)

    def alter(self, name: str, kind: int = TOPIC, **configs: str | None) -> None:
        """Set settings of a topic or group, None removes one; the caller waits for their effect."""
        rows = [
            {"name": key.replace("_", "."), "config_operation": 1 if value is None else 0, "value": value}
            for key, value in configs.items()
        ]
        row = {"resource_type": kind, "resource_name": name, "configs": rows}
        result = self.ask(IncrementalAlterConfigsRequest, 1, resources=[row], validate_only=False).responses[0]
        if result.error_code:
            raise RuntimeError(f"{name}: {errors.name_of(result.error_code)} {result.error_message}")

    # -- records --

    def offset(self, topic: str, index: int, timestamp: int, isolation: int = 0) -> Found:
        """ListOffsets for one partition. Raises LookupError for an error of the partition."""
        rows = [{"name": topic, "partitions": [{"partition_index": index, "timestamp": timestamp}]}]
        answer = self.ask(ListOffsetsRequest, 8, replica_id=-1, isolation_level=isolation, topics=rows)
        found = answer.topics[0].partitions[0]
        if found.error_code:
            raise LookupError(f"{topic}-{index}: {errors.name_of(found.error_code)}")
        return Found(found.timestamp, found.offset, found.leader_epoch)

    def produce(self, topic: str, data: bytes, index: int = 0, version: int = 12, **more: Any) -> Produced:
        """Produce one batch with acks=-1."""
        asked = records_for(Place(topic, bytes(16)), data, index, **more)
        result = self.ask(ProduceRequest, version, **asked).responses[0].partition_responses[0]
        return Produced(errors.name_of(result.error_code), result.base_offset)

    def producer_id(self) -> int:
        """A new id for an idempotent producer."""

        def new() -> int | None:
            answer = self.ask(InitProducerIdRequest, 4, transactional_id=None, transaction_timeout_ms=60000)
            return None if answer.error_code else int(answer.producer_id)

        return self.until("no producer id", new)

    def delete_records(self, topic: str, index: int, offset: int) -> int:
        """Move the log start; gives the new one."""
        rows = [{"name": topic, "partitions": [{"partition_index": index, "offset": offset}]}]
        result = self.ask(DeleteRecordsRequest, 2, topics=rows, timeout_ms=30000).topics[0].partitions[0]
        if result.error_code:
            raise RuntimeError(f"DeleteRecords: {errors.name_of(result.error_code)}")
        return int(result.low_watermark)

    def partitions(self, names: Sequence[str] | None = None) -> Iterator[tuple[str, bytes, int]]:
        """(topic, topic id, index) of every partition, in order."""
        for name, (topic_id, count) in sorted(self.topics().items()):
            if names is None or name in names:
                for index in range(count):
                    yield name, topic_id, index


def _first_error(response: Any) -> int:
    """The error of a response, or of the first item in it."""
    while not hasattr(response, "error_code"):
        lists = [getattr(response, field.name) for field in type(response).__schema__.fields if field.array]
        response = next(items[0] for items in lists if items)
    return int(response.error_code)
