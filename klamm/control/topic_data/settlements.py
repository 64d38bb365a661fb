"""The `settlements` control, and the hint that a share group has no lag only because records were dropped."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Collection
from typing import TYPE_CHECKING, Final

from klamm.client import groups
from klamm.control.catching_up.barrier import catch_up
from klamm.control.disruptions.groups import group_of, on_coordinator
from klamm.control.errors import CONFLICT, ControlError
from klamm.control.tracking.settlement_logs import SavedSettlements, collect_settlements
from klamm.system.humanize import counted

if TYPE_CHECKING:
    from klamm.control import results
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.kproto.request import TopicPartition
    from klamm.server.shares.settlement_log import Settled

_STEP_RECORDS: Final = 2000
"""The number of records after which other tasks may run."""


async def settlements(call: ControlCall, *, group: str, topic: str | None) -> results.Settlements:
    await catch_up(call)
    rows, gap = await collect_settlements(call.cluster, group, ("rejected", "dropped", "accepted"))
    names = await call.retry(lambda: call.run_on_any_broker(_topic_names, {row.key.topic_id for row in rows}))
    # A deleted topic has no name. Its records do not count, because a new topic may have the same offsets.
    rows = [row for row in rows if row.key.topic_id in names and topic in (None, names[row.key.topic_id])]
    if not rows:
        await _check_names(call, group, topic)
    if gap:
        call.warnings.append(f"settlements: the records of group {group} may be incomplete, because {gap}")
    latest: dict[TopicPartition, dict[int, Settled]] = {}
    for count, row in enumerate(rows, 1):  # after a `seek`, a group settles a record again
        partition = names[row.key.topic_id], row.key.partition
        latest.setdefault(partition, {}).update(dict.fromkeys(row.offsets, row))
        if count % _STEP_RECORDS == 0:
            await asyncio.sleep(0)
    records: list[results.Settlement] = []
    known_drops = call.cluster.singleton(SavedSettlements).known_drops
    for (name, index), by_offset in sorted(latest.items()):
        for offset in sorted(by_offset):
            key, _, outcome, deliveries, _, _ = by_offset[offset]
            records.append(
                {"topic": name, "partition": index, "offset": offset, "outcome": outcome, "deliveries": deliveries}
            )
            if outcome == "dropped":
                known_drops.add((key, offset))
            if len(records) % _STEP_RECORDS == 0:
                await asyncio.sleep(0)
    counts = Counter(record["outcome"] for record in records)
    accepted, rejected, dropped = counts["accepted"], counts["rejected"], counts["dropped"]
    return {"group": group, "accepted": accepted, "rejected": rejected, "dropped": dropped, "records": records}


async def _check_names(call: ControlCall, group_id: str, topic: str | None) -> None:
    """Raise ControlError unless the group is a share group, and the topic exists."""
    from klamm.control.topic_data.positions import of_existing_group  # that module imports the waits
    from klamm.control.topic_data.topics import existing_partitions

    kind = await call.retry(lambda: of_existing_group(call, group_id, on_coordinator(call, group_id, _type_name)))
    if kind != groups.SHARE:
        way_out = "use offsets to see how far it has read"
        raise ControlError(CONFLICT, f"group {group_id} is a {kind} group, and not a share group: {way_out}")
    if topic is not None:
        await call.retry(lambda: call.run_on_any_broker(existing_partitions, topic))


async def hint_at_dropped(call: ControlCall, group_id: str, partitions: Collection[TopicPartition]) -> None:
    """Add a hint if records of these partitions have run out of delivery attempts. Raises KafkaError.

    Each record is reported once, and not after `settlements` has listed it. A record that goes to the group's
    dead-letter topic is not lost, and gets no hint.
    """
    if "settlements" not in call.cluster.repeated:  # Apache Kafka does not record them
        return
    rows, _ = await collect_settlements(call.cluster, group_id, ["dropped"])
    if not (rows := [row for row in rows if not row.is_dead_letter]):
        return
    names = await call.run_on_any_broker(_topic_names, {row.key.topic_id for row in rows})
    known_drops, wanted = call.cluster.singleton(SavedSettlements).known_drops, set(partitions)
    new = {
        (row.key, offset): row.deliveries
        for row in rows
        if (names.get(row.key.topic_id), row.key.partition) in wanted
        for offset in row.offsets
        if (row.key, offset) not in known_drops
    }
    if not new:
        return
    known_drops.update(new)
    (key, offset), deliveries = next(iter(new.items()))
    others = f", and {len(new) - 1} more" if len(new) > 1 else ""
    call.hints.append(
        f"wait: share group {group_id} has not accepted all records. The broker has dropped offset {offset} of "
        f"{names[key.topic_id]}-{key.partition} after {counted(deliveries, 'delivery attempt')}{others}. "
        "The control settlements shows each record's outcome"
    )


# -- inside a broker --


def _topic_names(context: NodeContext, topic_ids: Collection[bytes]) -> dict[bytes, str]:
    topics = context.broker.metadata.image.topics.by_id
    return {topic_id: topics[topic_id].name for topic_id in topic_ids if topic_id in topics}


def _type_name(context: NodeContext, group_id: str) -> str:
    return group_of(context, group_id).type_name
