"""Compiles a filter into a test of records. `filter_syntax.py` has the grammar."""

from __future__ import annotations

import operator
import re
from collections.abc import Callable
from datetime import UTC, datetime
from decimal import Decimal
from itertools import islice
from typing import Any, Final, TypeVar

from klamm.kproto.record_search import WORDS_MAX
from klamm.record_tools.deserializers import KEY, VALUE, ShownRecord, unescaped_json
from klamm.record_tools.filter_mistakes import doubts_about, refuse_mistakes
from klamm.record_tools.filter_syntax import FilterError as FilterError
from klamm.record_tools.filter_syntax import Term, alternatives_of, read_terms
from klamm.schemas.exact_json import Quantity, decimal_of, write_exact
from klamm.tuples import NamedTuple

_STEP: Final = re.compile(r"\.?([^.\[\]]+)|\[(\d+)\]")
_ORDERS: Final[dict[str, Callable[[Any, Any], bool]]] = {
    ">": operator.gt,
    "<": operator.lt,
    ">=": operator.ge,
    "<=": operator.le,
}
_STEPS_MAX: Final = 100
_DOUBTS_MAX: Final = 10
_WORD_BYTES_MAX: Final = 64
"""This limits the time of `find_candidates`, which may try each word at each byte."""
_BACKSLASH: Final = ord("\\")
_MISSES_CHECKED: Final = 100
"""How many records without a filter's field are searched for a similar name."""
_MISSING: Final = object()
_NUMERIC: Final = (int, float, Quantity)
_NUMBER: Final = re.compile(r"-?(\d{1,300}|\d{0,300}\.\d{1,300})([eE][-+]?\d{1,3})?")
_DAY: Final = re.compile(r"\d{4}-\d\d-\d\d")

RecordPredicate = Callable[[ShownRecord], bool]
_Source = TypeVar("_Source")


class RecordFilter(NamedTuple):
    """A compiled filter. Pass `test` to `ShownRecord.evaluate`, or use a `Selection` for many records."""

    test: RecordPredicate
    words: tuple[bytes, ...]
    """Lower-case ASCII words, of which every match shows at least one. It is empty if the filter has no such words."""


def parse_filter(text: str, on_doubt: Callable[[str], object] = lambda _: None) -> RecordFilter | None:
    """Compile a filter. Returns None for an empty filter; raises FilterError for an invalid one.

    `on_doubt` gets warnings of terms that may not do what their author means, now or when they meet a record.
    """
    terms = read_terms(text)
    if not terms:
        return None
    refuse_mistakes(terms)
    alternatives = alternatives_of(terms)
    groups = [_all([_compiled(term, on_doubt) for term in alternative]) for alternative in alternatives]
    for doubt in dict.fromkeys(islice(doubts_about(terms, alternatives), _DOUBTS_MAX)):
        on_doubt(doubt)
    return RecordFilter(_any(groups), _required_words(alternatives))


def _required_words(alternatives: list[list[Term]]) -> tuple[bytes, ...]:
    """Return words of which each match must contain one, or nothing if there are no such words.

    Only an alternative's first term counts: `red car or blue` gives `red` and `blue`, and `value.id=7 red` gives
    nothing. Skipping a record because of a later term would hide the warnings of the terms before it.
    """
    if len(alternatives) >= WORDS_MAX:  # `Selection` adds a word
        return ()
    words = []
    for first, *_ in alternatives:
        is_search = not first.field or (first.field in ("key", "value") and first.op == ":")
        if not is_search or first.is_negated or not first.text.isascii() or not 0 < len(first.text) <= _WORD_BYTES_MAX:
            return ()
        words.append(first.text.lower().encode())
    return tuple(words)


def _any(tests: list[RecordPredicate]) -> RecordPredicate:
    return tests[0] if len(tests) == 1 else lambda record: any(test(record) for test in tests)


def _compiled(term: Term, on_doubt: Callable[[str], object]) -> RecordPredicate:
    test = _field(term, on_doubt) if term.field else _anywhere(term.text)
    return _negated(test) if term.is_negated else test


def _all(tests: list[RecordPredicate]) -> RecordPredicate:
    return tests[0] if len(tests) == 1 else lambda record: all(test(record) for test in tests)


