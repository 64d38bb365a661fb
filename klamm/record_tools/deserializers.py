"""Deserializes a record's key and value when they are needed: with their schema, or in one of `formats.py`."""

from __future__ import annotations

import json
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto.record_decoders import decoder_of_topic, record_decoder
from klamm.record_tools.formats import JSON_OPENING, NULL, Shown, decode, guess_scalar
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
from klamm.schemas.lookup import NoSchemaError, naming_header
from klamm.schemas.record_json import apparent_schema_id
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
KEY: Final = "key"
VALUE: Final = "value"
"""The two parts of a record that have a decoder."""
ALL_AUTO: Final = ("auto", "auto")
FROM_FILE: Final = "proto"
"""The name of the decoder for a part that has one of `Schemas.plain_forms`."""
_BINARY: Final = (0x00, 0xFF)
"""The first bytes that suggest that a key or value is binary data.

They are the magic byte of a value with a schema, and the high byte of a small positive or negative number.
"""
_LARGE_BYTES: Final = 50_000
"""The size above which JSON is parsed on a worker thread. Parsing this much takes a few milliseconds."""
_WITH_CONSTANTS: Final = json.JSONDecoder(parse_float=Number, parse_int=parse_integer, parse_constant=str)
_LONG_BYTES: Final = 8
_BOM: Final = "\ufeff"
_LENIENT: Final = json.JSONDecoder(strict=False)
"""A decoder that allows line breaks in a string."""


class Decoders(NamedTuple):
    """How a request decodes records.

    `schemas` looks up schemas. `names` has the name of the key decoder and of the value decoder, each one of
    `formats.DECODERS` or `FROM_FILE`.
    """

    schemas: Schemas
    names: tuple[str, str] = ALL_AUTO

    def name_for(self, part: str) -> str:
        for_key, for_value = self.names
        return for_value if part == VALUE else for_key


class Undecoded(NamedTuple):
    """A key or value that was needed and seems to have a schema, but could not be decoded with it."""

    part: str
    may_be_long: bool
    """Whether it may be a number of Kafka's LongSerializer. From 16,777,216 on, these begin like a schema id."""


class _PendingError(Exception):
    """Raised if decoding has to wait for a schema or a worker thread.

    `ShownRecord.evaluate` catches it, runs its `work`, and then retries. So a filter can be a plain function, which
    decodes only the parts that it reaches. As a generator, it would slow down the many records that never wait.
    """

    def __init__(self, work: Work[None]) -> None:
        self.work = work


