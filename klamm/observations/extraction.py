"""Reduces one broker's request log to `Facts`."""

from __future__ import annotations

import contextlib
import heapq
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto import apis
from klamm.kproto.batch_header import HEADER, HEADER_SIZE, LOG_OVERHEAD, MAGIC, TRANSACTIONAL
from klamm.kproto.catalog import message_class
from klamm.kproto.errors import ProtocolError
from klamm.observations.facts import Facts, Membership, Offset, PartitionCount, Read, Write
from klamm.proxy.exchange import response_start
from klamm.runtime.steps import Pace
from klamm.server.handlers.api_versions import client_library
from klamm.server.network.frame_outline import expanded
from klamm.server.network.logged_frames import decoded, header_of, split_frames
from klamm.server.network.request_log import ring_of
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from klamm.kproto.frame import RequestHeader
    from klamm.kproto.request import TopicPartition
    from klamm.kproto.schema import RecordBytes
    from klamm.runtime.steps import Work
    from klamm.server.network.request_log import Entry


class BrokerLog(NamedTuple):
    """A copy of a broker's request log. `rings` and `has_dropped` have an item for each ring.

    `stopped_s` is when a broker was last stopped. Earlier connections may have ended for that reason.
    """

    node_id: int
    rings: Sequence[Sequence[Entry]]
    has_dropped: Sequence[bool]
    topic_names: Mapping[bytes, str]
    stopped_s: float = 0.0


class _Connection:
    """A client's connection. `opened_s` is None if the log lacks its first request."""

    def __init__(self, entry: Entry) -> None:
        correlation_id = int.from_bytes(entry.request[4:8])
        is_first = entry.request[1] == apis.API_VERSIONS or correlation_id == 0
        self.opened_s = entry.time_s if is_first else None
        self.has_unanswered = False
        """Whether a request got no response, in which case the broker may have closed the connection."""
        self.offsets: dict[TopicPartition, int] = {}
        """The latest fetch offsets. A request in a fetch session names only those that have changed."""
        self.fetched_s = 0.0
        self.library = ""


class _Exchange(NamedTuple):
    entry: Entry
    client: str
    request: Any
    response: Any
    """None if no response was sent, or if it cannot be decoded."""


def extract(log: BrokerLog, since_s: float, until_s: float) -> Work[Facts]:
    """Return the facts of the requests that have arrived between two times."""
    extraction = _Extraction(log, since_s)
    for entry in heapq.merge(*log.rings, key=lambda entry: entry.time_s):
        if since_s <= entry.time_s <= until_s:
            yield from extraction.add(entry)
        yield
    return (yield from extraction.finish())


