"""Compiles a filter into a test of records. `filter_syntax.py` has the grammar."""

from __future__ import annotations

import math
import operator
import re
from collections.abc import Callable, Iterator, Sequence
from datetime import datetime
from decimal import Decimal
from itertools import chain, islice, product
from typing import Any, Final, TypeVar

from klamm.client.positions import parse_time
from klamm.kproto.record_search import WORDS_MAX
from klamm.record_tools.deserializers import KEY, VALUE, ShownRecord, Undecoded, unescaped_json
from klamm.record_tools.field_paths import MISSING, route_of, value_at
from klamm.record_tools.filter_mistakes import doubts_about, evident_mistakes, refuse_mistakes
from klamm.record_tools.filter_syntax import IS_NOT_NULL, IS_NULL, Term, alternatives_of, is_number, read_terms
from klamm.record_tools.filter_syntax import FilterError as FilterError
from klamm.record_tools.term_facts import FilterFacts, TermFacts, WordFacts
from klamm.schemas.exact_json import Quantity, decimal_of, write_exact
from klamm.system.iso_times import parse_iso_time
from klamm.tuples import NamedTuple

_ORDERS: Final[dict[str, Callable[[Any, Any], bool]]] = {
    ">": operator.gt,
    "<": operator.lt,
    ">=": operator.ge,
    "<=": operator.le,
}
_STEPS_MAX: Final = 100
_DOUBTS_MAX: Final = 10
_COMBINATIONS_MAX: Final = 100_000
_WORD_BYTES_MAX: Final = 64
"""This limits the time of `find_candidates`, which may try each word at each byte."""
_BACKSLASH: Final = ord("\\")
_OBSERVED_TERMS_MAX: Final = 20
"""How many comparisons keep facts. A filter with more is generated, and mostly repeats one field."""
_LONG_LIKE_ID_MIN: Final = 1 << 24
"""The smallest long that begins like a schema id."""
_NUMERIC: Final = (int, float, Quantity)
_CONTAINERS: Final = (list, dict)
_DAY: Final = re.compile(r"\d{4}-\d\d-\d\d")

RecordPredicate = Callable[[ShownRecord], bool]
_Finder = Callable[[ShownRecord], Any]
"""Returns the field that a term compares, or `MISSING`."""
_Source = TypeVar("_Source")


class RecordFilter(NamedTuple):
    """A compiled filter. It collects `facts` as it runs, so compile it again for each search. See `Selection`."""

    test: RecordPredicate
    words: tuple[bytes, ...]
    """Lower-case ASCII words, of which every match shows at least one. It is empty if the filter has no such words."""
    doubts: list[str]
    """The warnings that follow from the filter's text alone."""
    mistakes: list[str]
    """The warnings of that kind that leave no doubt."""
    facts: FilterFacts
    parts_with_fields: frozenset[str]
    """The parts, of key and value, in which a term looks for a field."""
    parts_unlike_longs: frozenset[str]
    """The parts that a term compares with something that is not a large number."""

    def needs_schema(self, undecoded: Undecoded) -> bool:
        """Return whether the filter's result for a record is unknown, because this part could not be decoded."""
        if not undecoded.may_be_long or undecoded.part in self.parts_with_fields:
            return True
        # With a registry, the schema has not fitted, so this is a long. Without one, only the filter can tell.
        return not self.facts.has_registry and undecoded.part in self.parts_unlike_longs


def parse_filter(*texts: str) -> RecordFilter | None:
    """Compile filters that must all match. Returns None if all are empty; raises FilterError for an invalid one."""
    filters: list[list[list[Term]]] = []
    doubts: list[str] = []
    mistakes: list[str] = []
    for terms in filter(None, map(read_terms, texts)):
        refuse_mistakes(terms)
        filters.append(alternatives_of(terms))
        doubts += dict.fromkeys(islice(doubts_about(terms, filters[-1]), _DOUBTS_MAX))
        mistakes += dict.fromkeys(islice(evident_mistakes(filters[-1]), _DOUBTS_MAX))
    if not filters:
        return None
    if math.prod(map(len, filters)) > _COMBINATIONS_MAX:
        raise FilterError(f"the filters' alternatives have more than {_COMBINATIONS_MAX:,} combinations")
    alternatives = [list(chain.from_iterable(each)) for each in product(*filters)]  # (A or B) and C is A C or B C
    terms = [term for each in filters for alternative in each for term in alternative]
    facts = FilterFacts()
    test = _any(list(_compiled_alternatives(alternatives, facts)))
    words = (WordFacts.of(term, _anywhere(term.text)) for term in terms[:_OBSERVED_TERMS_MAX])
    facts.words = [each for each in words if each is not None]
    with_fields = frozenset(_name_of(term) for term in terms if term.field != _name_of(term))
    unlike_longs = frozenset(part for term in terms for part in _parts_unlike_long(term))
    return RecordFilter(test, _required_words(alternatives), doubts, mistakes, facts, with_fields, unlike_longs)


