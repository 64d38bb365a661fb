"""Deserializes keys and values for display: as JSON if they have a schema, or as strings, numbers or hex."""

from __future__ import annotations

import json
import re
import struct
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final
from uuid import UUID

from klamm.kproto.record_decoders import decoder_of_topic, record_decoder
from klamm.schemas.exact_json import (
    Number,
    is_json,
    json_bytes,
    parse_integer,
    read_exact,
    read_small_object,
    write_exact,
)
from klamm.schemas.exported_records import SCHEMA_KINDS
from klamm.schemas.lookup import naming_header
from klamm.schemas.record_json import PARTS, apparent_schema_id, as_base64
from klamm.schemas.values import shown_real
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from klamm.client.reading import Fetched
    from klamm.kproto.records import Batch, Record
    from klamm.runtime.steps import Work
    from klamm.schemas.lookup import Form, Schemas

Mark = dict[str, str]
"""The extra fields for a record's JSON row.

It has the key `transaction` if the record is aborted or not yet committed, and is empty otherwise.
"""

CUT_CHARACTERS: Final = 4000
"""The length to which record lists truncate keys and values. `/api/record` returns them in full."""
NUMBERS: Final = {"short": ">h", "int": ">i", "long": ">q", "float": ">f", "double": ">d"}
"""The `struct` formats of Kafka's numeric serializers."""
DECODERS: Final = ("auto", "text", "json", *NUMBERS, "uuid", "hex", "base64")
_CONTROL: Final = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]")
_OPENING: Final = re.compile(r"\s*+[{\[]")
_BINARY: Final = (0x00, 0xFF)
"""The first bytes that suggest that a key or value is binary data.

They are the magic byte of a value with a schema, and the high byte of a small positive or negative number.
"""
_LARGE_BYTES: Final = 50_000
"""The size above which JSON is parsed on a worker thread. Parsing this much takes a few milliseconds."""
_WITH_CONSTANTS: Final = json.JSONDecoder(parse_float=Number, parse_int=parse_integer, parse_constant=str)
_BOM: Final = "\ufeff"
_LENIENT: Final = json.JSONDecoder(strict=False)
"""A decoder that allows line breaks in a string."""
_UNKNOWN: Final = object()


class Shown(NamedTuple):
    """A deserialized key or value.

    `kind` is null, text, json, uuid, bytes, base64, internal, a key of `NUMBERS` or a value of `SCHEMA_KINDS`.
    """

    kind: str
    text: str
    form: Form | None = None
    problem: str | None = None
    """Why the schema or the selected decoder could not decode the data."""


NULL: Final = Shown("null", "")


class Decoders(NamedTuple):
    """How a request decodes records.

    `schemas` looks up schemas. `names` has the name of the key decoder and of the value decoder, each one of
    `DECODERS`.
    """

    schemas: Schemas
    names: tuple[str, str] = ("auto", "auto")


class _PendingError(Exception):
    """Raised if decoding has to wait for a schema or a worker thread.

    `ShownRecord.evaluate` catches it, runs its `work`, and then retries.
    """

    def __init__(self, work: Work[None]) -> None:
        self.work = work


