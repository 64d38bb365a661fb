"""Parses a control's arguments in the syntax of `klamm control`."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from typing import Any, Final

from klamm.control.declarations import CONTROLS

_MIXED_HEADERS: Final = "give the headers either once as JSON, or each as headers=NAME=VALUE"


def parse_arguments(name: str, words: Sequence[str]) -> dict[str, Any]:
    """Parse the words after the control's name, such as `orders partitions=3` or `--timeout 5`. Raises ValueError."""
    arguments: dict[str, Any] = {}
    remaining = list(words)
    while remaining:
        word = remaining.pop(0)
        key, equals, value = word.removeprefix("--").partition("=")
        if word.startswith("--") and not equals:
            if not remaining:
                raise ValueError(f"{word} needs a value")
            value = remaining.pop(0)
        elif not equals:
            key, value = CONTROLS[name].first, word
            leading = CONTROLS[name].parameters[:1]
            if word.isdecimal() and leading and leading[0].annotation == "int":  # as in Python: `node 2 pause`
                key = leading[0].name
            if not key or key in arguments:
                raise ValueError(f"{word!r} must have the form NAME=VALUE")
        key = key.replace("-", "_")
        if key == "config" or (key == "headers" and not value.lstrip().startswith(("{", "["))):
            if not isinstance(pairs := arguments.setdefault(key, {}), dict):
                raise ValueError(_MIXED_HEADERS)
            pairs.update([value.partition("=")[::2]])
        elif key == "headers" and key in arguments:
            raise ValueError(_MIXED_HEADERS)
        else:
            arguments[key] = value
    _parse_json_values(arguments)
    return arguments


def _parse_json_values(arguments: dict[str, Any]) -> None:
    """Parse a key or value as JSON if a schema is to serialize it. Text that is not JSON stays a string."""
    for part in ("key", "value"):
        is_serialized = part == "key" or str(arguments.get("serialize")).lower() != "false"
        if part in arguments and arguments.get(f"{part}_schema", "none") != "none" and is_serialized:
            from klamm.schemas.exact_json import read_exact

            with contextlib.suppress(ValueError):
                arguments[part] = read_exact(arguments[part])
