"""`GET /topics/T/records`: records as lines of JSON, up to the present end or as they come."""

from __future__ import annotations

import json
import logging
from collections.abc import Iterator
from math import isfinite
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from klamm.console.batch_reader import with_aborts
from klamm.console.record_pace import RecordPace
from klamm.http.message import Response
from klamm.kproto import errors, records
from klamm.kproto.compression import CompressionError
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.record_encoding import CorruptBatch
from klamm.registry.json_text import compact_json, read_json
from klamm.rest.call import Call
from klamm.rest.cluster import Cluster
from klamm.rest.errors import RestError
from klamm.rest.v3_records import parse_time
from klamm.rest.values import as_base64
from klamm.server.cluster_client import EARLIEST, LATEST

if TYPE_CHECKING:
    from klamm.http.streamed_body import StreamedBody
    from klamm.metadata.image.topics import TopicImage
    from klamm.rest.schema_values import SchemaValues
    from klamm.runtime.runtime import Runtime
    from klamm.runtime.steps import Scope, Work

log = logging.getLogger(__name__)

MEDIA_TYPE: Final = "application/x-ndjson"
_PARAMETERS: Final = frozenset({"from", "partition", "follow", "limit", "timeout_ms", "format"})
_FORMATS: Final = ("auto", "string", "binary")
_READ_COMMITTED: Final = 1
_FETCH_BYTES: Final = 512 * 1024
_WAIT_MS: Final = 500
_RETRY_MS: Final = 100.0
_BATCH_BYTES_MAX: Final = 256 * 1024 * 1024
_MOVED: Final = frozenset(
    {errors.NOT_LEADER_OR_FOLLOWER, errors.LEADER_NOT_AVAILABLE, errors.NETWORK_EXCEPTION, errors.REQUEST_TIMED_OUT}
)


class Query(NamedTuple):
    """`limit` and `timeout_ms` None: no limit."""

    start: str
    partitions: list[int]
    follows: bool
    limit: int | None
    timeout_ms: int | None
    form: str


class RecordReader:
    """Serves all requests for records of a broker."""

    def __init__(self, cluster: Cluster, steps: Scope, runtime: Runtime) -> None:
        self._cluster, self._steps, self._runtime = cluster, steps, runtime

    def respond(self, call: Call) -> Work[Response]:
        """Raises RestError and KafkaError for what is wrong with the request."""
        topic = call.topic()
        query = _query(call, topic)
        positions = yield from self._starts(topic, query)
        ends: dict[int, int] | None = None
        if not query.follows:
            ends = yield from self._cluster.offsets(topic, query.partitions, LATEST, is_stable=True)
        stream = _Stream(self, call.schemas, topic, query, positions, ends)
        return Response(
            200,
            content_type=MEDIA_TYPE,
            stream=lambda body: _ignore(self._steps.begin(stream.run(call, body))),
        )

    def _starts(self, topic: TopicImage, query: Query) -> Work[dict[int, int]]:
        first = yield from self._cluster.offsets(topic, query.partitions, EARLIEST)
        last = yield from self._cluster.offsets(topic, query.partitions, LATEST)
        start = query.start
        if start == "earliest":
            return first
        if start == "latest":
            return last
        if start.removeprefix("-").isdecimal() and len(start) < 20:
            offset = int(start)
            return {
                index: min(max(last[index] + offset if start.startswith("-") else offset, first[index]), last[index])
                for index in first
            }
        try:
            time_ms = max(parse_time(start), 0)  # negative ones have a special meaning
        except ValueError:
            expected = "earliest, latest, an offset, -10 for the last ten, or a time such as 2026-12-24T18:00:00Z"
            raise RestError(400, f"from={start!r} is not valid; expected {expected}") from None
        found = yield from self._cluster.offsets(topic, query.partitions, time_ms)
        return {index: last[index] if offset < 0 else offset for index, offset in found.items()}

    def open_batch(self, batch: records.Batch) -> Work[Iterator[records.Record]]:
        """The records of a batch. Compressed ones are opened on a thread, as they can be very large."""
        if not batch.compression:
            return records.iter_records(batch)
        reply = self._runtime.in_thread(lambda: list(records.iter_records(batch, _BATCH_BYTES_MAX)), "rest")
        opened: list[records.Record] = yield reply
        return iter(opened)


