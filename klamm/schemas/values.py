"""The `Codec` interface between JSON values and serialized bytes, and number conversions for all schema types."""

from __future__ import annotations

import math
import reprlib
import struct
from collections.abc import Callable
from typing import Any, Final, Protocol, TypeVar

from klamm.schemas.exact_json import ListWithBytes, Number, ObjectWithBytes, decimal_of

_T = TypeVar("_T")
_FLOAT: Final = struct.Struct("<f")
_NOT_FINITE: Final = {"NaN": math.nan, "Infinity": math.inf, "-Infinity": -math.inf}


class Codec(Protocol):
    """Serializes values for one schema or Protobuf message. Methods must run within `Budget.run`, and raise ValueError.

    Values are JSON values as `exact_json` parses them. docs/reference/values.md describes the mapping.
    """

    @property
    def name(self) -> str:
        """The full name of the record or message, or the title of a JSON Schema. It can be empty."""
        ...

    def read(self, data: bytes, *, is_readable: bool) -> Any:
        """Deserialize a value.

        If `is_readable` is set, dates and times are returned as strings, and Protobuf fields that have their default
        value are included.
        """
        ...

    def write(self, value: Any, *, is_standard: bool = False) -> bytes:
        """Serialize a value. It may be in the form that `read` returns with or without `is_readable`.

        If `is_standard` is set, a string that is given for a decimal can also be the decimal's raw bytes, as in Avro's
        JSON encoding.
        """
        ...

    def write_passed(self, value: Any) -> tuple[bytes, str]:
        """Serialize a value that a test has passed, as Confluent's serializer would. See `record_json.from_python`.

        The second result is "", or says why a consumer may get something else than the test means. It begins with the
        path, as in `.items[2]: ...`.
        """
        ...

    def matches(self, data: bytes, wanted: Any) -> bool:
        """Return whether `data` holds a value that a test has passed. It may have more fields than `wanted`.

        Raises MismatchError if no value of this schema can match.
        """
        ...

    def check_filter(self, wanted: Any) -> None:
        """Raise MismatchError if `wanted` has a field or value that this schema forbids. It may lack any field."""
        ...

    def example(self) -> Any:
        """Return an example value with all fields, for a user to edit."""
        ...


class MismatchError(ValueError):
    """A value that does not match its schema. `path` leads to the wrong part, such as `.items[2]`."""

    def __init__(self, reason: str, path: str = "") -> None:
        super().__init__(reason, path)
        self.reason, self.path = reason, path

    def __str__(self) -> str:
        return f"value{self.path}: {self.reason}"

    def at(self, step: str | int) -> MismatchError:
        """Return this error with `step`, a field name or list index, prepended to its path."""
        return MismatchError(self.reason, (f"[{step}]" if isinstance(step, int) else f".{step[:100]}") + self.path)


def expected(wanted: str, value: object) -> MismatchError:
    return MismatchError(f"expected {wanted[:200]}, not {_described(value)}")


def _described(value: object) -> str:
    if value is None:
        return "null"
    if isinstance(value, dict):
        return "an object"
    if isinstance(value, list):
        return "a list"
    return reprlib.repr(value)


def whole_number(value: Any) -> int | None:
    """Convert an integral number such as 1, 1.0 or 1e3 to an int.

    Returns None for any other value, and for numbers that are far too large for 64 bits.
    """
    number = decimal_of(value) if isinstance(value, int | float) else None
    return None if number is None or number.adjusted() > 25 or number != number.to_integral_value() else int(number)


def real_number(value: Any, *, is_single: bool) -> float:
    """Convert a number, "NaN" or "Infinity" to the nearest double, or to the nearest 32-bit float if `is_single` is
    set.

    Raises MismatchError for any other value, and if the number overflows.
    """
    if isinstance(value, str) and value in _NOT_FINITE:
        return _NOT_FINITE[value]
    if isinstance(value, Number) and value.text in _NOT_FINITE:  # unlike 1e999, which overflows
        return _NOT_FINITE[value.text]
    try:
        if isinstance(value, (int, float)) and not isinstance(value, bool) and math.isfinite(value):
            return float(_FLOAT.unpack(_FLOAT.pack(float(value)))[0] if is_single else value)
    except OverflowError:
        pass
    raise expected("float" if is_single else "double", value)


def is_same_scalar(first: object, second: object) -> bool:
    """Compare two values of one field. Unlike with `==`, NaN equals NaN."""
    if isinstance(first, float) and isinstance(second, float) and math.isnan(first):
        return math.isnan(second)
    return first == second


def shown_real(number: float, *, is_single: bool) -> float | str:
    """Convert a double, or a 32-bit float if `is_single` is set, to its JSON value.

    A 32-bit float gets the fewest digits that identify it, for example 0.1 instead of 0.10000000149011612.
    """
    if math.isnan(number):
        return "NaN"
    if math.isinf(number):
        return "Infinity" if number > 0 else "-Infinity"
    if not is_single:
        return number
    for digits in range(6, 10):
        short = float(f"{number:.{digits}g}")
        if abs(short) <= 3.4028235e38 and _FLOAT.pack(short) == _FLOAT.pack(number):
            return short
    return number


def with_native_bytes(use: Callable[[Any], _T], value: Any) -> _T:
    """Call `use` with bytes in place of the base64 that a package has sent for them, or else with the base64.

    The base64 is for a schema that has a string field there, as is usual for Go's `[]byte`.
    """
    if not isinstance(value, (ObjectWithBytes, ListWithBytes)):
        return use(value)
    try:
        return use(value.native)
    except MismatchError as error:
        try:
            return use(value)
        except MismatchError:
            raise error from None
