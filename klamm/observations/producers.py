"""Finds clients that create a new producer for every message."""

from __future__ import annotations

from collections import Counter, defaultdict
from typing import TYPE_CHECKING, Final

from klamm.observations.facts import Observation, producer_name, shown_client

if TYPE_CHECKING:
    from klamm.client.operation import Operation
    from klamm.observations.facts import Facts, Write

_PRODUCERS_MIN: Final = 10
"""How many producers make a series. A test may well create a few, each for a single record."""
_WITHIN_S: Final = 60.0
"""The time within which those producers must appear. A job that runs every few minutes needs a new one each time."""
_TOOLS: Final = frozenset({"klamm", "console-producer"})
"""The client ids of command-line tools, which cannot keep a producer between runs."""


def producers_per_message(facts: Facts) -> Operation[list[Observation]]:
    """Report each series of producers that have each sent a single record to a topic.

    Each producer must have connected after the previous one has sent its record. That excludes the instances of an
    application that run side by side.
    """
    records = Counter[tuple[object, str]]()
    for write in facts.writes:
        records[(write.node, write.connection), write.topic] += write.records
        records[write.producer_id, write.topic] += write.records
        yield
    series: defaultdict[tuple[str, str, int], list[Write]] = defaultdict(list)
    for write in facts.writes:
        yield
        # A transactional id may need a producer of its own. Without `opened_s`, a client may merely have reconnected.
        if write.client is None or write.client in _TOOLS or write.is_transactional or write.opened_s is None:
            continue
        is_idempotent = write.producer_id >= 0
        if records[write.producer_id if is_idempotent else (write.node, write.connection), write.topic] == 1:
            # Without a producer id, connections to different brokers can belong to the same producer.
            writes = series[producer_name(write.client), write.topic, -1 if is_idempotent else write.node]
            if not writes or writes[-1].time_s < write.opened_s:
                writes.append(write)
    counts = Counter[tuple[str, str]]()
    for (client, topic, _), writes in series.items():
        pairs = zip(writes, writes[_PRODUCERS_MIN - 1 :], strict=False)
        if any(last.time_s - first.time_s <= _WITHIN_S for first, last in pairs):
            counts[client, topic] += len(writes)
    return [
        Observation(
            kind="producer-per-message",
            text=f"At least {count} producers of {shown_client(client)} have connected one after another, and each has "
            f"sent a single record to topic {topic}. Create one producer at startup, and use it for all messages.",
        )
        for (client, topic), count in counts.items()
    ]
