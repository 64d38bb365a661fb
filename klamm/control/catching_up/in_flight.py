"""Waits for the markers and the replication that are in flight in some partitions. `barrier.py` says why.

It uses only Kafka's requests, so it works in the same way on Apache Kafka and for brokers that were started elsewhere.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Final

from klamm.client import offsets, transactions
from klamm.client.completeness import partition_names
from klamm.client.operation import FindLeaders
from klamm.control.catching_up.stalled_followers import stalled_followers, stalled_partitions
from klamm.control.errors import NotYet
from klamm.findings import Kind
from klamm.kproto.errors import KafkaError

if TYPE_CHECKING:
    from klamm.client.operation import Operation
    from klamm.client.transactions import OpenTransaction
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.kproto.request import TopicPartition
    from klamm.runtime.steps import Work

_QUEUED_MS: Final = 1000
"""How long to wait for a marker while any follower is stalled.

A coordinator sends one request at a time to each broker. So a marker for a healthy partition can be queued behind one
that a stalled follower blocks, and its coordinator may be unable to load.
"""


async def await_partitions(
    call: ControlCall, partitions: Collection[TopicPartition], absent: Collection[int]
) -> set[TopicPartition]:
    """Wait until consumers can read all that was acknowledged in the partitions. `absent` has the dead nodes.

    Returns the partitions in which a stalled follower prevents that.
    """
    if not partitions:
        return set()
    hidden = await _await_markers(call, partitions, absent)
    return hidden | await _await_replication(call, partitions, absent)


async def _await_markers(
    call: ControlCall, partitions: Collection[TopicPartition], absent: Collection[int]
) -> set[TopicPartition]:
    """Wait until each transaction that has been committed or aborted has its markers in the partitions."""
    awaited = await call.retry(lambda: call.run_on_any_broker(_open_transactions, partitions, absent))
    if not awaited:
        return set()
    clock, hidden = call.cluster.clock, set["TopicPartition"]()
    queued_until_ms = clock.monotonic_ms() + _QUEUED_MS

    async def attempt() -> None:
        nonlocal awaited
        awaited, unreachable = await call.run_on_any_broker(_maybe_ended, awaited, absent)
        if unreachable:
            names = partition_names({each.partition for each in unreachable})
            call.add_finding(
                Kind.STALE_RESULT, f"a transaction in {names} may have ended, but its coordinator is not available"
            )
        if not awaited:
            return
        stalled = await stalled_followers(call, absent)
        hidden.update(await stalled_partitions(call, {each.partition for each in awaited}, stalled))
        awaited = {each for each in awaited if each.partition not in hidden}
        if not awaited:
            return
        reason = f"a transaction's markers have not reached {partition_names({each.partition for each in awaited})}"
        if not stalled or clock.monotonic_ms() < queued_until_ms:
            raise NotYet(reason)
        call.add_finding(Kind.STALE_RESULT, f"{reason}, and broker {stalled[0].follower} does not replicate")

    await call.retry(attempt)
    return hidden


async def _await_replication(
    call: ControlCall, partitions: Collection[TopicPartition], absent: Collection[int]
) -> set[TopicPartition]:
    """Wait until the high watermarks have reached the current log ends."""
    ends: Mapping[TopicPartition, int | None] = dict.fromkeys(partitions)

    async def attempt() -> set[TopicPartition]:
        nonlocal ends
        ends = await call.run_on_any_broker(_unreplicated, ends, absent)
        if not ends:
            return set()
        hidden = await stalled_partitions(call, ends, await stalled_followers(call, absent))
        if awaited := ends.keys() - hidden:
            raise NotYet(f"the followers of {partition_names(awaited)} have not replicated all records")
        return hidden

    return await call.retry(attempt)


# -- inside a broker --
# The operations do not retry by themselves, so that each attempt takes little time and finds the current leaders.


def _with_leaders(partitions: Collection[TopicPartition], absent: Collection[int]) -> Operation[list[TopicPartition]]:
    """Return the partitions that still exist. Raises NotYet if one has no running leader."""
    topics = yield FindLeaders(sorted({name for name, _ in partitions}))
    existing = []
    for name, index in sorted(partitions):
        if isinstance(topics[name], KafkaError) or index not in topics[name].leaders:
            continue
        leader_id = topics[name].leaders[index]
        if leader_id < 0 or leader_id in absent:
            raise NotYet(f"{name}-{index} has no leader that is running")
        existing.append((name, index))
    return existing


def _open_transactions(
    context: NodeContext, partitions: Collection[TopicPartition], absent: Collection[int]
) -> Work[set[OpenTransaction]]:
    context = context.retrying_for(0)
    existing = yield from context.run(_with_leaders(partitions, absent))
    return (yield from context.run(transactions.list_open(existing)))


def _maybe_ended(
    context: NodeContext, candidates: set[OpenTransaction], absent: Collection[int]
) -> Work[tuple[set[OpenTransaction], set[OpenTransaction]]]:
    """Return the candidates that have no marker yet although they may have ended.

    The first set has those whose markers are on their way, and the second those whose coordinator may be dead.
    """
    context = context.retrying_for(0)
    listing = yield from context.run(transactions.list_states({each.producer_id for each in candidates}, absent))
    still_open = yield from _open_transactions(context, {each.partition for each in candidates}, absent)
    ending, unreachable = set(), set()
    for each in candidates & still_open:
        state = listing.states.get(each.producer_id)
        if state in transactions.ENDING or (state is None and listing.is_loading):
            ending.add(each)
        elif state is None and listing.has_unreachable_coordinator:
            unreachable.add(each)
    return ending, unreachable


def _unreplicated(
    context: NodeContext, ends: Mapping[TopicPartition, int | None], absent: Collection[int]
) -> Work[dict[TopicPartition, int]]:
    """Return those of the `ends` that the high watermark has not reached. None stands for the current log end."""
    context = context.retrying_for(0)
    partitions = yield from context.run(_with_leaders(ends, absent))
    log_ends = yield from context.run(offsets.list_offsets(partitions, offsets.LATEST, is_replicated=False))
    # A new leader reports no high watermark until its followers have caught up.
    watermarks = yield from context.run(offsets.list_offsets(partitions, offsets.LATEST, is_partial=True))
    unreplicated = {}
    for partition in partitions:
        end = log_ends[partition].offset
        if (earlier_end := ends[partition]) is not None:
            end = min(end, earlier_end)  # a new leader's log can be shorter
        if partition not in watermarks or watermarks[partition].offset < end:
            unreplicated[partition] = end
    return unreplicated
