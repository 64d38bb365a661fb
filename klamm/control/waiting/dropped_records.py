"""Finds out at a test's end whether a share group had no lag only because the broker has dropped its records."""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING

from klamm.control.names import is_for_dead_letters
from klamm.control.tracking.log_ends import log_ends, starts_of
from klamm.control.tracking.settlement_logs import SavedSettlements, collect_settlements, names_by_topic_id
from klamm.findings import Kind
from klamm.system.humanize import counted

if TYPE_CHECKING:
    from klamm.control.call import ControlCall
    from klamm.kproto.request import TopicPartition


async def find_dropped(call: ControlCall, group_id: str, partitions: Collection[TopicPartition], since_ms: int) -> None:
    """Add a finding if records of these partitions have run out of delivery attempts. Raises KafkaError.

    Each record is reported once, and not after `settlements` has listed it. A record that the broker or the
    application has written to a dead-letter topic is not lost.
    """
    if "settlements" not in call.cluster.repeated:  # Apache Kafka does not record them
        return
    rows, _ = await collect_settlements(call.cluster, group_id, ["dropped"])
    if not (rows := [row for row in rows if not row.is_dead_letter and row.time_ms >= since_ms]):
        return
    names = await call.run_on_any_broker(names_by_topic_id, {row.key.topic_id for row in rows})
    known_drops, wanted = call.cluster.singleton(SavedSettlements).known_drops, set(partitions)
    new = {
        (row.key, offset): row.deliveries
        for row in rows
        if (names.get(row.key.topic_id), row.key.partition) in wanted
        for offset in row.offsets
        if (row.key, offset) not in known_drops
    }
    if not new or await _count_dead_letters(call) >= len(new):
        return
    known_drops.update(new)
    (key, offset), deliveries = next(iter(new.items()))
    others = f", and {len(new) - 1} more" if len(new) > 1 else ""
    call.add_finding(
        Kind.DROPPED_RECORD,
        f"share group {group_id} has not accepted all records. The broker has dropped offset {offset} of "
        f"{names[key.topic_id]}-{key.partition} after {counted(deliveries, 'delivery attempt')}{others}. "
        "If that is intended, assert it with settlements",
    )


async def _count_dead_letters(call: ControlCall) -> int:
    starts, ends = starts_of(call), await call.run_on_any_broker(log_ends)
    return sum(end - starts.get(log, 0) for log, end in ends.items() if is_for_dead_letters(log.topic))
