"""Fetches and decodes records.

`Reader` returns records as a consumer sees them. `fetch_marked` returns all batches, with their transaction state.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Final

from klamm.client.completeness import unread_text, warn_of_unread
from klamm.client.offsets import EARLIEST, list_offsets
from klamm.client.operation import Backoff, FindLeaders, Incomplete, Notice, Offload, Operation
from klamm.client.routing import LEADER_MOVED, NO_RESPONSE, LeaderRequest, is_retried, send_once, send_to_leaders
from klamm.kproto import errors, records
from klamm.kproto.batch_header import LOG_APPEND_TIME
from klamm.kproto.compression import CompressionError, DecompressedTooLarge
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.records import Batch, CorruptBatch, Record, RecordCursor
from klamm.kproto.request import TopicPartition
from klamm.tuples import NamedTuple

ABORTED, PENDING = "aborted", "pending"
"""The states of a transaction that is not known to be committed."""
_BY_NAME: Final = 12
"""The last Fetch version with topic names instead of ids."""
_FETCH_BYTES: Final = 1024 * 1024
_SMALL_BYTES: Final = 1024 * 1024
"""The maximum decompressed size of a batch that is decompressed in the event loop. Larger batches are offloaded."""
_BATCH_BYTES_MAX: Final = 256 * 1024 * 1024
_STEP_BYTES: Final = 32768
_RECORD_BYTES: Final = 650
"""The fixed cost, in bytes, that `RecordPace` adds to each record's size.

