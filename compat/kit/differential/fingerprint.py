"""Hashes a case's source, with everything that it uses from the case modules, to detect outdated recordings.

Comments, docstrings and formatting do not affect the hash.
"""

from __future__ import annotations

import ast
import hashlib
import importlib
import inspect
from collections.abc import Callable, Iterator
from functools import cache
from typing import Any, Final

from klamm.system.collector import collector_paused

_CASES: Final = ("compat.kit.differential.cases.", "compat.kit.differential.drawing")
"""The modules whose source is hashed.

`run.py` and the response normalization are left out, because most changes there affect no recording.
"""


def fingerprint(function: Callable[..., Any]) -> str:
    """Return a hash of a test case's source code and of the helpers that it uses, to detect when it has changed.

    For a generated case, which is not a top-level function, the whole module is hashed.
    """
    inner = getattr(function, "func", function)
    module = inner.__module__
    is_plain = inner is function and inner.__qualname__ in _definitions(module)
    todo = [(module, name) for name in ([inner.__qualname__] if is_plain else _definitions(module))]
    hashes: dict[tuple[str, str], str] = {}
    while todo:
        if (key := todo.pop()) not in hashes:
            hashes[key], used = _described(*key)
            todo += used
    return hashlib.sha256(repr(sorted(hashes.items())).encode()).hexdigest()[:16]


@cache
def _definitions(module: str) -> dict[str, list[ast.stmt]]:
    """Map each name to the top-level statements that define it. Statements that define no name have the key ""."""
    definitions: dict[str, list[ast.stmt]] = {}
    source = inspect.getsource(importlib.import_module(module))
    # On Python 3.11.7, parsing fails if a garbage collection lets other code parse meanwhile, as a traceback does.
    with collector_paused():
        tree = ast.parse(source)
    for statement in tree.body:
        if isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            names = [statement.name]
        elif isinstance(statement, ast.ImportFrom):
            names = [alias.asname or alias.name for alias in statement.names]
        else:
            stored = (node for node in ast.walk(statement) if isinstance(node, ast.Name))
            names = [node.id for node in stored if isinstance(node.ctx, ast.Store)] or [""]
        for name in names:
            definitions.setdefault(name, []).append(statement)
    return definitions


@cache
def _described(module: str, name: str) -> tuple[str, list[tuple[str, str]]]:
    """Hash the source of the top-level `name` in `module`. Also return the (module, name) pairs that it refers to."""
    words: list[str] = []
    used: list[tuple[str, str]] = []
    for statement in _definitions(module).get(name, ()):
        if isinstance(statement, ast.ImportFrom):
            alias = next(alias for alias in statement.names if (alias.asname or alias.name) == name)
            source = f"{statement.module}.{alias.name}"
            if (statement.module or "").startswith(_CASES):
                used.append((str(statement.module), alias.name))
            elif source.startswith(_CASES) and inspect.ismodule(vars(importlib.import_module(module))[name]):
                used += [(source, each) for each in _definitions(source)]
        else:
            words += _words(statement)
            names = {node.id for node in ast.walk(statement) if isinstance(node, ast.Name)}
            used += [(module, each) for each in names & _definitions(module).keys()]
    return hashlib.sha256(" ".join(words).encode()).hexdigest(), used


def _words(node: Any) -> Iterator[str]:
    """Serialize a node without its docstrings. `ast.dump` would not do: its output depends on the Python version."""
    if isinstance(node, list):
        for item in node:
            yield from _words(item)
    elif not isinstance(node, ast.AST):
        yield repr(node)
    elif isinstance(node, ast.Constant):
        yield from [repr(node.value)] if node.value != "" else []
    elif not (isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)):
        yield f"({type(node).__name__}"
        for field, value in ast.iter_fields(node):
            if value is not None and (inside := list(_words(value))):
                yield from (field, *inside)
        yield ")"
