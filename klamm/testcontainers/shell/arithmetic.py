"""Evaluates the shell's integer arithmetic, as far as counters and time spans need it."""

from __future__ import annotations

import ast
import operator
import re
from collections.abc import Callable, Mapping
from typing import Final

from klamm.testcontainers.errors import Refused
from klamm.testcontainers.shell.syntax import NAME


def calculate(text: str, variables: Mapping[str, str], assign: Callable[[str, str], None]) -> int:
    """Return the value of an expression such as `i < 3`, `i += 2` or `i++`. Raises Refused."""
    text = " ".join(text.split())
    if match := re.fullmatch(rf"({NAME})([-+])\2", text):
        before = _evaluate(match[1], variables)
        calculate(f"{match[1]} {match[2]}= 1", variables, assign)
        return before
    if match := re.fullmatch(rf"([-+])\1({NAME})", text):
        return calculate(f"{match[2]} {match[1]}= 1", variables, assign)
    if match := re.fullmatch(rf"({NAME}) ?([-+*]?)=(?!=) ?(.+)", text):
        name, sign, expression = match.groups()
        if sign:
            expression = f"{name} {sign} ({expression})"
        value = _evaluate(expression, variables)
        assign(name, str(value))
        return value
    return _evaluate(text, variables)


def _evaluate(text: str, variables: Mapping[str, str]) -> int:
    numeric = re.sub(NAME, lambda name: f"({variables.get(name[0]) or 0})", text)
    try:
        if "++" in numeric or "--" in numeric:  # Python would read two signs
            raise ValueError
        return _value(ast.parse(numeric, mode="eval").body)
    except ZeroDivisionError:
        raise Refused("a shell script divides by 0") from None
    except (SyntaxError, ValueError, KeyError, RecursionError, MemoryError):
        raise Refused("klamm's containers support only integers, + - * / % and comparisons in `((...))`") from None


def _value(node: ast.expr) -> int:
    match node:
        case ast.Constant(value=int(number)):
            return number
        case ast.UnaryOp(op=ast.USub(), operand=operand):
            return -_value(operand)
        case ast.BinOp(left=left, op=sign, right=right) | ast.Compare(left=left, ops=[sign], comparators=[right]):
            result = _OPERATORS[type(sign)](_value(left), _value(right))
            return (result + 2**63) % 2**64 - 2**63  # the shell's integers have 64 bits
    raise ValueError


def _quotient(left: int, right: int) -> int:
    """Divide, and round toward zero as C does."""
    size = abs(left) // abs(right)
    return size if left * right >= 0 else -size


_OPERATORS: Final[Mapping[type[ast.AST], Callable[[int, int], int]]] = {
    ast.Add: operator.add,
    ast.Sub: operator.sub,
    ast.Mult: operator.mul,
    ast.Div: _quotient,
    ast.Mod: lambda left, right: left - right * _quotient(left, right),
    ast.Eq: operator.eq,
    ast.NotEq: operator.ne,
    ast.Lt: operator.lt,
    ast.LtE: operator.le,
    ast.Gt: operator.gt,
    ast.GtE: operator.ge,
}
