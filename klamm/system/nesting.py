"""Parses JSON and TOML with a limit on nesting, so that neither the parser nor later code runs out of stack."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from typing import Any, Final

DEPTH_MAX: Final = 200
"""`tomllib` needs three of Python's 1,000 stack frames for each level."""
_KEY_PART: Final = r"""(?:[\w-]++|"(?:[^"\\\n]|\\.)*+"|'[^'\n]*+')"""
_DEEP_KEY: Final = rf"(?m)(?:^|[{{,\[])[ \t]*+(?:{_KEY_PART}[ \t]*+\.[ \t]*+){{{DEPTH_MAX}}}"
"""A TOML key such as `a.b.c` with too many parts. `tomllib` needs O(n²) time and memory for a key with n parts."""


class NestingError(ValueError):
    def __init__(self) -> None:
        super().__init__(f"it is nested more deeply than the limit of {DEPTH_MAX} levels")


def parse_json(text: str | bytes, parse_float: Callable[[str], Any] | None = None) -> Any:
    """Parse JSON. Raises ValueError, which is a NestingError if the JSON is too deep."""
    try:
        content = json.loads(text, parse_float=parse_float)
    except RecursionError:
        raise NestingError from None
    _check_depth(content)
    return content


def parse_toml(text: str, parse_float: Callable[[str], Any] = float) -> dict[str, Any]:
    """Parse TOML. Raises ValueError, which is a NestingError if the TOML is too deep."""
    import tomllib

    if re.search(_DEEP_KEY, text):
        raise NestingError
    try:
        content = tomllib.loads(text, parse_float=parse_float)
    except RecursionError:
        raise NestingError from None
    _check_depth(content)
    return content


def _check_depth(content: Any) -> None:
    level = [content]
    for _ in range(DEPTH_MAX + 1):
        containers = [each for each in level if isinstance(each, dict | list)]
        if not containers:
            return
        level = [inner for each in containers for inner in (each.values() if isinstance(each, dict) else each)]
    raise NestingError
