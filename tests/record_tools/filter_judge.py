"""Generates filters from their meaning, and evaluates that meaning on decoded records without klamm's code.

A meaning is a list of alternatives, each a list of terms. `spell` writes it as people do. A filter in the documented
grammar must select what it means. One with a habit from another language may also be refused, or give a warning.
"""

import io
import json
import operator
import random
from contextlib import redirect_stderr
from typing import NamedTuple

from klamm.cli.commands.filtering import selection_of
from klamm.cli.connecting import report
from klamm.client.reading import Consumed
from klamm.kproto.records import Record
from klamm.runtime.steps import run_to_completion

TEXTS = {
    "name": ["Ann Lee", "Sandra", "O'Brien", "Müller", "Zoë 🙂", 'say "hi"', "a/b", "C:\\temp", "(retry)"],
    "status": ["done", "failed", "not sent"],
    "code": ["007", "7", "1e3", "1000", "null", "2020-01-01"],
}
NUMBERS = {"total": [-5, 7, 12.5, 200, 999, 1000, 25000], "http.status": [200, 404]}
"""`http.status` is one name with a dot, as loggers write it."""
TIMES = ["2020-01-01 09:00", "2020-01-01 10:00", "2021-06-15 23:30"]
ODD_CODES = [7, 1000, None, "2020-01-01T00:00:00Z"]
"""Values that equal a text of `TEXTS["code"]` only if that is read as a number, as null or as a time."""
WORDS = ["ann", "ann lee", "O'Brien", "müller", "zoë 🙂", "(retry)", '"hi"', "a/b", "c:\\temp", "failed", "sand"]
ORDERS = {">": operator.gt, "<": operator.lt, ">=": operator.ge, "<=": operator.le}

DOCUMENTED = ["and", "AND", "OR", "&&", "||", "==", "spaces", "space after", "space before", "'", "not", "NOT"]
FOREIGN = [
    "1,000", "1_000", "<>", "===", "=>", ":>", "!", "( )", "glued &&", "comma", "&", "no prefix", "[' ']", "contains",
    "unquoted time", "curly quotes", "not word", "single backslash", "*",
]  # fmt: skip


class Term(NamedTuple):
    field: str | None
    op: str
    value: object
    is_negated: bool


def rows_of(rng, count=60):
    rows = []
    for _ in range(count):
        row = {name: rng.choice(values) for name, values in (TEXTS | NUMBERS | {"at": TIMES}).items()}
        if rng.random() < 0.4:
            row["code"] = rng.choice(ODD_CODES)
        if rng.random() < 0.2:
            del row[rng.choice(list(row))]
        rows.append(row)
    return rows


def records_of(rng, rows):
    """Serialize the rows as Python does by default, without escapes, or with PHP's escaped slashes."""
    records = []
    for offset, row in enumerate(rows):
        text = json.dumps(row, ensure_ascii=rng.random() < 0.5)
        if rng.random() < 0.3:
            text = text.replace("/", "\\/")
        records.append(Consumed(("t", 0), Record(offset, 0, None, text.encode()), False))
    return records


def meaning_of(rng):
    return [[_term(rng) for _ in range(rng.choice([1, 1, 2]))] for _ in range(rng.choice([1, 1, 2]))]


def _term(rng):
    field, is_negated = rng.choice([None, None, "at", *TEXTS, *NUMBERS]), rng.random() < 0.25
    if field is None:
        return Term(None, ":", rng.choice(WORDS), is_negated)
    if field == "at":
        return Term(field, rng.choice(list(ORDERS)), rng.choice(TIMES), is_negated)
    if field in NUMBERS:
        return Term(field, rng.choice(["=", "!=", *ORDERS]), rng.choice(NUMBERS[field]), is_negated)
    op = rng.choice(["=", "!="] if field == "code" else ["=", "!=", ":"])
    value = rng.choice(TEXTS[field])
    return Term(field, op, value[:3] if op == ":" else value, is_negated)


def is_meant(meaning, row):
    return any(all(_holds(term, row) != term.is_negated for term in terms) for terms in meaning)


