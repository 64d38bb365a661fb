"""Finds consumers that fetch the same record again and again. The report and the console name them."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable

    from klamm.kproto.request import TopicPartition
    from klamm.observations.facts import Read

ENDLESS_MIN: Final = 12
"""More attempts than a usual retry policy makes. Spring's default error handler tries a record ten times."""


class Attempt(NamedTuple):
    """A fetch that has returned records. Many consumers can share a client id, so it also names the connection."""

    client: str | None
    connection: object
    partition: TopicPartition
    offset: int


def attempts_in(reads: Iterable[Read]) -> Counter[Attempt]:
    return Counter(
        Attempt(read.client, read.connection, (read.topic, read.partition), read.offset)
        for read in reads
        if read.end > read.offset
    )


def describe_retries(attempt: Attempt, count: int) -> str:
    topic, index = attempt.partition
    return (
        f"Consumer {attempt.client} has fetched offset {attempt.offset} of {topic}-{index} {count} times, and has got "
        "records each time. The application or its library may fail at that record, and retry it without end."
    )
