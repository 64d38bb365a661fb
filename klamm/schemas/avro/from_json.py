"""Checks a JSON value against its Avro schema, chooses the branches of unions, and prepares it for fastavro."""

from __future__ import annotations

import logging
from decimal import Decimal
from functools import cache
from typing import Any, Final, Literal

from klamm.schemas.avro import logical
from klamm.schemas.avro.schema import AvroSchema
from klamm.schemas.budget import CHARACTERS_PER_ITEM, enter, leave, spend
from klamm.schemas.exact_json import FromObject, decimal_of
from klamm.schemas.values import MismatchError, expected, real_number, shown_real, whole_number
from klamm.system.collector import without_frames
from klamm.tuples import NamedTuple

log = logging.getLogger(__name__)

Decimals = Literal["number", "bytes", "either"]
"""How to interpret a string that is given for a decimal: as a number, as Avro's JSON bytes, or as whichever fits."""

REALS: Final = ("float", "double")
_BITS: Final = {"int": 31, "long": 63}
BRANCH: Final = "branch"
"""The field name in the wrapper record of a union branch.

In the schemas that are given to fastavro, each union branch is wrapped in a record that has only this field.
"""


def branch_name(union: AvroSchema, branch: AvroSchema) -> str:
    return f"branch_{id(union)}_{id(branch)}"


class Reading(NamedTuple):
    """One way to read a union's value: as `value` of the type `branch`, without a wrapper that names it."""

    branch: AvroSchema
    value: Any


class FromJson:
    """Converts one JSON value to a fastavro datum. Methods raise MismatchError if it does not match the schema."""

    def __init__(self, decimals: Decimals) -> None:
        self._decimals = decimals
        self._chosen: dict[tuple[int, int], tuple[Reading, Any] | MismatchError] = {}
        """A cache of the union branch that was chosen for a value, keyed by (id(union), id(value)).

        Without this cache, nested unions could take exponential time.
        """

    def datum(self, schema: AvroSchema, value: Any) -> Any:
        if type(value) is FromObject:
            value = self._adapted(schema, value)
        if schema.is_record or schema.of:
            return self._container(schema, value)
        if schema.type_name != "union":
            return _scalar(schema, value, self._decimals, is_lenient=True)
        reading, datum = self.choice(schema, value)
        return branch_name(schema, reading.branch), {BRANCH: datum}

    def _adapted(self, schema: AvroSchema, value: FromObject) -> Any:
        """Return the string to write for a date, time or UUID."""
        return value

    def _container(self, schema: AvroSchema, value: Any) -> Any:
        is_array = schema.type_name == "array"
        if not isinstance(value, list if is_array else dict):
            raise expected(schema.full_name, value)
        # Charge up front, so that oversized values fail early.
        enter(1 + max(len(value), len(schema.fields)))
        step: Any = 0
        parts: Any = [None] * len(value) if is_array else {}
        try:
            if schema.of is not None:
                for step in range(len(value)) if is_array else value:
                    parts[step] = self.datum(schema.of, value[step])
            for field in schema.fields:
                step = field.name
                if step in value:
                    parts[step] = self.datum(field.schema, value[step])
                elif field.has_default:
                    parts[step] = FromJson("bytes").datum(field.schema, field.default)
                else:
                    raise MismatchError("it is missing, and has no default")
        except MismatchError as error:
            raise error.at(step) from None
        finally:
            leave()
        if isinstance(value, dict) and not value.keys() <= parts.keys():
            unknown = next(name for name in value if name not in parts)
            raise MismatchError(f"{schema.full_name} has no field {unknown[:100]}")
        return parts

    def choice(self, union: AvroSchema, value: Any) -> tuple[Reading, Any]:
        """Choose the branch of a union. Returns how the value is read, and its datum."""
        if not isinstance(value, (dict, list)):
            # In Avro's JSON, bytes would be wrapped.
            decimals: Decimals = "bytes" if self._decimals == "bytes" else "number"
            if branch := self._scalar_branch(union, value, decimals):
                try:
                    return Reading(branch, value), _scalar(branch, value, decimals, is_lenient=True)
                except MismatchError:
                    pass
            raise self._why_not(union, value)
        key = id(union), id(value)
        if key not in self._chosen:
            self._chosen[key] = self._choose(union, value)
        if isinstance(chosen := self._chosen[key], MismatchError):
            raise chosen.with_traceback(None)
        return chosen

    def _scalar_branch(self, union: AvroSchema, value: Any, decimals: Decimals) -> AvroSchema | None:
        """Return the first fitting branch that does not round the value, or else the one that rounds it least.

        An optional type has only one candidate, which is returned even if the value does not fit it.
        """
        if only := optional_branch(union, value):
            spend(2)  # like `fitting`
            return only
        branches = fitting(union, value, decimals)
        if len(branches) > 1 and decimals != "bytes":  # a default belongs to the first branch that fits
            exact = [branch for branch in branches if not _rounds(branch, value)]
            branches = exact or [branch for branch in branches if branch.type_name == "double"] or branches
        return branches[0] if branches else None

    def _readings(self, union: AvroSchema, value: Any) -> list[Reading]:
        """Return the ways to read an object or a list, best first."""
        readings = [Reading(branch, value) for branch in fitting(union, value)]
        if self._decimals != "bytes" and (named := named_branch(union, value)):  # defaults never name their branch
            readings.insert(0, Reading(named, value[named.full_name]))
        return readings

    def _choose(self, union: AvroSchema, value: Any) -> tuple[Reading, Any] | MismatchError:
        errors = []
        for reading in self._readings(union, value):
            try:
                return reading, self.datum(reading.branch, reading.value)
            except MismatchError as error:
                errors.append(without_frames(error))
        return max(errors, key=lambda error: len(error.path)) if errors else self._why_not(union, value)

    def _why_not(self, union: AvroSchema, value: Any) -> MismatchError:
        others = [branch for branch in union.branches if branch.type_name != "null"]
        if len(others) == 1:
            try:
                FromJson("number").datum(others[0], value)
            except MismatchError as error:
                return without_frames(error)
        return expected(" or ".join(branch.full_name for branch in union.branches[:20]), value)