Because of this cost, one event loop step handles at most about 50 records, even if they are tiny.
"""
_NO_END: Final = 1 << 63


class StepSize(NamedTuple):
    """How much is decoded at once. A step ends at `records`, or with the record that reaches `size_bytes`."""

    records: int
    size_bytes: int


SHORT_STEP: Final = StepSize(50, _STEP_BYTES)
"""For a caller on the event loop that may do much with each record, such as applying a schema."""
BULK_STEP: Final = StepSize(250, _STEP_BYTES)
"""For a caller that takes a few microseconds per record, or that has no event loop."""


class RecordPace:
    """Tells a loop over records when to yield to the event loop: `if pace.is_over(record): yield`."""

    __slots__ = ("_left",)

    def __init__(self) -> None:
        self._left = _STEP_BYTES

    def is_over(self, record: Record) -> bool:
        self._left -= len(record.key or b"") + len(record.value or b"") + _RECORD_BYTES * (1 + len(record.headers) // 8)
        if self._left > 0:
            return False
        self._left = _STEP_BYTES
        return True


class Fetched(NamedTuple):
    """Complete batches fetched from a partition. `is_stable` means that they precede the last stable offset."""

    data: bytes = b""
    aborted_transactions: Sequence[Any] = ()
    is_stable: bool = True

    def batches(self) -> Iterator[tuple[Batch, str | None]]:
        """Yield each batch with its transaction state: ABORTED, PENDING or None. Raises CorruptBatch."""
        later = sorted(self.aborted_transactions, key=lambda each: -each.first_offset)
        aborted: set[int] = set()
        for batch in records.batches(self.data):
            while later and later[-1].first_offset <= batch.last_offset:
                aborted.add(later.pop().producer_id)
            if batch.is_control:
                aborted.discard(batch.producer_id)
            if not batch.is_transactional:
                yield batch, None
            elif batch.producer_id in aborted:
                yield batch, ABORTED
            else:
                yield batch, None if self.is_stable else PENDING


class LegacyCursor:
    """Offers the decoded messages of formats 0 and 1 as a `RecordCursor` does."""

    def __init__(self, messages: Iterable[Record]) -> None:
        self._messages = deque(messages)
        self.position = 0

    def __iter__(self) -> Iterator[Record]:
        return iter(self._messages)

    def take(self, count_max: int, size_bytes: int) -> list[Record]:
        taken: list[Record] = []
        stop = self.position + size_bytes
        while self._messages and len(taken) < count_max and self.position < stop:
            message = self._messages.popleft()
            self.position += len(message.key or b"") + len(message.value or b"")
            taken.append(message)
        return taken


def open_cursor(batch: Batch) -> Operation[RecordCursor | LegacyCursor]:
    """Decompress a batch, and return a cursor that decodes its records.

    Raises CompressionError, or CorruptBatch for a wrong CRC.
    """
    records.check_crc(batch)
    if batch.magic != records.MAGIC:
        cursor: LegacyCursor = yield Offload(lambda: LegacyCursor(records.iter_records(batch, _BATCH_BYTES_MAX)))
        return cursor
    try:
        data = records.payload(batch, _SMALL_BYTES)
    except DecompressedTooLarge:
        data = yield Offload(partial(records.payload, batch, _BATCH_BYTES_MAX))
    return records.cursor_over(batch, data)


def open_batch(batch: Batch) -> Operation[Iterator[Record]]:
    """Decompress a batch and return a lazy iterator of its records.

    Raises CompressionError, or CorruptBatch for a wrong CRC. The iterator raises CorruptBatch too.
    """
    cursor = yield from open_cursor(batch)
    return iter(cursor)


def fetch_marked(partition: TopicPartition, offset: int, max_bytes: int) -> Operation[Fetched]:
    """Fetch batches from `offset` on, including those of aborted and open transactions.

    This does not wait for new records. Returns at least one batch, unless `offset` is outside the log. The first
    request is read_committed, because only then does the broker list the aborted transactions. Such a fetch stops at
    the first open transaction, so reading beyond that point takes a second, read_uncommitted request.
    """
    for is_committed in (True, False):
        plan = _plan({partition: offset}, 0, max_bytes, is_committed)
        row = (yield from send_to_leaders([partition], plan)).get(partition)
        if row is None or (isinstance(row, KafkaError) and row.code == errors.OFFSET_OUT_OF_RANGE):
            break
        if isinstance(row, KafkaError):
            raise row
        if row.records or row.high_watermark <= offset:
            return _fetched(row, is_committed)
    return Fetched()


class FetchResult(NamedTuple):
    """The batches of the partitions that have returned any, and how long a quota will delay the next request."""

    partitions: dict[TopicPartition, Fetched]
    throttle_ms: int


def fetch_once(offsets: Mapping[TopicPartition, int], *, is_committed: bool) -> Operation[FetchResult]:
    """Send one fetch to each leader, without waiting for new records.

    Omits the partitions that return nothing or an error that is worth a retry. Raises KafkaError for other errors.
    """
    plan = _plan(offsets, 0, _FETCH_BYTES, is_committed)
    throttles_ms: list[int] = []

    def note_throttle(response: Any) -> Iterable[tuple[TopicPartition, Any]]:
        throttles_ms.append(response.throttle_time_ms)
        return plan.results(response)

    results = yield from send_once(offsets, plan._replace(results=note_throttle))
    fetched = {}
    for partition, row in results.items():
        if isinstance(row, KafkaError):
            if not is_retried(row, LEADER_MOVED | NO_RESPONSE):
                raise row
        elif row.records:
            fetched[partition] = _fetched(row, is_committed)
    return FetchResult(fetched, max(throttles_ms, default=0))


def _plan(offsets: Mapping[TopicPartition, int], wait_ms: int, max_bytes: int, is_committed: bool) -> LeaderRequest:
    topic = FetchRequest.FetchTopic
    return LeaderRequest(
        lambda name, index: topic.FetchPartition(
            partition=index, fetch_offset=offsets[name, index], partition_max_bytes=max_bytes
        ),
        lambda rows: FetchRequest(
            max_wait_ms=wait_ms,
            min_bytes=1,
            max_bytes=max_bytes,
            isolation_level=int(is_committed),
            topics=[topic(topic=name, partitions=rows[name]) for name in rows],
        ),
        lambda response: (((t.topic, row.partition_index), row) for t in response.responses for row in t.partitions),
        _BY_NAME,
    )


def _fetched(row: Any, is_committed: bool) -> Fetched:
    """Convert a partition's entry in a Fetch response to a `Fetched`.

    The records are copied, because a broker in the same process returns views of its files.
    """
    return Fetched(bytes(row.records or b""), row.aborted_transactions or (), is_committed)


class Consumed(NamedTuple):
    partition: TopicPartition
    record: Record
    is_log_append_time: bool

    @property
    def topic(self) -> str:
        name, _ = self.partition
        return name

    @property
    def partition_index(self) -> int:
        _, index = self.partition
        return index


class _OpenBatch(NamedTuple):
    partition: TopicPartition
    batch: Batch
    cursor: RecordCursor | LegacyCursor


class Reader:
    """Reads partitions from `positions` up to `ends`, or indefinitely if `ends` is None. Control records are skipped.

    - `positions` is updated to the offset after the last record that `read` has returned.
    - With `is_committed`, the reader skips aborted records and waits for open transactions.
    - `reset` (EARLIEST or LATEST) applies when a position is out of range. With None, that is an error.
    - With `warns_of_resets`, such a reset yields a `Notice`, or `Incomplete` if it skips records that exist.
    - `step` limits how much one `read` returns.
    """

    def __init__(
        self,
        positions: Mapping[TopicPartition, int],
        ends: Mapping[TopicPartition, int] | None = None,
        *,
        is_committed: bool = False,
        reset: int | None = EARLIEST,
        warns_of_resets: bool = False,
        step: StepSize = SHORT_STEP,
    ) -> None:
        self._step = step
        self._warns_of_resets = warns_of_resets
        self.positions = dict(positions)
        self._ends = ends
        self._is_committed, self._reset = is_committed, reset
        self._unfinished = dict.fromkeys(one for one in positions if ends is None or positions[one] < ends[one])
        """The partitions left to read, in fetch order.

        A partition that returns records moves to the end, so that no partition is starved.
        """
        self._topic_ids: dict[str, bytes] = {}
        self._batches: deque[tuple[TopicPartition, Iterator[tuple[Batch, str | None]]]] = deque()
        self.has_producer_times = False
        """Whether records get their producer's timestamp even in a topic with `LogAppendTime`."""
        self._open: _OpenBatch | None = None
        self._damage: CorruptBatch | CompressionError | None = None
        """The error for the next `read`, if the last one has returned the records before a damaged batch."""
        self._had_records = True
        self._backoff = Backoff()
        self._failures: dict[TopicPartition, KafkaError] = {}
        """The partitions in which the last fetch has failed, and will be retried."""

    @property
    def is_done(self) -> bool:
        """Whether all partitions are at their `ends`."""
        return self._ends is not None and not self._unfinished

    def read(self, wait_ms: int, limit: int | None = None) -> Operation[list[Consumed]]:
        """Return the next records, which may be none.

        The result has at most `limit` records, and only as many as can be decoded in one event loop step. Raises
        KafkaError, for example if a topic was deleted or a batch is corrupt.
        """
        if self._damage is not None:
            raise self._damage
        count_max = min(limit or self._step.records, self._step.records)
        if self._open is not None or self._batches:  # the last fetch may have records left
            consumed = yield from self._read_fetched(count_max)
            if consumed or self.is_done:
                return consumed
        yield from self._fetch(wait_ms)
        return (yield from self._read_fetched(count_max))

    def put_back(self, consumed: Sequence[Consumed]) -> None:
        """Undo the reading of these records, which must be the end of what the last `read` has returned."""
        if not consumed:
            return
        for each in reversed(consumed):
            self.positions[each.partition] = each.record.offset
            self._unfinished[each.partition] = None
        self._batches.clear()  # they begin after the new positions
        self._open = self._damage = None

    def warn_of_failures(self) -> Operation[None]:
        """Warn of the partitions that the last fetch could not read. Call it if reading stops before `is_done`."""
        return warn_of_unread("the records", self._failures)

    def _read_fetched(self, count_max: int) -> Operation[list[Consumed]]:
        """Return the next records of the fetched batches. The result is empty only if they have no more."""
        consumed: list[Consumed] = []
        try:
            while not consumed and (self._open is not None or self._batches):
                yield from self._decode_step(consumed, count_max)
                if not consumed:  # the step had only records before the position
                    yield
        except (CorruptBatch, CompressionError) as error:
            if not consumed:
                raise
            self._damage = error
        return consumed

    def _decode_step(self, consumed: list[Consumed], count_max: int) -> Operation[None]:
        """Decode one step's worth of the fetched batches, and add the wanted records to `consumed`."""
        records_left, bytes_left = self._step
        while len(consumed) < count_max and records_left > 0 and bytes_left > 0:
            if self._open is None:
                self._open = yield from self._open_next()
            if self._open is None:
                return
            partition, batch, cursor = self._open
            start = cursor.position
            decoded = cursor.take(min(records_left, count_max - len(consumed)), bytes_left)
            records_left -= len(decoded)
            bytes_left -= cursor.position - start
            consumed += self._take_unread(partition, decoded, batch.is_log_append_time)
            is_batch_used_up = not decoded
            is_partition_finished = partition not in self._unfinished
            if is_batch_used_up or is_partition_finished:
                self._advance(partition, batch.next_offset)
                self._open = None

    def _take_unread(self, partition: TopicPartition, decoded: list[Record], is_append_time: bool) -> list[Consumed]:
        """Return the records between the partition's position and its end, and move the position past them.

        A batch can reach beyond both. Like Kafka's consumer, this skips a record whose offset does not ascend.
        """
        position = self.positions[partition]
        end = _NO_END if self._ends is None else self._ends[partition]
        new = tuple.__new__  # faster than calling the class
        unread = []
        for record in decoded:
            offset = record.offset
            if offset >= position:
                position = offset + 1
                if offset < end:
                    unread.append(new(Consumed, (partition, record, is_append_time)))
        self._advance(partition, position)
        return unread

    def _advance(self, partition: TopicPartition, offset: int) -> None:
        if self._ends is not None and offset >= self._ends[partition]:
            offset = self._ends[partition]
            self._unfinished.pop(partition, None)
        self.positions[partition] = max(self.positions[partition], offset)

    def _open_next(self) -> Operation[_OpenBatch | None]:
        """Open the next fetched batch, skipping aborted batches and control batches. Returns None if none is left."""
        while self._batches:
            partition, batches = self._batches[0]
            if partition in self._unfinished:
                for batch, state in batches:
                    if not batch.is_control and state != ABORTED:
                        if self.has_producer_times:  # the broker has only added its own time to the batch's header
                            batch = batch._replace(attributes=batch.attributes & ~LOG_APPEND_TIME)
                        cursor = yield from open_cursor(batch)
                        return _OpenBatch(partition, batch, cursor)
                    self._advance(partition, batch.next_offset)
                    yield
            self._batches.popleft()
        return None

    def _fetch(self, wait_ms: int) -> Operation[None]:
        yield from self._check_topics()
        # All leaders' responses are awaited together, so an idle leader must not delay a busy one.
        wait_ms = 0 if self._had_records else wait_ms
        plan = _plan(self.positions, wait_ms, _FETCH_BYTES, self._is_committed)
        results = yield from send_once(list(self._unfinished), plan)
        self._failures, outside = {}, []
        for partition, row in results.items():
            if is_retried(row, LEADER_MOVED | NO_RESPONSE):
                self._failures[partition] = row
            elif isinstance(row, KafkaError):
                if row.code != errors.OFFSET_OUT_OF_RANGE:
                    raise row
                if self._reset is None:
                    name, index = partition
                    raise KafkaError(row.code, f"{name}-{index} no longer has offset {self.positions[partition]}")
                outside.append(partition)
            elif row.records:
                self._batches.append((partition, _fetched(row, self._is_committed).batches()))
                self._unfinished[partition] = self._unfinished.pop(partition)
        self._had_records = bool(self._batches)
        if outside and self._reset is not None:
            for partition, reset in (yield from list_offsets(outside, self._reset)).items():
                (name, index), missing = partition, self.positions[partition]
                if self._warns_of_resets:
                    text = f"{name}-{index} has no offset {missing}, so reading goes on at {reset.offset}"
                    yield Incomplete(text) if self._reset != EARLIEST and missing < reset.offset else Notice(text)
                self.positions[partition] = 0
                self._advance(partition, reset.offset)
        if not self._failures:
            self._backoff = Backoff()
            if self._ends is not None and wait_ms and not self._had_records and not outside:
                for partition in results:  # the end is unreachable, for example after a truncation
                    del self._unfinished[partition]
        elif not (yield self._backoff):
            *_, error = self._failures.values()
            if self._ends is not None or error.code != errors.LEADER_NOT_AVAILABLE:
                self._failures = {}  # the error replaces the warning
                raise error
            yield Notice(unread_text("the records", self._failures))
            self._backoff = Backoff()  # without `ends`, wait indefinitely for a leader

    def _check_topics(self) -> Operation[None]:
        """Raise KafkaError if a topic was deleted or recreated, because the positions are then meaningless."""
        topics = yield FindLeaders(list(dict.fromkeys(name for name, _ in self._unfinished)))
        for name, topic in topics.items():
            if isinstance(topic, KafkaError):
                is_deleted = topic.code == errors.UNKNOWN_TOPIC_OR_PARTITION
            else:
                is_deleted = self._topic_ids.setdefault(name, topic.topic_id) != topic.topic_id
            if is_deleted:
                raise KafkaError(errors.UNKNOWN_TOPIC_OR_PARTITION, f"topic {name} was deleted")