class _Extraction:
    def __init__(self, log: BrokerLog, since_s: float) -> None:
        self._log, self._pace = log, Pace(64)
        complete_s = [
            max(since_s, ring[0].time_s if ring and has_dropped else 0.0)
            for ring, has_dropped in zip(log.rings, log.has_dropped, strict=True)
        ]
        self._writes_since_s = max(complete_s.pop(ring_of(apis.PRODUCE)), log.stopped_s)
        self._facts = Facts(max(complete_s))
        self._connections: dict[int, _Connection] = {}
        self._readers: list[_Connection] = []
        """The connection of each `Read`."""
        self._counts: set[tuple[str, str, int]] = set()

    def add(self, entry: Entry) -> Work[None]:
        if entry.connection not in self._connections:
            self._connections[entry.connection] = _Connection(entry)
        if entry.response_s is None and entry.request[1] != apis.PRODUCE:  # acks=0 has none
            self._connections[entry.connection].has_unanswered = True
        if entry.request[1] == apis.API_VERSIONS and (header := header_of(entry)) is not None:
            greeting = header.api_version, entry.request[header.body :]
            self._connections[entry.connection].library = client_library(greeting)
        if entry.request[1] not in _HANDLERS or (header := header_of(entry)) is None:
            return
        if (handle := _HANDLERS.get(header.api_key)) is not None:
            for exchange in (yield from _exchanges(entry, header)):
                for _ in handle(self, exchange):
                    if self._pace.is_over():
                        yield

    def finish(self) -> Work[Facts]:
        self._facts.trim()
        yield
        reads = zip(self._facts.reads, self._readers[len(self._readers) - len(self._facts.reads) :], strict=True)
        self._facts.reads = [read._replace(active_s=connection.fetched_s) for read, connection in reads]
        yield
        self._facts.writes = [
            write._replace(opened_s=None) if self._connections[write.connection].has_unanswered else write
            for write in self._facts.writes
        ]
        return self._facts

    def _rows(self, topics: Sequence[Any], field: str = "partitions") -> Iterator[tuple[TopicPartition, Any]]:
        """Yield the partitions of a message with their rows. Topics with an unknown id are skipped."""
        for topic in topics:
            name = getattr(topic, "name", None) or getattr(topic, "topic", None)
            name = name or self._log.topic_names.get(bytes(getattr(topic, "topic_id", b"")))
            rows = getattr(topic, field) if name else ()
            key = next((each for each in ("partition_index", "partition") if rows and hasattr(rows[0], each)), "index")
            for row in rows:
                yield (str(name), getattr(row, key)), row

    # -- a generator for each API, which yields after each partition --

    def _produce(self, exchange: _Exchange) -> Iterator[None]:
        entry, client, request, response = exchange
        connection = self._connections[entry.connection]
        is_whole = (connection.opened_s or -1) >= self._writes_since_s
        results = {} if response is None else dict(self._rows(response.responses, "partition_responses"))
        for partition, row in self._rows(request.topic_data, "partition_data"):
            if row.records is not None and len(row.records) >= HEADER_SIZE:
                _, _, _, magic, _, bits, _, timestamp_ms, _, producer_id, _, _, count = HEADER.unpack_from(row.records)
                result, offset = results.get(partition), -1
                if result is not None and not result.error_code:
                    offset = result.base_offset
                    timestamp_ms = timestamp_ms if result.log_append_time_ms < 0 else result.log_append_time_ms
                if magic == MAGIC:
                    write = Write(
                        entry.time_s, client, *partition, offset, count, timestamp_ms, self._log.node_id,
                        entry.connection, connection.opened_s if is_whole else None, producer_id,
                        bool(bits & TRANSACTIONAL), connection.library,
                    )  # fmt: skip
                    self._facts.writes.append(write)
            yield

    def _fetch(self, exchange: _Exchange) -> Iterator[None]:
        entry, client, request, response = exchange
        connection, is_committed = self._connections[entry.connection], request.isolation_level == 1
        is_whole = (connection.opened_s or -1) >= self._facts.complete_since_s
        connection.fetched_s = entry.time_s
        asked = {partition: row.fetch_offset for partition, row in self._rows(request.topics)}
        results = {} if response is None else dict(self._rows(response.responses))
        for partition in asked | results:
            before, row = connection.offsets.get(partition), results.get(partition)
            offset = asked.get(partition, before)
            if offset is not None and (offset != before or (row is not None and row.records)):
                connection.offsets[partition], end, log_end = offset, offset, -1
                if row is not None and not row.error_code:
                    end = max(offset, _end_of(row.records or b""))
                    log_end = row.last_stable_offset if is_committed else row.high_watermark
                read = Read(
                    entry.time_s, client, *partition, offset, end, log_end, entry.response_s or entry.time_s,
                    0 if row is None else row.error_code, is_committed, is_whole and before is None, 0.0,
                )  # fmt: skip
                self._facts.reads.append(read)
                self._readers.append(connection)
            yield

    def _list_offsets(self, exchange: _Exchange) -> Iterator[None]:
        entry, client, _, response = exchange
        for partition, row in self._rows(() if response is None else response.topics):
            if not row.error_code:
                self._facts.listed_offsets.append(Offset(entry.time_s, client, *partition, row.offset))
            yield

    def _metadata(self, exchange: _Exchange) -> Iterator[None]:
        entry, client, _, response = exchange
        for topic in () if response is None else response.topics:
            if (
                topic.name
                and topic.partitions
                and (seen := (client, topic.name, len(topic.partitions))) not in self._counts
            ):
                self._counts.add(seen)
                self._facts.partition_counts.append(PartitionCount(entry.time_s, *seen))
            yield

    def _commit(self, exchange: _Exchange) -> Iterator[None]:
        """Add the commits that were not refused. One without a response may have been stored."""
        entry, client, request, response = exchange
        results = {} if response is None else dict(self._rows(response.topics))
        for partition, row in self._rows(request.topics):
            if partition not in results or not results[partition].error_code:
                self._facts.commits.append(
                    Offset(entry.time_s, client, *partition, row.committed_offset, request.group_id, request.member_id)
                )
            yield

    def _offset_fetch(self, exchange: _Exchange) -> Iterator[None]:
        entry, client, request, response = exchange
        for group in () if response is None else response.groups or [response]:
            group_id = request.group_id if group is response else group.group_id
            for partition, row in self._rows(group.topics):
                if not row.error_code:
                    offset = Offset(entry.time_s, client, *partition, row.committed_offset, group_id)
                    self._facts.fetched_offsets.append(offset)
                yield

    def _sync(self, exchange: _Exchange) -> Iterator[None]:
        self._add_membership(exchange, exchange.request.member_id, has_left=False)
        yield

    def _leave(self, exchange: _Exchange) -> Iterator[None]:
        for member in exchange.request.members or [exchange.request]:
            self._add_membership(exchange, member.member_id, has_left=True)
            yield

    def _heartbeat(self, exchange: _Exchange) -> Iterator[None]:
        if (epoch := exchange.request.member_epoch) <= 0:  # 0 joins, and a negative epoch leaves
            self._add_membership(exchange, exchange.request.member_id, has_left=epoch < 0)
            yield

    def _add_membership(self, exchange: _Exchange, member: str, *, has_left: bool) -> None:
        entry, client, request, _ = exchange
        self._facts.memberships.append(Membership(entry.time_s, client, request.group_id, member, has_left))


