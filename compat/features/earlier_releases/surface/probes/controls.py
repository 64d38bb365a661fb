"""Prints each control's arguments and result fields, as HTTP, the command line and the packages have them."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator

from klamm.control import results
from klamm.control.declarations import CONTROLS


def _fields(annotation: str, prefix: str = "") -> Iterator[str]:
    """Yield the fields of the result types that an annotation names, such as "partitions" and "partitions.lag"."""
    for name in re.findall(r"\b[A-Z]\w+", annotation):
        for field, kind in getattr(getattr(results, name, None), "__annotations__", {}).items():
            yield prefix + field
            yield from _fields(getattr(kind, "__forward_arg__", str(kind)), f"{prefix}{field}.")


def surface() -> dict[str, list[str]]:
    entries = {}
    for name, control in CONTROLS.items():
        named = [each for each in control.parameters if each.kind is not each.VAR_KEYWORD]
        entries[f"control {name} arguments"] = [each.name for each in named]
        entries[f"control {name} requires"] = [each.name for each in named if each.default is each.empty]
        entries[f"control {name} unnamed argument"] = [control.first] if control.first else []
        result = control.method.__annotations__["return"].replace("FaultHandle", "AddedRule")
        entries[f"control {name} result"] = list(_fields(result))
    return entries


if __name__ == "__main__":
    print(json.dumps(surface()))
