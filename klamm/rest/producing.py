"""Appends records to their partitions, on any broker."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.murmur2 import murmur2
from klamm.kproto.records import Headers, Record, build_batch

if TYPE_CHECKING:
    from klamm.metadata.image.topics import TopicImage
    from klamm.rest.cluster import Cluster
    from klamm.runtime.steps import Work

_BATCH_BYTES: Final = 256 * 1024
_BATCH_RECORDS: Final = 500
"""A batch is encoded in one step."""
_TIMEOUT_MS: Final = 30_000
_RETRY_MS: Final = 50.0
_RETRIES_MS: Final = 10_000.0
_MOVED: Final = frozenset(
    {errors.UNKNOWN_TOPIC_OR_PARTITION, errors.LEADER_NOT_AVAILABLE, errors.NOT_LEADER_OR_FOLLOWER}
)
"""The batch was not appended, and the leader may be known soon."""
_TOO_LARGE: Final = frozenset({errors.MESSAGE_TOO_LARGE, errors.RECORD_LIST_TOO_LARGE})


class NewRecord(NamedTuple):
    """`partition` None: that of the key."""

    partition: int | None
    key: bytes | None
    value: bytes | None
    headers: Headers = ()
    timestamp_ms: int | None = None


class Appended(NamedTuple):
    partition: int
    offset: int
    timestamp_ms: int


Results = list["Appended | KafkaError"]
"""In the order of the records."""


class _Batch:
    """The next records of one partition."""

    def __init__(self, partition: int) -> None:
        self.partition = partition
        self.numbers: list[int] = []
        self.rows: list[Record] = []
        self.size = 0

    def add(self, number: int, record: Record, size: int) -> None:
        self.numbers.append(number)
        self.rows.append(record._replace(offset=len(self.rows)))
        self.size += size

    def halves(self) -> list[_Batch]:
        middle, found = len(self.rows) // 2, []
        for part in (slice(middle), slice(middle, None)):
            half = _Batch(self.partition)
            for number, record in zip(self.numbers[part], self.rows[part], strict=True):
                half.add(number, record, 0)
            found.append(half)
        return found


def produce(cluster: Cluster, topic: TopicImage, records: Sequence[NewRecord]) -> Work[Results]:
    """Append records. Those without a key and partition go to the same partition, as with Kafka's producer."""
    count = len(topic.partitions)
    any_partition = cluster.broker.entropy.randrange(count)
    now_ms = cluster.broker.clock.time_ms()
    results: Results = [KafkaError(errors.UNKNOWN_SERVER_ERROR)] * len(records)
    batches: dict[int, list[_Batch]] = {}
    for number, record in enumerate(records):
        partition = record.partition
        if partition is None:
            partition = any_partition if record.key is None else (murmur2(record.key) & 0x7FFFFFFF) % count
        if partition not in topic.partitions:
            message = f"{topic.name} has no partition {partition}: it has {count}, from 0 on"
            results[number] = KafkaError(errors.UNKNOWN_TOPIC_OR_PARTITION, message)
            continue
        queue = batches.setdefault(partition, [_Batch(partition)])
        size = _size(record)
        if queue[-1].rows and (queue[-1].size + size > _BATCH_BYTES or len(queue[-1].rows) == _BATCH_RECORDS):
            queue.append(_Batch(partition))
        timestamp_ms = now_ms if record.timestamp_ms is None else record.timestamp_ms
        queue[-1].add(number, Record(0, timestamp_ms, record.key, record.value, record.headers), size)
        if number % 200 == 199:
            yield
    while batches:
        first = [queue.pop(0) for queue in batches.values()]
        for batch in (yield from _append(cluster, topic.name, first, results)):
            batches[batch.partition][:0] = batch.halves()
        batches = {partition: queue for partition, queue in batches.items() if queue}
    return results


def _size(record: NewRecord) -> int:
    headers = sum(len(name) + len(value or b"") for name, value in record.headers)
    return len(record.key or b"") + len(record.value or b"") + headers + 20


def _append(cluster: Cluster, name: str, batches: list[_Batch], results: Results) -> Work[list[_Batch]]:
    """Append one batch to each of several partitions, again if a leader has moved.

    Returns those that are larger than the topic allows, but have several records.
    """
    deadline_ms = cluster.broker.clock.monotonic_ms() + _RETRIES_MS
    too_large: list[_Batch] = []
    while batches:
        moved: list[_Batch] = []
        topic = cluster.topic(name)
        by_leader: dict[int, list[_Batch]] = {}
        for batch in batches:
            registration = None if topic is None else topic.partitions.get(batch.partition)
            by_leader.setdefault(-1 if registration is None else registration.leader, []).append(batch)
        sent = []
        for leader, led in by_leader.items():
            if topic is not None and leader >= 0:
                sent.append((led, cluster.send(leader, (yield from _request(topic, led)))))
            else:
                moved += led
                _fail(led, KafkaError(errors.LEADER_NOT_AVAILABLE), results)
        for led, reply in sent:
            try:
                response: Any = yield reply
            except KafkaError as error:
                _fail(led, error, results)
                continue
            by_partition = {row.index: row for row in response.responses[0].partition_responses}
            for batch in led:
                row = by_partition[batch.partition]
                if row.error_code in _TOO_LARGE and len(batch.rows) > 1:
                    too_large.append(batch)
                elif row.error_code:
                    _fail([batch], KafkaError(row.error_code, row.error_message), results)
                    moved += [batch] if row.error_code in _MOVED else []
                else:
                    _succeed(batch, row, results)
                yield
        batches = moved
        if moved:
            if cluster.broker.clock.monotonic_ms() >= deadline_ms:
                break
            yield cluster.delay(_RETRY_MS)
    return too_large


def _request(topic: TopicImage, batches: list[_Batch]) -> Work[ProduceRequest]:
    row = ProduceRequest.TopicProduceData
    partitions = []
    for batch in batches:
        records = memoryview(bytearray(build_batch(batch.rows)))
        partitions.append(row.PartitionProduceData(index=batch.partition, records=records))
        yield
    data = row(name=topic.name, topic_id=topic.topic_id, partition_data=partitions)
    return ProduceRequest(acks=-1, timeout_ms=_TIMEOUT_MS, topic_data=[data])


def _fail(batches: list[_Batch], error: KafkaError, results: Results) -> None:
    for batch in batches:
        for number in batch.numbers:
            results[number] = error


def _succeed(batch: _Batch, row: Any, results: Results) -> None:
    for position, (number, record) in enumerate(zip(batch.numbers, batch.rows, strict=True)):
        timestamp_ms = record.timestamp if row.log_append_time_ms < 0 else row.log_append_time_ms
        results[number] = Appended(batch.partition, row.base_offset + position, timestamp_ms)
