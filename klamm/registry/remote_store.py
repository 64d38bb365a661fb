"""Executes registry commands as a Kafka client of `_schemas`, for when that topic's leader runs no registry.

Several nodes can do this concurrently, without an election. If two of them build a batch from the same log end offset,
the leader appends only the first (see `schemas_log.next_batch`), and the other node retries its command.
"""

from __future__ import annotations

from collections import deque
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm.client.offsets import log_ranges
from klamm.client.reading import Reader
from klamm.client.routing import LEADER_MOVED, NO_RESPONSE, LeaderRequest, send_to_leaders
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.produce import ProduceRequest
from klamm.metadata.controller.topic_names import SCHEMAS_TOPIC
from klamm.registry.operations import Operations
from klamm.registry.schema_store import WAIT_MS, size_error
from klamm.registry.schemas_log import apply_record, next_batch, refusal
from klamm.registry.state import RegistryState
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Scope
from klamm.server.cluster_client import ClusterClient
from klamm.system.collector import without_frames
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from klamm.kproto.records import Record
    from klamm.registry.records import RegistryRecord
    from klamm.registry.schema_store import Command
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker

_CLIENT_ID: Final = "klamm-node-registry"
_BY_NAME: Final = 12
"""The last Produce version that identifies topics by name instead of id."""
_PARTITION: Final = (SCHEMAS_TOPIC, 0)
_RETRIED: Final = LEADER_MOVED | NO_RESPONSE | {errors.NOT_ENOUGH_REPLICAS, errors.NOT_ENOUGH_REPLICAS_AFTER_APPEND}
_REQUEST_MS: Final = 5000
_CONFLICT_PAUSE_MS: Final = 5.0
_KEPT_MS: Final = 600_000.0
"""How long a local copy of the registry's state stays valid while it is unused.

After that, the state is loaded again from the start, because compaction may have removed tombstones that the copy has
not seen.
"""


class _StateCopy:
    """A local copy of the registry's state, up to `offset` in the topic."""

    def __init__(self, topic_id: bytes, cluster_id: str) -> None:
        self.topic_id = topic_id
        self.state = RegistryState()
        self.operations = Operations(self.state, cluster_id)
        self.offset = 0
        self.used_ms = 0.0


class _Queued(NamedTuple):
    command: Command
    leader_epoch: int
    deadline_ms: float
    reply: Reply[Any]


