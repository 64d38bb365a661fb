"""Finds where a read_committed reader must stop, and waits for the transactions that hide records from it."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import suppress

from klamm.client.offsets import LATEST, list_offsets
from klamm.client.operation import Backoff, Operation, unobserved
from klamm.kproto.errors import KafkaError
from klamm.kproto.request import TopicPartition


def find_ends(
    partitions: Collection[TopicPartition],
) -> Operation[tuple[dict[TopicPartition, int], dict[TopicPartition, int]]]:
    """Return each partition's last stable offset, and the log ends of those that have an open transaction."""
    # The ends are listed first, so that a record that arrives in between does not look like an open transaction.
    latest = {}
    with suppress(KafkaError):  # a warning is not worth a failure, for example at the broker's connection limit
        latest = yield from unobserved(list_offsets(partitions, LATEST))
    stable_ends = yield from list_stable_ends(partitions)
    return stable_ends, {each: row.offset for each, row in latest.items() if stable_ends[each] < row.offset}


def list_stable_ends(partitions: Collection[TopicPartition]) -> Operation[dict[TopicPartition, int]]:
    stable = yield from list_offsets(partitions, LATEST, is_committed=True)
    return {partition: row.offset for partition, row in stable.items()}


def await_transactions(ends: Mapping[TopicPartition, int]) -> Operation[None]:
    """Wait until no transaction is open below `ends`, or until the driver's timeout.

    Later transactions do not count, so the wait also ends on a topic that always has an open one.
    """
    backoff = Backoff()
    while hidden_records_warning((yield from list_stable_ends(ends)), ends) and (yield backoff):
        pass


def hidden_records_warning(stable_ends: Mapping[TopicPartition, int], ends: Mapping[TopicPartition, int]) -> str:
    """Return a warning if a partition's last stable offset is below the end that the user wants, or else ""."""
    topics = sorted({partition[0] for partition, end in ends.items() if stable_ends[partition] < end})
    if not topics:
        return ""
    verb = "has" if len(topics) == 1 else "have"
    return f"{', '.join(topics)} {verb} an open transaction, so the records from there on are left out"
