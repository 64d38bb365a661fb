"""Gathers the facts about a `where` that has found nothing, from the topic's records and its registered schemas.

It reads the records a second time, so that a filter that finds its record does not pay for the facts.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote

from klamm.control.filter_facts import FilterFacts, SchemaFacts
from klamm.record_tools.diagnosis.other_forms import has_spellings, is_json_match, json_type
from klamm.record_tools.diagnosis.survey import FieldSurvey, OtherForm, Route, Sighting, Sought, Strength, follow
from klamm.schemas.exact_json import read_small_object
from klamm.schemas.json_matching import read_like_python
from klamm.schemas.record_json import PARTS, json_text_of
from klamm.schemas.values import MismatchError

if TYPE_CHECKING:
    from klamm.control.results import Record
    from klamm.runtime.steps import Work
    from klamm.schemas.lookup import Form, Schemas
    from klamm.schemas.values import Codec

_TERMS_MAX: Final = 100
_SAMPLE: Final = 200
"""The number of records after which the survey ends, unless they give a reason for doubt."""
_STEP_TERMS: Final = 200
_SCHEMAS_MAX: Final = 200


class Survey:
    """Adds up the facts of a topic's records, for a filter from `checked_filter`."""

    def __init__(self, schemas: Schemas | None, topic: str, where: Mapping[str, Any]) -> None:
        self._schemas, self._topic = schemas, topic
        self._wanted = {part: where[part] for part in PARTS if part in where and where[part].is_decoded}
        self._numbers = {name: where[name] for name in ("offset", "timestamp") if name in where}
        terms = [term for part, each in self._wanted.items() for term in _lowered(part, (), each.content)]
        terms += [Sought("headers", (name,), _text(data), is_typed=True) for name, data in where["headers"]]
        self._terms = [FieldSurvey(each) for each in terms[:_TERMS_MAX]]
        self._has_other_spellings = False
        """Whether a field has had values that may be spelt otherwise than the filter's, so that all records count."""
        self._codecs: dict[str, dict[Codec, None]] = {part: {} for part in self._wanted}
        """The schemas that the records have."""
        self._schemaless: set[str] = set()
        """The parts that some record has without a schema."""
        self._count = 0

    @property
    def needs_more(self) -> bool:
        """Whether more records could change the verdict."""
        is_doubtful = self._has_other_spellings or any(map(_seems_misspelt, self._terms))
        return bool(self._terms) and (self._count < _SAMPLE or is_doubtful)

    def add(self, records: Iterable[Record]) -> Work[None]:
        for record in records:
            if not self.needs_more:
                return
            self._count += 1
            if self._schemas is not None or self._count * len(self._terms) % _STEP_TERMS < len(self._terms):
                yield
            yield from self._add(record)

    def _add(self, record: Record) -> Work[None]:
        parts: dict[str, Any] = {"headers": {name: _text(data) for name, data in record.headers}}
        typed: dict[str, Form] = {}
        for part in self._wanted:
            if (data := getattr(record, part)) is not None:
                form, parts[part] = yield from self._decoded(record, part, data)
                if form is not None and form.schema.kind != "JSON":
                    typed[part] = form
        other_forms, is_near_miss = [], all(getattr(record, name) == each for name, each in self._numbers.items())
        for term in self._terms:
            part, route = term.sought.part, term.sought.route
            if part not in parts:  # a tombstone, or no key
                is_near_miss = False
                continue
            sighting = follow(parts[part], route)
            is_match = term.has_field(sighting) and is_json_match(sighting.content, term.sought.wanted)
            is_match = is_match or self._has_same_bytes(record, term.sought)
            is_other_form = not is_match and term.is_other_form(sighting)
            if is_other_form and part in typed:  # Avro and Protobuf convert the filter, so the form may be fine
                is_match = yield from self._matches_by_schema(typed[part], getattr(record, part), term.sought)
                # A schema compares a list as a whole, so another item may be what differs.
                is_other_form = not any(isinstance(step, int) for step in route)
            self._count_sighting(term, sighting, is_match=is_match)
            if not is_match and not term.has_field(sighting) and part not in typed:
                term.study_absence(parts[part])  # Avro and Protobuf refuse an unknown field themselves
            if is_other_form and not is_match:
                other_forms.append((term, sighting))
            is_near_miss = is_near_miss and (is_match or is_other_form)
        for term, sighting in other_forms:
            place = f"offset {record.offset} of {record.topic}-{record.partition}"
            term.note_other_form(OtherForm(sighting, place, is_near_miss))

    def _count_sighting(self, term: FieldSurvey, sighting: Sighting, *, is_match: bool) -> None:
        term.has_been_equal = term.has_been_equal or is_match
        if is_match or term.has_field(sighting):
            term.present += 1
            term.study_value(sighting.content)
        else:
            term.absent += 1
        if sighting.depth == len(term.sought.route) and sighting.content is not None:
            is_alike = is_match or (
                term.has_field(sighting) and json_type(sighting.content) is json_type(term.sought.wanted)
            )
            self._has_other_spellings = self._has_other_spellings or not is_alike or has_spellings(term.sought.wanted)

    def _has_same_bytes(self, record: Record, term: Sought) -> bool:
        """Return whether a term matches without decoding, as the key "1" does, or a repeated header."""
        if term.part == "headers":
            return any(name == term.route[0] and _text(data) == term.wanted for name, data in record.headers)
        wanted, data = self._wanted[term.part], getattr(record, term.part)
        return bool(data == wanted.data) or wanted.is_text_of(data)

    def _decoded(self, record: Record, part: str, data: bytes) -> Work[tuple[Form | None, Any]]:
        """Return the schema and content of a key or value. Data that is not JSON is returned as a string."""
        if self._schemas is not None:
            with suppress(ValueError):
                if form := (yield from self._schemas.of_record(record.topic, part, data, record.headers)):
                    self._codecs[part][form.codec] = None
                    content = yield from self._schemas.convert(partial(form.read, data, is_readable=True), len(data))
                    return form, content
        self._schemaless.add(part)
        try:
            return None, read_small_object(data) or read_like_python(json_text_of(data))
        except ValueError:
            return None, _text(data)

    def _matches_by_schema(self, form: Form, data: bytes, term: Sought) -> Work[bool]:
        assert self._schemas is not None
        wanted = _only(self._wanted[term.part].content, term.route)
        try:
            return (yield from self._schemas.convert(partial(form.matches, data, wanted), len(data)))
        except ValueError:
            return False

    def facts(self) -> Work[FilterFacts]:
        """Return the facts of the records so far, and of the topic's schemas."""
        schemas = {}
        for part in self._wanted:
            terms = [term for term in self._terms if term.sought.part == part]
            if self._schemas is not None:
                with suppress(ValueError):  # the registry has failed, or a schema cannot be used
                    schemas[part] = yield from self._schema_facts(self._schemas, part, terms)
        return FilterFacts(self._terms, schemas)

    def _schema_facts(self, schemas: Schemas, part: str, terms: list[FieldSurvey]) -> Work[SchemaFacts]:
        stored, wanted = self._codecs[part], self._wanted[part].content
        refusals = yield from _refusals(schemas, stored, part, wanted)
        # Nothing validates a stored value against its JSON Schema, so the records can have what the schema forbids.
        is_possible = "" in refusals or part in self._schemaless or all(term.has_been_equal for term in terms)
        if is_possible and not any(map(_seems_misspelt, terms)) and not any(refusals):
            return SchemaFacts()
        subjects = _subjects(self._topic, part, (yield from schemas.ask("/subjects")), {each.name for each in stored})
        others: list[Codec] = []
        words: set[str] = set()
        for version in (yield from _versions(schemas, subjects)):
            words.update(re.findall(r'[\w$@-]+|(?<=")[^"]+(?=":)', version["schema"]))
            codecs = yield from schemas.codecs_of(version)
            # A nested Protobuf message is a part of an event, and not an event type.
            others += [codec for indexes, codec in codecs.items() if len(indexes) <= 1 and codec not in stored]
        of_others = yield from _refusals(schemas, others, part, wanted)
        refusal = "" if is_possible or "" in of_others else next(iter(refusals + of_others), "")
        has_event_types = any(subject != f"{self._topic}-{part}" for subject in subjects)
        return SchemaFacts(refusal, "" in of_others, has_event_types, frozenset(words))


