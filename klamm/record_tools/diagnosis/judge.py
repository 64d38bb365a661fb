"""Decides why a term has never found its field, or never its value. This module has no I/O.

Both are normal: fields are optional, and tests check for events that must not happen. So there is a diagnosis only if
the records have the data under a nearly identical name, or in another form.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import Enum, auto
from operator import attrgetter
from typing import Any, Final

from klamm.record_tools.diagnosis.similar_names import has_other_letter, is_same_word, is_typo
from klamm.record_tools.diagnosis.survey import FieldSurvey, Strength
from klamm.tuples import NamedTuple

_ENUM_VALUES_MAX: Final = 20
_SHAPE_RECORDS_MIN: Final = 10
"""How many records show that a topic holds no JSON objects. Fewer can be poison records, as dead letters often are."""


class Cause(Enum):
    LIST = auto()
    JSON_IN_STRING = auto()
    SIMILAR_NAME = auto()
    NO_OBJECT = auto()
    OTHER_FORM = auto()
    SIMILAR_VALUE = auto()


class Diagnosis(NamedTuple):
    """The cause lies after `depth` steps of the term's route. `meant` is the name or value that the records have."""

    cause: Cause
    strength: Strength
    depth: int = 0
    meant: Any = None
    place: str = ""


def why_missing(field: FieldSurvey) -> Diagnosis | None:
    """Return the best reason why no record has the field. A name that exists is no typo."""
    return None if field.is_field_known else max(_reasons_for_absence(field), key=attrgetter("strength"), default=None)


def _reasons_for_absence(field: FieldSurvey) -> Iterator[Diagnosis]:
    by_shape = Strength.EVIDENT if field.absent >= _SHAPE_RECORDS_MIN and not field.has_objects else Strength.POSSIBLE
    for cause, depth in (Cause.LIST, field.list_depth), (Cause.JSON_IN_STRING, field.json_text_depth):
        if depth is not None:  # records with the route's first steps are no poison
            yield Diagnosis(cause, Strength.EVIDENT if depth else by_shape, depth)
    if field.similar is not None:
        yield Diagnosis(Cause.SIMILAR_NAME, field.similar.strength, field.depth, field.similar.name)
    if field.absent and field.unstructured + field.unreadable == field.absent:
        yield Diagnosis(Cause.NO_OBJECT, by_shape)


def why_unequal(field: FieldSurvey) -> Diagnosis | None:
    """Return the value that an equality has narrowly missed."""
    depth, wanted = len(field.sought.route), field.sought.wanted
    if (form := field.other_form) is not None and (form.hides_record or not field.has_been_equal):
        if form.sighting.text_depth is not None:
            return Diagnosis(Cause.JSON_IN_STRING, Strength.EVIDENT, form.sighting.text_depth, None, form.place)
        is_other_id = _may_be_other_id(form.sighting.content, wanted, field.values)
        strength = Strength.POSSIBLE if is_other_id else Strength.EVIDENT
        return Diagnosis(Cause.OTHER_FORM, strength, depth, form.sighting.content, form.place)
    if field.has_been_equal or not isinstance(wanted, str):
        return None
    symbols = enum_symbols(field.values)
    # Unlike a name, a value that no record has is normal, so a typo alone is not evident.
    likenesses = (is_same_word, Strength.EVIDENT), (is_typo, Strength.LIKELY), (has_other_letter, Strength.POSSIBLE)
    for is_similar, strength in likenesses:
        for symbol in symbols:
            if is_similar(wanted, symbol):
                return Diagnosis(Cause.SIMILAR_VALUE, strength, depth, symbol)
    return None


def _may_be_other_id(stored: Any, wanted: Any, values: Sequence[Any]) -> bool:
    """Return whether two strings differ only in their case, in a field that uses both cases freely, as base64 does."""
    if not (isinstance(stored, str) and isinstance(wanted, str)) or stored.lower() != wanted.lower():
        return False
    texts = [each for each in (stored, *values) if isinstance(each, str)]
    styles = str.lower, str.upper, str.title, str.capitalize
    return not enum_symbols(values) and not any(all(style(each) == each for each in texts) for style in styles)


def enum_symbols(values: Sequence[Any]) -> list[str]:
    """Return the few texts that a status or a type repeats. In other fields, similar values are just other values."""
    present = [each for each in values if each is not None]
    symbols = list(dict.fromkeys(present))
    # A subclass of str is a decimal or a time, which has many spellings.
    is_enum = len(symbols) <= min(_ENUM_VALUES_MAX, len(present) / 2) and all(type(each) is str for each in symbols)
    return symbols if is_enum else []
