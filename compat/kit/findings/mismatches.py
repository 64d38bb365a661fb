"""Lists what differs between the tested server's response and the reference's, with one entry for each problem.

Unlike a plain comparison of JSON, this knows some rules of the protocol. If any error codes differ, the other
fields are not compared. All differences in a partition's records are one mismatch.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from enum import StrEnum
from typing import Any, Final, NamedTuple

from compat.kit.differential.step import FAILURES
from compat.kit.findings.record_sets import compare_records
from klamm.kproto import errors
from klamm.kproto.messages.fetch import FetchRequest
from klamm.proxy.comparison import ABSENT
from klamm.proxy.normalize import Json, identity

_VARIABLE: Final = re.compile(r"<(\w+)(?: of [^<>]*)? [0-9]+>")
_ASSIGNMENTS: Final = (".assignment", ".activeTasks", ".standbyTasks", ".warmupTasks")
_EMPTY: Final[tuple[Json, ...]] = (None, "", [], ABSENT)


class Kind(StrEnum):
    FAILURE = "failure"
    """Only one of the servers sent a valid response, or the two failed in different ways."""
    ERROR = "error"
    VALUE = "value"
    NULL = "null"
    """One server sends null where the other sends an empty string or list."""
    MISSING = "missing"
    """A list in the tested server's response lacks an entry that the reference server's response has."""
    EXTRA = "extra"
    ORDER = "order"
    RECORDS = "records"
    STUCK = "stuck"
    """A setup request returned no error, but did not have the effect that the test case needed in order to go on."""


class Mismatch(NamedTuple):
    kind: Kind
    path: str
    """The place in the response, such as `.topics[0].errorCode`."""
    field: str
    """The field's name. If `kind` is RECORDS, it is a problem name from `record_sets.py` instead, such as "gap"."""
    target: Json
    reference: Json
    entries: tuple[Json, Json] = ({}, {})
    """The struct that contains the field, as a pair: (on the tested server, on the reference).

    For a top-level field, the struct is the whole response.
    """
    is_beside_error: bool = False
    """Whether the field accompanies an error code that both servers returned. Clients then ignore the field."""

    @property
    def is_in_assignment(self) -> bool:
        """Whether the mismatch is in a partition assignment that the server computed.

        That excludes classic groups, whose assignments a client computes.
        """
        return self.path.startswith(_ASSIGNMENTS) and not isinstance(self.reference, str)


class Variables:
    """Matches up the two servers' placeholders for generated ids within one case, such as `<producer 3>`.

    Normalization replaces each server-generated id with a placeholder, numbered by first appearance. If one server
    skips a step, its later numbers shift, so `<producer 3>` there may correspond to `<producer 4>` on the other. Two
    placeholders of the same type therefore match, unless either is already paired with a different one.
    """

    def __init__(self) -> None:
        self._of_reference: dict[str, str] = {}
        self._of_target: dict[str, str] = {}
        self._equal: list[Json] = []

    def add_equal(self, value: Json) -> None:
        """Remember a value that was equal on both servers.

        A placeholder in it, such as `<producer 3>`, can then no longer match a different one on the other server.
        """
        self._equal.append(value)

    def _pair(self, target: str, reference: str) -> None:
        if target not in self._of_target and reference not in self._of_reference:
            self._of_target[target], self._of_reference[reference] = reference, target

    def are_same(self, target: Json, reference: Json) -> bool:
        if not (isinstance(target, str) and isinstance(reference, str)):
            return False
        matches = _VARIABLE.fullmatch(target), _VARIABLE.fullmatch(reference)
        if matches[0] is None or matches[1] is None or matches[0][1] != matches[1][1]:
            return False
        for match in _VARIABLE.finditer(repr(self._equal)):
            self._pair(match[0], match[0])
        self._equal.clear()
        self._pair(target, reference)
        return self._of_target.get(target) == reference


def is_failure(outcome: Json) -> bool:
    return isinstance(outcome, str) and outcome in FAILURES


def mismatches(target: Json, reference: Json, variables: Variables, request: Any = None) -> list[Mismatch]:
    """Compare the two servers' responses to one request, and return the mismatches."""
    if is_failure(target) or is_failure(reference):
        return [] if target == reference else [Mismatch(Kind.FAILURE, "", "", target, reference)]
    found = list(_Walk(variables, request).value(_Place("", "", (target, reference), False), target, reference))
    return [one for one in found if one.kind == Kind.ERROR] or found


