"""Reads what a logged request and its response say, as typed facts.

This is the only module that knows where each API and version keeps these facts. The observations, the report's likely
causes, the waits and `klamm explore` all use it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from klamm.client.libraries import library_of
from klamm.client.offsets import LATEST
from klamm.kproto import apis
from klamm.kproto.batch_header import HEADER_SIZE, MAGIC, complete_headers, read_header
from klamm.runtime.steps import Pace
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from klamm.kproto.request import TopicPartition
    from klamm.kproto.schema import RecordBytes
    from klamm.runtime.steps import Work
    from klamm.server.network.logged_frames import Exchange

_READ_COMMITTED: Final = 1


class BatchRow(NamedTuple):
    """The batch that a Produce request has for a partition.

    `records` is None if the batch has no valid header. `offset` and `timestamp_ms` belong to the first record, and
    `offset` is -1 unless the response shows a success.
    """

    topic: str
    partition: int
    records: int | None = None
    offset: int = -1
    timestamp_ms: int = -1
    producer_id: int = -1
    is_transactional: bool = False


class FetchRow(NamedTuple):
    """A partition in a fetch request or in its response.

    - `offset` is None if the request has none. A fetch session omits unchanged offsets, and a share fetch has none.
    - `end` follows the last record that is known to have been returned, or is 0.
    - `log_end` is the end of what the consumer could read, or -1 if the response does not say.
    - `first_acquired` is the first offset that a share fetch has acquired, or None.
    """

    topic: str
    partition: int
    offset: int | None
    has_records: bool = False
    error_code: int = 0
    end: int = 0
    log_end: int = -1
    first_acquired: int | None = None


class OffsetRow(NamedTuple):
    """An offset that a client has committed, or has got from OffsetFetch or ListOffsets.

    `is_latest` means that the client has asked ListOffsets for the end of the log.
    """

    topic: str
    partition: int
    offset: int
    error_code: int
    group: str = ""
    is_latest: bool = False


class Content:
    """The facts in a request and its response. An attribute keeps its default if the API has no such fact."""

    batches: Sequence[BatchRow] = ()
    fetches: Sequence[FetchRow] = ()
    offsets: Sequence[OffsetRow] = ()
    partition_counts: Sequence[tuple[str, int]] = ()
    """The topics in a Metadata response, each with its number of partitions."""
    names: Sequence[str] = ()
    """The resources that a request without partitions names, such as the keys of FindCoordinator."""
    group_id = transactional_id = ""
    member_ids: Sequence[str] = ()
    is_joining = is_leaving = False
    acknowledges = False
    """Whether a share consumer's request has an acknowledgement."""
    leave_reasons: Sequence[str] = ()
    expects_response = True
    has_acks_all = False
    is_read_committed = False
    commits_transaction: bool | None = None
    """Whether an EndTxn request commits or aborts."""
    transaction_timeout_ms = throttle_ms = 0
    library = ""
    """The client library that an ApiVersions request names, if klamm knows it."""


