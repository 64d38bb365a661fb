"""Consults what the clients have read, where a group's offsets cannot tell whether a wait for lag should return."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from klamm.client.completeness import partition_names
from klamm.control.errors import ControlError, NotYet
from klamm.control.existence import topic_names
from klamm.control.names import misspelling_of
from klamm.control.tracking.consumers import reads_of
from klamm.control.tracking.ledger import Ledger, inputs_of
from klamm.control.waiting.partitions import partitions_with_records
from klamm.findings import Finding, Kind, in_test
from klamm.kproto.errors import KafkaError
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Mapping

    from klamm.control import results
    from klamm.control.call import ControlCall
    from klamm.control.deliveries import Reads
    from klamm.kproto.request import TopicPartition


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


async def check_input_read(
    call: ControlCall,
    state: results.GroupLag,
    advanced: Mapping[TopicPartition, int],
    topic: str | None,
    *,
    is_share: bool,
) -> None:
    """Find out whether a group has received no record, and so has no lag for another reason than the test thinks.

    `advanced` has the group's offsets beyond the start of their logs, and `topic` is the wait's argument. Raises
    NotYet while the group may still subscribe to the input.
    """
    group_id, reads = state["group"], await reads_of(call.cluster)
    topics, recent = {row["topic"] for row in state["partitions"]}, reads.since(call.scope.heir.reads_since_s)
    received = recent.maybe_of_group(group_id).deliveries  # another group can have the same client id
    if not reads.is_complete or any(each.group == group_id or each.partition[0] in topics for each in received):
        return
    is_sought = group_id in call.cluster.singleton(Ledger).sought_groups
    inputs = {
        (name, index): offsets.start
        for (name, index), offsets in inputs_of(call).items()
        if topic in (None, name) and not (is_sought and name in topics)  # `seek` skips records on purpose
    }
    twins = {}
    with contextlib.suppress(ControlError, KafkaError):  # a broker is stopping
        twins = {} if advanced else await _twins_with_records(call, topics)
    earlier = {log.partition: end for log, end in call.scope.heir.starts.items()}
    passed = {key: offset for key, offset in advanced.items() if offset > earlier.get(key, 0)}  # not an earlier test's
    # The broker chooses a share group's start offset by itself.
    group = IdleGroup(group_id, topics, {} if is_share or is_sought else passed, inputs, twins)
    if (finding := judge_idle_group(group, reads)) is None or finding.kind in call.allowed:
        return
    if finding.kind is Kind.UNREAD_INPUT:
        raise NotYet(in_test(finding))
    call.findings.append(finding)


def judge_idle_group(group: IdleGroup, reads: Reads) -> Finding | None:
    group_id = group.group_id
    if group.advanced:
        # Java and kafka-python commit the end at which they start. If no consumer of the group has looked that end up,
        # an admin client has moved the group on purpose, or it has read these records before the last reset.
        ends = {(key, offset) for client_id, key, offset in reads.ends if (client_id, group_id) in reads.consumers}
        return _skipped(group, reads) if group.advanced.items() <= ends else None
    if unread := _unread_topics(group.twins, reads):
        own = next(name for name in sorted(group.topics) if misspelling_of(name, unread[:1]))
        return Finding(Kind.UNREAD_INPUT, f"group {group_id} reads the empty topic {own}, and not {unread[0]}")
    if not (unread := _unread_topics(group.inputs, reads)):
        return None
    cause = "The records were deleted before the group got them, or the group has started after them"
    if group.topics.isdisjoint(unread):
        cause = f"It reads only {', '.join(sorted(group.topics))}. If that is the topic to wait for, pass it as `topic`"
    return Finding(
        Kind.UNREAD_INPUT,
        f"group {group_id} has no lag, but it has received no record, and nobody has read what the test has "
        f"produced to {', '.join(unread)}. {cause}",
    )


def _unread_topics(firsts: Mapping[TopicPartition, int], reads: Reads) -> list[str]:
    """Return the topics in which no client has fetched any of the records that begin at these offsets."""
    return sorted({name for name, _ in firsts} - {name for name, _ in reads.reaching(firsts)})


def _skipped(group: IdleGroup, reads: Reads) -> Finding:
    reader = (
        "only another client" if any(each.partition in group.advanced for each in reads.deliveries) else "no client"
    )
    return Finding(
        Kind.SKIPPED_INPUT,
        f"wait: group {group.group_id} has caught up, but {reader} has fetched a record of "
        f"{partition_names(group.advanced)}. To read the existing records, set auto.offset.reset to earliest",
    )


async def _twins_with_records(call: ControlCall, own_topics: set[str]) -> dict[TopicPartition, int]:
    """Return the first offsets of the topics that have records and nearly the name of one of a group's topics."""
    others = set(await call.run_on_any_broker(topic_names)) - own_topics
    twins = sorted({twin for own in own_topics if (twin := misspelling_of(own, others))})
    return await call.run_on_any_broker(partitions_with_records, twins) if twins else {}
