"""The routes that read records."""

from __future__ import annotations

import json
import logging
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from klamm.client.key_placement import AUTO, PARTITIONERS
from klamm.client.offsets import Position
from klamm.console.errors import ConsoleError, listed, refused, require_complete, with_gaps
from klamm.console.event_stream import EventStream, StreamClosedError, Writer
from klamm.console.parameters import Parameters, time_of
from klamm.console.records import export
from klamm.console.records.following import follow
from klamm.console.records.producing import base64_or_null
from klamm.console.records.record_scan import RecordScan, ScanQuery, read_record
from klamm.findings import Kind, Refusal
from klamm.http.message import Response
from klamm.http.streamed_body import StreamedBody
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.record_tools.copying import KINDS, Copy, CopyPlan
from klamm.record_tools.deserializers import Decoders, ShownRecord
from klamm.record_tools.formats import DECODERS
from klamm.record_tools.number_sets import NumberSet, parse_offsets
from klamm.record_tools.selection import Selection
from klamm.schemas.exact_json import json_bytes
from klamm.schemas.record_json import PARTS

if TYPE_CHECKING:
    from klamm.console.cluster import Cluster
    from klamm.runtime.reply import Reply
    from klamm.runtime.steps import Scope, Work
    from klamm.schemas.lookup import Schemas

log = logging.getLogger(__name__)

Json = dict[str, Any]

LIMIT_MAX: Final = 10_000
_EXPORT_MAX: Final = 10_000_000
_TRIAL_OFFSETS: Final = 1000
_PROGRESS_MS: Final = 100.0
_OFFSETS_CHARACTERS_MAX: Final = 50_000
"""Parsing longer `source_offsets` would block the event loop."""
_COPY_FIELDS: Final = (
    "topic", "to", "dry_run", "filter", "start", "ends", "partitions", "limit", "partitioner", "keep_timestamps",
    "key_decoder", "value_decoder", "source_offsets", "ignore_undecoded", "allow",
)  # fmt: skip


def query_from(parameters: Parameters, limit: int) -> ScanQuery:
    """Build a query without a filter from request parameters. Raises ConsoleError if they are invalid.

    The parameter `start` is `newest`, `oldest`, `offset:N` or `time:T`.
    """
    start = parameters.text("start", "newest")
    name, _, text = start.partition(":")
    offset = time_ms = None
    if name == "offset":
        offset = Parameters({"the offset": text}).number("the offset")
    elif name == "time":
        time_ms = max(time_of(text), 0)  # negative timestamps have a special meaning
    elif start not in ("newest", "oldest"):
        raise ConsoleError(400, f"{start!r} is not a start position: use newest, oldest, offset:N or time:T")
    return ScanQuery(
        parameters.text("topic"),
        parameters.numbers("partitions"),
        start == "newest",
        offset,
        time_ms,
        None,
        limit,
    )


def _copy_plan(parameters: Parameters) -> CopyPlan:
    parameters.refuse_unknown(_COPY_FIELDS)
    if parameters.get("start") == "newest" and parameters.get("limit") is not None:
        raise ConsoleError(
            400, "a copy sends the oldest records first, so with a limit, start must be oldest, offset:N or time:T"
        )
    query = query_from(parameters, 0)
    start = Position("offset", query.offset or 0) if query.time_ms is None else Position("time", query.time_ms)
    partitioner = parameters.text("partitioner", AUTO)
    if partitioner not in PARTITIONERS:
        raise ConsoleError(400, f"partitioner must be one of {', '.join(PARTITIONERS)}")
    if not isinstance(parameters.get("dry_run"), bool):
        raise ConsoleError(400, "dry_run must be true or false")
    return CopyPlan(
        query.topic,
        parameters.text("to"),
        query.partitions or (),
        start,
        ends=_end_offsets(parameters.get("ends")),
        limit=None if parameters.get("limit") is None else parameters.number("limit", low=1),
        partitioner=partitioner,
        keeps_timestamps=parameters.flag("keep_timestamps"),
        is_dry_run=parameters.flag("dry_run"),
        source_offsets=_source_offsets(parameters),
    )


def _source_offsets(parameters: Parameters) -> dict[int, NumberSet] | None:
    if parameters.get("source_offsets") is None:
        return None
    text = parameters.text("source_offsets")
    if len(text) > _OFFSETS_CHARACTERS_MAX:
        raise ConsoleError(400, f"source_offsets can have {_OFFSETS_CHARACTERS_MAX} characters: use klamm copy")
    try:
        return parse_offsets(text)
    except ValueError as error:
        raise ConsoleError(400, f"source_offsets: {error}") from None


