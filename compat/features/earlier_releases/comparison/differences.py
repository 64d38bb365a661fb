"""Finds the differences between two versions' results, and classifies them. This module has no I/O."""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final

from klamm.tuples import NamedTuple

ADDITION: Final = "addition"
CORRECTED: Final = "corrected"
BREAK: Final = "break"
KINDS: Final = (ADDITION, CORRECTED, BREAK)
_MISSING: Final = object()

Judge = Callable[[Any, Any], bool]
"""Takes a case's old and new result, and returns whether the new one corrects a wrong one."""


class Difference(NamedTuple):
    """`text` names the case, the place in its result and both values: `json groups list: lag: 0 -> null`."""

    kind: str
    case: str
    text: str


def read_accepted(text: str, release: str) -> list[str]:
    """Return the patterns of accepted.toml. Raises ValueError if it is for another release, or lacks a reason."""
    content = tomllib.loads(text)
    if content.get("release") != release:
        raise ValueError(f"accepted.toml is not for the newest release: remove its entries, and set it to {release}")
    patterns: list[str] = []
    for entry in content.get("corrected", ()):
        if not entry.get("reason") or not entry.get("differences"):
            raise ValueError("each entry of accepted.toml needs a reason and differences")
        patterns += entry["differences"]
    return patterns


def compare(
    old: Mapping[str, Any], new: Mapping[str, Any], judges: Mapping[str, Judge], accepted: Sequence[str]
) -> tuple[list[Difference], list[str]]:
    """Return the classified differences, and the accepted patterns that match none of them.

    `old`, `new` and `judges` are keyed by case. In a pattern, * stands for any text.
    """
    differences, used = [], set()
    for case in {**old, **new}:
        before, after = old.get(case, _MISSING), new.get(case, _MISSING)
        for path, old_value, new_value in _changes("", before, after):
            text = f"{case}: {path}: {_shown(old_value)} -> {_shown(new_value)}"
            if old_value is _MISSING:
                kind = ADDITION
            elif case in judges and judges[case](before, after):
                kind = CORRECTED
            elif matching := [pattern for pattern in accepted if _matches(pattern, text)]:
                kind = CORRECTED
                used.update(matching)
            elif _was_refused(before) and after is not _MISSING and not _was_refused(after):
                kind = ADDITION
            else:
                kind = BREAK
            differences.append(Difference(kind, case, text))
    return differences, [pattern for pattern in accepted if pattern not in used]


def _was_refused(result: Any) -> bool:
    return isinstance(result, dict) and result.get("is_refused") is True


def _changes(path: str, old: Any, new: Any) -> Iterator[tuple[str, Any, Any]]:
    """Yield the innermost places in which two JSON values differ, with both values there."""
    if isinstance(old, dict) and isinstance(new, dict):
        for name in {**old, **new}:
            inner = f"{path}.{name}" if path else name
            yield from _changes(inner, old.get(name, _MISSING), new.get(name, _MISSING))
    elif _are_tables_of_one_length(old, new):
        for index, (old_row, new_row) in enumerate(zip(old, new, strict=True)):
            yield from _changes(f"{path}[{index}]", old_row, new_row)
    elif _shown(old) != _shown(new):  # Python's == would take 1, 1.0 and true for the same
        if isinstance(old, list) and isinstance(new, list) and _without(old, new) + _without(new, old):
            yield f"{path}, without the common items", _without(old, new), _without(new, old)
        else:
            yield path, old, new


def _without(items: list[Any], others: list[Any]) -> list[Any]:
    shown = set(map(_shown, others))
    return [item for item in items if _shown(item) not in shown]


def _are_tables_of_one_length(old: Any, new: Any) -> bool:
    if not isinstance(old, list) or not isinstance(new, list) or len(old) != len(new):
        return False
    return all(isinstance(row, dict | list) for row in old + new)


def _shown(value: Any) -> str:
    return "nothing" if value is _MISSING else json.dumps(value, ensure_ascii=False, sort_keys=True)


def _matches(pattern: str, text: str) -> bool:
    return re.fullmatch(".*".join(map(re.escape, pattern.split("*"))), text) is not None
