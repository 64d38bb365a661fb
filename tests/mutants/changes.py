"""The one-line bugs that can be put into the functions of a source file."""

import ast
from collections import Counter
from types import CodeType
from typing import NamedTuple

_OTHER = {
    ast.Lt: ast.LtE, ast.LtE: ast.Lt, ast.Gt: ast.GtE, ast.GtE: ast.Gt,
    ast.Add: ast.Sub, ast.Sub: ast.Add, ast.BitOr: ast.BitAnd, ast.BitAnd: ast.BitOr,
}  # fmt: skip
_QUIET = ("log.debug", "log.info", "log.warning", "log.error", "log.exception", "_logger.")
"""Calls that only write to the broker's log."""


class Mutant(NamedTuple):
    """`name` has no line number, so that it stays the same when other lines change."""

    name: str
    path: str
    lines: range
    function: str
    parent: ast.AST
    old: ast.AST
    new: ast.AST
    module: ast.Module

    def code(self) -> CodeType:
        """The function with the bug. This changes the syntax tree, so call it in a process of its own."""
        for field, value in ast.iter_fields(self.parent):
            if value is self.old:
                setattr(self.parent, field, self.new)
            elif isinstance(value, list):
                value[:] = [self.new if each is self.old else each for each in value]
        codes = [compile(ast.fix_missing_locations(self.module), self.path, "exec")]
        for code in codes:
            codes += (constant for constant in code.co_consts if isinstance(constant, CodeType))
        named = [code for code in codes if code.co_qualname == self.function and code.co_firstlineno <= self.lines[0]]
        return max(named, key=lambda code: code.co_firstlineno)


def mutants_of(path):
    module, seen = ast.parse(path.read_text(encoding="utf-8")), Counter()
    for name, function in _functions(module, ""):
        for parent, old, statement in _nodes(function, function.body, None):
            for new in _changes(parent, old):
                text = f"{path.stem}.{name}: {_text(old)} -> {_text(new)}"
                seen[text] += 1
                lines = range(statement.lineno, old.end_lineno + 1)
                text += f" #{seen[text]}" if seen[text] > 1 else ""
                yield Mutant(text, str(path), lines, name, parent, old, new, module)


def _functions(node, prefix):
    for child in node.body:
        if isinstance(child, ast.ClassDef):
            yield from _functions(child, f"{prefix}{child.name}.")
        elif isinstance(child, ast.FunctionDef | ast.AsyncFunctionDef) and child.name != "__repr__":
            yield prefix + child.name, child


def _nodes(parent, children, statement):
    """(parent, node, its statement) for all that runs, except messages, assertions and annotations."""
    for node in children:
        if isinstance(node, ast.Assert | ast.JoinedStr | ast.arguments):
            continue
        if isinstance(node, ast.Expr) and (isinstance(node.value, ast.Constant) or _text(node).startswith(_QUIET)):
            continue
        inner = node if isinstance(node, ast.stmt) else statement
        yield parent, node, inner
        annotations = getattr(node, "annotation", None), getattr(node, "returns", None)
        yield from _nodes(node, [child for child in ast.iter_child_nodes(node) if child not in annotations], inner)


def _changes(parent, node):
    if isinstance(parent, ast.If | ast.IfExp) and node is parent.test:
        yield from (ast.Constant(False), ast.Constant(True))
    match node:
        case ast.BoolOp(op, values):
            for dropped in values:
                rest = [value for value in values if value is not dropped]
                yield rest[0] if len(rest) == 1 else ast.BoolOp(op, rest)
        case ast.Compare(left, ops, comparators):
            for op in (op for op in ops if type(op) in _OTHER):
                at = [each is op for each in ops].index(True)
                yield ast.Compare(left, [*ops[:at], _OTHER[type(op)](), *ops[at + 1 :]], comparators)
        case ast.BinOp(left, op, right) if type(op) in _OTHER:
            yield ast.BinOp(left, _OTHER[type(op)](), right)
        case ast.Call(ast.Name("min" | "max"), [_, _] as arguments):
            yield from arguments
        case ast.Call(ast.Attribute(attr="_replace") as function, [], keywords):
            for dropped in keywords:
                yield ast.Call(function, [], [keyword for keyword in keywords if keyword is not dropped])
        case ast.Return(ast.Constant(bool() as value)):
            yield ast.Return(ast.Constant(not value))
        case ast.Expr(ast.Call()) | ast.AugAssign() | ast.Delete() | ast.Assign([ast.Attribute() | ast.Subscript()]):
            yield ast.Pass()


def _text(node):
    if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute) and node.func.attr == "_replace":
        return f"_replace({', '.join(keyword.arg for keyword in node.keywords)})"
    return ast.unparse(node)
