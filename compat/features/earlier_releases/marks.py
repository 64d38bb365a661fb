"""Finds and removes the pytest marks in a syntax tree that say where a test runs, and not what it checks."""

from __future__ import annotations

import ast
from typing import Final

OUTSIDE_CI: Final = ("soak", "not_in_ci")
_WITHOUT_EFFECT: Final = ("slow", "posix", "settings")
"""CI runs a test in the same way with and without these marks."""


def mark_name(node: ast.AST) -> str | None:
    """Return "soak" for `pytest.mark.soak` and for `pytest.mark.soak("reason")`, and None for what is not a mark."""
    match node.func if isinstance(node, ast.Call) else node:
        case ast.Attribute(ast.Attribute(ast.Name("pytest"), "mark"), name):
            return name
    return None


def is_outside_ci(expression: ast.expr) -> bool:
    """Return whether a decorator, or the value of `pytestmark`, keeps all cases of a test out of CI."""
    if mark_name(expression) == "parametrize":
        return False
    return any(mark_name(node) in OUTSIDE_CI for node in ast.walk(expression))


def without_tiers(marks: list[ast.expr]) -> list[ast.expr]:
    return [each for each in marks if mark_name(each) not in (*OUTSIDE_CI, *_WITHOUT_EFFECT)]


def as_list(marks: ast.expr) -> list[ast.expr]:
    return marks.elts if isinstance(marks, ast.List | ast.Tuple) else [marks]


class MarkRemover(ast.NodeTransformer):
    """Removes tier marks from decorators and from `pytest.param`, and the reasons from skips.

    A case keeps `soak`, without the reason. Two tests are then equal only if CI leaves out the same cases of both.
    """

    def generic_visit(self, node: ast.AST) -> ast.AST:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            node.decorator_list = without_tiers(node.decorator_list)
        return super().generic_visit(node)

    def visit_Call(self, node: ast.Call) -> ast.expr:
        if mark_name(node) in OUTSIDE_CI:
            return node.func
        if mark_name(node) == "skipif":
            node.keywords = [each for each in node.keywords if each.arg != "reason"]
        self.generic_visit(node)
        match node.func:
            case ast.Attribute(ast.Name("pytest"), "param"):
                return _plain_case(node)
            case ast.Attribute(ast.Name("pytest"), "skip"):
                node.args = []
        return node


def _plain_case(case: ast.Call) -> ast.expr:
    """Turn `pytest.param(1, 2, marks=pytest.mark.slow)` into `(1, 2)`. A case with an id or other marks keeps them."""
    marks = [mark for each in case.keywords if each.arg == "marks" for mark in as_list(each.value)]
    kept = [mark for mark in marks if mark_name(mark) not in _WITHOUT_EFFECT]
    case.keywords = [each for each in case.keywords if each.arg != "marks"]
    if kept:
        case.keywords.append(ast.keyword("marks", ast.List(kept, ast.Load())))
    if case.keywords:
        return case
    return case.args[0] if len(case.args) == 1 else ast.Tuple(case.args, ast.Load())
