"""Decides from facts whether the result of a `where` can be trusted, and words the doubt. It does no I/O."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

from klamm.control.filter_facts import FilterFacts, SchemaFacts
from klamm.findings import Finding, Kind
from klamm.record_tools.diagnosis.judge import Cause, Diagnosis, why_missing, why_unequal
from klamm.record_tools.diagnosis.survey import Sought, Strength
from klamm.schemas.record_json import doubt_about_unit

if TYPE_CHECKING:
    from klamm.control.record_filter import BlindSpots


def doubt_about_misses(
    where: Mapping[str, Any], topic: str, total: int, blind: BlindSpots, facts: FilterFacts | None
) -> Finding | None:
    """Return why a filter may have missed some of a topic's `total` records. `facts` is None if it has found some."""
    # Once the filter has found records, their format is the topic's, and data of another kind hardly hides one more.
    if blind.undecoded and (blind.has_structured or facts is not None):
        return Finding(Kind.DOUBTFUL_FILTER, _skipped(where, topic, total, blind))
    if facts is None:
        return None
    doubts = [*_of_schemas(topic, blind, facts), *_of_terms(topic, facts)]
    if unit := doubt_about_unit("the timestamp of where", where.get("timestamp")):
        doubts.append(Finding(Kind.DOUBTFUL_FILTER, unit))
    return max(doubts, key=lambda doubt: doubt.kind.stops, default=None)


def _skipped(where: Mapping[str, Any], topic: str, total: int, blind: BlindSpots) -> str:
    if blind.undecoded == total and "key" not in where:
        return f"where cannot match any record, because no value in {topic} is JSON or has a registered schema"
    others = f" and {blind.undecoded - 1} more" if blind.undecoded > 1 else ""
    return (
        f"where has skipped {blind.first_undecoded}{others}, which cannot be decoded as JSON or with a registered "
        "schema; to look at the bytes, pass a function as where"
    )


def _of_schemas(topic: str, blind: BlindSpots, facts: FilterFacts) -> Iterator[Finding]:
    for part, misfit in blind.misfits.items():
        schemas = facts.schemas.get(part, SchemaFacts())
        if misfit and not schemas.has_other_fit:
            # A serializer registers an event type when it first writes one, so an absent type can lack its schema.
            text = f"where cannot match any record, because it fits no record in {topic}: {misfit}"
            yield Finding(Kind.DOUBTFUL_FILTER if schemas.has_event_types else Kind.FILTER, text)
    for schemas in facts.schemas.values():
        if schemas.refusal:
            yield Finding(Kind.DOUBTFUL_FILTER, f"where fits no schema of {topic}: {schemas.refusal}")


def _of_terms(topic: str, facts: FilterFacts) -> Iterator[Finding]:
    for term in facts.terms:
        diagnosis = why_unequal(term) or why_missing(term)
        if diagnosis is None or diagnosis.strength < Strength.LIKELY:  # a test that passes must not be noisy
            continue
        in_schemas = facts.schemas.get(term.sought.part, SchemaFacts()).words
        if diagnosis.cause is not Cause.SIMILAR_NAME or term.sought.route[diagnosis.depth] not in in_schemas:
            # A correct test can rule out a similar value, or a field that the records have only one level deeper.
            is_typo = diagnosis.cause is Cause.SIMILAR_NAME and "." not in diagnosis.meant
            kind = Kind.FILTER if is_typo else Kind.DOUBTFUL_FILTER
            yield Finding(kind, f"where asks for {_explained(topic, term.sought, diagnosis)}")


def _explained(topic: str, sought: Sought, diagnosis: Diagnosis) -> str:
    cause, _, depth, meant, place = diagnosis
    wanted = f"{sought.wanted!r:.80} as {sought.path()}"
    if cause is Cause.SIMILAR_NAME:
        return f"{sought.path(depth + 1)}, which no record in {topic} has; did you mean {sought.path(depth)}.{meant}?"
    if cause is Cause.SIMILAR_VALUE:
        return f"{wanted}, which no record in {topic} has; did you mean {meant!r:.80}?"
    if cause is Cause.NO_OBJECT:
        return f"{sought.path()}, but no {sought.part} in {topic} is a JSON object"
    stored = {Cause.LIST: "a list", Cause.JSON_IN_STRING: "JSON inside a string"}.get(cause, f"{meant!r:.80}")
    where = f"at {place}" if place else f"in {sought.path(depth)}"
    return f"{wanted}, which does not match {stored} {where}; pass the value in the form that the record has"
