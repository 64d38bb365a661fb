"""Finds where a read_committed reader must stop, and warns of the records that an open transaction hides."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import suppress

from klamm.client.offsets import LATEST, list_offsets
from klamm.client.operation import Operation, unobserved
from klamm.kproto.errors import KafkaError
from klamm.kproto.request import TopicPartition


def find_stable_ends(partitions: Collection[TopicPartition]) -> Operation[tuple[dict[TopicPartition, int], str]]:
    """Return each partition's last stable offset, and a warning or ""."""
    # The ends are listed first, so that a record that arrives in between does not look like an open transaction.
    latest = {}
    with suppress(KafkaError):  # a warning is not worth a failure, for example at the broker's connection limit
        latest = yield from unobserved(list_offsets(partitions, LATEST))
    stable = yield from list_offsets(partitions, LATEST, is_committed=True)
    ends = {partition: row.offset for partition, row in latest.items()}
    stable_ends = {partition: row.offset for partition, row in stable.items()}
    return stable_ends, hidden_records_warning(stable_ends, ends)


def hidden_records_warning(stable_ends: Mapping[TopicPartition, int], ends: Mapping[TopicPartition, int]) -> str:
    """Return a warning if a partition's last stable offset is below the end that the user wants, or else ""."""
    topics = sorted({partition[0] for partition, end in ends.items() if stable_ends[partition] < end})
    if not topics:
        return ""
    verb = "has" if len(topics) == 1 else "have"
    return f"{', '.join(topics)} {verb} an open transaction, so the records from there on are left out"
