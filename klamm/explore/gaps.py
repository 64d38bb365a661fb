"""A gap is something that an exploration has not tested. This module finds those that the clean runs show."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from klamm.explore.outputs import ROWS
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.explore.behaviour import Behaviour
    from klamm.explore.options import Options
    from klamm.explore.outputs import Expectation

ITEMS: Final = "items"
"""The subject of the gap that acknowledged items are missing from a clean run."""


class Gap(NamedTuple):
    """`subject` is one word, such as a fault's name or `input:TOPIC`. `remedy` says how to close the gap."""

    subject: str
    reason: str
    remedy: str


def gaps_of_clean_runs(behaviour: Behaviour, expectation: Expectation, options: Options) -> Iterator[Gap]:
    for topic in behaviour.empty_inputs:
        remedy = "Give it records, or pass it as --ignore." if options.services else "Let the test write records to it."
        yield Gap(f"input:{topic}", "The application reads this topic, but it has no records.", remedy)
    for topic in sorted(options.seed.records.keys() - {*behaviour.inputs, *options.ignored}):
        yield Gap(f"input:{topic}", "The application has not read this topic of the seed.", "Check the topic's name.")
    divided = {each.name for each in options.seed.topics if each.partitions > 1}
    for topic in behaviour.one_partition_inputs:
        if topic in divided:
            yield Gap(
                f"partitions:{topic}",
                f"All records of {topic} are in one partition, so a bug that mixes up partitions cannot show.",
                'Use further keys, or give a record its "partition".',
            )
    if not options.services:  # under pytest, klamm has chosen the ignored topics itself
        for topic in options.ignored:
            reason = f"The application keeps writing to {topic}, so klamm ignores that topic."
            yield Gap(_output(topic), reason, "If it has only heartbeats or metrics, accept this gap.")
    for topic in expectation.varying:
        yield Gap(
            _output(topic),
            f"The clean runs wrote different numbers of records to {topic}, so klamm cannot judge that.",
            "If the application keeps state between runs, put it into $KLAMM_RUN_DIR or clear it with --before.",
        )
    for topic in expectation.without_items:
        yield Gap(
            _output(topic),
            "Not each record has the number of its item, so klamm can judge them only if all items are acknowledged.",
            "Put $KLAMM_ITEM into a field of the input that reaches the output.",
        )
    if expectation.absent_items:
        yield Gap(
            ITEMS,
            f"Even without a fault, {len(expectation.absent_items)} of {options.items} acknowledged items do not come "
            "out, so klamm cannot judge them.",
            "Unless the application filters or replaces them on purpose, it loses them or hangs.",
        )
    if options.has_outside_output and not options.dependencies:
        yield Gap(
            "dependencies",
            "klamm has not made any write outside Kafka fail.",
            "If the application writes to a database or another server, pass it as --dependency. Otherwise accept "
            "this gap.",
        )
    if options.output and ROWS not in (*expectation.topics, *expectation.varying):
        yield Gap("output", "The command of --output has printed no rows in the clean runs.", "Check its query.")
    elif not expectation.topics and options.check is None:
        yield Gap(
            "output",
            "klamm has no output to compare, so it cannot tell whether records are lost.",
            "If the output goes to a database or a file, print it with `klamm explore --output COMMAND`. If it comes "
            "late, as when a window closes, raise --quiet. If it needs a full batch, add input.",
        )


def _output(topic: str) -> str:
    return "output" if topic == ROWS else f"output:{topic}"  # the rows of --output have no name