def _name_of(term: Term) -> str:
    """Return the first name of a term's field, such as `value` for `value.items[0]`."""
    return term.field.partition(".")[0].partition("[")[0]


def _parts_unlike_long(term: Term) -> tuple[str, ...]:
    """Return the parts that a term does not expect to be a large long.

    With a schema id, 8 bytes leave room for a number of up to seven digits, or for two letters. A search without a
    field for anything else hardly means such a key.
    """
    number = _number(term.text)
    is_large = number is not None and number >= _LONG_LIKE_ID_MIN
    if term.field:
        # Every number that fits beside a schema id is below a large one, so `key<20000000` may mean such keys too.
        needs_large = is_large and term.op not in ("<", "<=")
        return () if needs_large or term.is_null_comparison else (term.field,)
    fits_beside_id = len(term.text) <= 2 or (number is not None and not is_large)
    return (KEY, VALUE) if fits_beside_id else (VALUE,)


def _compiled_alternatives(alternatives: list[list[Term]], facts: FilterFacts) -> Iterator[RecordPredicate]:
    equality: TermFacts | None = None  # the `id=7` before `or 8 or 9`
    for index, alternative in enumerate(alternatives):
        precedes_word = index + 1 < len(alternatives) and _is_one_word(alternatives[index + 1])
        tests, observed = [], []
        for term in alternative:
            may_observe = len(facts.terms) < _OBSERVED_TERMS_MAX
            compiler = _TermCompiler(term, may_observe, precedes_word and term is alternative[-1])
            tests.append(compiler.compile())
            if compiler.facts is not None:
                facts.terms.append(compiler.facts)
                observed.append(compiler.facts)
        test = _all(tests)
        if counted := [each for each in observed if each.term.holds_if_missing]:
            test = _counting(test, counted)
        last = alternative[-1]
        if equality is not None and _is_one_word(alternative):
            test = _noting_word(test, last.text, equality)
        else:
            equality = compiler.facts if last.op == "=" and not last.is_negated else None
        yield test


def _is_one_word(alternative: list[Term]) -> bool:
    return len(alternative) == 1 and alternative[0].is_bare_word


def _counting(test: RecordPredicate, counted: list[TermFacts]) -> RecordPredicate:
    def counting(record: ShownRecord) -> bool:
        if not test(record):
            return False
        for facts in counted:
            facts.selected += 1
        return True

    return counting


def _noting_word(test: RecordPredicate, word: str, facts: TermFacts) -> RecordPredicate:
    def noting(record: ShownRecord) -> bool:
        if not test(record):
            return False
        facts.note_or_word(record, word)
        return True

    return noting


def _noting_equality(is_equal: RecordPredicate, facts: TermFacts) -> RecordPredicate:
    def noting(record: ShownRecord) -> bool:
        if is_equal(record):
            facts.has_been_equal = True
            return True
        return False

    return noting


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


def _all(tests: list[RecordPredicate]) -> RecordPredicate:
    return tests[0] if len(tests) == 1 else lambda record: all(test(record) for test in tests)


def _negated(test: RecordPredicate) -> RecordPredicate:
    return lambda record: not test(record)


def _part_contains(part: str, wanted: str) -> RecordPredicate:
    """Return a case-insensitive substring test for the key or value. Most records are searched without decoding."""
    folded, raw = wanted.casefold(), wanted.lower().encode("utf-8", "replace")
    is_ascii, is_integer = wanted.isascii(), _is_integer(wanted)

    def is_in_bytes(data: bytes) -> bool:
        if is_ascii and data.isascii():
            return raw in data.lower()
        return folded in data.decode("utf-8", "replace").casefold()  # as for a field: `strasse` finds `Straße`

    def test(candidate: ShownRecord) -> bool:
        data = candidate.data(part)
        if data is None:
            return False
        if candidate.is_literal(part):
            if is_in_bytes(data):
                return True
            may_be_shown_as_number = is_integer and len(data) in (4, 8)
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


