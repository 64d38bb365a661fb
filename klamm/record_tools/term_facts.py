"""What a filter's terms have met in the records. `filter_warnings.py` judges these facts.

A term only sees the records that reach it: in `key=a value.id=7`, the second term sees those with the key `a`.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final

from klamm.record_tools.diagnosis.survey import SAMPLED_VALUES, TEXT_MAX, FieldSurvey, OtherForm, Sighting, Sought
from klamm.record_tools.field_paths import MISSING, route_of, value_at

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.record_tools.deserializers import ShownRecord
    from klamm.record_tools.filter_syntax import Term

_LIKE_COMPARISON: Final = re.compile(r"\$?\.?([A-Za-z_][\w.\[\]-]{0,200}+)((?:[=<>:]|!=).*)")


class TermFacts(FieldSurvey):
    """One comparison's survey, with the facts that only this syntax needs, such as the words after the term.

    `find` returns a record's field, or `MISSING`. Records whose schema was not available are not counted.
    """

    def __init__(self, term: Term, find: Callable[[ShownRecord], Any], part: str, route: list[str]) -> None:
        is_equality = term.op in ("=", "!=") and not term.is_null_comparison
        super().__init__(Sought(part, tuple(route), term.text if is_equality else MISSING))
        self.term, self.find = term, find
        self._samples_left = SAMPLED_VALUES if is_equality else 0
        self.selected = 0
        """How many records the term's alternative has matched. Only counted if the judge needs it."""

        self.first_unreadable = ""
        self.misfits = 0
        """The number of records whose field had a type that the term cannot compare, such as "n/a" for `>100`."""
        self.first_misfit: Any = None

        self.whole_text = ""
        """The term's text with the words after it, such as `Ann Lee` for `name=Ann Lee`, if a record had that."""
        self.has_met_text = False
        """Whether a record had exactly the term's text. This and the next are only kept if words follow the term."""
        self.has_met_spaces = False
        self.or_words_in_field: dict[str, None] = {}
        """The words after `or`, such as 8 in `id=7 or 8`, that a record had as the field's value."""
        self.or_words_elsewhere: dict[str, None] = {}
        """The words after `or` that have selected a record whose field had another value."""

        self._record: ShownRecord | None = None
        """The last record. A test that had to wait for a schema is repeated, and must not count twice."""
        self._value: Any = MISSING
        self._misfit_record: ShownRecord | None = None

    @property
    def tested(self) -> int:
        return self.present + self.absent

    def observe(self, record: ShownRecord) -> Any:
        """Return the record's field like `find`, and count the record."""
        value = self.find(record)
        if record is not self._record:
            if value is MISSING:
                self._note_absence(record)
            else:
                self.present += 1
                if self._samples_left:
                    self._note_value(record, value)
                if self.term.next_words and isinstance(value, str):
                    self._note_text(value[:TEXT_MAX])
            self._record = record
            self._value = value
        return value

    def note_misfit(self, value: Any) -> None:
        """Count the last observed record as one whose field cannot be compared."""
        if self._misfit_record is not self._record:
            self._misfit_record = self._record
            self.misfits += 1
            if self.misfits == 1:
                self.first_misfit = value

    def note_or_word(self, record: ShownRecord, word: str) -> None:
        """Note that a bare word after this term and `or` has selected the record."""
        if record is self._record:
            is_in_field = isinstance(self._value, str | int | float) and str(self._value) == word
            (self.or_words_in_field if is_in_field else self.or_words_elsewhere)[word] = None

    def _note_value(self, record: ShownRecord, value: Any) -> None:
        self._samples_left -= 1
        self.study_value(value)
        if self.has_been_equal:
            self._samples_left = 0
        elif self.values[-1] is not None and self.is_other_form(sighting := Sighting(len(self.sought.route), value)):
            self.note_other_form(OtherForm(sighting, record.place, hides_record=False))

    def _note_absence(self, record: ShownRecord) -> None:
        part = self.sought.part
        if part == "headers":
            self.study_absence({name: data and data.decode(errors="replace") for name, data in record.record.headers})
        elif record.undecoded and any(each.part == part for each in record.undecoded):
            return
        elif isinstance(tree := record.tree(part), str) and (self._is_broken(record, tree) or record.is_opaque(part)):
            self.unreadable += 1
            self.first_unreadable = self.first_unreadable or record.place
        else:
            self.study_absence(tree)
        self.absent += 1

    def _is_broken(self, record: ShownRecord, tree: str) -> bool:
        """Return whether the data begins like an object. A bracket does not count, because log lines begin with it."""
        return tree.startswith("{") and not (record.data(self.sought.part) or b"").startswith(b'"')

    def _note_text(self, text: str) -> None:
        term = self.term
        self.has_met_text = self.has_met_text or text == term.text
        self.has_met_spaces = self.has_met_spaces or " " in text
        if self.whole_text or " " not in text:
            return
        joined = term.text
        for word in term.next_words:
            joined = f"{joined} {word}"
            if joined.casefold() in text.casefold() if term.op == ":" else joined == text:
                self.whole_text = joined


class WordFacts:
    """A search for a text that looks like a comparison, such as `status=done`, as the lines of a log have."""

    def __init__(self, term: Term, name: str, rest: str, is_found: Callable[[ShownRecord], bool]) -> None:
        self.term, self._name, self._rest, self._is_found = term, name, rest, is_found
        self.has_been_found = False
        self.comparison = ""
        """What the term would be for a field of that name, such as `value.status=done`, if a record had one."""

    @classmethod
    def of(cls, term: Term, is_found: Callable[[ShownRecord], bool]) -> WordFacts | None:
        parts = _LIKE_COMPARISON.fullmatch(term.text) if term.is_word else None
        return None if parts is None else cls(term, parts[1], parts[2], is_found)

    def observe(self, record: ShownRecord) -> bool:
        """Study a record, and return whether any has had the text."""
        self.has_been_found = self.has_been_found or self._is_found(record)
        if not self.comparison:
            route = route_of(self._name)
            parts = [part for part in ("value", "key") if value_at(record.tree(part), route) is not MISSING]
            parts += ["headers" for name, _ in record.record.headers if name == self._name]
            if parts:
                self.comparison = f"{'-' if self.term.is_negated else ''}{parts[0]}.{self._name}{self._rest}"
        return self.has_been_found


class FilterFacts:
    """The facts of one filter. `terms` has its first comparisons; a generated filter may have many more."""

    def __init__(self) -> None:
        self.terms: list[TermFacts] = []
        self.words: list[WordFacts] = []
        self.records = 0
        """The number of records that the filter was applied to."""
        self.first_undecoded = ""
        """The place of the first record that the filter needed, but whose schema it could not apply."""
        self.has_registry = False
        self.has_proto_file = False