_HANDLERS: Final[dict[int, Callable[[_Extraction, _Exchange], Iterator[None]]]] = {
    apis.PRODUCE: _Extraction._produce,
    apis.FETCH: _Extraction._fetch,
    apis.LIST_OFFSETS: _Extraction._list_offsets,
    apis.METADATA: _Extraction._metadata,
    apis.OFFSET_COMMIT: _Extraction._commit,
    apis.TXN_OFFSET_COMMIT: _Extraction._commit,
    apis.OFFSET_FETCH: _Extraction._offset_fetch,
    apis.SYNC_GROUP: _Extraction._sync,
    apis.LEAVE_GROUP: _Extraction._leave,
    apis.CONSUMER_GROUP_HEARTBEAT: _Extraction._heartbeat,
}


def _exchanges(entry: Entry, header: RequestHeader) -> Work[list[_Exchange]]:
    """Decode an entry's requests and responses. The list ends before a request that cannot be decoded."""
    api, version = apis.APIS[header.api_key], header.api_version
    exchanges: list[_Exchange] = []
    if entry.request_gaps and len(entry.request) <= header.body:  # only the header was kept
        return exchanges
    frames, at = expanded(entry.request, entry.request_gaps), 0
    sent = () if entry.response_s is None else split_frames(expanded(entry.response, entry.response_gaps))
    responses = {bytes(frame[:4]): frame for frame in sent}
    for _ in range(entry.count):
        frame, response = responses.get(bytes(frames[at + 4 : at + 8])), None
        try:
            request, end = yield from decoded(message_class(f"{api.name}Request"), frames, at + header.body, version)
        except ProtocolError:
            break
        at = end + 4
        if frame is not None:
            with contextlib.suppress(ProtocolError):  # a fault rule has garbled it
                start, _ = response_start(api, version, frame)
                message, end = yield from decoded(message_class(f"{api.name}Response"), frame, start, version)
                response = message if end == len(frame) else None
        exchanges.append(_Exchange(entry, header.client_id or "", request, response))
        yield
    return exchanges


def _end_of(records: RecordBytes) -> int:
    """Return the offset after the last complete batch whose header the log has kept, or 0."""
    at = end = 0
    while len(records) - at >= HEADER_SIZE:
        offset, size, _, magic, _, _, delta = HEADER.unpack_from(records, at)[:7]
        if magic != MAGIC or not HEADER_SIZE <= size + LOG_OVERHEAD <= len(records) - at:
            break
        at, end = at + size + LOG_OVERHEAD, offset + delta + 1
    return end
