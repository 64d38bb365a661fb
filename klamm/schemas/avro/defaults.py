"""Default values of fields."""

from __future__ import annotations

from typing import Any, Final

from klamm.schemas.avro.schema import AvroSchema

_RANGES: Final = {"int": 1 << 31, "long": 1 << 63}
_DOUBLE_END: Final = 1 << 1023
"""`float` refuses larger integers."""


def is_valid_default(schema: AvroSchema, value: Any) -> bool:
    """Whether a JSON value is valid for a type. For a union any branch counts, as in Avro 1.12."""
    kind = schema.type_name
    if kind == "union":
        return any(is_valid_default(branch, value) for branch in schema.branches)
    if kind == "null":
        return value is None
    if kind == "boolean":
        return isinstance(value, bool)
    if kind in ("string", "bytes", "fixed", "enum"):
        return isinstance(value, str)
    if kind in ("int", "long"):
        limit = _RANGES[kind]
        return isinstance(value, int) and not isinstance(value, bool) and -limit <= value < limit
    if kind in ("float", "double"):
        return isinstance(value, int | float) and not isinstance(value, bool)
    if kind == "array":
        assert schema.of is not None
        return isinstance(value, list) and all(is_valid_default(schema.of, item) for item in value)
    if kind == "map":
        assert schema.of is not None
        return isinstance(value, dict) and all(is_valid_default(schema.of, item) for item in value.values())
    if not isinstance(value, dict):
        return False
    return all(
        (field.name in value or field.has_default)
        and is_valid_default(field.schema, value.get(field.name, field.default))
        for field in schema.fields
    )


def normal_default(schema: AvroSchema, value: Any) -> Any:
    """The same value with numbers in the form of the type: 1 becomes 1.0 for a double."""
    kind = schema.type_name
    if kind == "union":
        branch = next((branch for branch in schema.branches if is_valid_default(branch, value)), None)
        return value if branch is None else normal_default(branch, value)
    if kind in ("float", "double") and isinstance(value, int) and not isinstance(value, bool):
        return float(value) if abs(value) < _DOUBLE_END else value
    if kind == "array" and isinstance(value, list) and schema.of is not None:
        return [normal_default(schema.of, item) for item in value]
    if kind == "map" and isinstance(value, dict) and schema.of is not None:
        return {key: normal_default(schema.of, item) for key, item in value.items()}
    if schema.is_record and isinstance(value, dict):
        return {
            field.name: normal_default(field.schema, value[field.name])
            for field in schema.fields
            if field.name in value
        }
    return value
