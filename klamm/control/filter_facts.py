"""The facts about a `where` that has found nothing. `filter_survey.py` gathers them."""

from __future__ import annotations

from collections.abc import Mapping

from klamm.record_tools.diagnosis.survey import FieldSurvey
from klamm.tuples import NamedTuple


class SchemaFacts(NamedTuple):
    """What a topic's schemas say about the filter's key or value.

    - `refusal` says why no value can match, if that is so for every schema of the topic.
    - `has_other_fit` is set if the filter fits a registered schema that no record has.
    - `has_event_types` is set if subjects are named after records. More of them can then be registered at any time.
    - `words` has all names that occur in the registered schemas.
    """

    refusal: str = ""
    has_other_fit: bool = False
    has_event_types: bool = False
    words: frozenset[str] = frozenset()


class FilterFacts(NamedTuple):
    """The facts about each term, and about the schemas of "key" and "value"."""

    terms: list[FieldSurvey]
    schemas: Mapping[str, SchemaFacts]