def optional_branch(union: AvroSchema, value: Any) -> AvroSchema | None:
    """Return the only candidate for a scalar in a union of null and one other type, or None for any other union."""
    if len(union.branches) != 2:
        return None
    first, second = union.branches
    if first.type_name != "null" and second.type_name != "null":
        return None
    return first if (first.type_name == "null") == (value is None) else second


def named_branch(union: AvroSchema, value: Any) -> AvroSchema | None:
    """Return the branch that a wrapped value such as `{"string": "x"}` names, or None."""
    if not isinstance(value, dict) or len(value) != 1:
        return None
    return next((branch for branch in union.branches if branch.full_name in value), None)


def fitting(union: AvroSchema, value: Any, decimals: Decimals = "number") -> list[AvroSchema]:
    """Return the branches that an unwrapped value could belong to, best first.

    Records are matched by field names only.
    """
    spend(1 + len(union.branches) // 2)
    if isinstance(value, list):
        return [branch for branch in union.branches if branch.type_name == "array"]
    if isinstance(value, dict):
        return [branch for branch in union.branches if branch.type_name == "map" or has_fields(branch, value)]
    scalars = [branch for branch in union.branches if (branch.type_name == "null") == (value is None)]
    for is_lenient in (False, True):
        if branches := [branch for branch in scalars if _fits(branch, value, decimals, is_lenient)]:
            return branches
    return []


def _rounds(schema: AvroSchema, value: Any) -> bool:
    """Return whether a value that fits a scalar type would be read back as another number."""
    if schema.type_name not in REALS or (digits := decimal_of(value)) is None:
        return False
    is_single = schema.type_name == "float"
    stored = real_number(value, is_single=is_single)
    return digits not in (Decimal(stored), decimal_of(shown_real(stored, is_single=is_single)))


def has_fields(schema: AvroSchema, value: dict[str, Any]) -> bool:
    if not schema.is_record or not value.keys() <= schema.fields_by_name.keys():
        return False
    spend(len(schema.fields) // 8)
    return all(field.has_default or field.name in value for field in schema.fields)


def _fits(schema: AvroSchema, value: Any, decimals: Decimals, is_lenient: bool) -> bool:
    try:
        _scalar(schema, value, decimals, is_lenient=is_lenient)
    except MismatchError:
        return False
    return True


def _scalar(schema: AvroSchema, value: Any, decimals: Decimals, *, is_lenient: bool) -> Any:
    """Convert a scalar JSON value to its fastavro datum.

    If `is_lenient` is set, this also accepts JSON forms that another union branch would match better, such as a date
    given as a string.
    """
    kind, meaning = schema.type_name, logical.logical_type(schema) if schema.props else ""
    if isinstance(value, str):
        if len(value) >= CHARACTERS_PER_ITEM:
            spend(len(value) // CHARACTERS_PER_ITEM)
        return value if kind == "string" else _from_text(schema, value, meaning, decimals, is_lenient)
    if isinstance(value, bytes):
        return _from_bytes(schema, value)
    if meaning == "decimal":
        return logical.decimal_bytes(schema, value)
    if kind in _BITS:
        number = None
        if type(value) is int:
            number = value
        elif is_lenient or repr(value) == "-0":
            number = whole_number(value)
        if number is not None and -(1 << _BITS[kind]) <= number < 1 << _BITS[kind]:
            return number
    elif kind in REALS:
        return real_number(value, is_single=kind == "float")
    elif (kind == "null" and value is None) or (kind == "boolean" and isinstance(value, bool)):
        return value
    raise expected(schema.full_name, value)


def _from_text(schema: AvroSchema, text: str, meaning: str, decimals: Decimals, is_lenient: bool) -> Any:
    kind = schema.type_name
    if kind == "enum":
        spend(len(schema.symbols) // CHARACTERS_PER_ITEM)
        if text not in schema.symbols:
            raise expected(f"one of {', '.join(schema.symbols[:50])}", text)
        return schema.symbols.index(text)
    if meaning == "decimal" and decimals != "bytes":
        if decimals == "number" or not logical.is_decimal_bytes(schema, text):
            return logical.decimal_bytes(schema, text)
        if text.removeprefix("-").isdecimal():
            _warn_of_digits()
    elif meaning == "uuid" and is_lenient and len(text) != schema.size:
        return logical.uuid_bytes(text)
    elif kind in _BITS and meaning and is_lenient:
        return _scalar(schema, logical.time_number(meaning, text), decimals, is_lenient=False)
    elif kind in REALS and is_lenient:
        return real_number(text, is_single=kind == "float")
    if kind not in ("bytes", "fixed"):
        raise expected(schema.full_name, text)
    try:
        return _from_bytes(schema, text.encode("latin-1"))
    except UnicodeEncodeError:
        raise expected("bytes, with characters up to \\u00ff", text) from None


def _from_bytes(schema: AvroSchema, data: bytes) -> bytes:
    if schema.type_name not in ("bytes", "fixed"):
        raise expected(schema.full_name, data)
    if schema.type_name == "fixed" and len(data) != schema.size:
        raise MismatchError(f"{schema.full_name} has {schema.size} bytes, not {len(data)}")
    return data


@cache
def _warn_of_digits() -> None:
    """Warn that a string of digits was read as a decimal's bytes.

    The warning is logged once per process, and omits the value, which may be private.
    """
    log.warning(
        "an Avro decimal was sent as a string of digits, and is read as its bytes, as Confluent's REST Proxy does: "
        'with a scale of 2, "12" is 125.94. To send the amount 12, use the number 12 or the string "12.00". '
        "This is logged only once"
    )
