"""Converts between records and JSON lines whose keys and values have schemas, for the CLI and controls.

A line's fields `key_schema` and `value_schema` select the schemas. If one of these fields is null, the corresponding
key or value uses the plain format of `record_json.py`. An id only has a meaning in one registry, so a dump also has the
fields `key_fingerprint` and `value_fingerprint`, with which another registry's id is found (`fingerprints.py`).
"""

from __future__ import annotations

import re
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from klamm.schemas.exact_json import json_bytes, write_exact
from klamm.schemas.fingerprints import Fingerprint, fingerprint_field
from klamm.schemas.lookup import NO_ID, Form, NoSchemaError, Schemas
from klamm.schemas.record_json import (
    SCHEMA_FIELDS,
    DecodedRecord,
    as_base64,
    as_bytes,
    decoded_fields,
    from_base64,
    from_object,
)
from klamm.schemas.values import MismatchError
from klamm.schemas.wire_prefix import header_name, naming_header, read_id, with_id
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from klamm.client.producing import NewRecord
    from klamm.kproto.records import Headers
    from klamm.runtime.steps import Work
    from klamm.schemas.fingerprints import SchemaFinder

_NOT_FOUND: Final = 404
_CHOICE: Final = {"id": int, "context": str, "subject": str, "version": int, "message": str, "base64": str}
"""The fields that a `key_schema` or `value_schema` object may have, with their types."""


class Decoded(NamedTuple):
    """A deserialized key or value.

    If `schema` is None, the data was not deserialized, and `content` is the raw bytes. If deserializing was tried and
    failed, `error` has the reason.
    """

    content: Any
    schema: dict[str, Any] | None = None
    error: str | None = None


_NULL: Final = Decoded(None)


def decode_record(
    schemas: Schemas,
    topic: str,
    partition: int,
    offset: int,
    timestamp: int,
    key: bytes | None,
    value: bytes | None,
    headers: Headers,
) -> Work[DecodedRecord]:
    """Deserialize a record's key and value. Raises NoSchemaError if the registry fails or rejects the request."""
    keyed = _NULL if key is None else (yield from decode(schemas, topic, "key", key, headers))
    valued = _NULL if value is None else (yield from decode(schemas, topic, "value", value, headers))
    error = f"{keyed.error}; {valued.error}" if keyed.error and valued.error else keyed.error or valued.error
    contents = keyed.content, valued.content
    return DecodedRecord(topic, partition, offset, timestamp, *contents, headers, keyed.schema, valued.schema, error)


def decode(
    schemas: Schemas, topic: str, part: str, data: bytes | None, headers: Headers, *, is_lossless: bool = True
) -> Work[Decoded]:
    """Deserialize one part of a record, "key" or "value". Raises NoSchemaError like `decode_record`.

    With `is_lossless`, the result's `schema` has the original bytes if serializing the content would give other ones.
    """
    try:
        form = yield from schemas.of_record(topic, part, data, headers)
        if form is None or data is None:
            return Decoded(data)
        content = yield from schemas.convert(lambda: form.read(data, is_readable=True), len(data))
    except ValueError as error:
        if isinstance(error, NoSchemaError) and error.status != _NOT_FOUND:
            raise
        return Decoded(data, None, f"the {part} is not decoded: {error}")
    schema: dict[str, Any] = {} if form.schema.id == NO_ID else {"id": form.schema.id}
    if form.schema.context:
        schema["context"] = form.schema.context.strip(":")
    if form.schema.kind == "PROTOBUF":
        schema["message"] = form.codec.name
    try:  # a value can have several encodings, or unknown Protobuf fields
        if not is_lossless or (yield from schemas.convert(lambda: form.write(content), len(data))) == data:
            return Decoded(content, schema)
    except ValueError:
        pass
    return Decoded(content, schema | {"base64": as_base64(data)})


