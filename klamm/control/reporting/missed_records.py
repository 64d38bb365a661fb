"""Finds records that a test has written, but that retention has deleted or that a share group has skipped."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING

from klamm.client.completeness import partition_names
from klamm.control.declarations import Effect
from klamm.observations.own_writes import StampedRecord

if TYPE_CHECKING:
    from collections.abc import Sequence

    from klamm.control.reporting.overview import GroupFacts, Overview
    from klamm.control.reporting.traffic import Traffic
    from klamm.control.requests.decoding import Request
    from klamm.control.tracking.timeline import Entry
    from klamm.kproto.request import TopicPartition


async def deleted_by_retention(
    topics: Sequence[str], overview: Overview, entries: Sequence[Entry], traffic: Traffic
) -> list[str]:
    """Describe the `topics` that have lost a record whose timestamp is known to be older than their retention."""
    causes = []
    for name in topics:
        if (retention_ms := overview.retention_ms.get(name)) is None:
            continue
        is_deleted_by_test = any(each.topic == name and each.effect is Effect.DELETE_RECORDS for each in entries)
        if is_deleted_by_test or any(name in each.topics for each in await traffic.of("DeleteRecords")):
            continue
        records = list(overview.stamped_records)
        for request in await traffic.of("Produce"):
            records += [
                StampedRecord(row.topic, row.partition, row.offset, row.timestamp_ms) for row in request.content.batches
            ]
        starts = {key: start for key, (start, _) in overview.topics[name].ranges.items()}
        expired = [
            record
            for record in records
            if 0 <= record.offset < starts.get((record.topic, record.partition), 0)
            and 0 <= record.timestamp_ms < overview.time_ms - retention_ms
        ]
        if expired:
            oldest = datetime.fromtimestamp(min(each.timestamp_ms for each in expired) // 1000, UTC)
            causes.append(
                f"Retention has deleted records of {partition_names({(name, each.partition) for each in expired})}: "
                f"timestamps such as {oldest:%Y-%m-%dT%H:%M:%SZ} are older than the topic's retention.ms of "
                f"{retention_ms}. Set retention.ms to -1, or write current timestamps, in milliseconds."
            )
    return causes


async def skipped_by_share_groups(overview: Overview, entries: Sequence[Entry], traffic: Traffic) -> list[str]:
    """Describe the share groups that have started at the end of partitions that already had records."""
    causes = []
    whole = traffic.from_beginning()  # what a group has read before the report's time window is not skipped
    for group_id in overview.share_groups_at_latest:
        requests = await whole.of("ShareFetch", "AlterShareGroupOffsets")
        own = [each for each in requests if each.content.group_id == group_id]
        is_moved = any(each.api == "AlterShareGroupOffsets" for each in own)
        if is_moved or whole.has_dropped or any(each.effect is Effect.RESTORE for each in entries):
            continue
        if skipped := _skipped(overview.groups[group_id], overview, own, entries, await traffic.of("Produce")):
            causes.append(
                f"Share group {group_id} has started at the end of {partition_names(skipped)}, so it has missed the "
                "records that were already there. Declare the group with share.auto.offset.reset=earliest, call seek "
                "with to=earliest and type=share before its consumers start, or wait for the group before producing."
            )
    return causes


def _has_no_other_gaps(overview: Overview, name: str) -> bool:
    """Return whether a new group that starts at a topic's beginning would acquire its first offsets.

    In an earlier run, the group may have acknowledged them. Offsets without committed records are never acquired.
    """
    topic = overview.topics.get(name)
    if topic is None or name in overview.earlier_topics:
        return False
    return topic.records == sum(end - start for start, end in topic.ranges.values())


def _skipped(
    facts: GroupFacts,
    overview: Overview,
    fetches: Sequence[Request],
    entries: Sequence[Entry],
    produces: Sequence[Request],
) -> list[TopicPartition]:
    """Return the partitions whose first records were written before the group's first fetch, and never delivered."""
    first_fetch_ms: dict[TopicPartition, float] = {}
    acquired: dict[TopicPartition, list[int]] = {}
    for fetch in fetches:
        for row in fetch.content.fetches:
            if fetch.has_response and not fetch.errors:
                first_fetch_ms.setdefault((row.topic, row.partition), fetch.time)
            if row.first_acquired is not None:
                acquired.setdefault((row.topic, row.partition), []).append(row.first_acquired)
    stored = {(row["topic"], row["partition"]) for row in facts.offsets["partitions"] if row["offset"] is not None}
    skipped = []
    for key, fetched_ms in first_fetch_ms.items():
        name, _ = key
        start, end = overview.topics[name].ranges.get(key, (0, 0)) if name in overview.topics else (0, 0)
        written_ms: list[float] = [each.time for each in entries if each.effect is Effect.WRITE and each.topic == name]
        written_ms += [each.time for each in produces if name in each.topics]
        if key in acquired:
            has_gap = min(acquired[key]) > start and _has_no_other_gaps(overview, name)
            has_skipped = has_gap and any(each <= fetched_ms for each in written_ms)
        else:
            # A stored start offset may be from an earlier run, and a later record may still be delivered.
            has_skipped = end > start and key not in stored and all(each <= fetched_ms for each in written_ms)
        if has_skipped:
            skipped.append(key)
    return skipped
