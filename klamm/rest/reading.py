"""`GET /topics/T/records`: records as lines of JSON, up to the present end or as they come."""

from __future__ import annotations

import json
import logging
from math import inf, isfinite
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from klamm.client.offsets import LATEST, Position, find_positions, list_offsets
from klamm.client.reading import Consumed, Reader
from klamm.http.message import Response
from klamm.kproto.errors import KafkaError
from klamm.rest.call import Call
from klamm.rest.errors import RestError
from klamm.rest.v3_records import parse_time
from klamm.rest.values import as_base64
from klamm.schemas.json_text import compact_json, read_json

if TYPE_CHECKING:
    from klamm.http.streamed_body import StreamedBody
    from klamm.metadata.image.topics import TopicImage
    from klamm.runtime.steps import Scope, Work

log = logging.getLogger(__name__)

MEDIA_TYPE: Final = "application/x-ndjson"
_PARAMETERS: Final = frozenset({"from", "partition", "follow", "limit", "timeout_ms", "format"})
_FORMATS: Final = ("auto", "string", "binary")
_WAIT_MS: Final = 500


class Query(NamedTuple):
    """`limit` and `timeout_ms` None: no limit."""

    start: Position
    partitions: list[int]
    follows: bool
    limit: int | None
    timeout_ms: int | None
    form: str


def respond(steps: Scope, call: Call) -> Work[Response]:
    """Raises RestError and KafkaError for what is wrong with the request."""
    topic = call.topic()
    query = _query(call, topic)
    partitions = [(topic.name, index) for index in query.partitions]
    positions = yield from call.cluster.run(find_positions(dict.fromkeys(partitions, query.start)))
    ends = None
    if not query.follows:
        stable = yield from call.cluster.run(list_offsets(partitions, LATEST, is_committed=True))
        ends = {partition: row.offset for partition, row in stable.items()}
    reader = Reader(positions, ends, is_committed=True)

    def begin(body: StreamedBody) -> None:
        steps.begin(_stream(call, query, reader, body))

    return Response(200, content_type=MEDIA_TYPE, stream=begin)


def _stream(call: Call, query: Query, reader: Reader, body: StreamedBody) -> Work[None]:
    cluster = call.cluster.with_own_connections() if query.follows else call.cluster
    clock, left = cluster.broker.clock, query.limit
    deadline_ms = clock.monotonic_ms() + (inf if query.timeout_ms is None else query.timeout_ms)
    body.error_text = lambda reason: f"{compact_json({'error': reason})}\n"
    try:
        while body.is_open and left != 0 and not reader.is_done:
            wait_ms = int(min(_WAIT_MS, deadline_ms - clock.monotonic_ms()))
            if wait_ms <= 0:
                break
            lines = []
            for consumed in (yield from cluster.run(reader.read(wait_ms, left))):
                lines += [(yield from _line(call, query.form, consumed))]
            left = None if left is None else left - len(lines)
            body.write("".join(lines).encode("utf-8", "replace"))
            yield body.drained()
        body.close()
    except KafkaError as error:
        body.fail(str(error))
    except Exception:
        log.exception("the records of %s are incomplete", call.path["topic"])
    finally:
        body.abort()  # unless it is closed
        if query.follows:
            cluster.close()


def _line(call: Call, form: str, consumed: Consumed) -> Work[str]:
    (topic, index), record = consumed.partition, consumed.record
    row = {
        "topic": topic,
        "partition": index,
        "offset": record.offset,
        "timestamp": record.timestamp,
        "key": (yield from _with_schema(call, form, record.key)),
        "value": (yield from _with_schema(call, form, record.value)),
        "headers": [{"name": name, "value": shown(value, form)} for name, value in record.headers],
    }
    try:
        return f"{_strict_json(row)}\n"
    except RecursionError:  # the value was just not too deep to be read
        row["key"], row["value"] = shown(record.key, "string"), shown(record.value, "string")
        return f"{_strict_json(row)}\n"


def _with_schema(call: Call, form: str, data: bytes | None) -> Work[Any]:
    if data and not data[0] and form == "auto":
        has_schema, value = yield from call.schemas.shown(data)
        if has_schema:
            return value
    return shown(data, form)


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
    start = _start(given.get("from") or "earliest")
    return Query(start, partitions, follows in ("", "1", "true"), limit, timeout_ms, form)


def _start(text: str) -> Position:
    if text.lower() in ("earliest", "latest"):
        return Position("earliest" if text.lower() == "earliest" else "latest")
    if text.removeprefix("-").isdecimal() and len(text) < 20:
        return Position("shift" if text.startswith("-") else "offset", int(text))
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
