"""`GET /topics/T/records` streams records as JSON Lines, up to the current end offsets or continuously."""

from __future__ import annotations

import logging
import re
from contextlib import suppress
from functools import partial
from math import inf
from typing import TYPE_CHECKING, Final, TypeAlias
from urllib.parse import parse_qsl

from klamm.client.offsets import Position
from klamm.client.open_transactions import await_transactions, find_ends, hidden_records_warning, list_stable_ends
from klamm.client.positions import locate_in_log, parse_time
from klamm.client.reading import Consumed, Reader, RecordPace
from klamm.http.message import Response
from klamm.kproto.errors import KafkaError
from klamm.rest.call import RestCall
from klamm.rest.errors import RestError
from klamm.schemas.exact_json import is_json, json_bytes, without_spaces, write_exact
from klamm.schemas.record_json import as_base64
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.http.streamed_body import StreamedBody
    from klamm.kproto.request import TopicPartition
    from klamm.metadata.image.topics import TopicImage
    from klamm.runtime.steps import Scope, Work
    from klamm.schemas.lookup import Schemas

log = logging.getLogger(__name__)

_Offsets: TypeAlias = "dict[TopicPartition, int]"

MEDIA_TYPE: Final = "application/x-ndjson"
_PARAMETERS: Final = frozenset({"from", "partition", "follow", "limit", "timeout_ms", "format", "allow"})
_DECODING: Final = ("auto", "readable")
_FORMATS: Final = (*_DECODING, "string", "binary")
_WAIT_MS: Final = 500


class ReadQuery(NamedTuple):
    """The parsed query parameters. `limit` and `timeout_ms` are None if there is no limit."""

    start: Position
    partitions: list[int]
    follows: bool
    limit: int | None
    timeout_ms: int | None
    form: str


class _Span(NamedTuple):
    """What to read. If the records up to `ends` are too few, those up to `hidden_ends` follow once they are stable."""

    starts: _Offsets
    ends: _Offsets | None
    hidden_ends: _Offsets


def respond(steps: Scope, call: RestCall) -> Work[Response]:
    """Start streaming records. Raises RestError or KafkaError for an invalid request, before anything is sent."""
    topic = call.topic()
    query = _query(call, topic)
    partitions = [(topic.name, index) for index in query.partitions]
    now_ms = call.cluster.broker.kafka_clock.time_ms()
    hidden_ends: _Offsets = {}
    if not query.follows:
        _, hidden_ends = yield from call.cluster.run(find_ends(partitions))
    # With a limit, the records before an open transaction may be enough, so only the stream can tell.
    is_decided_later = not call.allows_gaps and query.limit is not None
    if hidden_ends and not (call.allows_gaps or is_decided_later):
        yield from _await(call, hidden_ends, query.timeout_ms)
    positions, warnings = yield from call.cluster.run(locate_in_log(partitions, query.start, now_ms))
    for text in warnings:
        call.warn(text)
    # The ends are listed last, because `from=-3` may count back from a record that has only just arrived.
    ends = None if query.follows else (yield from call.cluster.run(list_stable_ends(partitions)))
    hidden_ends = {each: end for each, end in hidden_ends.items() if positions[each] < end}
    if ends is not None and not is_decided_later and (gap := hidden_records_warning(ends, hidden_ends)):
        call.refuse_gap(gap)
    span = _Span(positions, ends, hidden_ends if is_decided_later else {})

    def begin(body: StreamedBody) -> None:
        steps.begin(_stream(call, query, span, body))

    return Response(200, content_type=MEDIA_TYPE, stream=begin)


def _await(call: RestCall, hidden_ends: _Offsets, timeout_ms: float | None) -> Work[None]:
    cluster = call.cluster if timeout_ms is None else call.cluster.retrying_for(timeout_ms)
    return cluster.run(await_transactions(hidden_ends))


def _stream(call: RestCall, query: ReadQuery, span: _Span, body: StreamedBody) -> Work[None]:
    cluster = (call.cluster.with_own_connections() if query.follows else call.cluster).warning_to(call.log_once)
    clock, left = cluster.broker.clock, query.limit
    deadline_ms = clock.monotonic_ms() + (inf if query.timeout_ms is None else query.timeout_ms)
    body.error_text = lambda reason: f"{write_exact({'error': reason})}\n"

    def send(reader: Reader) -> Work[None]:
        nonlocal left
        while body.is_open and left != 0 and not reader.is_done:
            wait_ms = int(min(_WAIT_MS, deadline_ms - clock.monotonic_ms()))
            if wait_ms <= 0:
                break
            lines, schemas, pace = [], call.schemas.fresh(), RecordPace()
            for consumed in (yield from cluster.run(reader.read(wait_ms, left))):
                lines += [json_bytes((yield from _line(schemas, query.form, consumed)))]
                if pace.is_over(consumed.record):
                    yield
            left = None if left is None else left - len(lines)
            body.write(b"".join(lines))
            yield body.drained()

    try:
        starts, ends, hidden_ends = span
        yield from send(Reader(starts, ends, is_committed=True, warns_of_resets=True))
        gap = ""
        if ends is not None and hidden_ends and body.is_open and left != 0:
            time_left_ms = None if query.timeout_ms is None else max(deadline_ms - clock.monotonic_ms(), 0)
            yield from _await(call, hidden_ends, time_left_ms)
            starts = {each: max(starts[each], ends[each]) for each in hidden_ends}
            ends = yield from cluster.run(list_stable_ends(hidden_ends))
            yield from send(Reader(starts, ends, is_committed=True, warns_of_resets=True))
            gap = hidden_records_warning(ends, hidden_ends)
        if gap and left != 0:
            body.fail(gap)
        else:
            body.close()
    except KafkaError as error:
        body.fail(str(error))
    except Exception:
        log.exception("the records of %s are incomplete", call.path["topic"])
    finally:
        body.abort()  # does nothing after close()
        if query.follows:
            cluster.close()


