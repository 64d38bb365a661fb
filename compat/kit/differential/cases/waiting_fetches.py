"""Cases for when a fetch waits: every combination of its limits, with records in one segment, in several, or in none.

They compare whether the response came immediately and whether it had records. Other cases compare the records' bytes.
"""

from __future__ import annotations

import time
from itertools import product
from typing import Any

from compat.kit.differential.cases import case
from compat.kit.differential.run import Run, Topic, batch
from klamm.kproto.messages.fetch import FetchRequest

WAIT_MS = 1200
AT_ONCE_S = 0.7
"""A Fetch response counts as immediate if it arrives within this time.

The limit is generous, to allow for a busy machine, but still well below WAIT_MS.
"""
_VERSION = 12


def _ask(run: Run, topic: Topic, note: str, offset: int, partition_most: int, **limits: int) -> None:
    began = time.monotonic()

    def shown(response: Any) -> dict[str, bool]:
        has_records = any(p.records for t in response.responses for p in t.partitions)
        return {"at once": time.monotonic() - began < AT_ONCE_S, "records": has_records}

    wanted = {"partition": 0, "fetch_offset": offset, "partition_max_bytes": partition_most}
    topics = [{"topic": topic.name, "topic_id": topic.topic_id, "partitions": [wanted]}]
    values = {"replica_id": -1, "max_wait_ms": WAIT_MS, "max_bytes": 1 << 20, **limits}
    run.client.ask(FetchRequest, _VERSION, note, shown, topics=topics, **values)


@case
def limits_with_a_backlog(run: Run) -> None:
    """Check whether Fetch waits when 10 KB of records are available, for various minimum and maximum byte limits."""
    topic = run.topic()
    run.produce(topic, *(batch(b"x" * 1000) for _ in range(10)))
    for least, most, partition_most in product((1, 3000, 100_000), (2500, 1 << 20), (2500, 1 << 20)):
        note = f"min.bytes {least}, max.bytes {most}, of the partition {partition_most}"
        _ask(run, topic, note, 0, partition_most, min_bytes=least, max_bytes=most)


@case
def from_an_older_segment(run: Run) -> None:
    """A fetch from an older segment returns only the rest of that segment, however many bytes it asks for."""
    topic = run.topic(1, internal_segment_bytes=str(5 * len(batch(b"x" * 1000))))
    run.produce(topic, *(batch(b"x" * 1000) for _ in range(12)))
    for offset in (0, 4, 9, 10, 11):
        _ask(run, topic, f"from {offset}, 20000 bytes wanted", offset, 1 << 20, min_bytes=20_000)


@case
def at_the_end(run: Run) -> None:
    topic = run.topic()
    run.produce(topic, batch(b"x"))
    for least in (0, 1):
        _ask(run, topic, f"nothing there, min.bytes {least}", 1, 1 << 20, min_bytes=least)
    _ask(run, topic, "behind the end", 2, 1 << 20, min_bytes=1)