def dump_line(schemas: Schemas, record: DecodedRecord) -> Work[bytes]:
    """Format a record as a line of a dump, with the fingerprints of its schemas. Raises ValueError."""
    row = decoded_fields(record)
    for part, schema in ("key", record.key_schema), ("value", record.value_schema):
        if schema is not None and "id" in schema:
            context = f":{schema['context']}:" if "context" in schema else ""
            row[f"{part}_fingerprint"] = yield from fingerprint_field(schemas, schema["id"], context)
    return json_bytes(write_exact(row))


def with_local_ids(finder: SchemaFinder, row: dict[str, Any], parts: Iterable[str]) -> Work[dict[str, Any]]:
    """Give `parts` of a dump's line the ids that their schemas have in the finder's registry. Raises ValueError.

    A part stays as it is if it has no fingerprint, if the registry lacks its schema, or if its schema was edited.
    """
    for part in parts:
        fingerprint, choice = Fingerprint.parse(row.get(f"{part}_fingerprint")), choice_in(row, part)
        if fingerprint is None or (choice is not None and not fingerprint.is_for(choice)):
            continue
        if choice is None:
            row = yield from _encoded_with_local_id(finder, row, part, fingerprint)
        elif found := (yield from finder.find(fingerprint, part)):
            choice |= {"id": found.id, "context": found.context.strip(":")}
            if "base64" in choice and _naming_header_in(row, part) is None:
                choice["base64"] = as_base64(with_id(from_base64(choice["base64"]), found.id))
            row = row | {f"{part}_schema": choice}
    return row


def _encoded_with_local_id(
    finder: SchemaFinder, row: dict[str, Any], part: str, fingerprint: Fingerprint
) -> Work[dict[str, Any]]:
    """Replace the id in the bytes of a key or value, or in its header. A GUID stays."""
    header = _naming_header_in(row, part)
    data = as_bytes(row.get(part) if header is None else header.get("value")) or b""
    if read_id(data) != fingerprint.source_id:
        return row
    found = yield from finder.find(fingerprint, part)
    if found is None:
        return row
    shown = {"base64": as_base64(with_id(data, found.id))}
    if header is None:
        return row | {part: shown}
    return row | {"headers": [each | {"value": shown} if each is header else each for each in row["headers"]]}


def _naming_header_in(row: Mapping[str, Any], part: str) -> dict[str, Any] | None:
    headers = row.get("headers")
    for header in reversed(headers) if isinstance(headers, list) else ():
        if isinstance(header, dict) and header.get("name") == header_name(part):
            return header
    return None


def parse_choice(text: str) -> dict[str, Any] | None:
    """Parse a schema selector (`latest`, an id, or `SUBJECT[@VERSION]`) into an object. Returns None for `none`."""
    if text in ("latest", "none"):
        return {} if text == "latest" else None
    if re.fullmatch("[0-9]{1,18}", text):
        return {"id": int(text)}
    matched = re.fullmatch("(?:subject:)?(.*?)(?:@([0-9]{1,9}))?", text, re.DOTALL)
    assert matched is not None
    return {"subject": matched[1]} | ({"version": int(matched[2])} if matched[2] else {})


def choice_in(row: Mapping[str, Any], part: str) -> dict[str, Any] | None:
    """Return a line's schema selector for the key or value, or None. Raises ValueError if it is invalid."""
    choice = row.get(f"{part}_schema")
    if choice is None or isinstance(choice, str) or type(choice) is int:
        return None if choice is None else parse_choice(str(choice))
    is_valid = isinstance(choice, dict) and all(type(value) is _CHOICE.get(name) for name, value in choice.items())
    if not is_valid or (choice.keys() & {"subject", "version"} and choice.keys() & {"id", "context"}):
        raise ValueError(
            f'"{part}_schema" must be "latest", an id, a subject, or an object with "id" and "context" or with '
            '"subject" and "version", and "message"'
        )
    return dict(choice)


