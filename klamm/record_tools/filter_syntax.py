"""Parses a filter, such as `"a phrase" key:42 and value.total > 100 or -partition=3`.

    filter       = alternative { ("or" | "||") alternative }
    alternative  = term { ["and" | "&&"] term }
    term         = ["-"] text | ["-" | "not"] comparison
    comparison   = field operator text | field "is" ["not"] "null"
    field        = ("key" | "value") { "." NAME | "[" INDEX "]" } | "headers" ["." NAME]
                   | "partition" | "offset" | "timestamp"
    operator     = ":" | "=" | "==" | "!=" | "<" | "<=" | ">" | ">="
    text         = WORD | '"' CHARACTERS '"' | "'" CHARACTERS "'"

Keywords ignore case, and an operator may have spaces around it. A word ends only at whitespace, so `O'Brien` and
`(retry)` are words. Almost any text therefore parses, and `filter_mistakes.py` looks for what was meant otherwise.
`is null` only counts after a field that matches `DOTTED_FIELD`, so `key is null` searches for three words.
"""

from __future__ import annotations

import re
from itertools import takewhile
from typing import Final

from klamm.tuples import NamedTuple

FIELD_NAME: Final = "(?:key|value|headers?|partition|offset|timestamp)"
FIELD: Final = rf"""{FIELD_NAME}(?:[.\[][^\s:=!<>"]*+)?"""
DOTTED_FIELD: Final = rf"{FIELD_NAME}\.[\w.\[\]-]{{1,200}}+"
OPERATOR: Final = "(?:==|!=|>=|<=|[:=><])"
ORDERS: Final = (">", "<", ">=", "<=")
OR: Final = ("or", "||")
AND: Final = ("and", "&&")
IS_NULL: Final = "is null"
IS_NOT_NULL: Final = "is not null"
_TERMS_MAX: Final = 100_000
_NEXT_WORDS_MAX: Final = 10
_NUMBER: Final = re.compile(r"-?(\d{1,300}|\d{0,300}\.\d{1,300})([eE][-+]?\d{1,3})?")
_NULL_TEST: Final = re.compile(
    rf"(?P<negation>-|(?i:not)\s++)?(?P<field>{DOTTED_FIELD})\s++(?i:is\s++(?P<not>not\s++)?null)(?!\S)"
)
_COMPARISON: Final = re.compile(rf"(?P<field>{FIELD})(?P<before>\s*+)(?P<op>{OPERATOR})(?P<after>\s*+)")
_TERM_END: Final = re.compile(rf"\Z|(?i:or|and|\|\||&&)(?!\S)|(?:-|(?i:not)\s++)?{FIELD}\s*+{OPERATOR}")
"""What cannot be the text after an operator and a space. In `headers.trace: or key=1`, the text is empty."""
_NOT: Final = re.compile(rf"-|(?i:not)\s++(?={FIELD}\s*+{OPERATOR})")
"""A negation. Before a word, `not` is a word itself, because people search for `not found`."""
_TEXT: Final = re.compile(
    r"""  "(?:[^"\\]|\\.)*+"
        | '(?:[^'\\]|\\.|(?<=\w)'(?=\w))*+'(?![^\s,;&|)])
        | (?P<word>[^\s"]\S*)""",
    re.VERBOSE | re.DOTALL,
)
"""Single quotes only count around a whole text, which may have apostrophes: `'O'Brien'`. `'90s` is a word."""
_ESCAPE: Final = re.compile(r"\\(.)", re.DOTALL)
_SPACE: Final = re.compile(r"\s*")


class FilterError(ValueError):
    """An invalid filter."""


class Term(NamedTuple):
    """A comparison, or a text or keyword, whose `field` and `op` are "". `source` is the term as it was written."""

    source: str
    is_negated: bool
    field: str
    op: str
    text: str
    is_quoted: bool
    next_words: tuple[str, ...] = ()
    """The bare words directly after an unquoted comparison. A shell may have removed the quotes that joined them."""

    @property
    def is_word(self) -> bool:
        return not self.field and not self.is_quoted

    @property
    def is_bare_word(self) -> bool:
        """Whether this is a search for a word that has neither quotes nor a minus."""
        return self.is_word and not self.is_negated and not self.is_keyword(*OR, *AND)

    @property
    def is_null_comparison(self) -> bool:
        return self.op in ("=", "!=") and self.text == "null" and not self.is_quoted

    @property
    def holds_if_missing(self) -> bool:
        """Whether a record without the field passes this comparison."""
        return (self.op in ("!=", IS_NULL)) != self.is_negated

    def is_keyword(self, *keywords: str) -> bool:
        return self.source.lower() in keywords


