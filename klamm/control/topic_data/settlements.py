"""The `settlements` control, which lists the records that a share group has accepted, rejected or dropped."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from klamm.client import groups
from klamm.control.catching_up.barrier import catch_up
from klamm.control.disruptions.groups import group_of, on_coordinator
from klamm.control.errors import CONFLICT, ControlError
from klamm.control.requests.listing import run_in_turns
from klamm.control.topic_data.positions import of_existing_group
from klamm.control.topic_data.topics import existing_partitions
from klamm.control.tracking.settlement_logs import SavedSettlements, collect_settlements, names_by_topic_id
from klamm.findings import Kind

if TYPE_CHECKING:
    from klamm.control import results
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.kproto.request import TopicPartition
    from klamm.runtime.steps import Work
    from klamm.server.shares.settlement_log import Settled


async def settlements(call: ControlCall, *, group: str, topic: str | None) -> results.Settlements:
    await catch_up(call)
    rows, gap = await collect_settlements(call.cluster, group, ["rejected", "dropped", "accepted"])
    names = await call.retry(lambda: call.run_on_any_broker(names_by_topic_id, {row.key.topic_id for row in rows}))
    # A deleted topic has no name. Its records do not count, because a new topic may have the same offsets.
    rows = [row for row in rows if row.key.topic_id in names and topic in (None, names[row.key.topic_id])]
    if not rows:
        await _check_names(call, group, topic)
    if gap:
        call.add_finding(
            Kind.PARTIAL_LIST, f"settlements: the records of group {group} may be incomplete, because {gap}"
        )
    drops = ((row.key, offset) for row in rows if row.outcome == "dropped" for offset in row.offsets)
    call.cluster.singleton(SavedSettlements).known_drops.update(drops)
    records = await run_in_turns(call.cluster.clock, _latest_of_each(rows, names))
    counts = Counter(record["outcome"] for record in records)
    accepted, rejected, dropped = counts["accepted"], counts["rejected"], counts["dropped"]
    return {"group": group, "accepted": accepted, "rejected": rejected, "dropped": dropped, "records": records}


def _latest_of_each(rows: Sequence[Settled], names: Mapping[bytes, str]) -> Work[list[results.Settlement]]:
    """List each record once, by partition and offset. After a `seek`, a group settles a record again."""
    latest: dict[TopicPartition, dict[int, Settled]] = {}
    for row in rows:
        latest.setdefault((names[row.key.topic_id], row.key.partition), {}).update(dict.fromkeys(row.offsets, row))
        yield
    records: list[results.Settlement] = []
    for (name, index), by_offset in sorted(latest.items()):
        for offset in sorted(by_offset):
            outcome, deliveries = by_offset[offset].outcome, by_offset[offset].deliveries
            records.append(
                {"topic": name, "partition": index, "offset": offset, "outcome": outcome, "deliveries": deliveries}
            )
            yield
    return records


async def _check_names(call: ControlCall, group_id: str, topic: str | None) -> None:
    """Raise ControlError unless the group is a share group, and the topic exists."""
    kind = await call.retry(lambda: of_existing_group(call, group_id, on_coordinator(call, group_id, _type_name)))
    if kind != groups.SHARE:
        way_out = "use offsets to see how far it has read"
        raise ControlError(CONFLICT, f"group {group_id} is a {kind} group, and not a share group: {way_out}")
    if topic is not None:
        await call.retry(lambda: call.run_on_any_broker(existing_partitions, topic))


def _type_name(context: NodeContext, group_id: str) -> str:
    return group_of(context, group_id).type_name
