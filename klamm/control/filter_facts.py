"""The facts about a `where` that has found nothing: for each of its terms, what the records have in that place.

A term is one scalar of the filter with its path, such as `value.total` and 12.5. `filter_survey.py` reads the records,
and `filter_doubts.py` judges the facts.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from functools import lru_cache
from itertools import islice
from typing import Any, Final, TypeAlias

from klamm.control.names import is_clear_typo, misspelling_of
from klamm.schemas.exact_json import decimal_of
from klamm.schemas.json_matching import container_in, json_matches
from klamm.schemas.values import MismatchError
from klamm.system.iso_times import parse_iso_time
from klamm.tuples import NamedTuple

Path: TypeAlias = tuple[str | int, ...]

_NEIGHBOURS_MAX: Final = 200
"""The number of an object's fields among which a misspelt one is sought. A larger object is a map."""
_NAME_MAX: Final = 100
_WORD_MIN: Final = 4
"""Shorter names often differ in one letter on purpose, as `id` and `uid`."""
_NUMBER: Final = re.compile(r"-?(0|[1-9][0-9]{0,99})(\.[0-9]{1,99})?([eE][-+]?[0-9]{1,3})?")
"""A number without leading zeros, because "007" is an id."""
_TIME: Final = re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d.{0,30}")
_UUID: Final = re.compile(r"[0-9a-fA-F]{8}(-?[0-9a-fA-F]{4}){3}-?[0-9a-fA-F]{12}")
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


class Sighting(NamedTuple):
    """What one record has at a term's path.

    `depth` is the number of the path's steps that exist, and `content` is what they lead to. `is_in_text` says that the
    path leads through JSON inside a string.
    """

    depth: int
    content: Any
    is_in_text: bool


class OtherForm(NamedTuple):
    """A term's value in a form that the filter does not match, such as "12.50" for a number, and its record."""

    shown: str
    place: str


class Term:
    """One scalar of a filter, and what the records so far have had in its place."""

    def __init__(self, path: Path, wanted: Any) -> None:
        self.path, self.wanted = path, wanted
        self.matches = 0
        """The number of records that have the wanted value."""
        self.present = 0
        """The number of records that have a value other than null."""
        self.comparable = 0
        """The number of records that have a value of the same JSON type."""
        self.depth = 0
        """The most steps of the path that any record has."""
        self.near_names: dict[int, str] = {}
        """For a step that a record lacks, by its index: a nearly identical name that the record has instead."""
        self.other_form: OtherForm | None = None
        self.hides_record = False
        """Whether the record of `other_form` differs from the whole filter only in forms."""

    @property
    def is_doubtful(self) -> bool:
        """Whether the records so far spell the field or its values otherwise than the filter may, so that all count."""
        if self.depth in self.near_names:  # a later record may have the filter's own name
            return True
        text = self.wanted if isinstance(self.wanted, str) else ""
        has_spellings = bool(_TIME.fullmatch(text) or _UUID.fullmatch(text) or container_in(text))
        return self.present > (0 if has_spellings else self.comparable)

    def look_up(self, parts: Mapping[str, Any]) -> Sighting:
        """Follow the path in a record's decoded key, value and headers."""
        return _follow(parts, self.path)

    def is_match(self, sighting: Sighting) -> bool:
        return sighting.depth == len(self.path) and not sighting.is_in_text and _matches(sighting.content, self.wanted)

    def is_other_form(self, sighting: Sighting) -> bool:
        """Return whether a sighting that is no match has the wanted value all the same."""
        return sighting.depth == len(self.path) and _means_the_same(sighting.content, self.wanted)

    def count(self, sighting: Sighting, *, is_match: bool) -> None:
        self.matches += is_match
        self.depth = len(self.path) if is_match else max(self.depth, sighting.depth)
        self.present += sighting.depth == len(self.path) and sighting.content is not None
        is_present = sighting.depth == len(self.path) and not sighting.is_in_text
        self.comparable += is_match or (is_present and _json_type(sighting.content) is _json_type(self.wanted))

    def seek_near_name(self, sighting: Sighting) -> None:
        """If no record has had the step that this one lacks, look for a field that the filter may mean."""
        depth, content, _ = sighting
        if not self.depth == depth < len(self.path) or depth in self.near_names or not isinstance(content, dict):
            return
        name, rest = self.path[depth], self.path[depth + 1 :]
        if not isinstance(name, str) or len(name) > _NAME_MAX:
            return
        for other in islice(content, _NEIGHBOURS_MAX):
            nested = _follow(content[other], self.path[depth:])
            if nested.depth == len(rest) + 1 and self._is_meant(name, nested.content, is_typo=False):
                self.near_names[depth] = f"{other}.{name}"  # the filter has left out a level, such as "payload"
                return
            if len(other) > _NAME_MAX or not any(likeness := _likeness(name, other)):
                continue
            there = _follow(content[other], rest)
            if there.depth == len(rest) and self._is_meant(name, there.content, is_typo=likeness[0]):
                self.near_names[depth] = other
                return

    def _is_meant(self, name: str, content: Any, *, is_typo: bool) -> bool:
        """Return whether a field with a similar name and this content is probably the one that the term means."""
        # The type tells `item` from `items`. Null, as in an optional field, has no type to compare.
        if is_typo and len(name) >= _WORD_MIN and _json_type(content) is _json_type(self.wanted):
            return True
        # Unrelated fields are often both true, or both null.
        return _json_type(self.wanted) not in (bool, type(None)) and _means_the_same(content, self.wanted)


