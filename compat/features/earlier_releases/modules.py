"""Reads a file of tests/: its definitions, and what each of them uses. This module has no I/O."""

from __future__ import annotations

import ast
from collections import defaultdict
from collections.abc import Iterator
from functools import cache
from typing import Final

from compat.features.earlier_releases import internals
from compat.features.earlier_releases.marks import (
    AliasExpander,
    MarkRemover,
    as_list,
    marks_of_all_cases,
    without_tiers,
)
from klamm.tuples import NamedTuple

_FUNCTIONS: Final = (ast.FunctionDef, ast.AsyncFunctionDef)


class Import(NamedTuple):
    """`from module import name`, or `import module` if `name` is None."""

    module: str
    name: str | None

    @property
    def dotted(self) -> str:
        return self.module if self.name is None else f"{self.module}.{self.name}"


class Module:
    """The top-level statements of a file.

    `bindings` has the statements that define or change each name. `implicit` has those that affect each test of this
    file, such as `pytestmark`, but not a test elsewhere that imports a helper from it.
    """

    def __init__(self, source: str) -> None:
        self.bindings = defaultdict[str, list[ast.stmt]](list)
        self.imports: dict[str, Import] = {}
        self.implicit: list[ast.stmt] = []
        self._marks: list[ast.expr] = []
        for statement in AliasExpander().visit(ast.parse(source)).body:
            self._add(statement)
        self.implicit += map(ast.Expr, without_tiers(self._marks))
        self.tests = {
            name: self._marks_of(name)
            for name, statements in self.bindings.items()
            if name.startswith(("test_", "Test")) and isinstance(statements[-1], _FUNCTIONS)
        }
        """Each test function, with the names of its marks and of those of its class and file."""

    def _marks_of(self, test: str) -> set[str]:
        decorators = [each for statement in self.bindings[test] for each in getattr(statement, "decorator_list", ())]
        return {name for each in (*self._marks, *decorators) for name in marks_of_all_cases(each)}

    def _add(self, statement: ast.stmt) -> None:
        if isinstance(statement, ast.Import | ast.ImportFrom):
            self.imports |= _imports(statement)
        elif isinstance(statement, ast.ClassDef) and statement.name.startswith("Test"):
            tests = [each for each in statement.body if isinstance(each, _FUNCTIONS) and each.name.startswith("test_")]
            statement.body = [each for each in statement.body if each not in tests]
            self.bindings |= {f"{statement.name}::{test.name}": [statement, test] for test in tests}
        elif isinstance(statement, (*_FUNCTIONS, ast.ClassDef)):
            self.bindings[statement.name].append(statement)
            if any("autouse" in ast.dump(each) for each in statement.decorator_list):
                self.implicit.append(statement)
        elif isinstance(statement, ast.Assign) and ast.unparse(statement.targets[0]) == "pytestmark":
            self._marks += as_list(statement.value)
        elif not _is_docstring(statement) and not _is_for_type_checkers(statement):
            self._add_other(statement)

    def _add_other(self, statement: ast.stmt) -> None:
        used = [node for node in ast.walk(statement) if isinstance(node, ast.Name)]
        names = {node.id for node in used if isinstance(node.ctx, ast.Store)}
        if not names or not isinstance(statement, ast.Assign | ast.AnnAssign):
            names |= {node.id for node in used if node.id in self.bindings}  # as in `TABLE.update(...)`
        for name in names:
            self.bindings[name].append(statement)
        if "pytestmark" in names or not names:
            self.implicit.append(statement)

    def hides_outer_fixture(self, name: str) -> bool:
        """Return whether this file has a fixture of that name which does not use the one that it overrides."""
        return any(
            any("fixture" in ast.unparse(each) for each in statement.decorator_list)
            and all(each.arg != name for each in statement.args.args)
            for statement in self.bindings.get(name, ())
            if isinstance(statement, _FUNCTIONS)
        )


class Summary(NamedTuple):
    """A statement's simplified syntax tree, and what it may use. `dump_of_all_cases` also lacks the marks `soak`."""

    dump: str
    dump_of_all_cases: str
    names: set[str]
    fixtures: set[str]
    strings: set[str]
    imports: list[Import]
    internals: set[str]