class _Stream:
    """The body of one response."""

    def __init__(
        self,
        reader: RecordReader,
        schemas: SchemaValues,
        topic: TopicImage,
        query: Query,
        positions: dict[int, int],
        ends: dict[int, int] | None,
    ) -> None:
        self._reader, self._schemas, self._topic, self._query = reader, schemas, topic, query
        self._positions, self._ends = positions, ends
        self._left = query.limit

    def run(self, call: Call, body: StreamedBody) -> Work[None]:
        cluster = call.cluster
        if self._query.follows:  # a waiting fetch holds up the later requests of its connection
            cluster = Cluster(cluster.broker).for_user(call.request)
        body.error_text = lambda reason: f"{compact_json({'error': reason})}\n"
        try:
            yield from self._read(cluster, body)
            body.close()
        except (KafkaError, CorruptBatch, CompressionError) as error:
            body.fail(str(error))
        except Exception:
            log.exception("the records of %s are incomplete", self._topic.name)
        finally:
            body.abort()  # unless it is closed
            if self._query.follows:
                cluster.close()

    def _read(self, cluster: Cluster, body: StreamedBody) -> Work[None]:
        clock, timeout_ms = cluster.broker.clock, self._query.timeout_ms
        deadline_ms = None if timeout_ms is None else clock.monotonic_ms() + timeout_ms
        while body.is_open and self._left != 0:
            topic = cluster.topic(self._topic.name)
            if topic is None or topic.topic_id != self._topic.topic_id:
                raise KafkaError(errors.UNKNOWN_TOPIC_OR_PARTITION, f"topic {self._topic.name} was deleted")
            wait_ms = _WAIT_MS
            if deadline_ms is not None:
                wait_ms = min(wait_ms, int(deadline_ms - clock.monotonic_ms()))
                if wait_ms <= 0:
                    return
            wanted = {i: at for i, at in self._positions.items() if self._ends is None or at < self._ends[i]}
            if not wanted:
                return
            is_moved = yield from self._fetch(cluster, topic, wanted, wait_ms, body)
            if is_moved:
                yield cluster.delay(_RETRY_MS)
            elif self._ends is not None and all(self._positions[index] == at for index, at in wanted.items()):
                return  # for example after a truncation by a new leader: the end does not come

    def _fetch(
        self, cluster: Cluster, topic: TopicImage, wanted: dict[int, int], wait_ms: int, body: StreamedBody
    ) -> Work[bool]:
        """Read from all leaders at once. Returns whether one has moved."""
        by_leader: dict[int, list[int]] = {}
        for index in wanted:
            by_leader.setdefault(topic.partitions[index].leader, []).append(index)
        is_moved = -1 in by_leader
        sent = [
            cluster.send(leader, _request(topic, {index: wanted[index] for index in led}, wait_ms))
            for leader, led in by_leader.items()
            if leader >= 0
        ]
        for reply in sent:
            try:
                response: Any = yield reply
            except KafkaError as error:
                if error.code not in _MOVED:
                    raise
                is_moved = True
                continue
            for data in response.responses[0].partitions if response.responses else ():
                if data.error_code in _MOVED:
                    is_moved = True
                elif data.error_code == errors.OFFSET_OUT_OF_RANGE:  # retention has deleted the records
                    first = yield from cluster.offsets(topic, [data.partition_index], EARLIEST)
                    self._positions.update(first)
                elif data.error_code:
                    raise KafkaError(data.error_code)
                elif data.records:
                    yield from self._write(data, body)
        return is_moved

    def _write(self, data: Any, body: StreamedBody) -> Work[None]:
        index = data.partition_index
        start = self._positions[index]
        end = None if self._ends is None else self._ends[index]
        for batch, is_aborted in with_aborts(records.batches(bytes(data.records)), data.aborted_transactions or ()):
            self._positions[index] = max(batch.next_offset, start)
            if batch.is_control or is_aborted:
                continue
            lines: list[str] = []
            pace = RecordPace()
            for record in (yield from self._reader.open_batch(batch)):
                if record.offset < start or (end is not None and record.offset >= end):
                    continue
                if self._left == 0:
                    break
                self._left = None if self._left is None else self._left - 1
                lines.append((yield from self._line(index, record)))
                if pace.is_over(record):
                    body.write("".join(lines).encode("utf-8", "replace"))
                    lines.clear()
                    yield body.drained()
            body.write("".join(lines).encode("utf-8", "replace"))
            yield body.drained()
            if self._left == 0 or not body.is_open:
                return

    def _line(self, index: int, record: records.Record) -> Work[str]:
        form = self._query.form
        row = {
            "topic": self._topic.name,
            "partition": index,
            "offset": record.offset,
            "timestamp": record.timestamp,
            "key": (yield from self._shown(record.key)),
            "value": (yield from self._shown(record.value)),
            "headers": [{"name": name, "value": shown(value, form)} for name, value in record.headers],
        }
        try:
            return f"{_strict_json(row)}\n"
        except RecursionError:  # the value was just not too deep to be read
            row["key"], row["value"] = shown(record.key, "string"), shown(record.value, "string")
            return f"{_strict_json(row)}\n"

    def _shown(self, data: bytes | None) -> Work[Any]:
        if data and not data[0] and self._query.form == "auto":
            has_schema, value = yield from self._schemas.shown(data)
            if has_schema:
                return value
        return shown(data, self._query.form)


