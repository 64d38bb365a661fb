"""Validates the default values of Avro fields."""

from __future__ import annotations

from typing import Any, Final

from klamm.schemas.avro.schema import AvroSchema
from klamm.schemas.parsed import StepCounter

_RANGES: Final = {"int": 1 << 31, "long": 1 << 63}


class Defaults:
    """Validates the default values in one schema.

    The results for record types are cached, because unions can lead to the same check many times.
    """

    def __init__(self) -> None:
        self._work = StepCounter()
        self._records: dict[tuple[int, int], bool] = {}

    def is_valid(self, schema: AvroSchema, value: Any) -> bool:
        """Return whether `value` is a valid default. As in Avro 1.12, any branch of a union may match.

        Raises InvalidSchemaError if the check takes too many steps.
        """
        self._work.take(2)
        kind = schema.type_name
        if kind == "union":
            return any(self.is_valid(branch, value) for branch in schema.branches)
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
            return isinstance(value, list) and all(self.is_valid(schema.of, item) for item in value)
        if kind == "map":
            assert schema.of is not None
            return isinstance(value, dict) and all(self.is_valid(schema.of, item) for item in value.values())
        return isinstance(value, dict) and self._is_record(schema, value)

    def _is_record(self, schema: AvroSchema, value: dict[str, Any]) -> bool:
        key = id(schema), id(value)
        if key not in self._records:
            self._work.take(4)
            self._records[key] = all(
                (field.name in value or field.has_default)
                and self.is_valid(field.schema, value.get(field.name, field.default))
                for field in schema.fields
            )
        return self._records[key]