def _holds(term, row):
    if term.field is None:
        return any(term.value.lower() in str(value).lower() for value in row.values())
    own = row.get(term.field)
    if term.op in ("=", "!="):
        if isinstance(term.value, str) and own is not None:
            own = str(own)
        return (own == term.value) == (term.op == "=")
    if own is None:
        return False
    return term.value.lower() in own.lower() if term.op == ":" else ORDERS[term.op](own, term.value)


def spell(meaning, habits):
    """Write a meaning as a filter, with those of the `habits` that apply to it."""
    both = _first(habits, {"and": " and ", "AND": " AND ", "&&": " && ", "&": " & ", "comma": ", "}, " ")
    either = _first(habits, {"OR": " OR ", "||": " || "}, " or ")
    groups = []
    for terms in meaning:
        has_word = any(term.field is None for term in terms)
        joint = "&&" if "glued &&" in habits else both
        if has_word and joint in ("&&", ", "):  # a word may well contain these
            joint = " "
        text = joint.join(_spell_term(term, habits) for term in terms)
        groups.append(f"({text})" if "( )" in habits and not has_word else text)
    return either.join(groups)


def _first(habits, spellings, default):
    return next((spellings[habit] for habit in habits if habit in spellings), default)


def _spell_term(term, habits):
    value = _spell_value(term, habits)
    if term.field is None:
        return (_first(habits, {"not word": "not ", "!": "!"}, "-") if term.is_negated else "") + value
    field = _first(habits, {"no prefix": term.field, "[' ']": f"value['{term.field}']"}, f"value.{term.field}")
    spellings = {
        "=": {"==": "==", "===": "==="},
        "!=": {"<>": "<>", "===": "!=="},
        ">=": {"=>": "=>", ":>": ":>="},
        ">": {":>": ":>"},
        ":": {"contains": " contains ", "*": "="},
    }
    op = _first(habits, spellings.get(term.op, {}), term.op)
    op = _first(habits, {"spaces": f" {op} ", "space after": f"{op} ", "space before": f" {op}"}, op)
    negation = _first(habits, {"not": "not ", "NOT": "NOT ", "!": "!"}, "-") if term.is_negated else ""
    return f"{negation}{field}{op}{value}"


def _spell_value(term, habits):
    value = term.value
    if not isinstance(value, str):
        return _first(habits, {"1,000": f"{value:,}", "1_000": f"{value:_}"}, str(value))
    if "*" in habits and term.field and term.op == ":":
        return f"*{value}*"
    if "unquoted time" in habits and term.field == "at":
        return value
    if "curly quotes" in habits:
        return f"\u201c{value}\u201d"
    escaped = value if "single backslash" in habits and value[-1] != "\\" else value.replace("\\", "\\\\")
    if "'" in habits:
        return "'" + escaped.replace("'", "\\'") + "'"
    if term.field == "code" or any(sign in value for sign in ' "\\') or value == "not":
        return '"' + escaped.replace('"', '\\"') + '"'
    return value


def selected(text, records):
    """Return the offsets that klamm selects, or None if it refuses the filter, and what it has said."""
    with redirect_stderr(io.StringIO()) as said:
        try:
            selection = selection_of([text], None, report)
            chosen = run_to_completion(selection.matching(records))
            selection.review(is_done=True)
        except ValueError as error:
            return None, str(error)
    return [each.record.offset for each in chosen], said.getvalue()


def draw_filter(rng):
    """Return a meaning, the habits of its spelling, the documented ones among them, and the filter."""
    meaning = meaning_of(rng)
    documented = rng.sample(DOCUMENTED, rng.choice([0, 1, 1, 3]))
    habits = rng.sample(FOREIGN, rng.choice([0, 1])) + documented
    return meaning, habits, documented, spell(meaning, habits)


def faults(seed, count):
    """Yield the habits, the filter and the fault for each of `count` filters that klamm misreads."""
    rng = random.Random(seed)
    rows = rows_of(rng)
    records = records_of(rng, rows)
    for _ in range(count):
        meaning, habits, documented, text = draw_filter(rng)
        meant = [offset for offset, row in enumerate(rows) if is_meant(meaning, row)]
        found, said = selected(text, records)
        is_documented = text == spell(meaning, documented)
        is_rightly_said = "is always true" in said and len(meant) == len(rows)
        if said and is_documented and not is_rightly_said:
            yield habits, text, said
        elif not said and found != meant:
            yield habits, text, f"selects {len(found)} records instead of {len(meant)}"
