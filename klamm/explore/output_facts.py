"""Reduces the difference between two outputs to the facts that the judge needs."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING

from klamm.explore.dead_letters import are_all_kept
from klamm.explore.verdicts import OutputFacts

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
    by_topic = Counter(each.topic for each in missing) - Counter(each.topic for each in unknown)
    overall = len(missing) - max(len(unknown) - fault.odd_records, 0)
    return max(min(by_topic.total(), overall, len(missing) - difference.reworded), 0)


def work_left(difference: Difference, fault: Fault) -> int:
    """Count the records and totals that further work could still put right."""
    return shortage(difference, fault) + len(difference.wrong_values("low", "other"))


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
    is_for_odd_records = fault.odd_records > 0 and missing == 0
    is_replaced = unknown > 0 and not is_for_odd_records and not has_new_topic
    are_events = any(map(expectation.names_its_input, difference.missing))
    return OutputFacts(
        addition=fault.addition,
        may_be_merged=lacks_only_intermediate_values(difference, expectation) and not are_events,
        is_reordered=bool(difference.overtaken) and fault.keeps_input_order,
        is_short=shortage(difference, fault) > 0 or bool(difference.wrong_values("low")),
        has_repeats=has_high_total or bool(difference.repeated),
        has_surplus=has_high_total or len(difference.repeated) + unknown > missing,
        has_wrong_value=bool(difference.wrong_values("other")),
        is_diverted=is_diverted,
        lacks_dead_letters=is_diverted and missing > 0 and not are_all_kept(difference, expectation, inputs),
        has_other_records=is_replaced or bool(difference.unjudged),
    )
