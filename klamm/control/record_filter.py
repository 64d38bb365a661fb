"""Matches records against the `where` argument of `records`, such as `{"key": "a", "value": {"status": "paid"}}`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from klamm.schemas.exact_json import read_small_object
from klamm.schemas.json_matching import container_in, json_matches, read_like_python
from klamm.schemas.lookup import NoSchemaError
from klamm.schemas.record_json import PARTS, as_bytes, from_python, json_text_of
from klamm.schemas.values import MismatchError
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.results import Record
    from klamm.runtime.steps import Work
    from klamm.schemas.lookup import Schemas

_NUMBERS: Final = ("partition", "offset", "timestamp")
_FIELDS: Final = (*PARTS, "headers", *_NUMBERS)
_NOT_FOUND: Final = 404


class _Wanted(NamedTuple):
    """The key or value of a filter, as bytes and as the JSON value.

    `is_raw` says that it was given as bytes. `container` is the object or list that a string has as JSON, or None.
    """

    data: bytes | None
    content: Any
    is_raw: bool
    container: Any

    @property
    def is_decoded(self) -> bool:
        """Whether records are decoded to compare them with this."""
        return self.data is not None and not self.is_raw

    def is_text_of(self, data: bytes | None) -> bool:
        """Return whether this is a string with the same JSON as `data`, apart from spaces and the order of fields."""
        if self.container is None or data is None:
            return False
        stored = container_in(data.decode(errors="replace"))
        return json_matches(stored, self.container) and json_matches(self.container, stored)


class BlindSpots(NamedTuple):
    """What has kept a filter from comparing the records so far, and so may hide one that the test means."""

    undecoded: int = 0
    """The number of records that match except for a key or value that could not be decoded."""
    first_undecoded: str = ""
    has_structured: bool = False
    """Whether one of those begins like JSON or a schema id, unlike the key `alice` or the poison pill `\\xff`."""
    misfits: Mapping[str, str] = {}
    """For "key" and "value": why the filter does not fit the records' schemas, or "" once it has fitted one."""


def checked_filter(where: Mapping[str, Any]) -> dict[str, Any]:
    """Return a filter in the form that `Matcher` needs. Raises ValueError."""
    if unknown := [name for name in where if name not in _FIELDS]:
        example = f'to match a field of the value, use {{"value": {{"{unknown[0]}": ...}}}}'
        raise ValueError(f"a record has no field {unknown[0]!r}, only {', '.join(_FIELDS)}; {example}")
    fields = from_python(where, is_filter=True)
    if not isinstance(where.get("headers", {}), Mapping):
        raise ValueError('headers must be a mapping such as {"source": "web"}')
    if wrong := [name for name in _NUMBERS if type(fields.get(name, 0)) is not int]:
        raise ValueError(f"{wrong[0]} must be a whole number")
    if wrong := [name for name in ("partition", "offset") if fields.get(name, 0) < 0]:
        raise ValueError(f"no record has a negative {wrong[0]}")
    if wrong := [name for name in where.get("headers", ()) if not isinstance(name, str)]:
        raise ValueError(f"a header's name must be a string, not {wrong[0]!r:.80}")
    fields["headers"] = [(header["name"], as_bytes(header["value"])) for header in fields.get("headers", ())]
    for part in fields.keys() & PARTS:
        content = fields[part]
        is_raw = isinstance(content, bytes) or (isinstance(content, dict) and content.keys() == {"base64"})
        container = container_in(content) if isinstance(content, str) else None
        fields[part] = _Wanted(as_bytes(content), content, is_raw, container)
    return fields


