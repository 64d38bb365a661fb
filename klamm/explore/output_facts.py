"""Reduces the difference between two outputs to the facts that the judge needs."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING

from klamm.explore.dead_letters import are_all_kept
from klamm.explore.outputs import RecordId, id_of
from klamm.explore.verdicts import Addition, OutputFacts

if TYPE_CHECKING:
    from klamm.explore.faults import Fault
    from klamm.explore.outputs import Difference, Expectation
    from klamm.schemas.record_json import DecodedRecord


def shortage(difference: Difference, fault: Fault) -> int:
    """Count the missing records that no unknown record can stand for.

    An unknown record stands for a missing one in its own topic: for example, it names an input offset that an odd
    record has shifted. In another topic it is a dead letter, which may be that of an odd record. And a record is not
    missing if its content is in a larger batch.
    """
    missing = difference.missing
    unknown = difference.unknown
    # Each odd record may explain one unknown record. The other unknown records stand for missing ones.
    stand_in_count = max(len(unknown) - fault.odd_records, 0)
    short_overall = max(len(missing) - stand_in_count, 0)
    if fault.addition is Addition.ALTERED_COPY:  # its output goes to the usual topics, and stands for nothing
        return short_overall
    short_by_topic = Counter(each.topic for each in missing) - Counter(each.topic for each in unknown)
    short_of_content = max(len(missing) - difference.reworded, 0)
    return min(short_overall, short_by_topic.total(), short_of_content)


def work_left(difference: Difference, fault: Fault) -> int:
    """Count the records and totals that further work could still put right."""
    return shortage(difference, fault) + len(difference.wrong_values("low", "other"))


def brought_by_restart(before: Difference, after: Difference) -> list[DecodedRecord]:
    """Return the expected records that were overdue before the restart, and are there after it."""
    still_outstanding = after.outstanding
    if len(still_outstanding) >= len(before.outstanding):  # among equal records, another one now counts as missing
        return []
    overdue = before.missing + [each.expected for each in before.wrong]
    return [each for each in overdue if id_of(each) not in still_outstanding]


def has_further_output(
    records: Sequence[DecodedRecord], expectation: Expectation, of_first_part: Collection[RecordId], newest_item: str
) -> bool:
    """Return whether one of the expected records belongs to input that was sent after the fault."""
    if items := {item for each in records for item in expectation.items_in(each)}:
        return newest_item in items
    return any(id_of(each) not in of_first_part for each in records)


def lacks_only_intermediate_values(difference: Difference, expectation: Expectation) -> bool:
    return (
        bool(difference.missing) and not difference.wrong and all(map(expectation.is_intermediate, difference.missing))
    )


def output_facts(
    difference: Difference, expectation: Expectation, fault: Fault, inputs: Sequence[DecodedRecord]
) -> OutputFacts:
    missing = len(difference.missing)
    unknown = len(difference.unknown)
    has_new_topic = any(record.topic not in expectation.topics for record in difference.unknown)
    is_diverted = has_new_topic and not fault.odd_records
    # A number that is too high may be an offset that the fault has shifted. In merged updates it is a total.
    has_high_total = any(
        not fault.shifts_offsets or expectation.may_merge(each.actual.topic) for each in difference.wrong_values("high")
    )
    is_for_odd_records = fault.odd_records > 0 and not difference.outstanding
    is_replaced = unknown > 0 and not is_for_odd_records and not has_new_topic
    may_be_overwritten = fault.addition is Addition.ALTERED_COPY and bool(difference.wrong)
    # An accepted copy may have used up the stock or the quota that a missing record needed.
    has_accepted_copy = bool(difference.repeated) or any(
        each.topic in expectation.topics for each in difference.unknown
    )
    may_be_displaced = fault.adds_valid_records and has_accepted_copy and bool(difference.outstanding)
    may_be_totals = all(each.topic in expectation.possible_totals for each in difference.missing)
    return OutputFacts(
        addition=fault.addition,
        may_be_merged=lacks_only_intermediate_values(difference, expectation) and may_be_totals,
        is_reordered=bool(difference.overtaken) and fault.keeps_input_order,
        is_short=shortage(difference, fault) > 0 or bool(difference.wrong_values("low")),
        has_repeats=has_high_total or bool(difference.repeated),
        has_surplus=has_high_total or len(difference.repeated) + unknown > missing,
        has_wrong_value=bool(difference.wrong_values("other")),
        is_diverted=is_diverted,
        lacks_dead_letters=is_diverted and missing > 0 and not are_all_kept(difference, expectation, inputs),
        has_other_records=is_replaced or may_be_overwritten or may_be_displaced or bool(difference.unjudged),
    )
