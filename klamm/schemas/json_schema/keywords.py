"""The JSON Schema keywords that constrain values, and the messages for all breaking changes."""

from __future__ import annotations

from typing import Any, Final

from klamm.tuples import NamedTuple


class Change(NamedTuple):
    """A change that can break readers. `kind` is the name that Confluent's registry has for it."""

    kind: str
    path: tuple[str, ...]


class Limit(NamedTuple):
    """A constraint keyword. `is_upper` is True for an upper bound, False for a lower bound, and None for other
    keywords.
    """

    keyword: str
    name: str
    is_upper: bool | None


LIMITS: Final = {
    "string": (
        Limit("maxLength", "MAX_LENGTH", True),
        Limit("minLength", "MIN_LENGTH", False),
        Limit("pattern", "PATTERN", None),
    ),
    "number": (
        Limit("maximum", "MAXIMUM", True),
        Limit("minimum", "MINIMUM", False),
        Limit("exclusiveMaximum", "EXCLUSIVE_MAXIMUM", True),
        Limit("exclusiveMinimum", "EXCLUSIVE_MINIMUM", False),
        Limit("multipleOf", "MULTIPLE_OF", None),
    ),
    "array": (
        Limit("maxItems", "MAX_ITEMS", True),
        Limit("minItems", "MIN_ITEMS", False),
        Limit("uniqueItems", "UNIQUE_ITEMS", None),
    ),
    "object": (
        Limit("maxProperties", "MAX_PROPERTIES", True),
        Limit("minProperties", "MIN_PROPERTIES", False),
    ),
}


def limit_change(limit: Limit, old: Any, new: Any, path: tuple[str, ...]) -> Change | None:
    """Return the change of a constraint if it excludes previously valid values, and None otherwise."""
    keyword, name, is_upper = limit
    path = (*path, keyword)
    if new is None or new is False or old == new:
        return None
    if old is None or old is False:
        return Change(f"{name}_ADDED", path)
    if keyword == "multipleOf":
        try:
            if old % new == 0:
                return None
            return Change(f"{name}_{'EXPANDED' if new % old == 0 else 'CHANGED'}", path)
        except OverflowError:  # an integer with more than 308 digits, combined with a float
            return Change(f"{name}_CHANGED", path)
    if is_upper is None:
        return Change(f"{name}_CHANGED", path)
    if is_upper:
        return Change(f"{name}_DECREASED", path) if new < old else None
    return Change(f"{name}_INCREASED", path) if new > old else None


_MISSING: Final = "The keyword at path '{path}' in the {new} schema is not present in the {old} schema"
_MORE: Final = "An array or combined type at path '{path}' has more elements in the {new} schema than the {old} schema"
_FEWER: Final = (
    "An array or combined type at path '{path}' has fewer elements in the {new} schema than the {old} schema"
)
_TEXTS: Final = (
    (
        "ADDED_TO_OPEN_CONTENT_MODEL",
        "The {new} schema has an open content model and has a property or item at path "
        "'{path}' which is missing in the {old} schema",
    ),
    (
        "REMOVED_FROM_CLOSED_CONTENT_MODEL",
        "The {new} has a closed content model and is missing a property or item "
        "present at path '{path}' in the {old} schema",
    ),
    (
        "ADDED_TO_UNOPEN_CONTENT_MODEL",
        "The {new} schema has an unopen content model and has a required property at "
        "path '{path}' which is missing in the {old} schema",
    ),
    (
        "ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
        "The {new} schema has a property or item at path '{path}' "
        "which is missing in the {old} schema and is not covered by its partially open content model",
    ),
    (
        "REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
        "A property or item is missing in the {new} schema but "
        "present at path '{path}' in the {old} schema and is not covered by its partially open content model",
    ),
    ("SCHEMA_ADDED", ""),
    ("MULTIPLE_OF_CHANGED", "The value at path '{path}' is different between the {new} and {old} schema"),
    ("PATTERN_CHANGED", "The value at path '{path}' is different between the {new} and {old} schema"),
    ("DECREASED", "The value at path '{path}' in the {new} schema is less than its value in the {old} schema"),
    ("INCREASED", "The value at path '{path}' in the {new} schema is more than its value in the {old} schema"),
    ("EXPANDED", "The value at path '{path}' in the {new} schema is more than its value in the {old} schema"),
    ("EXTENDED", _MORE),
    ("TYPE_NARROWED", "A type at path '{path}' is different between the {new} schema and the {old} schema"),
    ("NARROWED", _FEWER),
    ("ADDED", _MISSING),
    ("REMOVED", _MISSING),
    ("CHANGED", "A type at path '{path}' is different between the {new} schema and the {old} schema"),
)
"""The message for each kind of change, as (suffix of the kind, message) pairs. The first match wins."""


_SPECIAL: Final = {"DEPENDENCY_SCHEMA_ADDED": _MISSING, "SUM_TYPE_NARROWED": _FEWER}


def message(change: Change, new: str, old: str) -> str:
    """Format a change as Confluent's message, including the unbalanced quotes of that message.

    `new` and `old` are the words by which the message refers to the two schemas.
    """
    text = _SPECIAL.get(change.kind) or next(text for end, text in _TEXTS if change.kind.endswith(end))
    description = text.format(path="#/" + "/".join(change.path), new=new, old=old)
    return f'{{errorType:"{change.kind}", description:"{description}\'}}'
