"""Version 3 of the API: produces a stream of records, and returns a result for each record."""

from __future__ import annotations

from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm.client.positions import parse_time
from klamm.client.producing import Appended, NewRecord
from klamm.http.message import Response
from klamm.kproto.errors import KafkaError
from klamm.rest.call import RestCall
from klamm.rest.errors import RestError, from_kafka, partition_not_found
from klamm.rest.schema_values import KINDS, SchemaValues
from klamm.rest.v3_resources import Links
from klamm.rest.values import ENCODERS, Json, as_object, check_fields, encoded, from_base64, optional, refuse_unused
from klamm.runtime.steps import Pace, in_parts
from klamm.schemas.json_text import compact_json
from klamm.schemas.record_json import PARTS

if TYPE_CHECKING:
    from klamm.runtime.steps import Work

_FIELDS: Final = frozenset({"partition_id", "headers", "key", "value", "timestamp"})
_PLAIN_FIELDS: Final = frozenset({"type", "data"})
_SCHEMA_FIELDS: Final = _PLAIN_FIELDS | {"subject", "subject_name_strategy", "schema", "schema_id", "schema_version"}
_HEADER_FIELDS: Final = frozenset({"name", "value"})
_RECORDS_PER_STEP: Final = 50
_LONG_RECORD: Final = 500
_TIMESTAMP_MAX: Final = 253_402_300_799_999
"""The largest allowed timestamp, which is the end of the year 9999. Later times cannot be formatted."""


def append(call: RestCall) -> Work[Response]:
    """Produce the records in the body.

    As in Confluent's proxy, the HTTP status is 200 even if records fail, because each record's result has its own error
    code.
    """
    links = Links(call)
    topic = yield from call.topic_or_new()
    if topic is None:
        raise RestError(40403, "This server does not host this topic-partition.")
    results: list[Json] = []
    waiting: list[tuple[int, NewRecord]] = []
    values, bodies = call.schema_values(topic.name), (yield from call.aside(lambda: list(call.bodies())))
    for count, (body, size) in enumerate(bodies, 1):
        if not count % _RECORDS_PER_STEP or size > _LONG_RECORD:
            yield
        try:
            if isinstance(body, RestError):
                raise body
            record, described = yield from _record(call, values, body, size)
            if record.partition is not None and record.partition not in topic.partitions:
                raise partition_not_found()
        except RestError as error:
            results.append({"error_code": error.code, "message": error.message})
        else:
            waiting.append((len(results), record))
            results.append(described)
    if not results:
        raise RestError(400, 'Bad Request: the body must have at least one record, such as {"value": {"data": 1}}')
    appended = yield from call.produce(topic, [record for _, record in waiting])
    for count, ((number, _), result) in enumerate(zip(waiting, appended, strict=True), 1):
        results[number] = _result(links, topic.name, result, results[number])
        if not count % _RECORDS_PER_STEP:
            yield
    lines: list[bytes] = []
    for part in in_parts(results, _RECORDS_PER_STEP):
        lines.append("".join(f"{compact_json(row)}\r\n" for row in part).encode("utf-8", "replace"))
        yield
    return Response(200, b"".join(lines))


def _record(call: RestCall, values: SchemaValues, body: Json, size: int) -> Work[tuple[NewRecord, Json]]:
    """Parse one record. Return it together with the response fields that describe its key and value."""
    check_fields(body, _FIELDS)
    data: dict[str, bytes | None] = {}
    described: Json = {}
    for part in PARTS:
        tree = body.get(part)
        if tree is None:
            data[part] = None
            continue
        tree = as_object(tree, part)
        form = str(tree.get("type") or "").upper()
        used = _PLAIN_FIELDS if form in ENCODERS else _SCHEMA_FIELDS
        # A generated client sends every field of the API, with null for those that are not set.
        unset = {name for name in _SCHEMA_FIELDS if tree.get(name) is None}
        _check_not_misplaced(tree, part, "data", used | unset)
        refuse_unused(tree, used, part)
        if form in ENCODERS:
            data[part] = yield from call.schemas.aside(partial(encoded, ENCODERS[form], tree.get("data")), size)
            described[part] = {"type": form}
        elif not form or form in KINDS:
            try:
                data[part], described[part] = yield from values.for_data(form, part, tree, size)
            except RestError as error:
                if form or "schema_id" in tree:
                    raise
                reason = f"Bad Request: {part} has no type such as JSON or BINARY, and no schema: {error.message}"
                raise RestError(400, reason) from None
        else:
            expected = ", ".join((*ENCODERS, *KINDS))
            raise RestError(400, f"Bad Request: type {form} is not valid; expected {expected}")
        described[part]["size"] = len(data[part] or b"")
    headers, pace = [], Pace()
    for number, row in enumerate(optional(body, "headers", list, "a list") or ()):
        if pace.is_over():
            yield
        header = as_object(row, f"headers[{number}]")
        name, value = optional(header, "name", str, "a string"), header.get("value")
        if name is None:
            raise RestError(400, f"Bad Request: headers[{number}] has no name")
        _check_not_misplaced(header, f"headers[{number}]", "value", _HEADER_FIELDS)
        refuse_unused(header, _HEADER_FIELDS, f"headers[{number}]")
        headers.append((name, encoded(from_base64, value)))
    partition = optional(body, "partition_id", int, "a number")
    record = NewRecord(partition, data["key"], data["value"], tuple(headers), _timestamp(body.get("timestamp")))
    return record, described


def _check_not_misplaced(tree: Json, place: str, content_field: str, known: frozenset[str]) -> None:
    """Raise RestError if the content seems to be in an unused field, as in `"value": {"item": 7}`.

    It would otherwise be stored as null, which deletes the key from a compacted topic.
    """
    unused = next((name for name in tree if name not in known), None)
    if content_field not in tree and unused is not None:
        way_out = f'put the content into "{content_field}", or pass "{content_field}": null'
        raise RestError(400, f"Bad Request: {place} has the unused field {unused[:200]}; {way_out}")


def _timestamp(value: Any) -> int | None:
    if value is None:
        return None
    try:
        time_ms = value if isinstance(value, int) and not isinstance(value, bool) else parse_time(str(value))
    except ValueError:
        raise RestError(400, f"Bad Request: {value!r} is not a time such as 2026-12-24T18:00:00Z") from None
    if not 0 <= time_ms <= _TIMESTAMP_MAX:
        raise RestError(400, f"Bad Request: timestamp {value} is not between the years 1970 and 9999")
    return time_ms


def time_text(time_ms: int) -> str:
    return datetime.fromtimestamp(time_ms / 1000, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def _result(links: Links, topic: str, result: Appended | KafkaError, described: Json) -> Json:
    if isinstance(result, KafkaError):
        error = from_kafka(result)
        return {"error_code": error.code, "message": error.message}
    return {
        "error_code": 200,
        "cluster_id": links.cluster_id,
        "topic_name": topic,
        "partition_id": result.partition,
        "offset": result.offset,
        "timestamp": time_text(result.timestamp_ms),
        **described,
    }