class RemoteStore:
    """A `Store` that reads `_schemas` to its end before each command, so it sees what other nodes have acknowledged."""

    def __init__(self, broker: Broker, leader_epoch: Callable[[], int]) -> None:
        self._broker, self._leader_epoch = broker, leader_epoch
        self._client = ClusterClient(broker, _CLIENT_ID, _REQUEST_MS)
        self._steps = Scope(broker.runtime.steps)
        self._copy: _StateCopy | None = None
        self._queue: deque[_Queued] = deque()
        """The pending commands. The first one is executing."""

    def execute(
        self, command: Command, *, body_bytes: int = 0, parses: bool = False, reads_all: bool = False
    ) -> Any | Reply[Any]:
        """Execute a command as described at `Store.execute`. This store runs every command on a worker thread."""
        broker = self._broker
        if error := size_error(
            body_bytes, broker.settings.log_config(broker.metadata.image, SCHEMAS_TOPIC).max_message_bytes
        ):
            raise error
        reply: Reply[Any] = Reply()
        self._queue.append(_Queued(command, self._leader_epoch(), broker.clock.monotonic_ms() + WAIT_MS, reply))
        if len(self._queue) == 1:
            self._steps.begin(self._execute_all())
        return reply

    def close(self) -> None:
        self._steps.close()
        self._client.close()
        for queued in self._queue:
            queued.reply.resolve(KafkaError(errors.NOT_LEADER_OR_FOLLOWER, "this node is stopping"))

    def _execute_all(self) -> Work[None]:
        is_last = False
        while not is_last:
            yield
            queued = self._queue[0]
            try:
                result = yield from self._execute(queued)
            except Exception as error:
                result = without_frames(error)
            self._queue.popleft()
            is_last = not self._queue
            queued.reply.resolve(result)

    def _execute(self, queued: _Queued) -> Work[Any]:
        runtime = self._broker.runtime
        while runtime.clock.monotonic_ms() < queued.deadline_ms:
            try:
                copy = yield from self._read(errors.NOT_COORDINATOR)
            except KafkaError:
                self._check_leader(queued)
                raise
            self._check_leader(queued)
            decide = partial(queued.command, copy.operations, runtime.kafka_clock.time_ms())
            decision = yield runtime.in_thread(decide, "registry")
            if not decision.records or (yield from self._append(decision.records, copy.offset)):
                return decision.response
            yield self._client.delay(_CONFLICT_PAUSE_MS)
        raise KafkaError(errors.NOT_COORDINATOR, "the leader of _schemas has not served the request in time")

    def _check_leader(self, queued: _Queued) -> None:
        """Raise KafkaError if the leader of `_schemas` has changed.

        The request is then forwarded again, because the new leader may run a registry.
        """
        if self._leader_epoch() != queued.leader_epoch:
            raise KafkaError(errors.NOT_COORDINATOR, "the leader of _schemas has changed")

    def _append(self, records: Sequence[RegistryRecord], end_offset: int) -> Work[bool]:
        """Append and commit records. Returns False if another node appended first; raises KafkaError on
        other failures.
        """
        batch = memoryview(bytearray(next_batch(records, end_offset)))
        row = (yield from self._client.run(send_to_leaders([_PARTITION], _produce(batch), _RETRIED)))[_PARTITION]
        if isinstance(row, KafkaError):
            if row.code in (errors.OUT_OF_ORDER_SEQUENCE_NUMBER, errors.DUPLICATE_SEQUENCE_NUMBER):
                return False
            raise _as_store_error(refusal(row), errors.NOT_LEADER_OR_FOLLOWER)
        # The leader treats this batch as a duplicate of another node's batch with the same record count, and reports
        # success. So read the records back to check.
        own = [record.encode(offset) for offset, record in enumerate(records, row.base_offset)]
        stored: list[Record] = []
        yield from self._read(errors.NOT_LEADER_OR_FOLLOWER, stored)
        return _has_all(stored, own)

    def _read(self, code: int, applied: list[Record] | None = None) -> Work[_StateCopy]:
        """Apply all committed records to the local state, and add the newly read records to `applied`.

        Raises KafkaError. If the leader is unreachable or has changed, the error has the code `code`.
        """
        broker, client = self._broker, self._client
        try:
            start, end = (yield from client.run(log_ranges([_PARTITION])))[_PARTITION]
            topic, copy, now_ms = (
                client.image.topics.by_name.get(SCHEMAS_TOPIC),
                self._copy,
                broker.clock.monotonic_ms(),
            )
            if topic is None:
                raise KafkaError(errors.UNKNOWN_TOPIC_OR_PARTITION)
            if copy is None or copy.topic_id != topic.topic_id or copy.offset > end or now_ms > copy.used_ms + _KEPT_MS:
                copy = self._copy = _StateCopy(topic.topic_id, broker.cluster_id)
            copy.used_ms = now_ms
            reader = Reader({_PARTITION: max(start, copy.offset)}, {_PARTITION: end})
            while not reader.is_done:
                for consumed in (yield from client.run(reader.read(100))):
                    apply_record(copy.state, consumed.record)
                    copy.offset = consumed.record.offset + 1
                    if applied is not None:
                        applied.append(consumed.record)
                yield
        except KafkaError as error:
            raise _as_store_error(error, code) from None
        if reader.positions[_PARTITION] < end:
            raise KafkaError(code, "the leader of _schemas has changed")
        copy.offset = end
        return copy


def _has_all(stored: list[Record], own: list[Record]) -> bool:
    contents = {record.offset: (record.key, record.value) for record in stored}
    return all(contents.get(record.offset) == (record.key, record.value) for record in own)


def _produce(batch: memoryview) -> LeaderRequest:
    topic = ProduceRequest.TopicProduceData
    return LeaderRequest(
        lambda _, index: topic.PartitionProduceData(index=index, records=batch),
        lambda rows: ProduceRequest(
            acks=-1, timeout_ms=_REQUEST_MS, topic_data=[topic(name=SCHEMAS_TOPIC, partition_data=rows[SCHEMAS_TOPIC])]
        ),
        lambda response: [(_PARTITION, response.responses[0].partition_responses[0])],
        _BY_NAME,
    )


def _as_store_error(error: KafkaError, code: int) -> KafkaError:
    """If `error` means that the leader was unreachable or has changed, return a copy with the error code `code`.

    That code makes the request be retried if retrying is safe. Other errors are returned unchanged.
    """
    if error.code not in LEADER_MOVED | NO_RESPONSE:
        return error
    return KafkaError(code, error.message or errors.info(error.code).message)