class Reader:
    """Reads exchanges. `topic_name` returns the name for a topic id, or None to skip that topic."""

    def __init__(self, topic_name: Callable[[bytes], str | None]) -> None:
        self._topic_name, self._pace = topic_name, Pace(64)

    def read(self, api_key: int, exchange: Exchange) -> Work[Content]:
        content, request = Content(), exchange.request
        content.group_id = getattr(request, "group_id", None) or ""
        content.transactional_id = getattr(request, "transactional_id", None) or ""
        content.throttle_ms = getattr(exchange.response, "throttle_time_ms", 0)
        if (member_id := getattr(request, "member_id", None)) is not None:
            content.member_ids = [member_id]
        if request is not None:
            for _ in _READERS.get(api_key, Reader._other)(self, content, request, exchange.response):
                if self._pace.is_over():
                    yield
        return content

    def _rows(self, topics: Sequence[Any], field: str = "partitions") -> Iterator[tuple[TopicPartition, Any]]:
        """Yield the partitions of a message with their rows."""
        for topic in topics:
            name = getattr(topic, "name", None) or getattr(topic, "topic", None)
            name = name or self._topic_name(bytes(getattr(topic, "topic_id", b"")))
            rows = getattr(topic, field) if name else ()
            key = next((each for each in ("partition_index", "partition") if rows and hasattr(rows[0], each)), "index")
            for row in rows:
                yield (str(name), getattr(row, key)), row

    # -- a generator for each API, which yields after each row; `response` may be None --

    def _produce(self, content: Content, request: Any, response: Any) -> Iterator[None]:
        content.batches = batches = []
        content.expects_response = request.acks != 0
        content.has_acks_all = request.acks == -1
        results = {} if response is None else dict(self._rows(response.responses, "partition_responses"))
        for partition, row in self._rows(request.topic_data, "partition_data"):
            batches.append(_batch(partition, row.records or b"", results.get(partition)))
            yield

    def _fetch(self, content: Content, request: Any, response: Any) -> Iterator[None]:
        content.fetches = fetches = []
        content.is_read_committed = getattr(request, "isolation_level", 0) == _READ_COMMITTED
        end_field = "last_stable_offset" if content.is_read_committed else "high_watermark"
        asked = {partition: getattr(row, "fetch_offset", None) for partition, row in self._rows(request.topics)}
        results = {} if response is None else dict(self._rows(response.responses))
        for partition in asked | results:
            offset, row = asked.get(partition), results.get(partition)
            if row is None:
                fetches.append(FetchRow(*partition, offset))
            elif row.error_code:
                fetches.append(FetchRow(*partition, offset, bool(row.records), row.error_code))
            else:
                end, log_end = _end_of(row.records or b""), getattr(row, end_field, -1)
                acquired = min((each.first_offset for each in getattr(row, "acquired_records", ())), default=None)
                fetches.append(FetchRow(*partition, offset, bool(row.records), 0, end, log_end, acquired))
            yield

    def _share_fetch(self, content: Content, request: Any, response: Any) -> Iterator[None]:
        yield from self._fetch(content, request, response)
        yield from self._acknowledge(content, request, response)

    def _acknowledge(self, content: Content, request: Any, response: Any) -> Iterator[None]:
        for _, row in self._rows(request.topics):
            content.acknowledges |= bool(row.acknowledgement_batches)
            yield

    def _list_offsets(self, content: Content, request: Any, response: Any) -> Iterator[None]:
        content.offsets = offsets = []
        latest = {partition for partition, row in self._rows(request.topics) if row.timestamp == LATEST}
        for partition, row in self._rows(() if response is None else response.topics):
            offsets.append(OffsetRow(*partition, row.offset, row.error_code, "", partition in latest))
            yield

    def _commit(self, content: Content, request: Any, response: Any) -> Iterator[None]:
        content.offsets = offsets = []
        results = {} if response is None else dict(self._rows(response.topics))
        for partition, row in self._rows(request.topics):
            error_code = results[partition].error_code if partition in results else 0
            offsets.append(OffsetRow(*partition, row.committed_offset, error_code, request.group_id))
            yield

    def _offset_fetch(self, content: Content, request: Any, response: Any) -> Iterator[None]:
        content.offsets = offsets = []
        if response is None:
            return
        for group in response.groups or [response]:  # version 8 has added `groups`
            group_id = request.group_id if group is response else group.group_id
            for partition, row in self._rows(group.topics):
                offsets.append(OffsetRow(*partition, row.committed_offset, row.error_code, group_id))
                yield

    def _metadata(self, content: Content, request: Any, response: Any) -> Iterator[None]:
        content.partition_counts = counts = []
        if response is None:
            return
        for topic in response.topics:
            if topic.name and topic.partitions:
                counts.append((topic.name, len(topic.partitions)))
            yield

    def _sync(self, content: Content, request: Any, response: Any) -> Iterator[None]:
        content.is_joining = True
        yield

    def _leave(self, content: Content, request: Any, response: Any) -> Iterator[None]:
        content.is_leaving = True
        content.member_ids = [member.member_id for member in request.members or [request]]
        content.leave_reasons = [member.reason for member in request.members if member.reason]
        yield

    def _group_heartbeat(self, content: Content, request: Any, response: Any) -> Iterator[None]:
        content.is_joining, content.is_leaving = request.member_epoch == 0, request.member_epoch < 0
        yield

    def _find_coordinator(self, content: Content, request: Any, response: Any) -> Iterator[None]:
        content.group_id, content.transactional_id = ("", request.key) if request.key_type else (request.key, "")
        content.names = request.coordinator_keys
        yield

    def _init_producer_id(self, content: Content, request: Any, response: Any) -> Iterator[None]:
        content.transaction_timeout_ms = request.transaction_timeout_ms
        yield

    def _end_transaction(self, content: Content, request: Any, response: Any) -> Iterator[None]:
        content.commits_transaction = request.committed
        yield

    def _api_versions(self, content: Content, request: Any, response: Any) -> Iterator[None]:
        content.library = library_of(request.client_software_name, request.client_software_version)
        yield

    def _other(self, content: Content, request: Any, response: Any) -> Iterator[None]:
        """Collect the names in the request's lists, such as the resources of DescribeConfigs."""
        content.names = names = []
        for field in request.__schema__.fields:
            if not field.array:
                continue
            for row in getattr(request, field.name) or ():
                if isinstance(name := getattr(row, "resource_name", None) or getattr(row, "name", row), str):
                    names.append(name)
                yield


