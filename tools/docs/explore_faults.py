"""Generates the list of the faults that `klamm explore` injects, from the docstrings of their kinds."""

from __future__ import annotations

import ast
import inspect
from itertools import pairwise
from typing import Final

from klamm.explore.faults.fault import Fault, Kind
from klamm.explore.faults.priority import is_quick
from tools.docs.markdown import document, paragraph, table

_INTRODUCTION: Final = """
[`klamm explore`](exploring.md) tries each of these faults that applies to the application. `--quick` tries only those
that are marked, and `kill-after-commit@last`, which comes when the application has committed all its input.
"""
_SECTIONS: Final = {
    Kind.REFUSED_WRITE: "At a request",
    Kind.REPLICAS_DOWN: "Outages",
    Kind.DEPENDENCY_DOWN: "At a dependency",
    Kind.TOMBSTONE: "In an input topic",
}
"""The first kind of each section -> the section's title."""
_TARGETS: Final = ("TOPIC-N", "TOPIC", "NAME")


def page() -> str:
    docstrings = _docstrings()
    sections: dict[str, list[tuple[str, str, str]]] = {}
    for kind in Kind:
        if kind in _SECTIONS:
            rows = sections[_SECTIONS[kind]] = []
        if kind is not Kind.PAUSE:
            rows.append(_row(kind, docstrings[kind.name]))
    blocks = [paragraph(_INTRODUCTION)]
    for title, rows in sections.items():
        blocks += [f"## {title}", table(("Fault", "What klamm does", "`--quick`"), rows)]
    return document("The faults of an exploration", "`Kind` in klamm/explore/faults/fault.py", blocks)


def _row(kind: Kind, docstring: str) -> tuple[str, str, str]:
    target = next((f":{each}" for each in _TARGETS if each in docstring), "")
    fault = Fault(kind, "", docstring, lambda run: False)
    return f"`{kind}{target}`", docstring, "yes" if is_quick(fault, failing=()) else ""


def _docstrings() -> dict[str, str]:
    """Return the docstring of each kind by its name. Python discards them, so they come from the source."""
    (definition,) = ast.parse(inspect.getsource(Kind)).body
    docstrings = {}
    for statements in pairwise(ast.iter_child_nodes(definition)):
        match statements:
            case ast.Assign([ast.Name(name)]), ast.Expr(ast.Constant(str(text))):
                docstrings[name] = text
    return docstrings
