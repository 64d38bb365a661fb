"""Consults the request log where a group's offsets alone cannot tell whether a wait for its lag should return.

A correct and a wrong application can look the same here, so the wait returns with a warning.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from klamm.control.errors import ControlError, NotYet
from klamm.control.names import partition_names
from klamm.control.requests.listing import request_facts
from klamm.control.tracking.consumers import former_topics

if TYPE_CHECKING:
    from collections.abc import Awaitable

    from klamm.control import results
    from klamm.control.call import ControlCall
    from klamm.control.requests.decoding import Request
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
    call.warnings.append(
        f"wait: no consumer of group {group_id} has read {others} within {call.timeout_s:g} s, so the records there "
        "were not counted. If that is intended, pass `topic` and `partition`. To count them, pass only `topic`"
    )
    return {"group": group_id, "lag": lag, "partitions": own}


async def _fetched_without_membership(call: ControlCall, group_id: str) -> set[TopicPartition]:
    """Return the partitions that were fetched by the clients that commit for a group without being its members."""
    commits = [each for each in await _logged(call, "OffsetCommit") if each.content.group_id == group_id]
    if any(each.content.commits_as_member for each in commits):
        return set()
    clients = {each.client_id for each in commits}
    return {key for each in await _logged(call, "Fetch") if each.client_id in clients for key in each.fetch_offsets}


async def warn_if_skipped(call: ControlCall, state: results.GroupLag) -> None:
    """Warn if the group has caught up by starting at `latest`, which Java and kafka-python commit without reading."""
    committed = {(row["topic"], row["partition"]): row["offset"] for row in state["partitions"] if row["offset"]}
    with contextlib.suppress(ControlError):  # the request log is incomplete or not offered
        lookups = await _logged(call, "ListOffsets")
        ends = {((row.topic, row.partition), row.offset) for each in lookups for row in each.content.offsets}
        if committed.items() <= ends and not any(
            committed.keys() & each.delivered for each in await _logged(call, "Fetch")
        ):
            call.warnings.append(
                f"wait: group {state['group']} has caught up, but no client has fetched a record of "
                f"{partition_names(committed)}. To read the existing records, set auto.offset.reset to earliest"
            )


async def _logged(call: ControlCall, api: str) -> list[Request]:
    requests, _ = await request_facts(call, api=api, since=0, complete=True)
    return requests