class _Place(NamedTuple):
    path: str
    field: str
    entries: tuple[Json, Json]
    is_beside_error: bool

    def has(self, kind: Kind, target: Json, reference: Json) -> Mismatch:
        return Mismatch(kind, self.path, self.field, target, reference, self.entries, self.is_beside_error)


class _Walk:
    def __init__(self, variables: Variables, request: Any) -> None:
        self._variables = variables
        topics = request.topics if isinstance(request, FetchRequest) else ()
        self._fetch_offsets = {row.partition: row.fetch_offset for topic in topics for row in topic.partitions}

    def value(self, place: _Place, target: Json, reference: Json) -> Iterator[Mismatch]:
        if target == reference:
            self._variables.add_equal(target)
            return
        if place.field == "records" and (isinstance(target, dict) or isinstance(reference, dict)):
            start = self._fetch_offsets.get(place.entries[1].get("partitionIndex"), 0)
            if problem := compare_records(target, reference, start, self._variables.are_same):
                yield place._replace(field=problem.name).has(Kind.RECORDS, problem.target, problem.reference)
        elif isinstance(target, dict) and isinstance(reference, dict):
            yield from self._struct(place, target, reference)
        elif target in _EMPTY and reference in _EMPTY:
            yield place.has(Kind.NULL, target, reference)
        elif _are_structs(target, reference):
            yield from self._structs(place, _as_list(target), _as_list(reference))
        elif isinstance(target, list) and isinstance(reference, list) and _sorted(target) == _sorted(reference):
            yield place.has(Kind.ORDER, target, reference)
        elif not self._variables.are_same(target, reference):
            yield place.has(Kind.VALUE, target, reference)

    def _struct(self, place: _Place, target: dict[str, Json], reference: dict[str, Json]) -> Iterator[Mismatch]:
        place = place._replace(entries=(target, reference))
        keys = [*target, *(key for key in reference if key not in target)]
        codes = [key for key in keys if key.lower().endswith("errorcode")]
        for key in codes:
            if target.get(key, 0) != reference.get(key, 0):
                at = place._replace(path=f"{place.path}.{key}", field=key)
                yield at.has(Kind.ERROR, target.get(key, 0), reference.get(key, 0))
                return
        if reference.get("errorCode", 0) not in (errors.NONE, errors.MEMBER_ID_REQUIRED):
            place = place._replace(is_beside_error=True)
        for key in keys:
            at = place._replace(path=f"{place.path}.{key}", field=key)
            yield from self.value(at, target.get(key, ABSENT), reference.get(key, ABSENT))

    def _structs(self, place: _Place, target: list[Json], reference: list[Json]) -> Iterator[Mismatch]:
        """Compare two lists of structs, pairing the entries by name or id if possible, and otherwise by position."""
        ours, theirs = ({_identity(item): item for item in items} for items in (target, reference))
        are_distinct = len(ours) == len(target) and len(theirs) == len(reference)
        if are_distinct and (len(ours) != len(theirs) or ours.keys() == theirs.keys() or place.field == "configs"):
            pairs = [(ours.get(key), theirs.get(key)) for key in {**theirs, **ours}]
            if ours.keys() == theirs.keys() and list(ours) != list(theirs):
                yield place.has(Kind.ORDER, list(ours), list(theirs))
        else:
            count = max(len(target), len(reference))
            pairs = list(zip(*([*items, *[None] * (count - len(items))] for items in (target, reference)), strict=True))
        for index, (one, other) in enumerate(pairs):
            at = place._replace(path=f"{place.path}[{index}]")
            if one is None or other is None:
                yield at.has(Kind.MISSING if one is None else Kind.EXTRA, one or ABSENT, other or ABSENT)
            else:
                yield from self.value(at, one, other)


def _identity(item: dict[str, Json]) -> str:
    """Return the key by which a list entry is matched with the other server's entry.

    If the entry has a name, its topic id is ignored, because a server may omit the id.
    """
    return identity({key: value for key, value in item.items() if key != "topicId" or not item.get("name")})


def _as_list(value: Json) -> list[Json]:
    return value if isinstance(value, list) else []


def _are_structs(target: Json, reference: Json) -> bool:
    """Return whether both values are lists of structs (dicts). A null or empty value counts as such a list."""
    items = [*_as_list(target), *_as_list(reference)]
    are_lists = all(isinstance(value, list) or value in _EMPTY for value in (target, reference))
    return are_lists and all(isinstance(item, dict) for item in items)


def _sorted(items: list[Json]) -> list[str]:
    return sorted(map(repr, items))
