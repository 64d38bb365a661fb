"""Consults the request log where a group's offsets alone cannot tell whether a wait for its lag should return.

A correct and a wrong application can look the same here, so the wait returns with a warning.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Final

from klamm.client.completeness import partition_names
from klamm.control.errors import ControlError, NotYet
from klamm.control.existence import topic_names
from klamm.control.names import misspelling_of
from klamm.control.requests.deliveries import GROUP_REQUESTS, deliveries_since, logged, to_group
from klamm.control.tracking.consumers import former_topics
from klamm.control.tracking.ledger import Ledger, inputs_of
from klamm.control.waiting.partitions import partitions_with_records
from klamm.findings import Kind
from klamm.kproto.errors import KafkaError
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Awaitable, Mapping, Sequence

    from klamm.control import results
    from klamm.control.call import ControlCall
    from klamm.control.requests.decoding import Request
    from klamm.control.requests.deliveries import Delivery
    from klamm.kproto.request import TopicPartition

_DECODING_S: Final = 10
"""The extra time for decoding the request log, which must not make a wait fail whose condition holds."""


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
    """Return the partitions that were fetched by the clients that commit for a group without being its members."""
    commits = [each for each in await logged(call, "OffsetCommit") if each.content.group_id == group_id]
    if any(each.content.commits_as_member for each in commits):
        return set()
    clients = {each.client_id for each in commits}
    return {key for each in await logged(call, "Fetch") if each.client_id in clients for key in each.fetch_offsets}


async def uncommitted_partitions(call: ControlCall) -> set[TopicPartition]:
    """Return the partitions in which the group of a timed-out wait has fetched records beyond its offsets."""
    if call.missing is None or not (state := call.missing.saw):
        return set()
    try:
        reads = await _reads(call, state["group"])
    except ControlError:  # the request log is incomplete or not offered
        return set()
    offsets = {(row["topic"], row["partition"]): row["offset"] or 0 for row in state["partitions"]}
    return {key for key, offset in offsets.items() if any(each.may_include(key, offset) for each in reads.of_group)}


# -- a group that has no lag, but has read nothing --


class _Reads(NamedTuple):
    """The deliveries since the last reset, and the requests that tell whose they are."""

    of_anyone: list[Delivery]
    of_group: list[Delivery]
    group_requests: list[Request]


async def _reads(call: ControlCall, group_id: str) -> _Reads:
    deliveries, group_requests = await deliveries_since(call), await logged(call, GROUP_REQUESTS)
    return _Reads(deliveries, to_group(group_id, deliveries, group_requests), group_requests)


async def warn_if_nothing_was_read(
    call: ControlCall,
    state: results.GroupLag,
    advanced: Mapping[TopicPartition, int],
    topic: str | None,
    *,
    is_share: bool,
) -> None:
    """Warn if a group has received no record, and so has no lag for another reason than the test probably thinks.

    `advanced` has the group's offsets beyond the start of their logs, and `topic` is the wait's argument.
    """
    group_id, ledger = state["group"], call.cluster.singleton(Ledger)
    own_topics = {row["topic"] for row in state["partitions"]}
    is_sought = group_id in ledger.sought_groups
    inputs = {
        (name, index): offset
        for (name, index), offset in inputs_of(call).items()
        if topic in (None, name) and not (is_sought and name in own_topics)  # `seek` skips records on purpose
    }
    call.extend(_DECODING_S)
    with contextlib.suppress(ControlError, KafkaError):  # the request log is incomplete, or a broker is stopping
        skipped = {} if is_share or is_sought else await _offsets_from_latest(call, advanced)
        twins = {} if advanced else await _twins_with_records(call, own_topics)
        if not (inputs or skipped or twins):
            return
        reads = await _reads(call, group_id)
        if reads.of_group:
            return
        if skipped and not _is_set_by_admin(group_id, reads.group_requests):
            _warn_of_skipped(call, group_id, skipped, reads)
        elif unread := unread_topics(twins, reads.of_anyone):
            own = next(name for name in sorted(own_topics) if misspelling_of(name, unread[:1]))
            call.add_finding(
                Kind.WRONG_INPUT, f"wait: group {group_id} reads the empty topic {own}, and not {unread[0]}"
            )
        elif not skipped and (unread := unread_topics(inputs, reads.of_anyone)):
            call.add_finding(Kind.UNREAD_INPUT, _unread_input(group_id, unread, own_topics))


def unread_topics(firsts: Mapping[TopicPartition, int], deliveries: Sequence[Delivery]) -> list[str]:
    """Return the topics in which no client has fetched any of the records that begin at these offsets."""
    read = {
        name
        for (name, index), offset in firsts.items()
        if any(each.may_include((name, index), offset) for each in deliveries)
    }
    return sorted({name for name, _ in firsts} - read)


def _unread_input(group_id: str, unread: list[str], own_topics: set[str]) -> str:
    text = (
        f"wait: group {group_id} has no lag, but it has received no record, and nobody has read what the test has "
        f"produced to {', '.join(unread)}. "
    )
    if own_topics.isdisjoint(unread):
        return text + (
            f"So far, the group reads only {', '.join(sorted(own_topics))}. To wait until it has read another topic, "
            "pass that as `topic`"
        )
    return text + "The records were deleted before the group got them, or the group has started after them"


async def _offsets_from_latest(call: ControlCall, advanced: Mapping[TopicPartition, int]) -> dict[TopicPartition, int]:
    """Return a group's offsets if a client has got each of them as the end of its log, and otherwise nothing."""
    if not advanced:
        return {}
    lookups = await logged(call, "ListOffsets")
    ends = {((row.topic, row.partition), row.offset) for each in lookups for row in each.content.offsets}
    return dict(advanced) if advanced.items() <= ends else {}


def _is_set_by_admin(group_id: str, group_requests: Sequence[Request]) -> bool:
    """Return whether a group's first commit came from a client that was no member and had not asked for its offsets.

    That is how an admin client moves a group on purpose. A consumer asks before it starts at `latest`.
    """
    has_asked = set[str | None]()
    for request in group_requests:
        if request.api == "OffsetFetch" and group_id in request.groups:
            has_asked.add(request.client_id)
        elif request.api == "OffsetCommit" and request.content.group_id == group_id:
            return not request.content.commits_as_member and request.client_id not in has_asked
    return False


def _warn_of_skipped(call: ControlCall, group_id: str, skipped: Mapping[TopicPartition, int], reads: _Reads) -> None:
    """Warn of a group that has started at `latest`, which Java and kafka-python commit without reading."""
    facts = f"has fetched a record of {partition_names(skipped)}"
    way_out = "To read the existing records, set auto.offset.reset to earliest"
    if any(each.partition in skipped for each in reads.of_anyone):  # klamm infers whose fetch that was
        call.add_finding(
            Kind.MAYBE_SKIPPED_INPUT,
            f"wait: group {group_id} has caught up, but only another client {facts}. {way_out}",
        )
    else:
        call.add_finding(Kind.SKIPPED_INPUT, f"wait: group {group_id} has caught up, but no client {facts}. {way_out}")


async def _twins_with_records(call: ControlCall, own_topics: set[str]) -> dict[TopicPartition, int]:
    """Return the first offsets of the topics that have records and nearly the name of one of a group's topics."""
    others = set(await call.run_on_any_broker(topic_names)) - own_topics
    twins = sorted({twin for own in own_topics if (twin := misspelling_of(own, others))})
    return await call.run_on_any_broker(partitions_with_records, twins) if twins else {}