def _negated(test: RecordPredicate) -> RecordPredicate:
    return lambda record: not test(record)


def _part_contains(part: str, wanted: str) -> RecordPredicate:
    """Return a case-insensitive substring test for the key or value. Most records are searched without decoding."""
    folded, raw = wanted.casefold(), wanted.lower().encode("utf-8", "replace")
    is_ascii, is_number = wanted.isascii(), _is_integer(wanted)

    def is_in_bytes(data: bytes) -> bool:
        return raw in data.lower() if is_ascii else folded in data.decode("utf-8", "replace").casefold()

    def test(candidate: ShownRecord) -> bool:
        data = candidate.data(part)
        if data is None:
            return False
        if candidate.is_literal(part):
            if is_in_bytes(data):
                return True
            may_be_shown_as_number = is_number and len(data) in (4, 8)
            if _BACKSLASH not in data and not may_be_shown_as_number:
                return False
        elif candidate.is_opaque(part) and is_in_bytes(data):
            return True
        return folded in candidate.shown(part).text.casefold() or folded in candidate.unescaped(part).casefold()

    return test


def _header_contains(name: str | None, wanted: str) -> RecordPredicate:
    folded = wanted.casefold()

    def is_in_value(data: bytes | None) -> bool:
        text = _header_text(data) or ""
        return folded in text.casefold() or folded in unescaped_json(text).casefold()

    def test(candidate: ShownRecord) -> bool:
        return any(
            is_in_value(data) or (name is None and folded in header.casefold())
            for header, data in candidate.record.headers
            if name is None or header == name
        )

    return test


def _anywhere(wanted: str) -> RecordPredicate:
    in_key, in_value = _part_contains(KEY, wanted), _part_contains(VALUE, wanted)
    in_header = _header_contains(None, wanted)

    def test(candidate: ShownRecord) -> bool:
        return in_value(candidate) or in_key(candidate) or (bool(candidate.record.headers) and in_header(candidate))

    return test


def _is_integer(text: str) -> bool:
    return text.removeprefix("-").isdecimal()


def _field(term: Term, on_doubt: Callable[[str], object]) -> RecordPredicate:
    if term.op == "!=":  # so a record without the field matches, and no value of a repeated header may be equal
        return _negated(_field(term._replace(op="="), on_doubt))
    name = re.split(r"[.\[]", term.field, maxsplit=1)[0]
    steps = term.field[len(name) :]
    if name in ("header", "headers"):
        return _header(steps, term)
    if name in ("partition", "offset", "timestamp"):
        if steps or not _is_integer(term.text):
            unit = " of milliseconds since 1970" if name == "timestamp" else ""
            raise FilterError(f"{name} needs a number{unit}: {term.source}")
        if name == "timestamp" and re.fullmatch("1[0-9]{9}", term.text):
            on_doubt(f"`{term.source}` compares milliseconds since 1970. Seconds need three more zeros")
        return _compared(
            lambda candidate: candidate.partition if name == "partition" else getattr(candidate.record, name),
            term._replace(op="=" if term.op == ":" else term.op, is_quoted=False),
        )
    part = KEY if name == KEY else VALUE
    if steps:
        return _inner_field(part, [index or key for key, index in _STEP.findall(steps)], term, on_doubt)
    if term.op == ":":
        return _part_contains(part, term.text)
    matches: RecordPredicate = _compared(lambda candidate: candidate.tree(part), term)
    if term.op == "=" and term.is_quoted:  # text that happens to be JSON, such as `null`, also equals itself
        raw = term.text.encode("utf-8", "replace")
        return lambda candidate: matches(candidate) or candidate.data(part) == raw
    return matches


