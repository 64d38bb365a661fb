"""Builds a request of a given version from field values that cover all versions."""

from __future__ import annotations

from typing import Any, TypeVar

from klamm.kproto.schema import Field, Struct

S = TypeVar("S", bound=Struct)


def fit(cls: type[S], version: int, **values: Any) -> S:
    """A struct with those of the values that `version` has a place for; dicts stand for the structs inside."""
    fields = {field.name: field for field in cls.__schema__.fields}
    kept = {}
    for name, value in values.items():
        field = fields[name]
        if field.exists_in(version) or field.tagged_in(version):
            kept[name] = _fit_inside(field, version, value)
    return cls(**kept)


def _fit_inside(field: Field, version: int, value: Any) -> Any:
    if field.struct is None or value is None:
        return value
    if field.array:
        return [fit(field.struct, version, **item) for item in value]
    return fit(field.struct, version, **value)