def read_terms(text: str) -> list[Term]:
    """Split a filter into terms and keywords. Raises FilterError."""
    terms: list[Term] = []
    position = _after_space(text, 0)
    while position < len(text):
        if len(terms) == _TERMS_MAX:
            raise FilterError(f"a filter can have up to {_TERMS_MAX:,} terms and keywords")
        term = _read_term(text, position)
        terms.append(term)
        position = _after_space(text, position + len(term.source))
    return [_with_next_words(terms, index) for index in range(len(terms))]


def alternatives_of(terms: list[Term]) -> list[list[Term]]:
    """Group the terms by `or`, and drop the keywords. Raises FilterError."""
    groups: list[list[Term]] = [[]]
    for term in terms:
        if term.is_keyword(*OR):
            groups.append([])
        else:
            groups[-1].append(term)
    if not groups[-1]:
        raise FilterError("the filter ends with `or`")
    if not all(groups):
        raise FilterError("the filter has nothing before `or`")
    return [_without_and(group) for group in groups]


def quoted(text: str) -> str:
    """Write `text` as a filter's quoted text."""
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


def is_number(text: str) -> bool:
    return _NUMBER.fullmatch(text) is not None


def has_value_form(field: str, *, is_negated: bool = False) -> str:
    """Write the filter for "the field exists and is not null", or for its opposite."""
    if re.fullmatch(DOTTED_FIELD, field):
        return f"{field} {IS_NULL if is_negated else IS_NOT_NULL}"
    return f"{'-' if is_negated else ''}{field}!=null"


def _with_next_words(terms: list[Term], index: int) -> Term:
    term = terms[index]
    # `name:Ann Lee` also finds Ann Lee, so the missing quotes do little harm, unless the term is negated.
    if not term.field or term.is_quoted or not term.text or (term.op == ":" and not term.is_negated):
        return term
    following = terms[index + 1 : index + 1 + _NEXT_WORDS_MAX]
    words = tuple(each.text for each in takewhile(lambda each: each.is_bare_word, following))
    return term._replace(next_words=words) if words else term


def _without_and(terms: list[Term]) -> list[Term]:
    """Drop each `and` between two terms. At the edge of a plain search, such as `and then`, it is a word."""
    first, last = terms[0], terms[-1]
    has_comparison = any(term.field for term in terms)
    if has_comparison and (first.is_keyword(*AND) or last.is_keyword(*AND)):
        raise FilterError('`and` needs a term on each side. To search for the word, write "and"')
    if len(terms) == 1:
        return terms
    return [first, *(term for term in terms[1:-1] if not term.is_keyword(*AND)), last]


def _after_space(text: str, position: int) -> int:
    space = _SPACE.match(text, position)
    assert space is not None
    return space.end()


def _read_term(text: str, start: int) -> Term:
    if test := _NULL_TEST.match(text, start):
        return Term(test[0], bool(test["negation"]), test["field"], IS_NOT_NULL if test["not"] else IS_NULL, "", False)
    negation = _NOT.match(text, start)
    position = negation.end() if negation else start
    field = op = ""
    if comparison := _COMPARISON.match(text, position):
        field, op, position = comparison["field"], comparison["op"], comparison.end()
        if position == len(text) or (comparison["after"] and _TERM_END.match(text, position)):
            source = text[start : comparison.end("op")]
            if comparison["before"] or op == "==" or op in ORDERS:
                raise FilterError(f'`{source[:50]}` needs a value, such as {field[:50]}{op}7 or {field[:50]}{op}"a b"')
            return Term(source, bool(negation), field, op, "", is_quoted=False)
    found = _TEXT.match(text, position)
    if found is None:
        raise FilterError(f"the filter has a syntax error at: {text[start:].strip()[:50]}")
    is_quoted = found["word"] is None
    wanted = _unescaped(found[0][1:-1]) if is_quoted else found[0]
    if (op, found[0]) == ("!=", "null") and not re.fullmatch(FIELD_NAME, field):  # as in SQL and jq, it needs a value
        op, wanted = IS_NOT_NULL, ""
    return Term(text[start : found.end()], bool(negation), field, "=" if op == "==" else op, wanted, is_quoted)


def _unescaped(text: str) -> str:
    """Remove the backslashes that escape a sign. One before a letter is ambiguous: `"C:\\temp"` may have a tab."""
    for escape in _ESCAPE.finditer(text):
        if escape[1].isalnum():
            raise FilterError(
                f"a filter has no escape {escape[0]}: write the character itself, or \\\\ for a backslash"
            )
    return _ESCAPE.sub(r"\1", text)