class _TermCompiler:
    """Compiles one term. Afterwards, `facts` is set if the term keeps any."""

    def __init__(self, term: Term, may_observe: bool, precedes_or_word: bool) -> None:
        self._term = term
        self._may_observe = may_observe
        self._has_stray_words = precedes_or_word or bool(term.next_words)
        self.facts: TermFacts | None = None

    def compile(self) -> RecordPredicate:
        term = self._term
        # These two are negations, so a record without the field matches, and no value of a repeated header may fit.
        opposite = {"!=": "=", IS_NULL: IS_NOT_NULL}.get(term.op)
        test = self._comparison(term._replace(op=opposite or term.op)) if term.field else _anywhere(term.text)
        if self.facts is not None and term.op in ("=", "!="):
            test = _noting_equality(test, self.facts)
        return _negated(test) if term.holds_if_missing else test

    def _observed(self, find: _Finder, part: str = "", route: Sequence[str] = ()) -> _Finder:
        """Return a function like `find` that also collects the term's facts."""
        if not self._may_observe:
            return find
        self.facts = TermFacts(self._term, find, part, list(route))
        return self.facts.observe

    def _note_misfit(self, value: Any) -> None:
        if self.facts is not None:
            self.facts.note_misfit(value)

    def _comparison(self, term: Term) -> RecordPredicate:
        name = _name_of(term)
        path = term.field[len(name) :]
        if name in ("header", "headers"):
            return self._header(path, term)
        if name in ("partition", "offset", "timestamp"):
            return self._position(name, term)
        part = KEY if name == KEY else VALUE
        return self._inner_field(part, route_of(path), term) if path else self._whole_part(part, term)

    def _position(self, name: str, term: Term) -> RecordPredicate:
        def find(candidate: ShownRecord) -> Any:
            return candidate.partition if name == "partition" else getattr(candidate.record, name)

        if term.field == "timestamp" and _DAY.match(term.text):
            term = term._replace(text=str(_timestamp_ms(term)))
        if term.field != name or not _is_integer(term.text):
            unit = " of milliseconds since 1970, or a time such as 2026-12-24T18:00Z" if name == "timestamp" else ""
            raise FilterError(f"{name} needs a number{unit}: {term.source}")
        term = term._replace(op="=" if term.op == ":" else term.op, is_quoted=False)
        return _compared(self._observed(find) if self._has_stray_words else find, term)

    def _whole_part(self, part: str, term: Term) -> RecordPredicate:
        def find(candidate: ShownRecord) -> Any:
            return candidate.tree(part)

        if term.op == ":":
            return _part_contains(part, term.text)
        has_facts = self._has_stray_words or term.op in _ORDERS  # a key or value is never missing
        on_misfit = self._note_misfit if term.op in _ORDERS else _ignore
        matches = _compared(self._observed(find) if has_facts else find, term, on_misfit)
        if term.op == "=" and term.is_quoted:  # text that happens to be JSON, such as `null`, also equals itself
            raw = term.text.encode("utf-8", "replace")
            return lambda candidate: matches(candidate) or candidate.data(part) == raw
        return matches

    def _inner_field(self, part: str, route: list[str], term: Term) -> RecordPredicate:
        if len(route) > _STEPS_MAX:
            raise FilterError(f"a field in a filter can have up to {_STEPS_MAX} levels")
        only_name = route[0] if len(route) == 1 else None

        def find(candidate: ShownRecord) -> Any:
            tree = candidate.tree(part)
            if only_name is not None and type(tree) is dict:  # the common case, without the cost of a call
                return tree.get(only_name, MISSING)
            return value_at(tree, route)

        field_of = self._observed(find, part, route)

        def unless_number(candidate: ShownRecord) -> Any:
            """Hide a number, which is neither above nor below a text such as `10k` or a date."""
            value = field_of(candidate)
            if isinstance(value, bool) or not isinstance(value, int | float):
                return value
            self._note_misfit(value)
            return MISSING

        is_order_of_texts = term.op in _ORDERS and _number(term.text) is None
        return _compared(unless_number if is_order_of_texts else field_of, term, self._note_misfit)

    def _header(self, path: str, term: Term) -> RecordPredicate:
        """Return a test that any value of a repeated header can pass."""
        name = path[1:]
        if term.op == ":" and not name:
            return _header_contains(None, term.text)
        if not path:
            advice = "needs a header's name, as in headers.trace=ab, or a colon: headers:ab"
            raise FilterError(f"`{term.source[:50]}` {advice}")

        def find(candidate: ShownRecord) -> Any:
            for header, data in candidate.record.headers:
                if header == name:
                    return _header_text(data)
            return MISSING

        first_value = self._observed(find, "headers", [name])
        if term.op == ":":
            contains = _header_contains(name, term.text)
            return lambda candidate: first_value(candidate) is not MISSING and contains(candidate)
        matches = _compared(_header_text, term, self._note_misfit)
        return lambda candidate: (
            first_value(candidate) is not MISSING
            and any(matches(data) for header, data in candidate.record.headers if header == name)
        )