def _lowered(part: str, route: Route, wanted: Any) -> Iterator[Sought]:
    """Yield one term for each scalar of a filter's key or value."""
    if wanted and isinstance(wanted, dict | list):
        for step, item in wanted.items() if isinstance(wanted, dict) else enumerate(wanted):
            yield from _lowered(part, (*route, step), item)
    else:
        yield Sought(part, route, wanted, is_typed=True)


def _seems_misspelt(term: FieldSurvey) -> bool:
    """Return whether the records so far suggest a typo. A later record, or a schema, may still have the name."""
    return not term.is_field_known and term.similar is not None and term.similar.strength >= Strength.LIKELY


def _subjects(topic: str, part: str, registered: list[str], record_names: set[str]) -> list[str]:
    """Return the subjects that a topic's keys or values may have, under each of Confluent's name strategies."""
    is_by_record = not record_names.isdisjoint(registered)

    def is_event_type(subject: str) -> bool:
        if subject.endswith(("-key", "-value")):
            return False
        name = subject.removeprefix(f"{topic}-")
        return "-" not in name and (is_by_record or name != subject)

    # Subjects that are named after records do not say whether they are for keys, which they hardly ever are.
    has_event_types = part == "value" or (bool(record_names) and f"{topic}-key" not in registered)
    return [each for each in registered if each == f"{topic}-{part}" or (has_event_types and is_event_type(each))]


def _versions(schemas: Schemas, subjects: list[str]) -> Work[list[dict[str, Any]]]:
    """Return all versions of the subjects, as the registry has them. Raises ValueError if there are too many."""
    versions = []
    for subject in subjects:
        path = f"/subjects/{quote(subject, safe='')}/versions"
        for number in (yield from schemas.ask(path)):
            versions.append((yield from schemas.ask(f"{path}/{number}")))
            if len(versions) > _SCHEMAS_MAX:
                raise ValueError("the topic has too many schemas")
            yield
    return versions


def _refusals(schemas: Schemas, codecs: Iterable[Codec], part: str, wanted: Any) -> Work[list[str]]:
    """Return for each schema why none of its values can match, or "". Raises ValueError if a check is too long."""
    reasons = []
    for codec in codecs:
        try:
            yield from schemas.convert(partial(codec.check_filter, wanted), 0)
        except MismatchError as error:
            reasons.append(f"{part}{error.path}: {error.reason}")
        else:
            reasons.append("")
    return reasons


def _only(wanted: Any, path: Route) -> Any:
    """Return a filter without the fields that are off a path. A list stays whole, because its length counts."""
    if not path or not isinstance(wanted, dict):
        return wanted
    return {path[0]: _only(wanted[path[0]], path[1:])}


def _text(data: bytes | None) -> str | None:
    return None if data is None else data.decode(errors="backslashreplace")
