"""The filter language: `"a phrase" key:42 value.customer.id=7 headers.trace-id:ab -partition:3`.

All terms must match; `or` separates alternatives. A word without a field matches key, value or a header.
"""

from __future__ import annotations

import operator
import re
from collections.abc import Callable
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any, Final, TypeVar

from klamm.record_tools.deserializers import ShownRecord
from klamm.schemas.exact_json import Quantity, decimal_of, write_exact

_TERM: Final = re.compile(
    r"""\s*(?P<not>-)?
        (?:(?P<path>(?:key|value|headers?|partition|offset|timestamp)(?:[.\[][^\s:=!<>"]*)?)(?P<op>:|!=|>=|<=|=|>|<))?
        (?:"(?P<quoted>(?:[^"\\]|\\.)*)"|(?P<word>[^\s"]\S*))?""",
    re.VERBOSE,
)
_STEP: Final = re.compile(r"\.?([^.\[\]]+)|\[(\d+)\]")
_ORDERS: Final[dict[str, Callable[[Any, Any], bool]]] = {
    ">": operator.gt,
    "<": operator.lt,
    ">=": operator.ge,
    "<=": operator.le,
}
_MISSING: Final = object()
_NUMBER: Final = re.compile(r"-?(\d{1,300}|\d{0,300}\.\d{1,300})([eE][-+]?\d{1,3})?")
_DAY: Final = re.compile(r"\d{4}-\d\d-\d\d")

RecordPredicate = Callable[[ShownRecord], bool]
_Source = TypeVar("_Source")


class FilterError(ValueError):
    """An invalid filter."""


def parse_filter(text: str) -> RecordPredicate | None:
    """Compile a filter into a predicate. Returns None for an empty filter; raises FilterError for an invalid one."""
    alternatives: list[list[RecordPredicate]] = [[]]
    position = 0
    while text[position:].strip():
        term = _TERM.match(text, position)
        assert term is not None
        word, quoted, path = term["word"], term["quoted"], term["path"]
        if term.end() == position or (word is None and quoted is None and path is None):
            raise FilterError(f"the filter has a syntax error at: {text[position:].strip()[:50]}")
        position = term.end()
        if word is not None and word.lower() == "or" and path is None and not term["not"]:
            alternatives.append([])
            continue
        wanted = re.sub(r"\\(.)", r"\1", quoted) if quoted is not None else word or ""
        test = _anywhere(wanted) if path is None else _field(path, term["op"], wanted)
        alternatives[-1].append(_negated(test) if term["not"] else test)
    if not alternatives[-1]:
        if len(alternatives) == 1:
            return None
        raise FilterError("the filter ends with `or`")
    if not all(alternatives):
        raise FilterError("the filter has nothing before `or`")
    groups = [_all(tests) for tests in alternatives]
    return groups[0] if len(groups) == 1 else lambda record: any(group(record) for group in groups)


def _all(tests: list[RecordPredicate]) -> RecordPredicate:
    return tests[0] if len(tests) == 1 else lambda record: all(test(record) for test in tests)


def _negated(test: RecordPredicate) -> RecordPredicate:
    return lambda record: not test(record)


def _part_contains(part: int, wanted: str) -> RecordPredicate:
    """Return a case-insensitive substring test for the key or value. Most records are searched without decoding."""
    folded, raw = wanted.casefold(), wanted.lower().encode("utf-8", "replace")
    is_ascii = wanted.isascii()

    def test(candidate: ShownRecord) -> bool:
        data = candidate.data(part)
        if data is None:
            return False
        if is_ascii and candidate.is_literal(part):
            return raw in data.lower()
        return folded in candidate.shown(part).text.casefold()

    return test


def _header_contains(name: str | None, wanted: str) -> RecordPredicate:
    folded = wanted.casefold()

    def test(candidate: ShownRecord) -> bool:
        return any(
            folded in (data or b"").decode("utf-8", "replace").casefold()
            or (name is None and folded in header.casefold())
            for header, data in candidate.record.headers
            if name is None or header == name
        )

    return test