def _line(schemas: Schemas, form: str, consumed: Consumed) -> Work[str]:
    (topic, index), record = consumed.partition, consumed.record
    key = yield from _with_schema(schemas, form, consumed, "key")
    value = yield from _with_schema(schemas, form, consumed, "value")
    headers = []
    for name, data in record.headers:
        text = yield from schemas.aside(partial(_shown, data, form), len(data or b""))
        headers.append(f'{{"name":{write_exact(name)},"value":{text}}}')
    place = f'"topic":"{topic}","partition":{index},"offset":{record.offset},"timestamp":{record.timestamp}'
    encoding = ',"encoding":"base64"' if form == "binary" else ""  # so that `klamm produce` can tell it from text
    return f'{{{place},"key":{key},"value":{value},"headers":[{",".join(headers)}]{encoding}}}\n'


def _with_schema(schemas: Schemas, form: str, consumed: Consumed, part: str) -> Work[str]:
    data = getattr(consumed.record, part)
    with suppress(ValueError):  # the data only looks as if it had a schema id
        if form in _DECODING and (
            known := (yield from schemas.of_record(consumed.topic, part, data, consumed.record.headers))
        ):
            read = partial(known.read, data, is_readable=form == "readable")
            return (yield from schemas.convert(lambda: write_exact(read()), len(data)))
    return (yield from schemas.aside(partial(_shown, data, form), len(data or b"")))


def _shown(data: bytes | None, form: str) -> str:
    """Format a key or value as JSON.

    If `form` is `auto`, valid JSON is embedded as it is, other UTF-8 becomes a string, and anything else becomes
    `{"base64": ...}`.
    """
    if data is None:
        return "null"
    if form == "binary":
        return f'"{as_base64(data)}"'
    try:
        text = data.decode("utf-8", "replace" if form == "string" else "strict")
    except UnicodeDecodeError:
        return f'{{"base64":"{as_base64(data)}"}}'
    return without_spaces(text) if form != "string" and is_json(text) else write_exact(text)


def _query(call: RestCall, topic: TopicImage) -> ReadQuery:
    """Parse the query parameters. Raises RestError if they are invalid."""
    parameters = {name.strip().lower(): value.strip() for name, value in call.parameters.items()}
    for name in parameters:
        if name not in _PARAMETERS:
            raise RestError(400, f"there is no parameter {name!r}; expected {', '.join(sorted(_PARAMETERS))}")
    form = parameters.get("format", "auto").lower()
    if form not in _FORMATS:
        raise RestError(400, f"format={form!r} is not valid; expected {', '.join(_FORMATS)}")
    partitions = sorted(topic.partitions)
    if "partition" in parameters:
        pairs = parse_qsl(call.request.query, keep_blank_values=True)
        listed = ",".join(value for name, value in pairs if name.strip().lower() == "partition")
        partitions = sorted({_number(text, "partition") for text in listed.split(",")})
        for index in partitions:
            if index not in topic.partitions:
                raise RestError(40402, f"topic {topic.name} has no partition {index}")
    follows = parameters.get("follow", "0").lower()
    if follows not in ("", "0", "1", "true", "false"):
        raise RestError(400, f"follow={follows!r} is not valid; expected 1 or 0")
    limit, timeout_ms = (
        _number(parameters[name], name) if parameters.get(name) else None for name in ("limit", "timeout_ms")
    )
    start = _start(parameters.get("from") or "earliest")
    return ReadQuery(start, partitions, follows in ("", "1", "true"), limit, timeout_ms, form)


def _start(text: str) -> Position:
    if text.lower() in ("earliest", "latest"):
        return Position("earliest" if text.lower() == "earliest" else "latest")
    if text.removeprefix("-").isdecimal() and len(text) < 20:
        return Position("shift" if text.startswith("-") else "offset", int(text))
    if re.fullmatch("@[0-9]{1,18}", text):
        return Position("time", int(text[1:]))
    try:
        return Position("time", parse_time(text))
    except ValueError:
        expected = "earliest, latest, an offset, -10 for the last ten, or a time such as 2026-12-24T18:00:00Z"
        raise RestError(400, f"from={text!r} is not valid; expected {expected}") from None


def _number(text: str, name: str) -> int:
    text = text.strip()
    if not (text.isascii() and text.isdigit()) or len(text) > 15:
        raise RestError(400, f"{name}={text!r} is not valid; expected a number")
    return int(text)