class ShownRecord:
    """A record whose key and value are decoded lazily, because most filters only need the bytes.

    A `part` is `KEY` or `VALUE`.

    Call `shown`, `tree`, `unescaped` and `is_opaque` only from a function that is passed to `evaluate` or `test_now`.
    """

    __slots__ = ("_decoders", "_shown", "_trees", "_unescaped", "partition", "record", "topic", "undecoded")

    def __init__(self, topic: str, partition: int, record: Record, decoders: Decoders) -> None:
        self.topic, self.partition, self.record, self._decoders = topic, partition, record, decoders
        self._shown: dict[str, Shown] = {}
        self._trees: dict[str, Any] = {}
        self._unescaped: dict[str, str] = {}
        self.undecoded: tuple[Undecoded, ...] = ()

    @property
    def place(self) -> str:
        return f"{self.topic}-{self.partition}, offset {self.record.offset}"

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
        key, value = yield from self.evaluate(lambda _: (self.shown(KEY), self.shown(VALUE)))
        limit, record = None if is_whole else CUT_CHARACTERS, self.record
        headers = [(name, NULL if data is None else guess_scalar(data)) for name, data in record.headers]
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

    def data(self, part: str) -> bytes | None:
        return self.record.value if part == VALUE else self.record.key

    def is_literal(self, part: str) -> bool:
        """Return whether the key or value can be searched as raw bytes, without decoding it."""
        if self._decoders.names != ALL_AUTO and self._decoders.name_for(part) != "auto":
            return False
        if self.topic.startswith("__") or (self.record.headers and self._has_header(part)):
            return False
        data = self.record.value if part == VALUE else self.record.key  # `self.data`, without the cost of a call
        return not data or data[0] not in _BINARY

    def is_opaque(self, part: str) -> bool:
        """Return whether no decoder was chosen or found for the key or value, so that it is only shown as hex."""
        return self._decoders.name_for(part) in ("auto", FROM_FILE) and self.shown(part).kind == "bytes"

    def shown(self, part: str) -> Shown:
        if part not in self._shown:
            self._shown[part] = self._show(part)
        return self._shown[part]

    def _show(self, part: str) -> Shown:
        data, decoder = self.data(part), self._decoders.name_for(part)
        if decoder == "auto" and (internal := self._internal(part)) is not None:
            return internal
        if data is None:
            return NULL
        may_have_schema = decoder == "auto" and (data[:1] == b"\0" or self._has_header(part))
        if may_have_schema or decoder == FROM_FILE or len(data) > _LARGE_BYTES:
            raise _PendingError(self._decode(part, data))
        return decode(data, decoder)

    def tree(self, part: str) -> Any:
        """Return the key or value parsed as JSON, or as a string if it is not JSON."""
        trees = self._trees
        if part not in trees:
            trees[part] = self._read_tree(part)
        return trees[part]

    def _read_tree(self, part: str) -> Any:
        data = self.data(part)
        if data and self.is_literal(part) and (tree := read_small_object(data)) is not None:  # the common case
            return tree
        text = self._json_text(part)
        if text is not None and len(text) > _LARGE_BYTES:
            raise _PendingError(self._parse(part, text))
        return None if text is None else _parsed(text)

    def _json_text(self, part: str) -> str | None:
        """Return the text in which both fields and unescaped words are sought, so that the two searches agree."""
        data = self.data(part)
        if data and len(data) <= _LARGE_BYTES and data.startswith((b"{", b"[")) and self.is_literal(part):
            return data.decode("utf-8", "replace")  # even if it is shown as hex, for example because of a DEL
        shown = self.shown(part)
        return None if shown is NULL else shown.text

    def unescaped(self, part: str) -> str:
        """Return `unescaped_json` of the decoded key or value."""
        if part not in self._unescaped:
            text = self._json_text(part) or ""
            if len(text) > _LARGE_BYTES:
                raise _PendingError(self._unescape(part, text))
            self._unescaped[part] = unescaped_json(text)
        return self._unescaped[part]

    def _has_header(self, part: str) -> bool:
        return bool(naming_header(part, self.record.headers))

    def _internal(self, part: str) -> Shown | None:
        """Decode a record of one of Kafka's internal topics. Its key and value can only be decoded together."""
        name = decoder_of_topic(self.topic)
        if name is None or (decoded := record_decoder(name)(self.record)).error is not None:
            return None
        for each, tree in (KEY, decoded.key), (VALUE, decoded.value):
            if self._decoders.name_for(each) == "auto":
                self._shown[each] = NULL if tree is None else Shown("internal", json.dumps(tree, ensure_ascii=False))
        return self._shown[part]

    def _decode(self, part: str, data: bytes) -> Work[None]:
        schemas, decoder, problem = self._decoders.schemas, self._decoders.name_for(part), None
        may_be_long = len(data) == _LONG_BYTES and not self._has_header(part) and decoder != FROM_FILE
        decoder = "auto" if decoder == FROM_FILE else decoder  # `of_record` knows the file's form
        try:
            if decoder == "auto" and (
                form := (yield from schemas.of_record(self.topic, part, data, self.record.headers))
            ):
                self._trees[part], text = yield from schemas.convert(lambda: _read(form, data), len(data))
                self._shown[part] = Shown(SCHEMA_KINDS[form.schema.kind], text, form)
                return
        except ValueError as error:
            problem = str(error)
            may_be_long = may_be_long and not isinstance(error, NoSchemaError)  # the registry has failed, not the data
        shown = yield from schemas.aside(lambda: decode(data, decoder), len(data))
        is_long_key = may_be_long and part == KEY  # far more common than a damaged key of this size
        self._shown[part] = shown._replace(problem=problem) if problem and not is_long_key else shown
        may_have_schema = self._has_header(part) or apparent_schema_id(data) is not None
        is_unknown_id = schemas.has_registry and len(data) == _LONG_BYTES  # so the data is a long
        if decoder == "auto" and (problem or (may_have_schema and not is_unknown_id)):
            self.undecoded += (Undecoded(part, may_be_long),)

    def _parse(self, part: str, text: str) -> Work[None]:
        self._trees[part] = yield from self._decoders.schemas.aside(lambda: _parsed(text), len(text))

    def _unescape(self, part: str, text: str) -> Work[None]:
        self._unescaped[part] = yield from self._decoders.schemas.aside(lambda: unescaped_json(text), len(text))


def unescaped_json(text: str) -> str:
    """Replace the escapes in JSON by their characters, for a search. Returns "" if `text` is not JSON with escapes."""
    if "\\" not in text or not (is_json(text) or isinstance(_parsed(text), dict | list)):
        return ""
    # With all its quotes escaped, the whole document is one JSON string, which the C decoder reads at once.
    content = text.replace("\\\\", "\\u005c").replace('\\"', '"').replace('"', '\\"')
    return str(_LENIENT.decode(f'"{content}"'))


def _read(form: Form, data: bytes) -> tuple[Any, str]:
    tree = form.read(data, is_readable=True)
    return tree, json_bytes(write_exact(tree, " ")).decode()


def _parsed(text: str) -> Any:
    """Parse JSON as programs write it: .NET may add a BOM, and Python writes NaN and Infinity, which become strings."""
    if text[:1].isalpha() and not text.startswith(("true", "false", "null")):  # most keys; the parser's error is slow
        return text
    with suppress(ValueError):
        return read_exact(text)
    if JSON_OPENING.match(text.removeprefix(_BOM)):
        with suppress(ValueError, RecursionError):
            return _WITH_CONSTANTS.decode(text.removeprefix(_BOM))
    return text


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
