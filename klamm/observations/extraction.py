"""Reduces one broker's request log to `Facts`."""

from __future__ import annotations

import heapq
from typing import TYPE_CHECKING, Final

from klamm.kproto import apis
from klamm.observations.facts import Facts, Membership, Offset, PartitionCount, Read, Write
from klamm.observations.reader import Content, Reader
from klamm.runtime.steps import Pace
from klamm.server.network.logged_frames import exchanges_of, header_of
from klamm.server.network.request_log import ring_of
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from klamm.kproto.request import TopicPartition
    from klamm.runtime.steps import Work
    from klamm.server.network.request_log import Entry


class BrokerLog(NamedTuple):
    """A copy of a broker's request log. `rings` and `has_dropped` have an item for each ring.

    `stopped_s` is when any broker was last stopped. A client may have had to replace the connections opened before.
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
        # Clients begin with ApiVersions. Those that skip it number their requests from 0.
        is_first = entry.api_key == apis.API_VERSIONS or correlation_id == 0
        self.opened_s = entry.time_s if is_first else None
        self.has_unanswered = False
        """Whether a request got no response, in which case the broker may have closed the connection."""
        self.offsets: dict[TopicPartition, int] = {}
        """The latest fetch offsets. A request in a fetch session names only those that have changed."""
        self.fetched_s = 0.0
        self.library = ""


def extract(log: BrokerLog, since_s: float, until_s: float) -> Work[Facts]:
    """Return the facts of the requests that have arrived between two times."""
    extraction = _Extraction(log, since_s)
    for entry in heapq.merge(*log.rings, key=lambda entry: entry.time_s):
        if since_s <= entry.time_s <= until_s:
            yield from extraction.add(entry)
        yield
    return (yield from extraction.finish())


class _Extraction:
    """Collects the facts of one broker. Add its entries in order of arrival."""

    def __init__(self, log: BrokerLog, since_s: float) -> None:
        self._log, self._reader, self._pace = log, Reader(log.topic_names.get), Pace(64)
        complete_s = [
            max(since_s, ring[0].time_s if ring and has_dropped else 0.0)
            for ring, has_dropped in zip(log.rings, log.has_dropped, strict=True)
        ]
        self._writes_since_s = max(complete_s.pop(ring_of(apis.PRODUCE)), log.stopped_s)
        self._facts = Facts(max(complete_s))
        self._connections: dict[int, _Connection] = {}
        self._read_connections: list[_Connection] = []
        """The connection of each `Read`."""
        self._counts: set[tuple[str, str, int]] = set()

    def add(self, entry: Entry) -> Work[None]:
        if entry.connection not in self._connections:
            self._connections[entry.connection] = _Connection(entry)
        if entry.response_s is None and entry.api_key != apis.PRODUCE:  # with acks=0, Produce has no response
            self._connections[entry.connection].has_unanswered = True
        if entry.api_key not in _HANDLERS or (header := header_of(entry)) is None:
            return
        for exchange in (yield from exchanges_of(entry, header)):
            if exchange.request is not None:
                content = yield from self._reader.read(header.api_key, exchange)
                for _ in _HANDLERS[header.api_key](self, entry, header.client_id or "", content):
                    if self._pace.is_over():
                        yield

    def finish(self) -> Work[Facts]:
        """Return the facts, with the fields that depend on a connection's later requests filled in."""
        self._facts.trim()
        yield
        reads = zip(
            self._facts.reads,
            self._read_connections[len(self._read_connections) - len(self._facts.reads) :],
            strict=True,
        )
        self._facts.reads = [read._replace(active_s=connection.fetched_s) for read, connection in reads]
        yield
        self._facts.writes = [
            write._replace(opened_s=None) if self._connections[write.connection].has_unanswered else write
            for write in self._facts.writes
        ]
        return self._facts

    # -- a generator for each API, which yields after each partition --

    def _api_versions(self, entry: Entry, client: str, content: Content) -> Iterator[None]:
        self._connections[entry.connection].library = content.library
        yield

    def _produce(self, entry: Entry, client: str, content: Content) -> Iterator[None]:
        connection = self._connections[entry.connection]
        is_fully_logged = (connection.opened_s or -1) >= self._writes_since_s
        for row in content.batches:
            if row.records is not None:
                write = Write(
                    entry.time_s, client, row.topic, row.partition, row.offset, row.records, row.timestamp_ms,
                    self._log.node_id, entry.connection, connection.opened_s if is_fully_logged else None,
                    row.producer_id, row.is_transactional, connection.library,
                )  # fmt: skip
                self._facts.writes.append(write)
            yield

    def _fetch(self, entry: Entry, client: str, content: Content) -> Iterator[None]:
        connection = self._connections[entry.connection]
        is_fully_logged = (connection.opened_s or -1) >= self._facts.complete_since_s
        connection.fetched_s = entry.time_s
        for row in content.fetches:
            before = connection.offsets.get(partition := (row.topic, row.partition))
            offset = before if row.offset is None else row.offset
            if offset is not None and (offset != before or row.has_records):
                connection.offsets[partition] = offset
                end = max(offset, row.end)
                read = Read(
                    entry.time_s, client, *partition, offset, end, row.log_end, entry.response_s or entry.time_s,
                    row.error_code, content.is_read_committed, is_fully_logged and before is None, 0.0,
                    entry.connection,
                )  # fmt: skip
                self._facts.reads.append(read)
                self._read_connections.append(connection)
            yield

    def _list_offsets(self, entry: Entry, client: str, content: Content) -> Iterator[None]:
        return _add_offsets(self._facts.listed_offsets, entry, client, content)

    def _offset_fetch(self, entry: Entry, client: str, content: Content) -> Iterator[None]:
        return _add_offsets(self._facts.fetched_offsets, entry, client, content)

    def _commit(self, entry: Entry, client: str, content: Content) -> Iterator[None]:
        """Add the commits that were not refused. A commit without a response counts, because it may be stored."""
        return _add_offsets(self._facts.commits, entry, client, content, content.member_ids[0])

    def _metadata(self, entry: Entry, client: str, content: Content) -> Iterator[None]:
        for topic, count in content.partition_counts:
            if (seen := (client, topic, count)) not in self._counts:
                self._counts.add(seen)
                self._facts.partition_counts.append(PartitionCount(entry.time_s, *seen))
            yield

    def _membership(self, entry: Entry, client: str, content: Content) -> Iterator[None]:
        if not content.is_joining and not content.is_leaving:
            return
        for member in content.member_ids:
            self._facts.memberships.append(
                Membership(entry.time_s, client, content.group_id, member, content.is_leaving)
            )
            yield


_HANDLERS: Final[dict[int, Callable[[_Extraction, Entry, str, Content], Iterator[None]]]] = {
    apis.API_VERSIONS: _Extraction._api_versions,
    apis.PRODUCE: _Extraction._produce,
    apis.FETCH: _Extraction._fetch,
    apis.LIST_OFFSETS: _Extraction._list_offsets,
    apis.METADATA: _Extraction._metadata,
    apis.OFFSET_COMMIT: _Extraction._commit,
    apis.TXN_OFFSET_COMMIT: _Extraction._commit,
    apis.OFFSET_FETCH: _Extraction._offset_fetch,
    apis.SYNC_GROUP: _Extraction._membership,
    apis.LEAVE_GROUP: _Extraction._membership,
    apis.CONSUMER_GROUP_HEARTBEAT: _Extraction._membership,
    apis.STREAMS_GROUP_HEARTBEAT: _Extraction._membership,
}


def _add_offsets(
    offsets: list[Offset], entry: Entry, client: str, content: Content, member: str = ""
) -> Iterator[None]:
    for row in content.offsets:
        if not row.error_code:
            offsets.append(Offset(entry.time_s, client, row.topic, row.partition, row.offset, row.group, member))
        yield
