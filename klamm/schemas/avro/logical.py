"""Converts Avro's logical types to and from strings.

fastavro's own conversions are not used, because Python's types round decimals and support neither nanoseconds nor years
after 9999.
"""

from __future__ import annotations

import re
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, Final
from uuid import UUID

from klamm.schemas.avro.schema import AvroSchema
from klamm.schemas.exact_json import decimal_of, quantity
from klamm.schemas.values import MismatchError, expected
from klamm.system.iso_times import parse_iso_time

DIGITS_MAX: Final = 1000
_EPOCH: Final = datetime(1970, 1, 1)
_DAY_S: Final = 86_400
_UNITS: Final = {"millis": 3, "micros": 6, "nanos": 9}
"""The number of fractional digits of each time unit."""
_TIMES: Final = {
    "int": {"date", "time-millis"},
    "long": {"time-micros", *(f"{kind}-{unit}" for kind in ("timestamp", "local-timestamp") for unit in _UNITS)},
}
_FRACTION: Final = re.compile(r"(?<=:\d\d)[.,](\d+)")
_WITH_POINT: Final = re.compile(r"[-+]?[0-9]+\.[0-9]+([eE][-+]?[0-9]+)?")


def logical_type(schema: AvroSchema) -> str:
    """Return a schema's logical type, or "" if klamm has no conversion for it.

    As in Avro, a logical type that does not suit the underlying type is ignored.
    """
    name, kind = schema.props.get("logicalType"), schema.type_name
    if name == "decimal" and kind in ("bytes", "fixed"):
        scale = schema.props.get("scale", 0)
        return "decimal" if isinstance(scale, int) and abs(scale) <= DIGITS_MAX else ""
    if name == "uuid" and kind == "fixed" and schema.size == 16:
        return "uuid"
    return name if isinstance(name, str) and name in _TIMES.get(kind, ()) else ""


def shown_decimal(schema: AvroSchema, data: bytes) -> str | int:
    """Format a decimal as a string with a decimal point, or as an integer if it has no fractional digits.

    A string of digits without a point is avoided, because Avro's JSON encoding would read it as bytes.
    """
    whole, scale = int.from_bytes(data, "big", signed=True), int(schema.props.get("scale", 0))
    if whole.bit_length() > 4 * DIGITS_MAX:
        raise ValueError(f"a decimal has more than {DIGITS_MAX} digits")
    if scale <= 0:
        return whole * int(10**-scale)
    number = Decimal(f"{whole}e-{scale}")
    return quantity(f"{number:f}", number)


def is_decimal_bytes(schema: AvroSchema, text: str) -> bool:
    """Return whether a string is a decimal in Avro's JSON encoding, which has one character per byte.

    A string with a decimal point, such as `12.34`, is taken to be a number instead.
    """
    if len(text) > DIGITS_MAX or _WITH_POINT.fullmatch(text) or any(char > "\xff" for char in text):
        return False
    if schema.type_name == "fixed" and len(text) != schema.size:
        return False
    precision, whole = schema.props.get("precision"), int.from_bytes(text.encode("latin-1"), "big", signed=True)
    return decimal_of(text) is None or not isinstance(precision, int) or len(str(abs(whole))) <= precision


def decimal_bytes(schema: AvroSchema, value: Any) -> bytes:
    """Encode a number or numeric string as a decimal. Raises MismatchError instead of rounding."""
    number, scale = decimal_of(value), schema.props.get("scale", 0)
    if number is not None and max(abs(number.adjusted()), len(number.as_tuple().digits)) <= DIGITS_MAX:
        numerator, denominator = number.as_integer_ratio()
        whole, rest = divmod(numerator * 10 ** max(scale, 0), denominator * 10 ** max(-scale, 0))
        size = (whole + (whole < 0)).bit_length() // 8 + 1
        if schema.type_name == "fixed" and not size <= schema.size <= DIGITS_MAX:
            raise expected(f"a decimal of {schema.size} bytes", value)
        if not rest:
            return int(whole).to_bytes(schema.size if schema.type_name == "fixed" else size, "big", signed=True)
    raise expected(f"a decimal with up to {scale} digits after the point", value)


def shown_uuid(data: bytes) -> str:
    return str(UUID(bytes=data))


def uuid_bytes(text: str) -> bytes:
    try:
        return UUID(text).bytes
    except ValueError:
        raise expected("a UUID", text) from None


def shown_time(name: str, number: int) -> str | int:
    """Format a date or time as ISO 8601, or return the number if it is out of range."""
    kind, _, unit = name.rpartition("-")
    digits = _UNITS.get(unit, 0)
    seconds, fraction = divmod(number, 10**digits) if kind else (number * _DAY_S, 0)
    if kind == "time" and not 0 <= seconds < _DAY_S:
        return number
    try:
        day, _, clock = (_EPOCH + timedelta(seconds=seconds)).isoformat().partition("T")
    except OverflowError:
        return number
    clock += f".{fraction:0{digits}}"
    texts = {"": day, "time": clock, "timestamp": f"{day}T{clock}Z", "local-timestamp": f"{day}T{clock}"}
    return quantity(texts[kind], number)


def time_number(name: str, text: str) -> int:
    """Parse an ISO 8601 date or time (UTC by default) into its stored number.

    Raises MismatchError instead of rounding.
    """
    kind, _, unit = name.rpartition("-")
    digits, matched = _UNITS.get(unit, 0), _FRACTION.search(text)
    fraction, rest = matched[1].rstrip("0") if matched else "", _FRACTION.sub("", text, 1)
    try:
        if not kind:
            return (date.fromisoformat(text) - _EPOCH.date()).days
        moment = datetime.combine(_EPOCH, time.fromisoformat(rest)) if kind == "time" else parse_iso_time(rest, None)
        if kind == "timestamp" and moment.tzinfo:
            moment = moment.astimezone(UTC).replace(tzinfo=None)
        if len(fraction) <= digits and not moment.tzinfo and not moment.microsecond:
            return (moment - _EPOCH) // timedelta(seconds=1) * int(10**digits) + int(fraction.ljust(digits, "0"))
    except (ValueError, OverflowError):
        fraction = ""
    error = expected(f"a {name} such as {shown_time(name, 0)}", text)
    if len(fraction) > digits:
        raise MismatchError(f"{error.reason}; it holds only {digits} digits after the seconds, so truncate the time")
    raise error
