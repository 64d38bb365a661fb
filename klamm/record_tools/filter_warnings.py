"""Words what a filter could not compare, from `term_facts.py` and `diagnosis/`. This module has no I/O or state."""

from __future__ import annotations

import re
from collections.abc import Container, Iterable, Iterator
from enum import Enum, auto
from typing import TYPE_CHECKING, Any, Final

from klamm.record_tools.diagnosis.judge import Cause, Diagnosis, enum_symbols, why_missing, why_unequal
from klamm.record_tools.diagnosis.survey import Route, Strength
from klamm.record_tools.filter_syntax import ORDERS, has_value_form, is_number, quoted
from klamm.system.humanize import tallied
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.record_tools.term_facts import FilterFacts, TermFacts

_SHOWN_CHARACTERS: Final = 80
_DAY: Final = re.compile(r"\d{4}-\d\d-\d\d")


class Stage(Enum):
    """How far the reading has come. A field that is missing so far may still appear, unless the reading is done."""

    READING = auto()
    PAUSED = auto()
    """The reader has stopped at a limit, or waits for new records."""
    DONE = auto()


_SELECTED_MIN: Final = {Stage.READING: 1000, Stage.PAUSED: 100}
"""How many records a missing field may select before that alone is a reason to warn.

While reading, the warning must come before a copy sends much. At a pause, 100 is a page of the console.
"""


class Doubt(NamedTuple):
    """A warning. Its `text` changes as the counts grow, but `subject` does not, so that it is shown only once."""

    subject: str
    text: str
    is_evident: bool = False
    """Whether the records show what was meant, so that nothing may be copied or committed by this filter."""


def judge(facts: FilterFacts, stage: Stage, warned: Container[str] = ()) -> list[Doubt]:
    """Return the warnings that the facts justify at this stage: one for each subject that is not in `warned`."""
    doubts = []
    if facts.first_undecoded:
        advice = ""
        if facts.has_proto_file:
            advice = ". Check that the .proto file and the message fit this record"
        elif not facts.has_registry:
            advice = ". If it has a schema, pass --registry to klamm"
        doubts.append(Doubt("undecoded", f"the filter could not decode {facts.first_undecoded}{advice}"))
    for each in facts.terms:
        subject = f"absent {each.term.field}"
        if subject not in warned and (text := _about_absence(each, stage)):
            diagnosis = why_missing(each)
            is_evident = _is_evident(diagnosis) and not _has_both_names(each, diagnosis, facts.terms)
            doubts.append(Doubt(subject, text, is_evident))
        if stage is not Stage.READING:  # these can wait for complete counts
            doubts += _about_contents(each, facts, stage)
    first_of_subject: dict[str, Doubt] = {}
    for doubt in doubts:
        first_of_subject.setdefault(doubt.subject, doubt)
    return [doubt for subject, doubt in first_of_subject.items() if subject not in warned]


def judge_words(facts: FilterFacts) -> Iterator[Doubt]:
    """Yield a mistake for each text, such as `status=done`, that no record contains, and that names a field."""
    for word in facts.words:
        if word.comparison and not word.has_been_found:
            text = f"no record has the text `{_short(word.term.text)}`. For the field, write {_short(word.comparison)}"
            yield Doubt(f"word {word.term.source}", text, is_evident=True)


def _about_absence(facts: TermFacts, stage: Stage) -> str:
    term = facts.term
    if not facts.absent:
        return ""
    if term.is_null_comparison:  # its author expects a missing field to count as null, as in SQL and jq
        return _about_null(facts) if stage is not Stage.READING or facts.absent >= _SELECTED_MIN[stage] else ""
    if facts.is_field_known:  # optional fields are normal, and a name that exists is no typo
        return ""
    is_due = stage is Stage.DONE or facts.selected >= _SELECTED_MIN[stage]
    cause = _cause(facts) if is_due or stage is Stage.PAUSED else ""
    if not is_due and not cause:
        return ""
    effect = f"it was {_truth(facts)} for {tallied(facts.absent, 'record')}"
    finding = f"{_source(facts)} never found {_short(term.field)}, so {effect}"
    return f"{finding}. {cause}" if cause else finding