_READERS: Final[dict[int, Callable[[Reader, Content, Any, Any], Iterator[None]]]] = {
    apis.PRODUCE: Reader._produce,
    apis.FETCH: Reader._fetch,
    apis.SHARE_FETCH: Reader._share_fetch,
    apis.SHARE_ACKNOWLEDGE: Reader._acknowledge,
    apis.LIST_OFFSETS: Reader._list_offsets,
    apis.OFFSET_COMMIT: Reader._commit,
    apis.TXN_OFFSET_COMMIT: Reader._commit,
    apis.OFFSET_FETCH: Reader._offset_fetch,
    apis.METADATA: Reader._metadata,
    apis.SYNC_GROUP: Reader._sync,
    apis.LEAVE_GROUP: Reader._leave,
    apis.CONSUMER_GROUP_HEARTBEAT: Reader._group_heartbeat,
    apis.STREAMS_GROUP_HEARTBEAT: Reader._group_heartbeat,
    apis.FIND_COORDINATOR: Reader._find_coordinator,
    apis.INIT_PRODUCER_ID: Reader._init_producer_id,
    apis.END_TXN: Reader._end_transaction,
    apis.API_VERSIONS: Reader._api_versions,
}


def _batch(partition: TopicPartition, records: RecordBytes, result: Any) -> BatchRow:
    """Describe the first batch in `records`. A valid request has only one for each partition."""
    if len(records) < HEADER_SIZE:
        return BatchRow(*partition)
    header = read_header(records)
    if header.magic != MAGIC:
        return BatchRow(*partition)
    offset, timestamp_ms = -1, header.base_timestamp
    if result is not None and not result.error_code:
        offset = result.base_offset
        if result.log_append_time_ms >= 0:
            timestamp_ms = result.log_append_time_ms
    return BatchRow(*partition, header.record_count, offset, timestamp_ms, header.producer_id, header.is_transactional)


def _end_of(records: RecordBytes) -> int:
    """Return the offset after the last complete batch whose header the log has kept, or 0."""
    end = 0
    for header in complete_headers(records):
        end = header.next_offset
    return end
