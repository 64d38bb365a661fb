"""Converts a test's enums, NumPy's integers and lists of values to the plain arguments that a control takes."""

from __future__ import annotations

import operator
from collections.abc import Mapping
from typing import Any, SupportsIndex

from klamm.control.declarations import CONTROLS
from klamm.launch.spec import setting_texts


def plain_scalars(control: str, arguments: Mapping[str, Any]) -> dict[str, Any]:
    """Convert the names, numbers and settings, because a cluster in another process cannot load a test's classes."""
    annotations = CONTROLS[control].method.__annotations__
    return {name: _plain(annotations.get(name, "").removesuffix(" | None"), each) for name, each in arguments.items()}


def _plain(annotation: str, value: Any) -> Any:
    if annotation == "str" and isinstance(value, str):
        return str.__str__(value)
    if annotation == "int" and isinstance(value, SupportsIndex) and not isinstance(value, bool):
        return int(operator.index(value))
    if annotation == "Settings" and isinstance(value, Mapping) and None not in value.values():
        return setting_texts(value)
    return value
