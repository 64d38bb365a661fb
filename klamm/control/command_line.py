"""Parses a control's arguments in the syntax of `klamm control`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from klamm.control.declarations import CONTROLS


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
            if not key or key in arguments:
                raise ValueError(f"{word!r} must have the form NAME=VALUE")
        key = key.replace("-", "_")
        if key == "config":
            arguments.setdefault(key, {}).update([value.partition("=")[::2]])
        else:
            arguments[key] = value
    return arguments