def find_form(schemas: Schemas, topic: str, part: str, choice: Mapping[str, Any]) -> Work[Form]:
    """Return the `Form` (schema and wire format) that the schema selector `choice` names. Raises ValueError.

    The default is the latest version of the topic's key or value subject.
    """
    key = topic, part, *choice.items()
    if "base64" in choice:  # it differs for each record, and selects nothing
        key = topic, part, *(item for item in choice.items() if item[0] != "base64")
    if form := schemas.chosen_forms.get(key):
        return form
    subject = choice.get("subject", f"{topic}-{part}")
    if not subject:
        raise ValueError("the subject is empty")
    if "id" in choice:
        context = choice.get("context", "").strip(":.")
        schema = yield from schemas.with_id(choice["id"], f":.{context}:" if context else subject)
    else:
        schema, _ = yield from schemas.of_subject(subject, choice.get("version"))
    message = choice.get("message", "")
    if message and schema.kind != "PROTOBUF":
        raise ValueError(f"schema {schema.id} is not Protobuf, so it has no message {message}")
    form = schemas.chosen_forms[key] = schema.form(message)
    return form


def encode(
    schemas: Schemas, topic: str, row: Any, forms: Mapping[str, Form | None] = {}, doubts: list[str] | None = None
) -> Work[NewRecord]:
    """Serialize a parsed line into a record. Raises ValueError.

    `forms` maps "key" or "value" to the schema to use for that part. Such a schema overrides the one that the line
    selects, and also applies if the line has no schema field for that part.

    Give `doubts` for a record that a test has passed. It is then serialized by `Codec.write_passed`, whose doubts are
    added to the list.
    """
    if not isinstance(row, dict):
        return from_object(row)
    chosen, now_plain, rest = {}, [], row.copy()
    for field, part in SCHEMA_FIELDS.items():
        if rest.pop(field, None) is not None and (choice := choice_in(row, part)) is not None:
            if forms.get(part, True) is None:
                now_plain.append(part)
            elif part in row:
                chosen[part], rest[part] = choice, None
    for part, given in forms.items():
        if given is not None and f"{part}_schema" not in row and row.get(part) is not None:
            chosen[part], rest[part] = {}, None
    record = from_object(rest)
    for part in now_plain:
        record = _without_naming_header(record, part)
    for part, choice in chosen.items():
        try:
            form = forms.get(part) or (yield from find_form(schemas, topic, part, choice))
        except ValueError as error:
            error.args = (f"{part}_schema: {error}",)
            raise
        if record.headers and naming_header(part, record.headers):
            record, form = yield from _beside_header(schemas, topic, part, record, form)
        data = yield from _written(schemas, form, part, row[part], choice.get("base64"), doubts)
        record = record._replace(key=data) if part == "key" else record._replace(value=data)
    return record


def _beside_header(
    schemas: Schemas, topic: str, part: str, record: NewRecord, form: Form
) -> Work[tuple[NewRecord, Form]]:
    """Make a record's schema id header consistent with `form`, and return the record and the form to use.

    If the header names the same schema, the returned form writes no schema id prefix. If it names another schema, the
    header is removed, because it would mislead consumers.
    """
    with suppress(ValueError):
        named = yield from schemas.of_record(topic, part, b"", record.headers)
        if named is not None and (named.schema[:3], named.codec.name) == (form.schema[:3], form.codec.name):
            return record, named
    return _without_naming_header(record, part), form


def _without_naming_header(record: NewRecord, part: str) -> NewRecord:
    headers = tuple((name, value) for name, value in record.headers if name != header_name(part))
    return record._replace(headers=headers)


def _written(
    schemas: Schemas, form: Form, part: str, content: Any, original: str | None, doubts: list[str] | None
) -> Work[bytes]:
    """Serialize `content`, or reuse the `original` bytes (base64) if neither the content nor the schema has changed."""
    text = write_exact(content)
    if original is not None:
        data = from_base64(original)
        with suppress(ValueError):
            if (yield from schemas.convert(lambda: form.decodes_to(data, text), len(data))):
                return data
    try:
        if doubts is None:
            return (yield from schemas.convert(lambda: form.write(content), len(text)))
        data, doubt = yield from schemas.convert(lambda: form.write_passed(content), len(text))
    except MismatchError as error:
        raise ValueError(f"{part}{error.path}: {error.reason}") from None
    except ValueError as error:
        raise ValueError(f"{part}: {error}") from None
    if doubt:
        doubts.append(part + doubt)
    return data