class Matcher:
    """Compares records with a filter from `checked_filter`, and adds to `blind` what it could not compare."""

    def __init__(self, schemas: Schemas | None, where: Mapping[str, Any], blind: BlindSpots) -> None:
        self._schemas = schemas
        self._numbers: list[tuple[str, int]] = [(name, where[name]) for name in _NUMBERS if name in where]
        self._headers: list[tuple[str, bytes | None]] = where["headers"]
        self._parts: list[tuple[str, _Wanted]] = [(part, where[part]) for part in PARTS if part in where]
        self.blind = blind

    def matching(self, records: list[Record]) -> Work[list[Record]]:
        """Return the records that have all fields of the filter. Raises NoSchemaError if the registry fails."""
        found = []
        for record in records:
            schemas = self._schemas if self._schemas is not None and _may_have_schema(record) else None
            if schemas is not None:  # applying a schema can take a whole step
                yield
            if (yield from self._matches(record, schemas)):
                found.append(record)
        return found

    def _matches(self, record: Record, schemas: Schemas | None) -> Work[bool]:
        may_match = self._has_numbers_and_headers(record)
        undecoded_part = ""
        for part, wanted in self._parts:
            has_fitted = self.blind.misfits.get(part) == ""
            if has_fitted and not may_match:  # comparing would tell nothing new
                continue
            data: bytes | None = getattr(record, part)
            try:
                if data == wanted.data:
                    is_same = True
                elif data is None or wanted.data is None:
                    is_same = False  # None matches only a missing key or value, and not JSON's `null`
                elif schemas is None:
                    is_same = _is_same_json(data, wanted)
                else:
                    by_schema = yield from _is_same_by_schema(schemas, record, part, wanted)
                    is_same = _is_same_json(data, wanted) if by_schema is None else by_schema
            except MismatchError as error:
                may_match = False
                self._note_misfit(part, error)
            except NoSchemaError:
                raise
            except ValueError:
                undecoded_part = part
            else:
                may_match = may_match and is_same
                if data is not None and not has_fitted:
                    self.blind = self.blind._replace(misfits={**self.blind.misfits, part: ""})
        if may_match and undecoded_part:
            self._note_undecoded(record, undecoded_part)
            return False
        return may_match

    def _has_numbers_and_headers(self, record: Record) -> bool:
        for name, number in self._numbers:
            if getattr(record, name) != number:
                return False
        for header in self._headers:  # noqa: SIM110  # `all` would add a generator for each record
            if header not in record.headers:
                return False
        return True

    def _note_misfit(self, part: str, error: MismatchError) -> None:
        """Put the part first, so that a warning names it. If it has a reason already, that reason stays."""
        misfits = {part: f"{part}{error.path}: {error.reason}"}
        misfits.update(self.blind.misfits)
        self.blind = self.blind._replace(misfits=misfits)

    def _note_undecoded(self, record: Record, part: str) -> None:
        place = f"the {part} at offset {record.offset} of {record.topic}-{record.partition}"
        is_structured = getattr(record, part).lstrip().startswith((b"{", b"[", b"\0"))
        self.blind = self.blind._replace(
            undecoded=self.blind.undecoded + 1,
            first_undecoded=self.blind.first_undecoded or place,
            has_structured=self.blind.has_structured or is_structured,
        )


def _may_have_schema(record: Record) -> bool:
    """Return whether a record has a place for a schema id: a header, or a key or value that begins with a zero byte."""
    return bool(record.headers) or (record.value or b"").startswith(b"\0") or (record.key or b"").startswith(b"\0")


def _is_same_by_schema(schemas: Schemas, record: Record, part: str, wanted: _Wanted) -> Work[bool | None]:
    """Compare a key or value through its schema. Returns None if it has no schema that can read it.

    Raises MismatchError if the filter does not fit the schema, and NoSchemaError if the registry fails.
    """
    data: bytes = getattr(record, part)
    try:
        if form := (yield from schemas.of_record(record.topic, part, data, record.headers)):
            if (
                wanted.container is not None
                and form.schema.kind == "JSON"
                and wanted.is_text_of(data[len(form.prefix) :])
            ):
                return True
            return (yield from schemas.convert(lambda: form.matches(data, wanted.content), len(data)))
    except MismatchError:
        if wanted.is_raw:  # the bytes have been compared, and differ
            return False
        raise
    except ValueError as error:  # the data may still be JSON, beside a header that names an unknown schema
        if isinstance(error, NoSchemaError) and error.status != _NOT_FOUND:
            raise
    return None


def _is_same_json(data: bytes, wanted: _Wanted) -> bool:
    """Compare a key or value as JSON. Raises ValueError if data that is not JSON may hide the wanted value."""
    if isinstance(wanted.content, bytes):
        return False
    try:
        stored = read_small_object(data) or read_like_python(json_text_of(data))
    except ValueError:
        # Text, such as the key `alice`, just differs from a wanted scalar. A zero byte begins a schema id or a number.
        may_hide_it = isinstance(wanted.content, dict | list) or data.startswith(b"\0")
        if may_hide_it and not wanted.is_raw:
            raise
        return False
    return json_matches(stored, wanted.content) or (wanted.container is not None and wanted.is_text_of(data))


def doubt_about(where: Mapping[str, Any]) -> str:
    """Return why a filter from `checked_filter` probably matches more records than the test means, or ""."""
    if where.keys() == {"headers"} and not where["headers"]:
        return "where is empty, so every record matches"
    empty = [part for part in PARTS if part in where and where[part].content == {}]
    return f"where has an empty object as the {empty[0]}, so every object matches" if empty else ""
