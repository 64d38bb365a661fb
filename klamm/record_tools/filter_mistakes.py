"""Recognizes habits from SQL, jq, Lucene and programming languages, which a filter would misread as plain text.

A form that nobody means as text is refused, such as `value.total>1,000`. A form that can be an honest search only gets
a warning: `status=failed` finds a line of a log, but no field. Quotes make any text literal, and so avoid both.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import chain, pairwise
from typing import Final

from klamm.record_tools.filter_syntax import (
    AND,
    DOTTED_FIELD,
    FIELD,
    FIELD_NAME,
    OPERATOR,
    OR,
    ORDERS,
    FilterError,
    Term,
    has_value_form,
    quoted,
)

_SHOWN_CHARACTERS: Final = 80
_OPERATORS: Final = "the operators are = != < <= > >=, : for 'contains', `is null` and `is not null`"
_SIGNS: Final = (",", ";", "&", "|")
_SEPARATORS: Final = "separate terms with spaces, as in `value.a=1 and value.b=2`"
_GROUPS: Final = "parentheses do not group terms: write `A C or B C` for `(A or B) C`, and `-A or -B` for `-(A B)`"

_MISTAKES: Final = (
    (rf"^-?\(+[-!]?(?:{FIELD}{OPERATOR}|{DOTTED_FIELD}$)", _GROUPS),
    (rf"^-?[!+]+\(*{FIELD}{OPERATOR}", "only a minus can precede a term, and negates it, as in -value.id=7"),
    # `&key=` alone is no mistake, because it occurs in URLs.
    (rf"(?:&&|\|\|)[-!]?{FIELD_NAME}{OPERATOR}|[,;&|][-!]?{DOTTED_FIELD}(?:{OPERATOR}|$)", _SEPARATORS),
    # `value=<order>`, `value:<34>1` and `value.path=~/x` have a text, so the signs only count before a number or quote.
    (rf"""^-?{FIELD}\s*+(?:===|!==|<>|(?:=[<>]|:[<>]=?)(?:-?\d[^>]*+$|["'])|=~["'])""", _OPERATORS),
    (rf"^-?{DOTTED_FIELD}(?:!?~|[*^$]=)", _OPERATORS),
    (  # `key>2020_01_15` compares with a text
        rf"^-?{FIELD}\s*+[<>]=?\s*+-?(?:[$€£]\d|\d+[,'][\d,'.]*+$|\d{{1,3}}(?:_\d{{3}})++(?:\.\d++)?$)",
        "write a number with only digits and a decimal point, such as 1000 or 12.5",
    ),
    (
        r"""^-?(?:(?:key|value)(?:[.\[][^\s:=!<>"]*?)?(?:\[(?:["']|\*?\]|-\d)|\.["'])|headers?\[)""",
        "write a field as value.name, value.items[0] or headers.name",
    ),
)
"""Patterns for one term as it was written, each with the advice."""
_REFUSED: Final = [(re.compile(pattern), advice) for pattern, advice in _MISTAKES]
_FIELD_PATH: Final = re.compile(DOTTED_FIELD)
_INNER_FIELD: Final = re.compile(rf"(?={FIELD_NAME}[.\[]){FIELD}")
_FOREIGN_OPERATOR: Final = re.compile(
    r"(?:not )?(?:in|i?like|contains|between|matches|startswith|endswith)\b|is (?:not )?null\b|[=!]?~", re.IGNORECASE
)
_APPARENT_COMPARISON: Final = re.compile(
    rf"""[A-Za-z_.$][\w.$\[\]-]*+(?:[=<>]|!=|:(?!//)) | [=:] | [<>][-=\d"'] | \d[\d.]*+[<>]=?{FIELD_NAME}""", re.VERBOSE
)
"""Matches `status=failed`, `.total>5`, `>5` and `5<value.total`, but not `http://host`, `<order>` or `12:30`."""
_APPARENT_OPERATOR: Final = re.compile(r"[=!<>&|~]+$|!\S|(?i:not|xor)$")
_APPARENT_SYNTAX: Final = re.compile(rf"[*'`\u2018\u201c\u201e].|.*\*$|{DOTTED_FIELD}$|\[.*,")
"""Matches a wildcard, other quotes, a second field, or a list."""
_APPARENT_VALUE: Final = re.compile(
    r"(?:True|TRUE|False|FALSE|None|NULL)$|\d+[,_]\d{3}|\d+,\d|[~!<>]=?\d|\w+\|\w|/.+/$"
)
"""Matches, after `=`, another language's constant, `1,000`, `a|b` or a regular expression."""
_UNORDERED_TEXT: Final = re.compile(r"\d{4}-(?:\d-\d\d?|\d\d-\d)|\d\d?[/.]\d\d?[/.]\d{4}|\d+(?:\.\d+)?(?:ms|[smhdkKM])")
"""Matches `2024-1-1`, `24/12/2026` and `90s`, whose order as texts is not that of their values."""


def refuse_mistakes(terms: list[Term]) -> None:
    """Raise FilterError, with the right form, if the terms would not do what they appear to say."""
    has_comparison = any(term.field for term in terms)
    for term in terms:
        syntax = _syntax_of(term)
        for pattern, advice in _REFUSED:
            if pattern.search(syntax):
                raise _refusal([term], advice)
    for index, (term, following) in enumerate(pairwise(terms)):
        if term.is_word and _FIELD_PATH.fullmatch(term.text):  # `value.name like ann`
            operator = " ".join(each.source for each in terms[index + 1 : index + 4])
            if _FOREIGN_OPERATOR.match(operator):
                raise _refusal([term, following], _OPERATORS)
        ends_with_sign = term.field and not term.is_quoted and term.text in (*ORDERS, "~")
        if ends_with_sign and not following.field and not following.is_keyword(*OR, *AND):  # `value.total => 5`
            raise _refusal([term, following], _OPERATORS)
        if has_comparison and term.is_keyword(*AND) and following.is_keyword("not"):  # `tried and not found` is text
            raise _refusal([term, following], "negate a text with a minus, as in -timeout")
        if following.field and (term.field or term.text in _SIGNS) and term.source.endswith(_SIGNS):
            raise _refusal([term, following], _SEPARATORS)
        is_compared = term.field and term.op != ":" and not term.is_quoted
        is_date = is_compared and re.fullmatch(r"\d{4}-\d\d-\d\d", term.text)
        if is_date and following.is_word and re.match(r"\d\d:\d\d", following.text):
            time = quoted(f"{term.text} {following.text}")
            raise _refusal([term, following], f"a time with a space needs quotes, as in {term.field}{term.op}{time}")
    for group in _parenthesized(terms):
        first, *rest = group
        if first.is_negated or any(each.field or each.is_keyword(*OR) for each in rest):
            raise _refusal(group, _GROUPS)


def doubts_about(terms: list[Term], alternatives: list[list[Term]]) -> Iterator[str]:
    """Yield a warning for each part that is valid, but looks as if it meant something else."""
    for index, (term, following) in enumerate(pairwise(terms)):
        # `(not value.a=1` has no partner if the closing parenthesis went to a value, as in `value.b:(x)`.
        if term.is_word and term.text.startswith("(") and ")" not in term.text and following.field:
            yield _doubt(term.text, "Parentheses do not group terms")
        is_field = term.is_word and following.is_keyword("is") and _INNER_FIELD.fullmatch(term.text)
        is_part = term.is_keyword("key", "value") and following.is_keyword("is") and index == 0  # not "the key is null"
        ending = " ".join(each.source for each in terms[index + 2 : index + 4])
        if (is_field or is_part) and (test := re.match(r"(?i)(not )?null(?!\S)", ending)):
            yield _doubt(term.text, f"To test it for null, write {_null_test(term.text[:50], is_null=not test[1])}")
    for term in chain.from_iterable(alternatives):
        if term.op in ORDERS and not term.is_quoted and _UNORDERED_TEXT.fullmatch(term.text):
            yield (
                f"`{term.source[:50]}` compares letter by letter, so that 9 is above 10. Only plain numbers and times "
                "such as 2026-12-24 are compared by their value"
            )
        if not term.is_quoted and (advice := _advice_for_text(term)):
            yield _doubt(term.text, advice)
    for first, *rest in _parenthesized(terms):
        if first.field or any(each.is_keyword(*AND) for each in rest):  # `value:(timed out)`, `(rock and roll)`
            yield _doubt(" ".join([first.text, *(each.source for each in rest)]), "Parentheses do not group terms")


def evident_mistakes(alternatives: list[list[Term]]) -> Iterator[str]:
    """Yield a warning for each valid part that nobody can mean, whatever the records are."""
    for term in chain.from_iterable(alternatives):
        if term.field == "timestamp" and re.fullmatch("1[0-9]{9}", term.text):
            yield f"`{term.source[:50]}` compares milliseconds since 1970. Seconds need three more zeros"
        if term.field == "timestamp" and re.fullmatch(r"20\d\d[01]\d[0-3]\d", term.text):
            yield f"`{term.source[:50]}` compares milliseconds since 1970. Write a date as 2026-12-24"
    exclusions = [terms[0] for terms in alternatives if len(terms) == 1 and terms[0].op == "!="]
    for one, other in pairwise(each for each in exclusions if not each.is_negated):
        if one.field == other.field and one.text != other.text:
            yield f"`{one.source[:50]} or {other.source[:50]}` is always true. To exclude both values, leave out `or`"


def _null_test(field: str, *, is_null: bool) -> str:
    """Write `is null` or `is not null` for a field after which these are plain text, such as `value` or `value.@id`."""
    if field.lower() in ("key", "value"):
        return f"{field.lower()}{'=' if is_null else '!='}null"
    return has_value_form(field, is_negated=is_null)


def _doubt(text: str, advice: str) -> str:
    text = text[:_SHOWN_CHARACTERS]
    return f"the filter takes `{text}` as plain text. If you mean that, write {quoted(text)}. {advice}"


def _advice_for_text(term: Term) -> str:
    if term.is_word:
        if _APPARENT_COMPARISON.match(term.text) or _FIELD_PATH.match(term.text):
            return "A field is compared as in value.status=failed"
        if _APPARENT_OPERATOR.match(term.text) or term.is_keyword(*AND):
            return "Terms are combined as in `value.total>5 and ann or -timeout`, where the minus negates"
    if _APPARENT_SYNTAX.match(term.text) or (term.op in ("=", "!=") and _APPARENT_VALUE.match(term.text)):
        return "A value is one number, text, true, false or null, and a colon means 'contains', as in value.name:ann"
    return ""


def _syntax_of(term: Term) -> str:
    """Return the term as it was written, with a minus for `not`, and without what follows an opening quote."""
    source = re.sub(r"^(?i:not)\s+", "-", term.source) if term.is_negated else term.source
    if not term.is_quoted:
        return source
    quote = source[-1]
    return source[: source.index(quote) + 1]


def _parenthesized(terms: list[Term]) -> Iterator[list[Term]]:
    """Yield each run of several terms between parentheses, such as the two words `(connection reset)`."""
    start = None
    for index, term in enumerate(terms):
        if term.is_quoted:
            continue
        if start is None and term.text.startswith("(") and term.text.count("(") > term.text.count(")"):
            start = index
        elif start is not None and term.text.count(")") > term.text.count("("):
            yield terms[start : index + 1]
            start = None


def _refusal(terms: list[Term], advice: str) -> FilterError:
    source = " ".join(term.source for term in terms)[:_SHOWN_CHARACTERS]
    return FilterError(f"the filter cannot read `{source}`: {advice}. Plain text goes in double quotes")