def _about_null(facts: TermFacts) -> str:
    field = _short(facts.term.field)
    if facts.term.holds_if_missing:
        advice = f"To require a value, write `{has_value_form(field)}`"
    else:
        advice = f"To match them too, write `{has_value_form(field, is_negated=True)}`"
    finding = f"{_source(facts)} was {_truth(facts)} where {field} is missing, in {_share(facts.absent, facts)}"
    return f"{finding}. {_cause(facts) or advice}"


def _cause(facts: TermFacts) -> str:
    """Return what the records have instead of a field that none of them has, or ""."""
    match why_missing(facts):
        case Diagnosis(Cause.LIST, _, depth):
            return _about_list(facts, depth)
        case Diagnosis(Cause.JSON_IN_STRING, _, depth):
            path = _short(facts.sought.path(depth))
            return f"{path} is a string with JSON in it, which a colon can search, as in {path}:TEXT"
        case Diagnosis(Cause.SIMILAR_NAME, meant=meant):
            return f"A record has the similar name {_short(meant)}"
        case Diagnosis(Cause.NO_OBJECT):
            return f"No {facts.sought.part} was a JSON object"
    return ""


def _is_evident(diagnosis: Diagnosis | None) -> bool:
    return diagnosis is not None and diagnosis.strength is Strength.EVIDENT


def _has_both_names(facts: TermFacts, diagnosis: Diagnosis | None, terms: Iterable[TermFacts]) -> bool:
    if diagnosis is None or diagnosis.cause is not Cause.SIMILAR_NAME:
        return False
    route, depth = facts.sought.route, diagnosis.depth
    return _has_term(terms, facts, (*route[:depth], diagnosis.meant, *route[depth + 1 :]), facts.term.text)


def _has_term(terms: Iterable[TermFacts], like: TermFacts, route: Route, text: str) -> bool:
    """Return whether the filter also has a term's corrected form, as `value.userId=1 or value.user_id=1` does.

    Its author then knows both spellings, so neither is a mistake.
    """
    wanted = like.sought.part, route, like.term.is_negated, like.term.op, text
    return any(
        (each.sought.part, each.sought.route, each.term.is_negated, each.term.op, each.term.text) == wanted
        for each in terms
        if each is not like
    )


def _about_list(facts: TermFacts, depth: int) -> str:
    path, rest = _short(facts.sought.path(depth)), _short(".".join(map(str, facts.sought.route[depth:])))
    return f"{path} is a list: name one item, as in {path}[0].{rest}, or search all of them with {path}:TEXT"


def _about_contents(facts: TermFacts, of_filter: FilterFacts, stage: Stage) -> Iterator[Doubt]:
    term, source, record_count = facts.term, _source(facts), of_filter.records
    if facts.is_field_known and facts.unreadable:
        yield Doubt(
            f"unreadable {facts.sought.part}",
            f"{source} was {_truth(facts)} for {_share(facts.unreadable, facts)} whose {facts.sought.part} is not "
            f"valid JSON, such as {facts.first_unreadable}",
        )
    if facts.is_field_known and facts.list_depth is not None:
        yield Doubt(f"list {term.field}", f"in some records, {_about_list(facts, facts.list_depth)}")
    # A field that is sometimes a list is simply unequal then. If it always is, the term can never be equal.
    if facts.misfits and (term.op in ORDERS or facts.misfits == facts.present):
        advice = "" if term.op in ORDERS else ". To search in it, use a colon"
        yield Doubt(
            f"misfit {term.field}",
            f"{source} could not compare {_share(facts.misfits, facts)}, in which {_short(term.field)} is "
            f"{_described(facts.first_misfit)}{advice}",
            is_evident=facts.misfits == facts.present == record_count,
        )
    if whole_text := facts.whole_text or (_unmet_text(facts, record_count) if stage is Stage.DONE else ""):
        comparison = f"{'-' if term.is_negated else ''}{_short(term.field)}{term.op}{quoted(_short(whole_text))}"
        yield Doubt(
            f"next words {term.source}",
            f"the value of {source} ends at the space, so `{_short(term.next_words[0])}` is searched for anywhere. "
            f"Write '{comparison}' with both kinds of quotes in a shell, or put `and` before a search",
            is_evident=bool(facts.whole_text),
        )
    elif near_miss := _near_miss(facts, record_count):
        meant, is_evident = near_miss
        shown = quoted(_short(meant)) if isinstance(meant, str) else repr(meant).lower()
        yield Doubt(
            f"value {term.source}",
            f"{source} was {_truth(facts)} for all {tallied(facts.present, 'record')} with {_short(term.field)}, "
            f"which has values such as {shown}. It compares exactly, with one value",
            is_evident=is_evident and not _has_term(of_filter.terms, facts, facts.sought.route, str(meant)),
        )
    for word in facts.or_words_elsewhere:
        if word in facts.or_words_in_field or (is_number(word) and is_number(term.text)):
            yield Doubt(
                f"or {term.source}",
                f"`or {_short(word)}` searches the whole record, and has matched one with another "
                f"{_short(term.field)}. Write `or {_short(term.field)}={_short(word)}`, or quote it for a search",
                is_evident=True,
            )


