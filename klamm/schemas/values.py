"""The interface between JSON and the bytes of a value, and the numbers that all kinds of schemas have."""

from __future__ import annotations

import math
import reprlib
import struct
from typing import Any, Final, Protocol

from klamm.schemas.exact_json import decimal_of

_FLOAT: Final = struct.Struct("<f")
_NOT_FINITE: Final = {"NaN": math.nan, "Infinity": math.inf, "-Infinity": -math.inf}


class Codec(Protocol):
    """For one schema, or one message of Protobuf. Its methods need a running `Budget`, and raise ValueError.

    Values are those of `exact_json`; docs/reference/values.md has their forms.
    """

    @property
    def name(self) -> str:
        """The full name of the record or message, or the title of a JSON Schema. It can be empty."""
        ...

    def read(self, data: bytes, *, is_readable: bool) -> Any:
        """`is_readable`: with dates and times as texts, and with the defaults of Protobuf."""
        ...

    def write(self, value: Any, *, is_standard: bool = False) -> bytes:
        """Takes both forms of `read`. `is_standard`: a text for a decimal can be its bytes, as in Avro's JSON."""
        ...

    def example(self) -> Any:
        """A value with all fields, for a person to edit."""
        ...


class MismatchError(ValueError):
    """A value that does not match its schema. `path` leads to the wrong part, such as `.items[2]`."""

    def __init__(self, reason: str, path: str = "") -> None:
        super().__init__(reason, path)
        self.reason, self.path = reason, path

    def __str__(self) -> str:
        return f"value{self.path}: {self.reason}"

    def at(self, step: str | int) -> MismatchError:
        """The same error, seen from the object or list that has the part."""
        return MismatchError(self.reason, (f"[{step}]" if isinstance(step, int) else f".{step[:100]}") + self.path)


def expected(wanted: str, value: Any) -> MismatchError:
    given = "an object" if isinstance(value, dict) else "a list" if isinstance(value, list) else reprlib.repr(value)
    return MismatchError(f"expected {wanted[:200]}, not {'null' if value is None else given}")


def whole_number(value: Any) -> int | None:
    """That of 1, 1.0 or 1e3; None for other values, and if it has far more than 64 bits."""
    number = decimal_of(value) if isinstance(value, int | float) else None
    return None if number is None or number.adjusted() > 25 or number != number.to_integral_value() else int(number)


def real_number(value: Any, *, is_single: bool) -> float:
    """The nearest double or float; NaN and Infinity are texts. Raises MismatchError, also if it is too large."""
    if isinstance(value, str) and value in _NOT_FINITE:
        return _NOT_FINITE[value]
    try:
        if isinstance(value, int | float) and not isinstance(value, bool) and math.isfinite(value):
            return float(_FLOAT.unpack(_FLOAT.pack(float(value)))[0] if is_single else value)
    except OverflowError:
        pass
    raise expected("float" if is_single else "double", value)


def shown_real(number: float, *, is_single: bool) -> float | str:
    """The reverse. A float has the fewest digits that identify it: 0.1, not 0.10000000149011612."""
    if not math.isfinite(number):
        return "NaN" if math.isnan(number) else "Infinity" if number > 0 else "-Infinity"
    for digits in range(6, 10) if is_single else ():
        short = float(f"{number:.{digits}g}")
        if abs(short) <= 3.4028235e38 and _FLOAT.pack(short) == _FLOAT.pack(number):
            return short
    return number
