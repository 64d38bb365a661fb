"""Compares the records that two servers return for one partition, and names the worst problem.

A consumer accepts any batching, and any number of records as long as it makes progress. It does not accept a gap, or a
record that has changed.
"""

from __future__ import annotations

import base64
from collections.abc import Callable
from typing import Final, NamedTuple

from klamm.proxy.normalize import Json

DAMAGED: Final = "damaged"
NO_RECORDS: Final = "no records"
UNEXPECTED: Final = "unexpected records"
GAP: Final = "gap"
REPEATED: Final = "repeated offsets"
AMOUNT: Final = "amount"
BATCHING: Final = "batching"
CONTENT: Final = ("key", "value", "headers", "timestamp")
"""The record fields that reach the application. If one differs, the `Problem` is named after that field."""
BATCH_FIELDS: Final = ("control", "transactional", "producer_id", "timestamp_type")
"""The batch fields that a consumer acts on. If one differs, the `Problem` is named after that field."""


class Problem(NamedTuple):
    name: str
    target: Json
    reference: Json


def compare_records(
    target: Json, reference: Json, start: int, are_same: Callable[[Json, Json], bool]
) -> Problem | None:
    """Compare two normalized `records` fields, and return the worst problem, or None if they match.

    `start` is the fetch offset; consumers skip the records before it. `are_same` says whether two id placeholders, such
    as `<producer 3>` and `<producer 4>`, correspond to each other.
    """
    target, reference = (value if isinstance(value, dict) else {} for value in (target, reference))
    if "damaged" in target or "damaged" in reference:
        return Problem(DAMAGED, _offsets(target), _offsets(reference))
    wanted = [[row for row in form.get("records", ()) if row["offset"] >= start] for form in (target, reference)]
    ours, theirs = ({row["offset"]: row for row in rows} for rows in wanted)
    if name := _offset_problem(list(ours), list(theirs), len(wanted[0])):
        return Problem(name, _offsets(target), _offsets(reference))
    batches = [
        {at: row for row in form.get("batches", ()) for at in row["record_offsets"]} for form in (target, reference)
    ]
    for offset in (offset for offset in ours if offset in theirs):
        for field in BATCH_FIELDS:
            one, other = (by_offset[offset][field] for by_offset in batches)
            if (
                one != other
                and not are_same(one, other)
                and (field != "producer_id" or batches[1][offset]["transactional"])
            ):
                return Problem(field, f"{one} at offset {offset}", f"{other} at offset {offset}")
        for field in ("key",) if batches[1][offset]["control"] else CONTENT:
            if ours[offset].get(field) != theirs[offset].get(field):
                return Problem(field, *(_shown(field, rows[offset]) for rows in (ours, theirs)))
    if list(ours) != list(theirs):
        return Problem(AMOUNT, _offsets(target), _offsets(reference))
    return _batching_problem(target, reference, are_same)


def _offset_problem(ours: list[int], theirs: list[int], count: int) -> str:
    if not ours or not theirs:
        return NO_RECORDS if theirs else UNEXPECTED if ours else ""
    if count != len(ours) or ours != sorted(ours):
        return REPEATED
    if any(offset not in ours for offset in theirs if ours[0] < offset < ours[-1]):
        return GAP
    if any(offset not in theirs for offset in ours if offset < theirs[-1]):
        return UNEXPECTED
    if ours[-1] < theirs[0]:
        return NO_RECORDS
    return GAP if ours[0] > theirs[0] else ""


def _batching_problem(target: Json, reference: Json, are_same: Callable[[Json, Json], bool]) -> Problem | None:
    ours, theirs = target.get("batches", []), reference.get("batches", [])
    if len(ours) != len(theirs):
        return Problem(BATCHING, f"{len(ours)} batches", f"{len(theirs)} batches")
    for one, other in zip(ours, theirs, strict=True):
        for field in sorted(other, key=lambda name: name in ("crc", "size")):
            if one.get(field) != other[field] and not are_same(one.get(field), other[field]):
                return Problem(BATCHING, f"{field} {one.get(field)}", f"{field} {other[field]}")
    if target.get("cut", False) != reference.get("cut", False):
        ends = (
            "ends within a batch" if form.get("cut") else "ends after a whole batch" for form in (target, reference)
        )
        return Problem(AMOUNT, *ends)
    return None


def _offsets(form: Json) -> str:
    if "damaged" in form:
        return "a batch with a wrong size, checksum or encoding"
    offsets = [row["offset"] for row in form.get("records", ())]
    if len(offsets) > 2 and offsets == list(range(offsets[0], offsets[0] + len(offsets))):
        return f"offsets {offsets[0]} to {offsets[-1]}"
    return f"offsets {', '.join(map(str, offsets[:20]))}" if offsets else "no records"


def _shown(field: str, record: Json) -> str:
    value = record.get(field)
    if field == "headers":
        shown = ", ".join(f"{name}={_text(data)}" for name, data in value) or "none"
    else:
        shown = str(value) if field == "timestamp" else _text(value)
    return f"{shown} at offset {record['offset']}"


def _text(value: str | None) -> str:
    return "null" if value is None else '"' + base64.b64decode(value)[:40].decode(errors="backslashreplace") + '"'