def terms_of(path: Path, wanted: Any) -> Iterator[Term]:
    if wanted and isinstance(wanted, dict | list):
        for step, item in wanted.items() if isinstance(wanted, dict) else enumerate(wanted):
            yield from terms_of((*path, step), item)
    else:
        yield Term(path, wanted)


def path_text(path: Path) -> str:
    """Format a path, as in `value.items[0].name`."""
    return "".join(f"[{step}]" if isinstance(step, int) else f".{step:.100}" for step in path)[1:]


def _follow(content: Any, path: Path) -> Sighting:
    is_in_text = False
    for depth, step in enumerate(path):
        if isinstance(content, str) and (inner := container_in(content)) is not None:
            content, is_in_text = inner, True
        if isinstance(step, int):
            has_step = isinstance(content, list) and step < len(content)
        else:
            has_step = isinstance(content, dict) and step in content
        if not has_step:
            return Sighting(depth, content, is_in_text)
        content = content[step]
    return Sighting(len(path), content, is_in_text)


@lru_cache(maxsize=4096)
def _likeness(name: str, other: str) -> tuple[bool, bool]:
    """Return whether one name is a clear typo of the other, and whether it may be a misspelling."""
    return is_clear_typo(name, other), misspelling_of(name, [other]) is not None


def _json_type(value: Any) -> type:
    if isinstance(value, bool):
        return bool
    if isinstance(value, int | float):
        return float
    return next((kind for kind in (str, list, dict) if isinstance(value, kind)), type(value))


def _matches(stored: Any, wanted: Any) -> bool:
    try:
        return json_matches(stored, wanted)
    except MismatchError:  # the filter has bytes
        return False


def _means_the_same(stored: Any, wanted: Any) -> bool:
    """Return whether two values are the same, or differ only as the output of two serializers may."""
    if _matches(stored, wanted):
        return True
    if isinstance(stored, dict | list):
        return isinstance(wanted, str) and (inner := container_in(wanted)) is not None and _matches(stored, inner)
    if isinstance(stored, str) and isinstance(wanted, str):
        return _is_same_text(stored, wanted)
    text, other = (stored, wanted) if isinstance(stored, str) else (wanted, stored)
    if not isinstance(text, str):
        return False
    if isinstance(other, bool):
        return text.lower() == str(other).lower()
    if (number := decimal_of(other)) is None:
        return False
    if _NUMBER.fullmatch(text):
        return decimal_of(text) == number
    if (micros := _epoch_micros(text)) is None:
        return False
    return number in (micros, micros // 1000, micros // 10**6, Decimal(micros).scaleb(-6))


def _is_same_text(stored: str, wanted: str) -> bool:
    if stored == f'"{wanted}"':  # a JSON serializer has written a header, or has run twice
        return True
    if stored.lower() == wanted.lower():  # such as an enum's name for its value
        return True
    if _UUID.fullmatch(wanted):
        return stored.lower().replace("-", "") == wanted.lower().replace("-", "")
    if (micros := _epoch_micros(wanted)) is not None:
        return _epoch_micros(stored) in (micros, micros - micros % 1000)  # JavaScript has only milliseconds
    return (inner := container_in(wanted)) is not None and _matches(container_in(stored), inner)


def _epoch_micros(text: str) -> int | None:
    """Parse a time in ISO 8601, which is in UTC unless it has a zone. Returns None for any other text."""
    if _TIME.fullmatch(text):
        with suppress(ValueError):
            return (parse_iso_time(text) - _EPOCH) // timedelta(microseconds=1)
    return None


class SchemaFacts(NamedTuple):
    """What a topic's schemas say about the filter's key or value.

    - `refusal` says why no value can match, if that is so for every schema of the topic.
    - `has_other_fit` is set if the filter fits a registered schema that no record has.
    - `has_event_types` is set if subjects are named after records. More of them can then be registered at any time.
    - `words` has all names that occur in the registered schemas.
    """

    refusal: str = ""
    has_other_fit: bool = False
    has_event_types: bool = False
    words: frozenset[str] = frozenset()


class FilterFacts(NamedTuple):
    """The facts about each term, and about the schemas of "key" and "value"."""

    terms: list[Term]
    schemas: Mapping[str, SchemaFacts]
