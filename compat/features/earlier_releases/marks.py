"""Finds and removes the pytest marks in a syntax tree that say where a test runs, and not what it checks."""

from __future__ import annotations

import ast
import copy
from collections.abc import Collection, Iterator, Sequence
from typing import Final

OUTSIDE_CI: Final = ("soak", "not_in_ci")
ONLY_IN_ALL: Final = "only_in_all"
_WITHOUT_EFFECT: Final = ("slow", "posix", "settings", ONLY_IN_ALL)
"""`.ci/run all` runs a test in the same way with and without these marks."""
_TIERS: Final = (*OUTSIDE_CI, *_WITHOUT_EFFECT)
_PRODUCTS: Final = ("each_value_once", "product", "itertools.product")
"""The functions that return every combination of their arguments."""


def mark_name(node: ast.AST) -> str | None:
    """Return "soak" for `pytest.mark.soak` and for `pytest.mark.soak("reason")`, and None for what is not a mark."""
    match node.func if isinstance(node, ast.Call) else node:
        case ast.Attribute(ast.Attribute(ast.Name("pytest"), "mark"), name):
            return name
    return None


def marks_of_all_cases(expression: ast.expr) -> set[str]:
    """Return the names of the marks that a decorator, or the value of `pytestmark`, gives to all cases of a test."""
    if mark_name(expression) == "parametrize":
        return set()
    return {name for node in ast.walk(expression) if (name := mark_name(node))}


def without_tiers(marks: list[ast.expr]) -> list[ast.expr]:
    return [each for each in marks if mark_name(each) not in _TIERS]


def as_list(marks: ast.expr) -> list[ast.expr]:
    return marks.elts if isinstance(marks, ast.List | ast.Tuple) else [marks]


class AliasExpander(ast.NodeTransformer):
    """Replaces `@long` with the mark, in a module that has `long = pytest.mark.soak("reason")`."""

    def visit_Module(self, node: ast.Module) -> ast.AST:
        self._marks: dict[str, ast.expr] = {}
        for statement in node.body:
            match statement:
                case ast.Assign([ast.Name(name)], value) if name != "pytestmark" and mark_name(value) in _TIERS:
                    self._marks[name] = value
        return self.generic_visit(node) if self._marks else node

    def visit_Name(self, node: ast.Name) -> ast.expr:
        is_alias = isinstance(node.ctx, ast.Load) and node.id in self._marks
        return copy.deepcopy(self._marks[node.id]) if is_alias else node


class MarkRemover(ast.NodeTransformer):
    """Removes tier marks from decorators and from `pytest.param`, and the reasons from skips.

    With `keeps_soak_cases`, a case keeps `soak`, without the reason, and `sampled(cases, 3)` stays. Two tests are then
    equal only if CI leaves out the same cases of both.
    """

    def __init__(self, *, keeps_soak_cases: bool) -> None:
        self._keeps_soak_cases = keeps_soak_cases

    def generic_visit(self, node: ast.AST) -> ast.AST:
        super().generic_visit(node)
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            node.decorator_list = _in_one_form(without_tiers(node.decorator_list))
        return node

    def visit_Call(self, node: ast.Call) -> ast.expr:
        if mark_name(node) in _TIERS:
            return node.func
        if mark_name(node) == "skipif":
            node.keywords = [each for each in node.keywords if each.arg != "reason"]
        self.generic_visit(node)
        match node.func:
            case ast.Attribute(ast.Name("pytest"), "param"):
                return _plain_case(node, _WITHOUT_EFFECT if self._keeps_soak_cases else _TIERS)
            case ast.Attribute(ast.Name("pytest"), "skip"):
                node.args = []
            case ast.Name("sampled") if not self._keeps_soak_cases and node.args:
                return node.args[0]
        return node

    def visit_ListComp(self, node: ast.ListComp) -> ast.expr:
        """Turn `[x for x in cases]`, which remains of a list that only added marks, into `cases`."""
        self.generic_visit(node)
        match node:
            case ast.ListComp(ast.Name(item), [ast.comprehension(ast.Name(target), cases, [])]) if item == target:
                return cases
        return node


def _plain_case(case: ast.Call, removed: Collection[str]) -> ast.expr:
    """Turn `pytest.param(1, 2, marks=pytest.mark.slow)` into `(1, 2)`. A case with an id or other marks keeps them."""
    kept = [mark for each in case.keywords if each.arg == "marks" for mark in _without(each.value, removed)]
    case.keywords = [each for each in case.keywords if each.arg != "marks"]
    if kept:
        case.keywords.append(ast.keyword("marks", ast.List(kept, ast.Load())))
    if case.keywords:
        return case
    return case.args[0] if len(case.args) == 1 else ast.Tuple(case.args, ast.Load())


def _without(marks: ast.expr, removed: Collection[str]) -> list[ast.expr]:
    if isinstance(marks, ast.IfExp) and not _without(marks.body, removed) + _without(marks.orelse, removed):
        return []
    return [each for each in as_list(marks) if mark_name(each) not in removed]


def _in_one_form(decorators: Sequence[ast.expr]) -> list[ast.expr]:
    """Give the same decorators to all ways of writing a matrix: one `parametrize` for each axis, in sorted order."""
    axes = [axis for each in decorators if mark_name(each) == "parametrize" for axis in _axes(each)]
    return [*sorted(axes, key=ast.dump), *(each for each in decorators if mark_name(each) != "parametrize")]


def _axes(parametrize: ast.expr) -> Iterator[ast.expr]:
    """Split `parametrize("a, b", each_value_once(A, B))` into `parametrize("a", A)` and `parametrize("b", B)`."""
    if not isinstance(parametrize, ast.Call) or len(parametrize.args) != 2:
        yield parametrize
        return
    names, cases = parametrize.args
    if isinstance(names, ast.Constant):
        names = ast.Tuple([ast.Constant(name.strip()) for name in str(names.value).split(",")], ast.Load())
    columns = [(ast.Tuple(as_list(names), ast.Load()), cases)]
    if isinstance(cases, ast.Call) and ast.unparse(cases.func) in _PRODUCTS and len(cases.args) == len(as_list(names)):
        pairs = zip(as_list(names), cases.args, strict=True)
        columns = [(ast.Tuple([name], ast.Load()), values) for name, values in pairs]
    keywords = [each for each in parametrize.keywords if each.arg != "ids"]
    for column, values in columns:
        if isinstance(values, ast.List | ast.Tuple):  # their order only decides which combinations `.ci/run` takes
            values = ast.List(sorted(values.elts, key=ast.dump), ast.Load())
        yield ast.Call(parametrize.func, [column, values], keywords)