class ShownRecord:
    """A record whose key (part 0) and value (part 1) are decoded lazily, because most filters only need the bytes.

    Call `shown`, `tree`, `unescaped` and `is_opaque` only from a function that is passed to `evaluate` or `test_now`.
    """

    __slots__ = ("_decoders", "_shown", "_trees", "_unescaped", "is_undecoded", "partition", "record", "topic")

    def __init__(self, topic: str, partition: int, record: Record, decoders: Decoders) -> None:
        self.topic, self.partition, self.record, self._decoders = topic, partition, record, decoders
        self._shown: list[Shown | None] = [None, None]
        self._trees = [_UNKNOWN, _UNKNOWN]
        self._unescaped: dict[int, str] = {}
        self.is_undecoded = False
        """Whether data that may have a schema was needed, but could not be decoded."""

    def evaluate(self, function: Callable[[ShownRecord], Any]) -> Work[Any]:
        """Return `function(self)`.

        If decoding has to wait for a schema or a worker thread, this waits and then calls `function` again.
        """
        while True:
            try:
                return function(self)
            except _PendingError as pending:
                work = pending.work
            yield from work

    def test_now(self, test: Callable[[ShownRecord], bool]) -> bool | None:
        """Return `test(self)`, or None if decoding would have to wait. `evaluate` can do that."""
        try:
            return test(self)
        except _PendingError:
            return None

    def row(self, *, is_whole: bool = False) -> Work[dict[str, Any]]:
        """Return the record as a JSON row. Long strings are truncated unless `is_whole` is set."""
        key, value = yield from self.evaluate(lambda _: (self.shown(0), self.shown(1)))
        limit, record = None if is_whole else CUT_CHARACTERS, self.record
        headers = [(name, NULL if data is None else _guessed(data)) for name, data in record.headers]
        is_text = all(shown.kind in ("text", "null") for _, shown in headers)
        return {
            "topic": self.topic,
            "partition": self.partition,
            "offset": record.offset,
            "timestamp": record.timestamp,
            "key": _part(key, record.key, limit),
            "value": _part(value, record.value, limit),
            "headers": [[name, None if shown is NULL else shown.text[:limit]] for name, shown in headers],
            **({} if is_text else {"header_kinds": [shown.kind for _, shown in headers]}),
        }

    def data(self, part: int) -> bytes | None:
        return self.record.value if part else self.record.key

    def is_literal(self, part: int) -> bool:
        """Return whether the key or value can be searched as raw bytes, without decoding it."""
        if self._decoders.names[part] != "auto" or self.topic.startswith("__"):
            return False
        if self.record.headers and self._has_header(part):
            return False
        data = self.data(part)
        return not data or data[0] not in _BINARY

    def is_opaque(self, part: int) -> bool:
        """Return whether no decoder was chosen or found for the key or value, so that it is only shown as hex."""
        return self._decoders.names[part] == "auto" and self.shown(part).kind == "bytes"

    def shown(self, part: int) -> Shown:
        if (shown := self._shown[part]) is None:
            data, decoder = self.data(part), self._decoders.names[part]
            if decoder == "auto" and (shown := self._internal(part)) is not None:
                pass
            elif data is None:
                shown = NULL
            elif len(data) > _LARGE_BYTES or (decoder == "auto" and (data[:1] == b"\0" or self._has_header(part))):
                raise _PendingError(self._decode(part, data))
            else:
                shown = _without_schema(data, decoder)
            self._shown[part] = shown
        return shown

    def tree(self, part: int) -> Any:
        """Return the key or value parsed as JSON, or as a string if it is not JSON."""
        tree = self._trees[part]
        if tree is _UNKNOWN:
            tree = self._trees[part] = self._read_tree(part)
        return tree

    def _read_tree(self, part: int) -> Any:
        data = self.data(part)
        if data and self.is_literal(part):
            if (tree := read_small_object(data)) is not None:  # the common case
                return tree
            if len(data) <= _LARGE_BYTES and data.startswith((b"{", b"[")):
                return _parsed(data.decode("utf-8", "replace"))
        shown = self.shown(part)
        if len(shown.text) > _LARGE_BYTES:
            raise _PendingError(self._parse(part, shown.text))
        return None if shown is NULL else _parsed(shown.text)

    def unescaped(self, part: int) -> str:
        """Return `unescaped_json` of the decoded key or value."""
        if part not in self._unescaped:
            text = self.shown(part).text
            if len(text) > _LARGE_BYTES:
                raise _PendingError(self._unescape(part, text))
            self._unescaped[part] = unescaped_json(text)
        return self._unescaped[part]

    def _has_header(self, part: int) -> bool:
        return bool(naming_header(PARTS[part], self.record.headers))

    def _internal(self, part: int) -> Shown | None:
        name = decoder_of_topic(self.topic)
        if name is None or (decoded := record_decoder(name)(self.record)).error is not None:
            return None
        for index, tree in enumerate((decoded.key, decoded.value)):
            self._shown[index] = NULL if tree is None else Shown("internal", json.dumps(tree, ensure_ascii=False))
        if self._decoders.names[1 - part] != "auto":
            self._shown[1 - part] = None
        return self._shown[part]

    def _decode(self, part: int, data: bytes) -> Work[None]:
        (schemas, names), problem = self._decoders, None
        try:
            if names[part] == "auto" and (
                form := (yield from schemas.of_record(self.topic, PARTS[part], data, self.record.headers))
            ):
                self._trees[part], text = yield from schemas.convert(lambda: _read(form, data), len(data))
                self._shown[part] = Shown(SCHEMA_KINDS[form.schema.kind], text, form)
                return
        except ValueError as error:
            problem = str(error)
        shown = yield from schemas.aside(lambda: _without_schema(data, names[part]), len(data))
        self._shown[part] = shown._replace(problem=problem or shown.problem)
        may_have_schema = self._has_header(part) or apparent_schema_id(data) is not None
        is_probably_a_long = schemas.has_registry and len(data) == 8  # the registry does not know the apparent id
        if names[part] == "auto" and (problem or (may_have_schema and not is_probably_a_long)):
            self.is_undecoded = True

    def _parse(self, part: int, text: str) -> Work[None]:
        self._trees[part] = yield from self._decoders.schemas.aside(lambda: _parsed(text), len(text))

    def _unescape(self, part: int, text: str) -> Work[None]:
        self._unescaped[part] = yield from self._decoders.schemas.aside(lambda: unescaped_json(text), len(text))