def _request(topic: TopicImage, positions: dict[int, int], wait_ms: int) -> FetchRequest:
    row = FetchRequest.FetchTopic
    partitions = [
        row.FetchPartition(partition=index, fetch_offset=offset, partition_max_bytes=_FETCH_BYTES)
        for index, offset in positions.items()
    ]
    wanted = row(topic=topic.name, topic_id=topic.topic_id, partitions=partitions)
    return FetchRequest(
        max_wait_ms=wait_ms, min_bytes=1, max_bytes=2 * _FETCH_BYTES, isolation_level=_READ_COMMITTED, topics=[wanted]
    )


def shown(data: bytes | None, form: str) -> Any:
    """A key or value in JSON. `auto`: JSON as it is, else text, else base64 in an object."""
    if data is None:
        return None
    if form == "binary":
        return as_base64(data)
    try:
        text = data.decode()
    except UnicodeDecodeError:
        return {"base64": as_base64(data)} if form == "auto" else data.decode("utf-8", "replace")
    if form == "string":
        return text
    try:
        return read_json(text)
    except ValueError:
        return text


def _strict_json(tree: Any) -> str:
    """The JSON of a record. NaN and infinite numbers, which JSON does not have, are texts, as in Avro's JSON."""
    try:
        return json.dumps(tree, ensure_ascii=False, separators=(",", ":"), allow_nan=False)
    except ValueError:
        return compact_json(_with_finite_numbers(tree))


def _with_finite_numbers(tree: Any) -> Any:
    if isinstance(tree, dict):
        return {name: _with_finite_numbers(value) for name, value in tree.items()}
    if isinstance(tree, list):
        return [_with_finite_numbers(value) for value in tree]
    return compact_json(tree) if isinstance(tree, float) and not isfinite(tree) else tree


def _query(call: Call, topic: TopicImage) -> Query:
    """Raises RestError."""
    given = {name.strip().lower(): value.strip() for name, value in call.parameters.items()}
    for name in given:
        if name not in _PARAMETERS:
            raise RestError(400, f"there is no parameter {name!r}; expected {', '.join(sorted(_PARAMETERS))}")
    form = given.get("format", "auto").lower()
    if form not in _FORMATS:
        raise RestError(400, f"format={form!r} is not valid; expected {', '.join(_FORMATS)}")
    partitions = sorted(topic.partitions)
    if "partition" in given:
        partitions = sorted({_number(text, "partition") for text in given["partition"].split(",")})
        for index in partitions:
            if index not in topic.partitions:
                raise RestError(40402, f"topic {topic.name} has no partition {index}")
    follows = given.get("follow", "0").lower()
    if follows not in ("", "0", "1", "true", "false"):
        raise RestError(400, f"follow={follows!r} is not valid; expected 1 or 0")
    limit, timeout_ms = (_number(given[name], name) if given.get(name) else None for name in ("limit", "timeout_ms"))
    start = given.get("from") or "earliest"
    is_word = start.lower() in ("earliest", "latest")
    return Query(start.lower() if is_word else start, partitions, follows in ("", "1", "true"), limit, timeout_ms, form)


def _number(text: str, name: str) -> int:
    text = text.strip()
    if not (text.isascii() and text.isdigit()) or len(text) > 15:
        raise RestError(400, f"{name}={text!r} is not valid; expected a number")
    return int(text)


def _ignore(_: object) -> None:
    """The stream writes its result itself."""