def _inner_field(part: str, route: list[str], term: Term, on_doubt: Callable[[str], object]) -> RecordPredicate:
    if len(route) > _STEPS_MAX:
        raise FilterError(f"a field in a filter can have up to {_STEPS_MAX} levels")
    misses_left = _MISSES_CHECKED

    def field_of(candidate: ShownRecord) -> Any:
        nonlocal misses_left
        tree = candidate.tree(part)
        value = _at(tree, route)
        if value is _MISSING and misses_left:
            misses_left -= 1
            if similar := _similar_name(tree, route):
                misses_left = 0
                on_doubt(f"a record has no field {term.field[:100]}, but it has the similar name {similar[:100]}")
        return value

    if term.op not in _ORDERS or _number(term.text) is not None:
        return _compared(field_of, term)
    has_warned = False

    def unless_number(candidate: ShownRecord) -> Any:
        """Hide a number, which is neither above nor below a text such as `10k` or a date."""
        nonlocal has_warned
        value = field_of(candidate)
        if isinstance(value, bool) or not isinstance(value, int | float):
            return value
        if not has_warned:
            has_warned = True
            on_doubt(f"`{term.source}` is false where the field is a number, such as {value!r}: compare it with one")
        return _MISSING

    return _compared(unless_number, term)


def _header(steps: str, term: Term) -> RecordPredicate:
    """Return a test that any value of a repeated header can pass."""
    name = steps[1:]
    if term.op == ":":
        return _header_contains(name or None, term.text)
    if not steps:
        raise FilterError(f"`{term.source[:50]}` needs a header's name, as in headers.trace=ab, or a colon: headers:ab")
    matches = _compared(_header_text, term)
    return lambda candidate: any(matches(data) for header, data in candidate.record.headers if header == name)


def _header_text(data: bytes | None) -> str | None:
    return None if data is None else data.decode("utf-8", "replace")


def _at(value: Any, route: list[str]) -> Any:
    """Return the value at the path `route` in a JSON value, or `_MISSING`.

    A name can contain dots, as in the console's columns: `http.status` also finds `{"http.status": 200}`.
    """
    if not route:
        return value
    if isinstance(value, list):
        step = route[0]
        if step.isdecimal() and len(step) < 10 and int(step) < len(value):
            return _at(value[int(step)], route[1:])
    elif isinstance(value, dict):
        if len(route) == 1:
            return value.get(route[0], _MISSING)
        for count in range(1, len(route) + 1):
            name = ".".join(route[:count])
            if name in value and (found := _at(value[name], route[count:])) is not _MISSING:
                return found
    return _MISSING


def _similar_name(value: Any, route: list[str]) -> str:
    """Return a field that differs from the route's first missing name only in case or underscores, or "".

    For example, Protobuf's `order_ref` is often known by its JSON name, `orderRef`.
    """
    for step in route:
        inner = _at(value, [step])
        if inner is _MISSING and isinstance(value, dict):
            wanted = step.replace("_", "").lower()
            return next((name for name in islice(value, 1000) if name.replace("_", "").lower() == wanted), "")
        value = inner
    return ""


def _compared(find: Callable[[_Source], Any], term: Term) -> Callable[[_Source], bool]:
    """Return a test that compares the field selected by `find` with the term's text. The operator is not `!=`.

    Numbers are compared exactly, and times chronologically. An Avro date or time can also be compared as its underlying
    number.
    """
    op, wanted = term.op, term.text
    number, moment, folded = _number(wanted), _moment(wanted), wanted.casefold()

    def sides(value: Any) -> tuple[Any, Any]:
        if number is not None and (op in _ORDERS or isinstance(value, _NUMERIC)):
            own_number = value.number if isinstance(value, Quantity) else _number(value)
            return own_number, number
        if moment is not None and isinstance(value, str) and (own := _moment(value)) is not None:
            return own, moment
        return _text(value), wanted

    def equals(candidate: _Source) -> bool:
        if (value := find(candidate)) is _MISSING:
            return False
        own, other = sides(value)
        return bool(own == other)

    def is_in_order(candidate: _Source) -> bool:
        if (value := find(candidate)) is _MISSING or value is None:
            return False
        own, other = sides(value)
        return own is not None and _ORDERS[op](own, other)

    def equals_as_text(value: Any) -> bool:
        return value is not _MISSING and value is not None and _text(value) == wanted

    is_time_with_space = moment is not None and " " in wanted  # it needs its quotes, so they do not ask for text
    if op == "=" and term.is_quoted and not is_time_with_space:
        return lambda candidate: equals_as_text(find(candidate))
    if op == "=":
        return equals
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