def _end_offsets(given: object) -> dict[int, int] | None:
    if given is None:
        return None
    if not isinstance(given, dict):
        raise ConsoleError(400, "ends must be an object with an offset for each partition")
    pairs = [Parameters({"a partition": index, "an end offset": offset}) for index, offset in given.items()]
    return {each.number("a partition"): each.number("an end offset") for each in pairs}


def _joined(indexes: list[int]) -> str:
    return ", ".join(map(str, sorted(set(indexes))))


def _gaps(scan: RecordScan) -> list[str]:
    return [f"partitions {reason} are left out: {_joined(indexes)}" for reason, indexes in scan.left_out.items()]


def _ending(scan: RecordScan) -> Json:
    """Return whether a scan has stopped at its limit, the filter's warnings, and what the result leaves out."""
    scan.selection.review(is_done=scan.is_complete)
    warnings = {"warnings": list(scan.selection.warnings)} if scan.selection.warnings else {}
    return with_gaps({"complete": scan.is_complete, **warnings}, _gaps(scan))


class _ListedSelection(Selection):
    """Judges a record that cannot be decoded as a record list does: as one without fields."""

    @property
    def has_undecoded(self) -> bool:
        return False


class Records:
    def __init__(self, cluster: Cluster, watching: Cluster, schemas: Schemas) -> None:
        """`watching` is the client for live lists."""
        self._cluster, self._watching, self._schemas = cluster, watching, schemas

    def page(self, parameters: Parameters) -> Work[Json]:
        """Return the matching records as one JSON document."""
        query = yield from self._query(parameters, parameters.number("limit", 100, 1, LIMIT_MAX))
        rows: list[Json] = []
        scan = RecordScan(self._cluster.for_user(parameters.request), self._decoders(parameters), query)
        yield from scan.prepare()
        yield from scan.run(rows.extend)
        return {"records": rows, **_ending(scan)}

    def stream(self, parameters: Parameters) -> Work[Writer]:
        """Stream matching records and progress events. With `follow`, continue with records that are appended later."""
        query = yield from self._query(parameters, parameters.number("limit", 100, 1, LIMIT_MAX))
        is_following, clock = parameters.flag("follow"), self._cluster.broker.clock
        cluster = (self._watching if is_following else self._cluster).for_user(parameters.request)
        scan = RecordScan(cluster, self._decoders(parameters), query)
        allowed = parameters.allowed_gaps()
        yield from scan.prepare()
        require_complete(with_gaps({}, _gaps(scan)), allowed)

        def write(stream: EventStream) -> Work[None]:
            sent_ms = 0.0

            def progress(done: int, total: int) -> Reply[None] | None:
                nonlocal sent_ms
                if not stream.is_open:
                    raise StreamClosedError
                if clock.monotonic_ms() - sent_ms >= _PROGRESS_MS:
                    sent_ms = clock.monotonic_ms()
                    stream.send("progress", {"done": done, "total": total})
                return None

            yield from scan.run(lambda rows: stream.send("rows", rows), progress)
            stream.send("done", _ending(scan))
            if is_following:
                yield from follow(cluster, stream, scan)

        return write

    def one(self, parameters: Parameters) -> Work[Json]:
        """Return one untruncated record, including its raw key, value and headers in base64."""
        topic, index = parameters.text("topic"), parameters.number("partition")
        cluster = self._cluster.for_user(parameters.request)
        record, mark = yield from read_record(cluster, topic, index, parameters.number("offset"))
        row = yield from ShownRecord(topic, index, record, self._decoders(parameters)).row(is_whole=True)
        return {
            **row,
            **mark,
            "raw": {
                "key": base64_or_null(record.key),
                "value": base64_or_null(record.value),
                "headers": [[name, base64_or_null(data)] for name, data in record.headers],
            },
        }

    def export(self, steps: Scope, parameters: Parameters) -> Work[Response]:
        """Stream all matching records as a file download.

        It is refused if partitions cannot be read, unless that is allowed. If the result turns out incomplete later,
        the download is aborted.
        """
        query = yield from self._query(parameters, parameters.number("limit", _EXPORT_MAX, 1, _EXPORT_MAX))
        kind = parameters.text("format", "csv")
        is_jsonl = kind == "jsonl"
        query = query._replace(is_whole=True, has_bytes=is_jsonl, keeps_offset_order=is_jsonl and not query.newest)
        content_type, head, formatted = export.writer(kind, parameters.text("columns", ""))
        cluster, decoders = self._cluster.for_user(parameters.request), self._decoders(parameters)
        scan = RecordScan(cluster, decoders, query)
        has_limit, allowed = parameters.get("limit") is not None, parameters.allowed_gaps()
        yield from scan.prepare()
        require_complete(with_gaps({}, _gaps(scan)), allowed)
        headers = [("Content-Disposition", f'attachment; filename="{query.topic}.{kind}"')]
        warnings = yield from self._first_filter_warnings(parameters, query._replace(partitions=list(scan.ends)))
        parameters.refuse_unused()
        headers += [("Warning", f"299 klamm {json.dumps(warning)}") for warning in [*warnings, *_gaps(scan)]]

        def begin(body: StreamedBody) -> None:
            def progress(done: int, total: int) -> Reply[None] | None:
                if not body.is_open:
                    raise StreamClosedError
                return body.drained()

            def work() -> Work[None]:
                try:
                    yield from scan.run(found, progress)
                    if not has_limit and not scan.is_complete:
                        raise ConsoleError(503, f"it has reached the limit of {_EXPORT_MAX:,} records")
                    body.close()
                except StreamClosedError:
                    return
                except Exception as error:
                    log.warning("the export of %s is incomplete: %s", query.topic, error)
                finally:
                    body.abort()

            def found(rows: list[Json]) -> None:
                body.write(json_bytes(formatted(rows)))

            body.write(head.encode())
            steps.begin(work())

        return Response(200, content_type=content_type, headers=headers, stream=begin)

    def _first_filter_warnings(self, parameters: Parameters, query: ScanQuery) -> Work[list[str]]:
        """Try an export's filter on the first records, because its warnings go into headers, which are sent first."""
        if query.test is None:
            return []
        test = yield from parameters.filter(self._schemas)  # with facts of its own
        trial = ScanQuery(query.topic, query.partitions, query.newest, query.offset, query.time_ms, test, query.limit)
        cluster = self._cluster.for_user(parameters.request)
        scan = RecordScan(cluster, self._decoders(parameters), trial)
        with suppress(ConsoleError, KafkaError, ProtocolError):  # the export will meet this error too, and report it
            yield from scan.prepare()
            yield from scan.run(lambda rows: None, offsets_max=_TRIAL_OFFSETS)
            scan.selection.review(is_done=scan.has_read_all)
        return scan.selection.warnings

    def copy(self, parameters: Parameters) -> Work[Json]:
        """Send the matching records to the topic `to`. After a failure midway, the error's body has the result.

        A dry run returns the `findings` for which the copy would be refused.
        """
        cluster = self._cluster.for_user(parameters.request)
        decoders = self._decoders(parameters)
        plan, allowed = _copy_plan(parameters), parameters.allowed(KINDS)
        test = yield from parameters.filter(self._schemas)
        cluster.topic(plan.source, *plan.partitions)
        cluster.topic(plan.target)
        try:
            selection = (_ListedSelection if parameters.flag("ignore_undecoded") else Selection)(test, decoders)
            copy = Copy(plan, selection, cluster.run)
            yield from copy.begin(cluster.broker.kafka_clock.time_ms())
        except ValueError as error:
            raise ConsoleError(400, str(error)) from None
        while not copy.is_done:
            yield from copy.step(cluster.broker.kafka_clock.time_ms())
        findings = [each for each in copy.end_trial() if each.kind not in allowed.kinds]
        if not plan.is_dry_run and copy.error is None:
            try:
                allowed.enforce(findings)
            except Refusal as refusal:
                raise refused(refusal) from None
            yield from copy.begin_sending()
            while not copy.is_done:
                yield from copy.step(cluster.broker.kafka_clock.time_ms())
        examples = []
        for each, target in copy.examples:
            row = yield from ShownRecord(*each.partition, each.record, decoders).row()
            examples.append(row | {"to_partition": target})
        result = {**copy.result(), "examples": examples, "findings": listed(findings)}
        if copy.error is not None:
            raise ConsoleError(503, copy.error, result | {"undecoded": selection.has_undecoded})
        return require_complete(
            with_gaps(result, [text for kind, text in findings if kind is Kind.INCOMPLETE]), allowed
        )

    def _query(self, parameters: Parameters, limit: int) -> Work[ScanQuery]:
        query = query_from(parameters, limit)
        return query._replace(test=(yield from parameters.filter(self._schemas)))

    def _decoders(self, parameters: Parameters) -> Decoders:
        key, value = (parameters.text(f"{part}_decoder", "").lower() or "auto" for part in PARTS)
        for name in (key, value):
            if name not in DECODERS:
                raise ConsoleError(400, f"unknown decoder {name[:100]!r}: use {', '.join(DECODERS)}")
        return Decoders(self._schemas.fresh(), (key, value))