def unescaped_json(text: str) -> str:
    """Replace the escapes in JSON by their characters, for a search. Returns "" if `text` is not JSON with escapes."""
    if "\\" not in text or not is_json(text):
        return ""
    # With all its quotes escaped, the whole document is one JSON string, which the C decoder reads at once.
    content = text.replace("\\\\", "\\u005c").replace('\\"', '"').replace('"', '\\"')
    return str(_LENIENT.decode(f'"{content}"'))


def _read(form: Form, data: bytes) -> tuple[Any, str]:
    tree = form.read(data, is_readable=True)
    return tree, json_bytes(write_exact(tree, " ")).decode()


def _parsed(text: str) -> Any:
    """Parse JSON as programs write it: .NET may add a BOM, and Python writes NaN and Infinity, which become strings."""
    with suppress(ValueError):
        return read_exact(text)
    if _OPENING.match(text.removeprefix(_BOM)):
        with suppress(ValueError, RecursionError):
            return _WITH_CONSTANTS.decode(text.removeprefix(_BOM))
    return text


def _without_schema(data: bytes, decoder: str) -> Shown:
    if decoder == "auto":
        shown = _guessed(data)
        is_tree = shown.kind == "text" and _OPENING.match(shown.text) and is_json(shown.text)
        return Shown("json", shown.text) if is_tree else shown
    try:
        return _decoded(data, decoder)
    except ValueError as error:
        return _without_schema(data, "auto")._replace(problem=f"this is not {decoder}: {error}")


def _guessed(data: bytes) -> Shown:
    try:
        if not _CONTROL.search(text := data.decode()):
            return Shown("text", text)
    except UnicodeDecodeError:
        pass
    return _decoded(data, {4: "int", 8: "long"}.get(len(data), "hex"))


def _decoded(data: bytes, decoder: str) -> Shown:
    """Decode `data` with the named decoder. Raises ValueError if the data does not fit."""
    if decoder == "hex":
        return Shown("bytes", data.hex(" "))
    if decoder == "base64":
        return Shown(decoder, as_base64(data))
    if decoder in NUMBERS:
        if len(data) != (size := struct.calcsize(NUMBERS[decoder])):
            raise ValueError(f"it has {len(data)} bytes, not {size}")
        (number,) = struct.unpack(NUMBERS[decoder], data)
        return Shown(decoder, str(shown_real(number, is_single=size == 4) if isinstance(number, float) else number))
    if decoder == "uuid" and len(data) == 16:
        return Shown(decoder, str(UUID(bytes=data)))
    text = data.decode()
    if decoder != "text":
        (UUID if decoder == "uuid" else read_exact)(text)
    return Shown("json" if decoder == "json" else "text", text)


def _part(shown: Shown, data: bytes | None, limit: int | None) -> dict[str, Any]:
    part: dict[str, Any] = {"kind": shown.kind, "text": shown.text[:limit], "size": 0 if data is None else len(data)}
    if limit is not None and len(shown.text) > limit:
        part["cut"] = True
    if shown.form is not None:
        schema = shown.form.schema
        part["schema"] = schema.id
        if schema.context:
            part["subject"] = schema.context
        if schema.kind == "PROTOBUF":
            part["message"] = shown.form.codec.name
    if shown.problem is not None:
        part["problem"] = shown.problem
    return part


def marked(fetched: Fetched) -> Iterator[tuple[Batch, Mark]]:
    """Iterate over the fetched batches, each with the `Mark` to add to its records' rows."""
    return ((batch, {"transaction": state} if state else {}) for batch, state in fetched.batches())