@cache
def summary(statement: ast.stmt) -> Summary:
    """Simplify a statement in place, and summarize it."""
    imports = list(_take_imports(statement))
    for node in ast.walk(MarkRemover(keeps_soak_cases=True).visit(statement)):
        _simplify(node)
    dump = dump_of_all_cases = _dump(statement)
    if any(word in dump for word in ("'soak'", "'not_in_ci'", "'sampled'")):
        dump_of_all_cases = _dump(MarkRemover(keeps_soak_cases=False).visit(statement))
    nodes = list(ast.walk(statement))
    fixtures = {each for node in nodes if isinstance(node, _FUNCTIONS) for each in _fixtures(node)}
    strings = {node.value for node in nodes if isinstance(node, ast.Constant) and isinstance(node.value, str)}
    if "usefixtures" in dump or "getfixturevalue" in dump:
        fixtures |= strings
    used = set(internals.used_without_import(statement))
    return Summary(dump, dump_of_all_cases, _outer_names(statement), fixtures, strings, imports, used)


def _fixtures(function: ast.FunctionDef | ast.AsyncFunctionDef) -> list[str]:
    """Return the parameters of a test or a fixture. pytest does not fill those of a helper."""
    is_fixture = any("fixture" in ast.unparse(each) for each in function.decorator_list)
    parameters = [*function.args.args, *function.args.kwonlyargs]
    return [each.arg for each in parameters] if is_fixture or function.name.startswith("test_") else []


def _outer_names(node: ast.AST) -> set[str]:
    """Return the names that a node takes from its module. A local variable may have the name of a helper there."""
    if isinstance(node, ast.Name):
        return {node.id}
    if not isinstance(node, (*_FUNCTIONS, ast.Lambda)):
        return set().union(*map(_outer_names, ast.iter_child_nodes(node)))
    body: list[ast.AST] = [node.body] if isinstance(node, ast.Lambda) else [*node.body]
    local = {each.arg for each in ast.iter_child_nodes(node.args) if isinstance(each, ast.arg)}
    local.update(*map(_assigned_names, body))
    header = [node.args, *getattr(node, "decorator_list", ())]
    return set().union(*map(_outer_names, body)).difference(local).union(*map(_outer_names, header))


def _assigned_names(node: ast.AST) -> Iterator[str]:
    """Yield the names that a part of a function's body binds in that function's own scope."""
    if isinstance(node, (*_FUNCTIONS, ast.ClassDef)):
        yield node.name
    elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
        yield node.id
    elif not isinstance(node, ast.Lambda | ast.comprehension):
        for child in ast.iter_child_nodes(node):
            yield from _assigned_names(child)


def dump_of_program(source: bytes) -> str:
    """Return a program's syntax tree without its docstrings."""
    program = ast.parse(source)
    for node in ast.walk(program):
        _remove_docstrings(node)
    return ast.dump(program)


def _dump(statement: ast.stmt) -> str:
    is_test = isinstance(statement, _FUNCTIONS) and statement.name.startswith("test_")
    return ast.dump(statement).replace(repr(getattr(statement, "name", "")), "", 1 if is_test else 0)


def _imports(statement: ast.Import | ast.ImportFrom) -> dict[str, Import]:
    if isinstance(statement, ast.ImportFrom):
        return {each.asname or each.name: Import(statement.module or "", each.name) for each in statement.names}
    return {each.asname or each.name.split(".")[0]: Import(each.name, None) for each in statement.names}


def _take_imports(statement: ast.stmt) -> Iterator[Import]:
    """Yield the imports inside a statement, and remove their modules' names, which change when a helper moves."""
    for node in ast.walk(statement):
        if isinstance(node, ast.Import | ast.ImportFrom):
            yield from _imports(node).values()
        if isinstance(node, ast.ImportFrom):
            node.module = None


def _remove_docstrings(node: ast.AST) -> None:
    if isinstance(node, (*_FUNCTIONS, ast.ClassDef, ast.Module)):
        node.body = [each for each in node.body if not _is_docstring(each)]


def _simplify(node: ast.AST) -> None:
    """Remove a node's docstring and the annotations of its signature, which do not change what a test checks."""
    _remove_docstrings(node)
    if isinstance(node, _FUNCTIONS):
        node.returns = None
    elif isinstance(node, ast.arg):
        node.annotation = None


def _is_docstring(statement: ast.stmt) -> bool:
    return isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Constant)


def _is_for_type_checkers(statement: ast.stmt) -> bool:
    return isinstance(statement, ast.If) and ast.unparse(statement.test) == "TYPE_CHECKING" and not statement.orelse