def _near_miss(facts: TermFacts, record_count: int) -> tuple[Any, bool] | None:
    """Return a value that an equality has narrowly missed, and whether it was evidently meant, or None."""
    # A term that only some records have reached, as in `key=a value.status=Paid`, may be right for the others.
    if facts.has_been_equal or facts.tested < record_count:
        return None
    text, values = facts.term.text, [value for value in facts.values if value is not None]
    types = {type(value) for value in values}
    if types == {bool}:
        return None if text in ("true", "false") else (values[0], True)
    if types and bool not in types and not any(issubclass(each, str) for each in types):
        return None if is_number(text) else (values[0], True)
    symbols = enum_symbols(values)
    if symbols and is_number(text) and not any(character.isdigit() for each in symbols for character in each):
        return symbols[0], True
    diagnosis = why_unequal(facts)
    if facts.term.is_quoted:  # quotes show that each sign is meant
        if diagnosis and diagnosis.cause is Cause.OTHER_FORM and str(diagnosis.meant).lower() != text.lower():
            return None
    elif types == {str}:
        for each in dict.fromkeys(values):
            if _is_foreign_syntax(text, each):
                return each, True
    return None if diagnosis is None else (diagnosis.meant, _is_evident(diagnosis))


def _is_foreign_syntax(text: str, value: str) -> bool:
    """Return whether a term's text means `value`, as `paid;`, `paid,sent` and `~pai` mean "paid"."""
    parts = [part.strip("\\\"'").casefold() for part in re.split("[,;|]", text)]
    if value and value.casefold() in parts and parts != [text.casefold()]:
        return True
    is_of_that_day = bool(_DAY.fullmatch(text)) and value.startswith(text)
    return is_of_that_day or (len(text) > 1 and text.startswith("~") and text[1:] in value)


def _unmet_text(facts: TermFacts, record_count: int) -> str:
    """Return `Zed Fox` for `name!=Zed Fox`, if no record has the name `Zed`, and so the term has excluded nothing.

    That is only doubtful if the field has values with spaces, or if the search for `Fox` has left no result.
    """
    term = facts.term
    has_seen_all = facts.present > 0 and facts.tested == record_count
    if not (term.next_words and term.holds_if_missing and term.op in ("=", "!=") and has_seen_all):
        return ""
    if facts.has_met_text or is_number(term.text) or term.text in ("null", "true", "false"):
        return ""
    return " ".join([term.text, *term.next_words]) if facts.has_met_spaces or not facts.selected else ""


def _described(value: Any) -> str:
    if isinstance(value, list | dict):
        return "a list" if isinstance(value, list) else "an object"
    if isinstance(value, bool):
        return "a boolean"
    if isinstance(value, str):
        return f"a text, such as {quoted(_short(value))}"
    return f"a number, such as {_short(repr(value))}"


def _source(facts: TermFacts) -> str:
    return f"`{_short(facts.term.source)}`"


def _truth(facts: TermFacts) -> str:
    return "true" if facts.term.holds_if_missing else "false"


def _share(count: int, facts: TermFacts) -> str:
    return f"{count:,} of {tallied(facts.tested, 'record')}"


def _short(text: str) -> str:
    return text[:_SHOWN_CHARACTERS]
