"""Finds the differences between two brokers' responses in a case.

A path such as `.topics[0].errorCode` locates a difference in a response. A step that ran on only one broker differs as
a whole.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

from compat.kit.differential.step import Step
from klamm.proxy.comparison import ABSENT, short, walk
from klamm.proxy.normalize import Json

_INDEX = re.compile(r"\[\d+\]")


class Difference(NamedTuple):
    """One field in which two responses differ."""

    case: str
    step: int
    api: str
    version: int
    note: str
    path: str
    left: Json
    right: Json


def describe(differences: Sequence[Difference]) -> list[str]:
    """Format differences between responses as text, merging those that recur in several versions or requests."""
    lines: dict[tuple[str, str], tuple[set[int], list[str]]] = {}
    for found in differences:
        versions, notes = lines.setdefault((found.api, what(found)), (set(), []))
        versions.add(found.version)
        if found.note not in notes:
            notes.append(found.note)
    return [
        f"{api} v{','.join(map(str, sorted(versions)))} {kind}\n    {short('; '.join(notes), 700)}"
        for (api, kind), (versions, notes) in lines.items()
    ]


def place(found: Difference) -> str:
    """Return a difference's path without its list indexes, for example `.topics[].errorCode`."""
    return _INDEX.sub("[]", found.path)


def what(found: Difference) -> str:
    """Describe a difference by its path and both values, so that equal differences can be grouped."""
    return f"{place(found) or 'answer'}: {short(found.left, 300)} | {short(found.right, 300)}"


def compare(case: str, left: Sequence[Step], right: Sequence[Step]) -> list[Difference]:
    """Compare two brokers' responses in one test case, request by request, and return all differences."""
    found = []
    for i in range(max(len(left), len(right))):
        a = left[i] if i < len(left) else None
        b = right[i] if i < len(right) else None
        step = a or b
        assert step is not None
        where = (case, i, step.api, step.version, step.note)
        if a is None or b is None or a[:3] != b[:3]:
            found.append(Difference(*where, "", (a and [*a[:4]]) or ABSENT, (b and [*b[:4]]) or ABSENT))
            break
        if a.outcome != b.outcome:
            found += [Difference(*where, *difference) for difference in walk("", a.outcome, b.outcome)]
    return found
