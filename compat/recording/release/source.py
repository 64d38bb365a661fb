"""Edits Python files line by line, so that their hand-written parts are preserved."""

from __future__ import annotations

import ast
import builtins
import subprocess
import sys
from collections.abc import Iterable, Sequence
from pathlib import Path
from types import ModuleType
from typing import Any

from compat.recording.release.corpus import ReleaseError


class Source:
    """A Python file with its syntax tree, and the changes that `save` makes. Lines are counted from 1."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.text = path.read_text(encoding="utf-8")
        self.tree = ast.parse(self.text)
        self._lines = self.text.splitlines()
        self._changes: list[tuple[int, int, int, list[str]]] = []

    def lines(self, first: int, last: int) -> list[str]:
        """The lines from `first` to `last`, both included."""
        return self._lines[first - 1 : last]

    def replace(self, node: ast.stmt | ast.expr, lines: Iterable[str]) -> None:
        """Put `lines` in the place of the lines of a node."""
        self.replace_lines(node.lineno, node.end_lineno or node.lineno, lines)

    def replace_lines(self, first: int, last: int, lines: Iterable[str]) -> None:
        self._changes.append((first, last, len(self._changes), list(lines)))

    def insert(self, before: int, lines: Iterable[str]) -> None:
        """Put `lines` before a line. What is inserted first at a place comes first."""
        self.replace_lines(before, before - 1, lines)

    def top(self, name: str) -> ast.stmt:
        """The assignment or class `name` of the module. Raises ReleaseError."""
        for node in self.tree.body:
            targets: Sequence[ast.expr] = ()
            if isinstance(node, ast.Assign | ast.AnnAssign):
                targets = node.targets if isinstance(node, ast.Assign) else (node.target,)
            if getattr(node, "name", None) == name or any(isinstance(t, ast.Name) and t.id == name for t in targets):
                return node
        raise ReleaseError(f"{self.path} has no {name}, where the facts of a release belong")

    def save(self) -> bool:
        """Write the changed file; False if nothing changes."""
        lines = list(self._lines)
        # From the end to the beginning; what is inserted before a line that is replaced comes after that.
        for first, last, _, fresh in sorted(self._changes, reverse=True):
            lines[first - 1 : last] = fresh
        text = "\n".join(lines) + "\n"
        if text == self.text:
            return False
        self.path.write_text(text, encoding="utf-8")
        return True


def value_of(source: Source, name: str) -> ast.expr:
    """The expression that is assigned to `name` in the module."""
    node = source.top(name)
    assert isinstance(node, ast.Assign | ast.AnnAssign) and node.value is not None
    return node.value


def values_of(source: Source, **names: Any) -> dict[str, Any]:
    """The values of the module's constants, as far as they follow from others and from `names`."""
    values = dict(names)
    for node in source.tree.body:
        if isinstance(node, ast.AnnAssign | ast.Assign) and node.value is not None:
            (target,) = node.targets if isinstance(node, ast.Assign) else (node.target,)
            try:
                values[ast.unparse(target)] = eval(compile(ast.Expression(node.value), "<module>", "eval"), values)
            except NameError:
                continue
    return values


def assign(source: Source, name: str, value: str) -> None:
    """Give another value to a constant of the module."""
    node = source.top(name)
    start = f"{name}: {ast.unparse(node.annotation)}" if isinstance(node, ast.AnnAssign) else name
    source.replace(node, [f"{start} = {value}"])


def shared_letters(one: str, other: str) -> int:
    """How many letters two names have in common from their beginning."""
    pairs = zip(one, other, strict=False)
    return next((at for at, (a, b) in enumerate(pairs) if a != b), min(len(one), len(other)))


def insert_sorted(source: Source, rows: Sequence[tuple[str, ast.expr]], name: str, line: str) -> None:
    """Add a line to a table whose rows are sorted by name; `rows`: the names, and what ends on the row's last line."""
    after = [row for known, row in rows if known < name]
    source.insert((after[-1].end_lineno or 0) + 1 if after else rows[0][1].lineno, [line])


def import_used(path: Path, module: ModuleType) -> None:
    """Make `from module import ...` name what the file uses of it."""
    source = Source(path)
    own = {node.name for node in source.tree.body if isinstance(node, ast.ClassDef | ast.FunctionDef)}
    for node in source.tree.body:
        if isinstance(node, ast.ImportFrom) and node.module != module.__name__:
            own |= {alias.name for alias in node.names}
    used = {node.id for node in ast.walk(source.tree) if isinstance(node, ast.Name)}
    offered = {name for name in vars(module) if not hasattr(builtins, name)}
    for node in source.tree.body:
        if isinstance(node, ast.ImportFrom) and node.module == module.__name__:
            source.replace(node, [f"from {module.__name__} import {', '.join(sorted(used & offered - own))}"])
    source.save()


def tidy(paths: Sequence[Path]) -> None:
    """Sort imports and format, as `make lint` wants it. Raises ReleaseError."""
    for arguments in (["check", "--quiet", "--select", "I", "--fix"], ["format", "--quiet"]):
        done = subprocess.run(
            [sys.executable, "-m", "ruff", *arguments, *map(str, paths)], capture_output=True, text=True, check=False
        )
        if done.returncode != 0:
            raise ReleaseError(f"ruff {arguments[0]}: {done.stdout}{done.stderr}")
