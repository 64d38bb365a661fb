"""Collects what the records have in the place of one term's field."""

from __future__ import annotations

from enum import IntEnum
from functools import lru_cache
from itertools import islice
from typing import Any, Final, TypeAlias

from klamm.record_tools.diagnosis.other_forms import json_type, means_the_same
from klamm.record_tools.diagnosis.similar_names import has_other_letter, is_typo
from klamm.record_tools.field_paths import MISSING
from klamm.schemas.json_matching import container_in
from klamm.system.typos import differ_in_label
from klamm.tuples import NamedTuple

Route: TypeAlias = tuple[str | int, ...]

SAMPLED_VALUES: Final = 1000
_STUDIED_OBJECTS: Final = 200
"""How many records without the field are searched for a similar name."""
_NEIGHBOURS_MAX: Final = 200
"""The number of an object's fields among which a misspelt one is sought. A larger object is a map."""
TEXT_MAX: Final = 200
"""A longer text is not a name or a value that someone has typed."""


class Sought(NamedTuple):
    """A term of either filter: a field of the "key", "value" or "headers", and the value that it must equal.

    `wanted` is `MISSING` if the term is no equality. Unless it `is_typed`, it is a text that can equal any scalar.
    """

    part: str
    route: Route
    wanted: Any = MISSING
    is_typed: bool = False

    def path(self, depth: int | None = None) -> str:
        """Format the field or its first `depth` steps, as in `value.items[0].name`."""
        steps = (f"[{step}]" if _is_index(step) else f".{step:.100}" for step in self.route[:depth])
        return self.part + "".join(steps)


class Strength(IntEnum):
    """How sure a diagnosis is."""

    POSSIBLE = 1
    """Correct filters often look the same."""
    LIKELY = 2
    EVIDENT = 3
    """The records show what was meant."""


class Sighting(NamedTuple):
    """What one record has on a route: `depth` of its steps exist, and they lead to `content`.

    `text_depth` is the number of steps after which the route enters JSON inside a string.
    """

    depth: int
    content: Any
    text_depth: int | None = None


class Similar(NamedTuple):
    """A name that records have in place of the step that they lack."""

    name: str
    strength: Strength


class OtherForm(NamedTuple):
    """The wanted value in a form that the filter does not match, such as "12.50" for a number, and its record.

    `hides_record` says that this record differs from the whole filter only in forms.
    """

    sighting: Sighting
    place: str
    hides_record: bool


def follow(content: Any, route: Route) -> Sighting:
    text_depth = None
    for depth, step in enumerate(route):
        if isinstance(content, str) and (inner := container_in(content)) is not None:
            content, text_depth = inner, depth if text_depth is None else text_depth
        if isinstance(content, list) and _is_index(step) and int(step) < len(content):
            content = content[int(step)]
        elif isinstance(content, dict) and step in content:
            content = content[step]
        else:
            return Sighting(depth, content, text_depth)
    return Sighting(len(route), content, text_depth)


def _is_index(step: str | int) -> bool:
    return isinstance(step, int) or (step.isdecimal() and len(step) < 10)


