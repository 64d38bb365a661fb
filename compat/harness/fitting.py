"""Builds a request in any API version from one set of field values, by dropping the fields that the version lacks."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, TypeVar

from klamm.kproto.schema import Field, Struct

S = TypeVar("S", bound=Struct)


def fit(cls: type[S], version: int, **values: Any) -> S:
    """Build a struct from `values`, dropping the fields that `version` lacks. Dicts become nested structs."""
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


def is_same_shape(cls: type[Struct], version: int, other: int, values: Mapping[str, Any]) -> bool:
    """Return whether a request written for `version` keeps its meaning if its `values` are sent in version `other`.

    It does not if the API has replaced one of its fields. For example, FindCoordinator has `key` up to v3 and
    `coordinator_keys` from v4, so a request that sets only `key` cannot be sent as v4.
    """
    fields = [field for field in cls.__schema__.fields if field.array or field.type == "string"]
    loses = any(field.exists_in(version) and not field.exists_in(other) and values.get(field.name) for field in fields)
    gains = (field for field in fields if field.exists_in(other) and not field.exists_in(version))
    return not (loses and any(field.name not in values for field in gains))
