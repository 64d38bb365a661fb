"""Matches records against the `where` argument of `records`, such as `{"key": "a", "value": {"status": "paid"}}`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from klamm.schemas.record_json import PARTS, as_bytes, from_python

if TYPE_CHECKING:
    from klamm.control.results import Record
    from klamm.schemas.record_json import DecodedRecord

_NUMBERS: Final = ("partition", "offset", "timestamp")
_FIELDS: Final = (*PARTS, "headers", *_NUMBERS)


def checked_filter(where: Mapping[str, Any]) -> dict[str, Any]:
    """Return a filter in the form that `matches` needs. Raises ValueError.

    In that form, a key or value is a pair of its bytes and its JSON value.
    """
    if unknown := [name for name in where if name not in _FIELDS]:
        example = f'to match a field of the value, use {{"value": {{"{unknown[0]}": ...}}}}'
        raise ValueError(f"a record has no field {unknown[0]!r}, only {', '.join(_FIELDS)}; {example}")
    fields = from_python(where)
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
        fields[part] = as_bytes(fields[part]), fields[part]
    return fields


def matches(where: Mapping[str, Any], raw: Record, decoded: DecodedRecord) -> bool:
    """Return whether a record has all fields of a filter from `checked_filter`."""
    return (
        all(where[name] == getattr(raw, name) for name in _NUMBERS if name in where)
        and all(header in raw.headers for header in where["headers"])
        and all(_is_same(where[part], getattr(raw, part), getattr(decoded, part)) for part in PARTS if part in where)
    )


def doubt_about(where: Mapping[str, Any]) -> str:
    """Return why a filter from `checked_filter` probably matches more records than the test means, or ""."""
    if where.keys() == {"headers"} and not where["headers"]:
        return "where is empty, so every record matches"
    empty = [part for part in PARTS if part in where and where[part][1] == {}]
    return f"where has an empty object as the {empty[0]}, so every object matches" if empty else ""


def wants_fields_of(where: Mapping[str, Any], decoded: DecodedRecord) -> bool:
    """Return whether a filter asks for fields of a value that could not be decoded, and so cannot match it."""
    return isinstance(decoded.value, bytes) and "value" in where and isinstance(where["value"][1], dict | list)


def _is_same(wanted: tuple[bytes | None, object], raw: bytes | None, decoded: object) -> bool:
    """Compare a key or value. None matches only a missing one, and not JSON's `null`, which is no tombstone."""
    return wanted[0] == raw or (wanted[0] is not None and _contains(decoded, wanted[1]))


def _contains(content: object, wanted: object) -> bool:
    """Compare JSON values. An object may have more fields than the wanted one."""
    if isinstance(content, dict) and isinstance(wanted, dict):
        return all(name in content and _contains(content[name], each) for name, each in wanted.items())
    if isinstance(content, list) and isinstance(wanted, list):
        return len(content) == len(wanted) and all(map(_contains, content, wanted))
    return content == wanted and isinstance(content, bool) == isinstance(wanted, bool)