class FieldSurvey:
    """The facts about one term. Its filter counts the records, and passes them to the methods that study them."""

    def __init__(self, sought: Sought) -> None:
        self.sought = sought
        self.present = 0
        """The number of records that had the field, even if it was null."""
        self.absent = 0
        self.exists_elsewhere = False
        """Whether the field is known from elsewhere, such as a record that an earlier term has rejected."""
        self.has_been_equal = False

        self.unstructured = 0
        """How many of the absent were plain text or a number, which have no fields."""
        self.unreadable = 0
        """How many of the absent were binary data or invalid JSON, which may well contain the field."""
        self.has_objects = False
        self.depth = 0
        """The most steps of the route that a record without the field had."""
        self.similar: Similar | None = None
        """The best candidate for the step at `depth`."""
        self.list_depth: int | None = None
        """After how many steps a record had a list, although the next step is a name."""
        self.json_text_depth: int | None = None

        self.values: list[Any] = []
        """The field's first values. A list, an object or a long text is kept as None."""
        self.other_form: OtherForm | None = None
        self._studied = 0

    @property
    def is_field_known(self) -> bool:
        return self.present > 0 or self.exists_elsewhere

    def has_field(self, sighting: Sighting) -> bool:
        return sighting.depth == len(self.sought.route) and sighting.text_depth is None

    def study_value(self, value: Any) -> None:
        if len(self.values) < SAMPLED_VALUES:
            is_short_text = isinstance(value, str) and len(value) <= TEXT_MAX
            self.values.append(value if is_short_text or isinstance(value, int | float) else None)

    def is_other_form(self, sighting: Sighting) -> bool:
        """Return whether a sighting that is no match has the wanted value all the same."""
        return sighting.depth == len(self.sought.route) and self._is_wanted(sighting.content)

    def note_other_form(self, found: OtherForm) -> None:
        if self.other_form is None or found.hides_record > self.other_form.hides_record:
            self.other_form = found

    def study_absence(self, tree: Any) -> None:
        """Find out what a decoded key or value has instead of the field."""
        if not isinstance(tree, dict | list):
            self.unstructured += tree is not None
            return
        if self._studied == _STUDIED_OBJECTS:
            return
        self._studied += 1
        depth, content, text_depth = follow(tree, self.sought.route)
        if text_depth is not None:
            self.json_text_depth = text_depth
        elif isinstance(content, list) and content and not _is_index(self.sought.route[depth]):
            self.list_depth = depth
        else:
            self.has_objects = self.has_objects or isinstance(content, dict)
            if depth > self.depth:
                self.depth, self.similar = depth, None
            if depth == self.depth and isinstance(content, dict):
                self._seek_similar(content)

    def _seek_similar(self, neighbours: dict[str, Any]) -> None:
        for name in islice(neighbours, _NEIGHBOURS_MAX):
            if self.similar is not None and self.similar.strength is Strength.EVIDENT:
                return
            found = self._as_candidate(name, neighbours[name]) if len(name) <= TEXT_MAX else None
            if found is not None and (self.similar is None or found.strength > self.similar.strength):
                self.similar = found

    def _as_candidate(self, name: str, content: Any) -> Similar | None:
        """Judge whether a record's field is the one that the term means."""
        route = self.sought.route[self.depth :]
        step = str(route[0])[: TEXT_MAX + 1]
        if isinstance(content, dict) and self._has_wanted(content, route):  # a level is left out, such as "payload"
            return Similar(f"{name}.{step}", Strength.LIKELY)
        is_mistyped, is_alike = _likeness(step, name)
        if is_mistyped and self._could_match(follow(content, route[1:]), len(route) - 1):
            return Similar(name, Strength.EVIDENT)
        if not is_mistyped and not is_alike:
            return None
        has_wanted = self._has_wanted(content, route[1:]) and not differ_in_label(step, name)
        return Similar(name, Strength.LIKELY if has_wanted else Strength.POSSIBLE)

    def _could_match(self, sighting: Sighting, length: int) -> bool:
        """Return whether a field's type suits the term. That tells `item` from `items`."""
        wanted, is_complete = self.sought.wanted, sighting.depth == length
        if self.sought.is_typed:  # null, as in an optional field, has no type to compare
            return is_complete and json_type(sighting.content) is json_type(wanted)
        return wanted is MISSING or not (is_complete and isinstance(sighting.content, dict | list))

    def _has_wanted(self, content: Any, route: Route) -> bool:
        depth, value, _ = follow(content, route)
        # Unrelated fields are often both true, or both null.
        return depth == len(route) and json_type(value) not in (bool, type(None)) and self._is_wanted(value)

    def _is_wanted(self, value: Any) -> bool:
        return self.sought.wanted is not MISSING and means_the_same(value, self.sought.wanted)


@lru_cache(maxsize=4096)
def _likeness(wanted: str, name: str) -> tuple[bool, bool]:
    return is_typo(wanted, name), has_other_letter(wanted, name)