def _timestamp_ms(term: Term) -> int:
    """Parse the ISO 8601 time of a `timestamp` term. Raises FilterError."""
    if term.op not in _ORDERS and _DAY.fullmatch(term.text):
        raise FilterError(f"`{term.source}` would compare with midnight only: give a range, with timestamp>= and <")
    try:
        return parse_time(term.text)
    except (ValueError, OverflowError):
        raise FilterError(f"`{term.source[:50]}` needs a time such as 2026-12-24 or 2026-12-24T18:00Z") from None


def _header_text(data: bytes | None) -> str | None:
    return None if data is None else data.decode("utf-8", "replace")


def _ignore(value: Any) -> None:
    pass


def _compared(
    find: Callable[[_Source], Any], term: Term, on_misfit: Callable[[Any], None] = _ignore
) -> Callable[[_Source], bool]:
    """Return a test that compares the field selected by `find` with the term's text. The operator is not a negation.

    Numbers are compared exactly, and times chronologically. An Avro date or time can also be compared as its underlying
    number. `on_misfit` gets each field whose type cannot be compared with the text.
    """
    op, wanted = term.op, term.text
    number, moment, folded = _number(wanted), _moment(wanted), wanted.casefold()
    fits_container = term.is_null_comparison or wanted.startswith(("[", "{"))

    def sides(value: Any) -> tuple[Any, Any]:
        if number is not None and (op in _ORDERS or isinstance(value, _NUMERIC)):
            own_number = value.number if isinstance(value, Quantity) else _number(value)
            return own_number, number
        if moment is not None and isinstance(value, str) and (own := _moment(value)) is not None:
            return own, moment
        if isinstance(value, _CONTAINERS) and not fits_container:
            on_misfit(value)
        return _text(value), wanted

    def equals(candidate: _Source) -> bool:
        if (value := find(candidate)) is MISSING:
            return False
        own, other = sides(value)
        return bool(own == other)

    def is_in_order(candidate: _Source) -> bool:
        if (value := find(candidate)) is MISSING or value is None:
            return False
        own, other = sides(value)
        if own is None:
            on_misfit(value)
            return False
        return _ORDERS[op](own, other)

    def equals_as_text(value: Any) -> bool:
        if isinstance(value, _CONTAINERS) and not fits_container:
            on_misfit(value)
        return value is not MISSING and value is not None and _text(value) == wanted

    is_time_with_space = moment is not None and " " in wanted  # it needs its quotes, so they do not ask for text
    if op == "=" and term.is_quoted and not is_time_with_space:
        return lambda candidate: equals_as_text(find(candidate))
    if op == IS_NOT_NULL:
        return lambda candidate: (value := find(candidate)) is not MISSING and value is not None
    if op == "=":
        return equals
    if op == ":":
        return lambda candidate: (value := find(candidate)) is not MISSING and folded in _text(value).casefold()
    return is_in_order


def _text(value: Any) -> str:
    return value if isinstance(value, str) else write_exact(value, " ")


def _number(value: Any) -> int | Decimal | None:
    if type(value) is int:
        return value
    return None if isinstance(value, str) and not is_number(value) else decimal_of(value)


def _moment(text: str) -> datetime | None:
    """Parse an ISO 8601 date or time, or return None. The defaults are midnight and UTC."""
    try:
        return parse_iso_time(text) if _DAY.match(text) else None
    except ValueError:
        return None
