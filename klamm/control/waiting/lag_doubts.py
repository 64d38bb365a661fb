"""Consults what the clients have read, where a group's offsets cannot tell whether a wait for its lag should return.

A correct and a wrong application can look the same here, so the wait returns with a warning.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from klamm.client.completeness import partition_names
from klamm.control.errors import ControlError, NotYet
from klamm.control.existence import topic_names
from klamm.control.names import misspelling_of
from klamm.control.tracking.consumers import former_topics, reads_of
from klamm.control.tracking.ledger import Ledger, inputs_of
from klamm.control.waiting.partitions import partitions_with_records
from klamm.findings import Finding, Kind
from klamm.kproto.errors import KafkaError
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Awaitable, Mapping

    from klamm.control import results
    from klamm.control.call import ControlCall
    from klamm.control.deliveries import Reads
    from klamm.kproto.request import TopicPartition


async def lag_of_assigned(call: ControlCall, check: Awaitable[results.GroupLag], allowed: int) -> results.GroupLag:
    """Await a `check` of the lag in all partitions. If it fails, try without those that were never fetched.

    A consumer that uses `assign` may leave partitions out on purpose, or their consumer may not have started yet. So
    call this only at the wait's timeout.
    """
    try:
        return await check
    except NotYet as missing:
        if missing.saw is None or (own := await _without_unfetched(call, missing.saw, allowed)) is None:
            raise
        return own


async def _without_unfetched(call: ControlCall, state: results.GroupLag, allowed: int) -> results.GroupLag | None:
    group_id, rows = state["group"], {(row["topic"], row["partition"]): row for row in state["partitions"]}
    committed = {key for key, row in rows.items() if row["offset"] is not None}
    if sum(rows[key]["lag"] for key in committed) > allowed or any(await call.run_on_brokers(former_topics, group_id)):
        return None
    try:
        fetched = await _fetched_without_membership(call, group_id)
    except ControlError:  # the request log is incomplete or not offered
        return None
    own = [row for key, row in rows.items() if key in committed or key in fetched]
    if not fetched & committed or (lag := sum(row["lag"] for row in own)) > allowed:
        return None
    others = partition_names(rows.keys() - committed - fetched)
    call.add_finding(
        Kind.UNASSIGNED_PARTITIONS,
        f"wait: no consumer of group {group_id} has read {others} within {call.timeout_s:g} s, so the records there "
        "were not counted. If that is intended, pass `topic` and `partition`. To count them, pass only `topic`",
    )
    return {"group": group_id, "lag": lag, "partitions": own}


async def _fetched_without_membership(call: ControlCall, group_id: str) -> set[TopicPartition]:
    """Return the partitions that were fetched by the clients that commit for a group without being its members.

    This needs the request log, because a fetch counts even if it has returned nothing.
    """
    from klamm.control.requests.listing import logged

    commits = [each for each in await logged(call, "OffsetCommit") if each.content.group_id == group_id]
    if any(each.content.commits_as_member for each in commits):
        return set()
    clients = {each.client_id for each in commits}
    return {key for each in await logged(call, "Fetch") if each.client_id in clients for key in each.fetch_offsets}


async def uncommitted_partitions(call: ControlCall) -> set[TopicPartition]:
    """Return the partitions in which the group of a timed-out wait has fetched records beyond its offsets."""
    if call.missing is None or not (state := call.missing.saw):
        return set()
    offsets = {(row["topic"], row["partition"]): row["offset"] or 0 for row in state["partitions"]}
    return (await reads_of(call.cluster)).of_group(state["group"]).reaching(offsets)


# -- a group that has no lag, but has read nothing --


class IdleGroup(NamedTuple):
    """A group without lag that has received no record.

    - `advanced` has the offsets that its consumers may have committed beyond the start of their logs.
    - `inputs` has the first offsets of what the test has produced.
    - `twins` has those of the topics that have records, and nearly the name of one of the group's `topics`.
    """

    group_id: str
    topics: set[str]
    advanced: Mapping[TopicPartition, int]
    inputs: Mapping[TopicPartition, int]
    twins: Mapping[TopicPartition, int]


async def find_unread_input(
    call: ControlCall,
    state: results.GroupLag,
    advanced: Mapping[TopicPartition, int],
    topic: str | None,
    *,
    is_share: bool,
) -> None:
    """Find out whether a group has received no record, and so has no lag for another reason than the test thinks.

    `advanced` has the group's offsets beyond the start of their logs, and `topic` is the wait's argument.
    """
    group_id, reads = state["group"], await reads_of(call.cluster)
    if not reads.is_complete or reads.of_group(group_id).deliveries:
        return
    topics = {row["topic"] for row in state["partitions"]}
    is_sought = group_id in call.cluster.singleton(Ledger).sought_groups
    inputs = {
        (name, index): offset
        for (name, index), offset in inputs_of(call).items()
        if topic in (None, name) and not (is_sought and name in topics)  # `seek` skips records on purpose
    }
    with contextlib.suppress(ControlError, KafkaError):  # a broker is stopping
        twins = {} if advanced else await _twins_with_records(call, topics)
        # The broker chooses a share group's start offset by itself.
        group = IdleGroup(group_id, topics, {} if is_share or is_sought else advanced, inputs, twins)
        call.findings += filter(None, [judge_idle_group(group, reads)])


def judge_idle_group(group: IdleGroup, reads: Reads) -> Finding | None:
    group_id = group.group_id
    if group.advanced:
        # Java and kafka-python commit the end at which they start. If no consumer of the group has looked that end up,
        # an admin client has moved the group on purpose, or it has read these records before the last reset.
        ends = {(key, offset) for client_id, key, offset in reads.ends if (client_id, group_id) in reads.consumers}
        return _skipped(group, reads) if group.advanced.items() <= ends else None
    if unread := _unread_topics(group.twins, reads):
        own = next(name for name in sorted(group.topics) if misspelling_of(name, unread[:1]))
        return Finding(Kind.WRONG_INPUT, f"wait: group {group_id} reads the empty topic {own}, and not {unread[0]}")
    if not (unread := _unread_topics(group.inputs, reads)):
        return None
    cause = "The records were deleted before the group got them, or the group has started after them"
    if group.topics.isdisjoint(unread):
        cause = (
            f"So far, the group reads only {', '.join(sorted(group.topics))}. To wait until it has read another topic, "
            "pass that as `topic`"
        )
    return Finding(
        Kind.UNREAD_INPUT,
        f"wait: group {group_id} has no lag, but it has received no record, and nobody has read what the test has "
        f"produced to {', '.join(unread)}. {cause}",
    )


def _unread_topics(firsts: Mapping[TopicPartition, int], reads: Reads) -> list[str]:
    """Return the topics in which no client has fetched any of the records that begin at these offsets."""
    return sorted({name for name, _ in firsts} - {name for name, _ in reads.reaching(firsts)})


def _skipped(group: IdleGroup, reads: Reads) -> Finding:
    kind, reader = Kind.SKIPPED_INPUT, "no client"
    if any(each.partition in group.advanced for each in reads.deliveries):  # klamm infers whose fetch that was
        kind, reader = Kind.MAYBE_SKIPPED_INPUT, "only another client"
    return Finding(
        kind,
        f"wait: group {group.group_id} has caught up, but {reader} has fetched a record of "
        f"{partition_names(group.advanced)}. To read the existing records, set auto.offset.reset to earliest",
    )


async def _twins_with_records(call: ControlCall, own_topics: set[str]) -> dict[TopicPartition, int]:
    """Return the first offsets of the topics that have records and nearly the name of one of a group's topics."""
    others = set(await call.run_on_any_broker(topic_names)) - own_topics
    twins = sorted({twin for own in own_topics if (twin := misspelling_of(own, others))})
    return await call.run_on_any_broker(partitions_with_records, twins) if twins else {}
