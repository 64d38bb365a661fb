"""Converts a value that a test has passed, and finds conversions that may mislead the test.

JSON has few types, so `FromJson` gives the string "café" to the first union branch that can hold it, even to `bytes`.
A test passes Python's types, and expects what Confluent's serializer does with them. So here a branch is preferred if
the value is *native* to it: a `str` for a string, `bytes` for bytes, a `datetime` for a timestamp, and so on. The JSON
forms of docs/reference/values.md apply if there is no such branch.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, date, datetime, time
from operator import attrgetter
from typing import Any, Final
from uuid import UUID

from klamm.schemas.avro import logical
from klamm.schemas.avro.from_json import REALS, Decimals, FromJson, Reading, fitting, has_fields, optional_branch
from klamm.schemas.avro.schema import AvroSchema
from klamm.schemas.budget import spend
from klamm.schemas.exact_json import FromDecimal, FromObject, FromTuple
from klamm.schemas.values import MismatchError

_INTEGERS: Final = ("int", "long")
_PROPS: Final = attrgetter("props")


class FromPython(FromJson):
    """Converts one value from `record_json.from_python` to a fastavro datum."""

    def __init__(self) -> None:
        super().__init__("number")
        self._native: dict[tuple[int, int], list[Reading]] = {}
        """A cache like that of the chosen branches, and for the same reason."""

    def doubts(self, schema: AvroSchema, value: Any, path: str = "") -> Iterator[str]:
        """Yield why a consumer may get something else than the test means. `datum` must have accepted the value."""
        value = self.plain_if_fitting(schema, value)
        if schema.type_name == "union":
            reading, _ = self.choice(schema, value)
            if isinstance(value, dict) and (other := self._rival(schema, value, reading)):
                ours, theirs = reading.branch.full_name, other.full_name
                yield (
                    f"{path}: the object fits both {ours} and {theirs}. klamm writes the first, and Confluent's "
                    f'serializer the second; name the branch, as in ("{theirs}", {{...}})'
                )
            yield from self.doubts(reading.branch, reading.value, path)
        elif schema.is_record or schema.of is not None:
            for step, item in value.items() if isinstance(value, dict) else enumerate(value):
                inner = schema.of or schema.fields_by_name[str(step)].schema
                # A JSON scalar can only mislead if it has a logical type.
                if isinstance(item, (dict, list, FromObject)) or inner.props or any(map(_PROPS, inner.branches)):
                    inner_path = f"{path}[{step}]" if isinstance(step, int) else f"{path}.{step}"
                    yield from self.doubts(inner, item, inner_path)
        elif doubt := self._misfit(schema, value) or _zone_doubt(schema, value):
            yield f"{path}: {doubt}"

    def plain_if_fitting(self, schema: AvroSchema, value: Any) -> Any:
        """Return a package's time as a plain string if that fits the schema. Other values are returned as they are."""
        if isinstance(value, FromObject) and value.is_from_package:
            with suppress(MismatchError):
                self.datum(schema, str(value))
                return str(value)
        return value

    def _rival(self, union: AvroSchema, value: dict[str, Any], chosen: Reading) -> AvroSchema | None:
        """Return the branch that Confluent's serializer would give an object, if that is not the chosen one."""
        is_wrapped = chosen.value is not value
        object_branches = [branch for branch in union.branches if branch.is_record or branch.type_name == "map"]
        if not is_wrapped and len(object_branches) < 2:
            return None
        theirs = self._fastavro_branch(union, value)
        if theirs is chosen.branch and not is_wrapped:
            return None
        return theirs

    def _fastavro_branch(self, union: AvroSchema, value: dict[str, Any]) -> AvroSchema | None:
        """Return the branch that fastavro, which Confluent's serializer uses, chooses for an object."""
        native = [reading.branch for reading in self._native_readings(union, value)]
        for branch in native:
            if branch.type_name == "map":  # fastavro prefers a map to any record
                return branch
        fitting_branches = native or [branch for branch in union.branches if self._fits_with_nulls(branch, value)]
        return fitting_branches[0] if fitting_branches else None

    def _fits_with_nulls(self, schema: AvroSchema, value: dict[str, Any]) -> bool:
        """Return whether an object is native to a record if its missing fields are null, as fastavro assumes."""
        if not schema.is_record or not value.keys() <= schema.fields_by_name.keys():
            return False
        spend(len(schema.fields))
        fields = [field for field in schema.fields if field.name in value or not field.has_default]
        return all(self._is_native(field.schema, value.get(field.name)) for field in fields)

    def _scalar_branch(self, union: AvroSchema, value: Any, decimals: Decimals) -> AvroSchema | None:
        spend(len(union.branches) // 2)
        if only := optional_branch(union, value):
            return only
        native = [branch for branch in union.branches if self._is_native(branch, value)]
        if not native:
            return super()._scalar_branch(union, value, decimals)
        if native[0].type_name not in REALS:
            return native[0]
        # Like fastavro, look for a later branch that is more precise.
        integers = [each for each in native if each.type_name in _INTEGERS and not logical.logical_type(each)]
        doubles = [each for each in native if each.type_name == "double"]
        return (integers or doubles or native)[0]

    def _readings(self, union: AvroSchema, value: Any) -> list[Reading]:
        if named := tuple_reading(union, value):
            return [named, *super()._readings(union, value)]
        readings = super()._readings(union, value)
        if len(readings) < 2:
            return readings
        wrapped = [reading for reading in readings if reading.value is not value]
        return _first_of_each([*wrapped, *self._native_readings(union, value), *readings])

    def _native_readings(self, union: AvroSchema, value: Any) -> list[Reading]:
        """Return the ways in which Confluent's serializer could read an object or a list."""
        key = id(union), id(value)
        if key not in self._native:
            named = tuple_reading(union, value)
            readings = [named] if named else [Reading(branch, value) for branch in fitting(union, value)]
            self._native[key] = [reading for reading in readings if self._is_native(*reading)]
        return self._native[key]

    def _is_native(self, schema: AvroSchema, value: Any) -> bool:
        """Return whether a value fits a schema without any of the JSON forms."""
        if schema.type_name == "union":
            if isinstance(value, dict | list):
                return bool(self._native_readings(schema, value))
            return any(self._is_native(branch, value) for branch in schema.branches)
        if schema.is_record or schema.of is not None:
            if not _has_shape(schema, value):
                return False
            spend(len(value))
            return all(self._is_native(inner, item) for _, inner, item in _parts(schema, value))
        try:
            return has_type_of(schema, value) and not self._misfit(schema, value)
        except MismatchError:
            return False

    def _misfit(self, schema: AvroSchema, value: Any) -> str:
        """Return why Confluent's serializer refuses a scalar that klamm writes, or "". Raises MismatchError.

        A JSON form that keeps the value's meaning, such as "12.50" for a decimal, is no misfit.
        """
        datum, meaning = self.datum(schema, value), logical.logical_type(schema)
        if isinstance(value, FromObject) and not has_type_of(schema, value) and _cut_off(schema, value) is value:
            conversion = f"the {type(value.source).__name__} is converted to Avro's {meaning or schema.type_name}"
            return f"{conversion}, which Confluent's serializer refuses to do; convert it yourself"
        if meaning == "decimal":
            return _decimal_misfit(schema, value, datum)
        if meaning and schema.type_name in _INTEGERS:
            return _time_misfit(meaning, value, datum)
        if _is_uuid_string(schema) and not _is_uuid(value):
            return f"{value!r:.80} is not a UUID, so consumers cannot read it"
        return ""


class CuttingTimes(FromPython):
    """Also cuts off what a field cannot hold of a `datetime` or `time`, as Confluent's serializer does.

    A string is never cut off, because its author has chosen its digits.
    """

    def _adapted(self, schema: AvroSchema, value: FromObject) -> Any:
        return _cut_off(schema, self.plain_if_fitting(schema, value))

    def choice(self, union: AvroSchema, value: Any) -> tuple[Reading, Any]:
        if not isinstance(value, FromObject):
            return super().choice(union, value)
        try:
            return FromPython().choice(union, value)  # prefer a branch that holds the whole value
        except MismatchError:
            if not (cutting := [branch for branch in union.branches if _cut_off(branch, value) is not value]):
                raise
        branch = min(cutting, key=lambda each: logical.logical_type(each) == "date")  # a date loses the most
        return Reading(branch, value), self.datum(branch, value)


def _cut_off(schema: AvroSchema, value: Any) -> Any:
    if isinstance(value, FromObject) and (texts := as_confluent_writes(logical.logical_type(schema), value.source)):
        return texts[0]
    return value


def _decimal_misfit(schema: AvroSchema, value: Any, datum: bytes) -> str:
    if isinstance(value, bytes):
        return f"the bytes are read as the decimal {logical.shown_decimal(schema, value)}; pass a Decimal"
    precision = schema.props.get("precision")
    if not isinstance(precision, int) or not 0 < precision <= logical.DIGITS_MAX:
        return ""
    if abs(int.from_bytes(datum, "big", signed=True)) < 10**precision:
        return ""
    return f"{value!r:.80} exceeds the precision of {precision} digits, so consumers may round it or fail"


def _time_misfit(meaning: str, value: Any, datum: int) -> str:
    if type(value) is int or isinstance(value, FromObject):  # Confluent's serializer writes the same number
        return ""
    shown = logical.shown_time(meaning, datum)
    if isinstance(shown, int):
        return f"{value!r:.80} is out of the range of a {meaning} that Python's consumers can read"
    if isinstance(value, str) and value.isdecimal() and meaning != "date":  # "1701011200000" is ISO 8601 for 1701
        return f"the digits {value!r:.80} are read as {shown}; pass a number instead"
    return ""


def _first_of_each(readings: list[Reading]) -> list[Reading]:
    return list({(id(each.branch), id(each.value)): each for each in readings}.values())


def tuple_reading(union: AvroSchema, value: Any) -> Reading | None:
    """Read fastavro's way to name a branch, such as `("shop.Paid", {...})`. Returns None for any other value."""
    if not isinstance(value, FromTuple) or len(value) != 2:
        return None
    name, content = value
    return next((Reading(branch, content) for branch in union.branches if branch.full_name == name), None)


def has_type_of(schema: AvroSchema, value: Any) -> bool:
    """Return whether a scalar has a Python type that Confluent's serializer takes for this type."""
    kind, meaning = schema.type_name, logical.logical_type(schema)
    if isinstance(value, FromObject):
        if isinstance(value.source, datetime):
            return "timestamp" in meaning
        if isinstance(value.source, date):
            return meaning == "date"
        if isinstance(value.source, time):
            return meaning.startswith("time-")
        return meaning == "uuid" or _is_uuid_string(schema)
    if isinstance(value, FromDecimal):
        return meaning == "decimal"
    if value is None or isinstance(value, bool):
        return kind == ("null" if value is None else "boolean")
    if isinstance(value, int):
        return kind in _INTEGERS or kind in REALS
    if isinstance(value, float):
        return kind in REALS
    if isinstance(value, bytes):
        return kind in ("bytes", "fixed")
    return isinstance(value, str) and kind in ("string", "enum")


def _has_shape(schema: AvroSchema, value: Any) -> bool:
    if schema.is_record:
        return isinstance(value, dict) and has_fields(schema, value)
    return isinstance(value, list if schema.type_name == "array" else dict)


def _parts(schema: AvroSchema, value: Any) -> Iterator[tuple[str | int, AvroSchema, Any]]:
    """Yield the name or index, the schema and the value of each item of a record, array or map."""
    for step, item in value.items() if isinstance(value, dict) else enumerate(value):
        yield step, schema.of or schema.fields_by_name[str(step)].schema, item


def _is_uuid_string(schema: AvroSchema) -> bool:
    return schema.type_name == "string" and schema.props.get("logicalType") == "uuid"


def _is_uuid(text: str) -> bool:
    try:
        UUID(text)
    except ValueError:
        return False
    return True


def _zone_doubt(schema: AvroSchema, value: Any) -> str:
    """Return a warning if a datetime without a zone is another instant in local time than in UTC."""
    if not isinstance(value, FromObject) or not logical.logical_type(schema).startswith("timestamp"):
        return ""
    if not isinstance(value.source, datetime) or value.source.tzinfo or not as_local(value.source).utcoffset():
        return ""
    return (
        f"{value} has no time zone, and is written as UTC, whereas Confluent's serializer and the timestamp argument "
        "take it as local time; give it a time zone"
    )


def as_confluent_writes(meaning: str, source: object) -> list[str]:
    """Return the times that a datetime or time can be stored as. The list is empty for other types.

    Confluent's serializer cuts off what the field cannot hold, such as the microseconds of `datetime.now(UTC)`. It
    takes a datetime without a zone as local time, and `produce` takes it as UTC.
    """
    precision = "milliseconds" if meaning.endswith("-millis") else "auto"
    if isinstance(source, time) and meaning.startswith("time-"):
        return [source.replace(tzinfo=None).isoformat(precision)]
    if not isinstance(source, datetime):
        return []
    if meaning == "date":
        return [source.date().isoformat()]
    if meaning.startswith("local-timestamp"):
        return [source.replace(tzinfo=None).isoformat(timespec=precision)]
    if meaning.startswith("timestamp"):
        moments = [source] if source.tzinfo else [source, as_local(source)]
        return [moment.isoformat(timespec=precision) for moment in moments]
    return []


def as_local(moment: datetime) -> datetime:
    """Give a datetime the local time zone, or UTC if the system knows none for that year."""
    try:
        return moment.astimezone()
    except (ValueError, OverflowError, OSError):
        return moment.replace(tzinfo=UTC)
