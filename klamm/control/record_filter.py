"""Matches records against the `where` argument of `records`, such as `{"key": "a", "value": {"status": "paid"}}`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from klamm.schemas.json_matching import json_matches, read_like_python
from klamm.schemas.lookup import NoSchemaError
from klamm.schemas.record_json import PARTS, as_bytes, doubt_about_unit, from_python, json_text_of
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
    """The key or value of a filter, as bytes and as the JSON value. `is_raw` says that it was given as bytes."""

    data: bytes | None
    content: Any
    is_raw: bool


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
    """Return a filter in the form that `matches` needs. Raises ValueError."""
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
        fields[part] = _Wanted(as_bytes(content), content, is_raw)
    return fields


def matches(
    schemas: Schemas | None, where: Mapping[str, Any], record: Record, blind: BlindSpots
) -> Work[tuple[bool, BlindSpots]]:
    """Return whether a record has all fields of a filter from `checked_filter`, and the updated blind spots.

    Raises NoSchemaError if the registry fails.
    """
    may_match = all(where[name] == getattr(record, name) for name in _NUMBERS if name in where)
    may_match = may_match and all(header in record.headers for header in where["headers"])
    undecoded, is_structured = "", False
    for part in PARTS:
        if part not in where:
            continue
        if not may_match and blind.misfits.get(part) == "":  # comparing would tell nothing new
            continue
        try:
            is_same = yield from _is_same(schemas, record, part, where[part])
        except MismatchError as error:
            may_match = False
            blind = blind._replace(misfits={part: f"{part}{error.path}: {error.reason}", **blind.misfits})
        except NoSchemaError:
            raise
        except ValueError:
            undecoded = f"the {part} at offset {record.offset} of {record.topic}-{record.partition}"
            is_structured = getattr(record, part).lstrip().startswith((b"{", b"[", b"\0"))
        else:
            may_match = may_match and is_same
            if getattr(record, part) is not None and blind.misfits.get(part) != "":
                blind = blind._replace(misfits={**blind.misfits, part: ""})
    if may_match and undecoded:
        return False, blind._replace(
            undecoded=blind.undecoded + 1,
            first_undecoded=blind.first_undecoded or undecoded,
            has_structured=blind.has_structured or is_structured,
        )
    return may_match, blind


def _is_same(schemas: Schemas | None, record: Record, part: str, wanted: _Wanted) -> Work[bool]:
    """Compare a key or value. None matches only a missing one, and not JSON's `null`, which is no tombstone.

    Raises MismatchError if the filter does not fit the record's schema, and ValueError if the data cannot be decoded.
    Raises NoSchemaError if the registry fails.
    """
    data: bytes | None = getattr(record, part)
    if data == wanted.data or data is None or wanted.data is None:
        return data == wanted.data
    try:
        if schemas is not None and (form := (yield from schemas.of_record(record.topic, part, data, record.headers))):
            return (yield from schemas.convert(lambda: form.matches(data, wanted.content), len(data)))
    except MismatchError:
        if wanted.is_raw:  # the bytes have been compared, and differ
            return False
        raise
    except ValueError as error:  # the data may still be JSON, beside a header that names an unknown schema
        if isinstance(error, NoSchemaError) and error.status != _NOT_FOUND:
            raise
    if isinstance(wanted.content, bytes):
        return False
    try:
        stored = read_like_python(json_text_of(data))
    except ValueError:
        # Text, such as the key `alice`, just differs from a wanted scalar. A zero byte begins a schema id or a number.
        may_hide_it = isinstance(wanted.content, dict | list) or data.startswith(b"\0")
        if may_hide_it and not wanted.is_raw:
            raise
        return False
    return json_matches(stored, wanted.content)


def doubt_about(where: Mapping[str, Any]) -> str:
    """Return why a filter from `checked_filter` probably matches more records than the test means, or ""."""
    if where.keys() == {"headers"} and not where["headers"]:
        return "where is empty, so every record matches"
    empty = [part for part in PARTS if part in where and where[part].content == {}]
    return f"where has an empty object as the {empty[0]}, so every object matches" if empty else ""


def doubt_about_misses(where: Mapping[str, Any], topic: str, total: int, blind: BlindSpots, *, has_found: bool) -> str:
    """Return why a filter may have missed some of a topic's `total` records, or ""."""
    # Once the filter has found records, their format is the topic's, and data of another kind hardly hides one more.
    if blind.undecoded and (blind.has_structured or not has_found):
        if blind.undecoded == total and "key" not in where:
            return f"where cannot match any record, because no value in {topic} is JSON or has a registered schema"
        others = f" and {blind.undecoded - 1} more" if blind.undecoded > 1 else ""
        return (
            f"where has skipped {blind.first_undecoded}{others}, which cannot be decoded as JSON or with a registered "
            "schema; to look at the bytes, pass a function as where"
        )
    if has_found:
        return ""
    if misfit := next(filter(None, blind.misfits.values()), ""):
        return f"where cannot match any record, because it fits no record in {topic}: {misfit}"
    return doubt_about_unit("the timestamp of where", where.get("timestamp"))