def _anywhere(wanted: str) -> RecordPredicate:
    in_key, in_value, in_header = _part_contains(0, wanted), _part_contains(1, wanted), _header_contains(None, wanted)
    raw, is_ascii = wanted.lower().encode("utf-8", "replace"), wanted.isascii()

    def test(candidate: ShownRecord) -> bool:
        _, _, key, value, headers, _ = candidate.record
        if is_ascii and not headers and candidate.is_literal(1) and candidate.is_literal(0):  # the common case
            return raw in (value or b"").lower() or raw in (key or b"").lower()
        return in_value(candidate) or in_key(candidate) or in_header(candidate)

    return test


def _field(path: str, op: str, wanted: str) -> RecordPredicate:
    name = re.split(r"[.\[]", path, maxsplit=1)[0]
    steps = path[len(name) :]
    if name in ("header", "headers"):
        if op == ":":
            return _header_contains(steps[1:] or None, wanted)
        return _header_compared(steps[1:], op, wanted)
    if name in ("partition", "offset", "timestamp"):
        if steps or not re.fullmatch(r"-?\d+", wanted):
            raise FilterError(f"{name} needs a number: {path}{op}{wanted}")
        return _compared(
            lambda candidate: candidate.partition if name == "partition" else getattr(candidate.record, name),
            "=" if op == ":" else op,
            wanted,
        )
    part = 0 if name == "key" else 1
    if op == ":" and not steps:
        return _part_contains(part, wanted)
    route = [index or key for key, index in _STEP.findall(steps)]
    return _compared(lambda candidate: _at(candidate.tree(part), route), op, wanted)


def _header_compared(name: str, op: str, wanted: str) -> RecordPredicate:
    """A repeated header matches if any of its values does. For `!=`, none may be equal."""
    if op == "!=":
        return _negated(_header_compared(name, "=", wanted))
    matches = _compared(_header_text, op, wanted)
    return lambda candidate: any(matches(data) for header, data in candidate.record.headers if header == name)


def _header_text(data: bytes | None) -> str | None:
    return None if data is None else data.decode("utf-8", "replace")


def _at(value: Any, route: list[str]) -> Any:
    """Return the value at the path `route` in a JSON value, or `_MISSING`."""
    for step in route:
        if isinstance(value, dict) and step in value:
            value = value[step]
        elif isinstance(value, list) and step.isdecimal() and len(step) < 10 and int(step) < len(value):
            value = value[int(step)]
        else:
            return _MISSING
    return value


def _compared(find: Callable[[_Source], Any], op: str, wanted: str) -> Callable[[_Source], bool]:
    """Return a test that compares the field selected by `find` with `wanted`.

    Numbers are compared exactly, and times chronologically. An Avro date or time can also be compared as its underlying
    number.
    """
    number, moment, folded = _number(wanted), _moment(wanted), wanted.casefold()

    def sides(value: Any) -> tuple[Any, Any]:
        if number is not None and (op in _ORDERS or isinstance(value, Quantity | int | float)):
            return value.number if isinstance(value, Quantity) else _number(value), number
        if moment is not None and isinstance(value, str) and (own := _moment(value)) is not None:
            return own, moment
        return _text(value), wanted

    def equals(value: Any) -> bool:
        return value is not _MISSING and bool(operator.eq(*sides(value)))

    def is_in_order(candidate: _Source) -> bool:
        if (value := find(candidate)) is _MISSING or value is None:
            return False
        own, other = sides(value)
        return own is not None and _ORDERS[op](own, other)

    if op == "=":
        return lambda candidate: equals(find(candidate))
    if op == "!=":
        return lambda candidate: not equals(find(candidate))
    if op == ":":
        return lambda candidate: (value := find(candidate)) is not _MISSING and folded in _text(value).casefold()
    return is_in_order


def _text(value: Any) -> str:
    return value if isinstance(value, str) else write_exact(value, " ")


def _number(value: Any) -> int | Decimal | None:
    if type(value) is int:
        return value
    return None if isinstance(value, str) and not _NUMBER.fullmatch(value) else decimal_of(value)


def _moment(text: str) -> datetime | None:
    """Parse an ISO 8601 date or time, or return None. The defaults are midnight and UTC."""
    try:
        moment = datetime.fromisoformat(text) if _DAY.match(text) else None
    except ValueError:
        return None
    return moment if moment is None or moment.tzinfo else moment.replace(tzinfo=UTC)
