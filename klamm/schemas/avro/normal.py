"""Normalizes Avro defaults and properties the way Confluent's registry does."""

from __future__ import annotations

import struct
from math import floor, log10
from typing import Any, Final

from klamm.schemas.avro.defaults import Defaults
from klamm.schemas.avro.schema import AvroSchema

_LOGICAL_TYPES: Final = {
    "big-decimal": "bytes",
    "date": "int",
    "time-millis": "int",
    "time-micros": "long",
    "uuid": "string",
    **{f"{local}timestamp-{unit}": "long" for local in ("", "local-") for unit in ("millis", "micros", "nanos")},
}
_FIXED_SIZES: Final = {"uuid": 16, "duration": 12}
_DOUBLE_END: Final = 1 << 1023
"""The limit on the magnitude of a default that is converted to `float`. Converting a larger number could overflow."""
_FLOAT_MAX: Final = 3.4028234e38


def first_properties(schema: AvroSchema) -> list[str]:
    """Return the names of the properties that define the schema's logical type, if it has a valid one.

    Normalization writes these properties before all others.
    """
    name = schema.props.get("logicalType")
    if name == "decimal" and schema.type_name in ("bytes", "fixed"):
        precision, scale = schema.props.get("precision"), schema.props.get("scale", 0)
        digits = floor(log10(2) * (8 * min(schema.size, 1 << 31) - 1)) if schema.type_name == "fixed" else 1 << 31
        if type(precision) is int and type(scale) is int and 0 <= scale <= precision and 0 < precision <= digits:
            return ["logicalType", "precision", "scale"] if scale else ["logicalType", "precision"]
    if not isinstance(name, str):
        return []
    is_fixed = schema.type_name == "fixed" and _FIXED_SIZES.get(name) == schema.size
    return ["logicalType"] if is_fixed or _LOGICAL_TYPES.get(name) == schema.type_name else []


def keeps_default(schema: AvroSchema, value: Any) -> bool:
    """Return whether normalization keeps a field's default value.

    Avro for Java interprets a union's default as a value of the union's first branch. It drops a string or number that
    belongs to another branch.
    """
    kind = _first(schema).type_name
    if isinstance(value, str):
        return kind in ("string", "enum", "bytes", "fixed")
    if type(value) in (int, float):
        return kind in ("float", "double") or (kind in ("int", "long") and isinstance(value, int))
    return True


def normal_default(schema: AvroSchema, value: Any, former: Defaults | None = None) -> Any:
    """Convert the numbers in a default value to the field's type. For example, 1 becomes 1.0 for a double.

    If `former` is given, this converts for the former text format (see `ParsedSchema.former_text`): a union uses the
    branch that matches the value, and floats keep their digits.
    """
    if former is None:
        schema = _first(schema)
    else:
        schema = next((branch for branch in schema.branches if former.is_valid(branch, value)), schema)
    if schema.type_name in ("float", "double") and type(value) in (int, float) and abs(value) < _DOUBLE_END:
        return _as_float(value) if schema.type_name == "float" and former is None else float(value)
    if schema.type_name == "array" and isinstance(value, list) and schema.of is not None:
        return [normal_default(schema.of, item, former) for item in value]
    if schema.type_name == "map" and isinstance(value, dict) and schema.of is not None:
        return {key: normal_default(schema.of, item, former) for key, item in value.items()}
    if schema.is_record and isinstance(value, dict):
        fields = [schema.fields_by_name[name] for name in value if name in schema.fields_by_name]
        fields.sort(key=lambda field: field.position)
        return {field.name: normal_default(field.schema, value[field.name], former) for field in fields}
    return value


def _first(schema: AvroSchema) -> AvroSchema:
    return schema.branches[0] if schema.branches else schema


def _as_float(number: float) -> float:
    """Return the shortest decimal number that rounds to the same 32-bit float.

    Do not replace this with `values.shown_real`: the results differ for subnormal and out-of-range numbers, and the
    stored text determines a schema's id.
    """
    if abs(number) > _FLOAT_MAX:
        return float(number)
    data = struct.pack("f", number)
    (exact,) = struct.unpack("f", data)
    shorter = (float(f"{exact:.{digits}g}") for digits in range(1, 10))
    return next((item for item in shorter if abs(item) <= _FLOAT_MAX and struct.pack("f", item) == data), float(number))
