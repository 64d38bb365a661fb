"""Decides a wait for a group's lag whose consumers have assigned themselves only some partitions of a topic.

klamm cannot tell whether such a consumer leaves out the other partitions on purpose, or whether their consumer has not
started yet. So the wait counts all partitions until its timeout, and only then leaves those out, with a warning.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.control.consumers import former_topics
from klamm.control.errors import ControlError, NotYet
from klamm.control.names import partition_names
from klamm.control.requests.listing import requests

if TYPE_CHECKING:
    from collections.abc import Awaitable

    from klamm.control import results
    from klamm.control.call import ControlCall
    from klamm.kproto.request import TopicPartition


async def lag_of_assigned(call: ControlCall, check: Awaitable[results.GroupLag], allowed: int) -> results.GroupLag:
    """Await a `check` of the lag in all partitions. If it fails, try without those that were never fetched."""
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

    async def logged(api: str, group: str | None) -> results.RequestLog:
        return await requests(call, api=api, topic=None, group=group, client_id=None, node=None, since=0, complete=True)

    commits = await logged("OffsetCommit", group_id)
    if any(each["request"].get("generation_id_or_member_epoch", -1) >= 0 for each in commits):
        return set()
    clients = {each["client_id"] for each in commits}
    fetches = [each["request"] for each in await logged("Fetch", None) if each["client_id"] in clients]
    topics = [topic for fetch in fetches for topic in fetch.get("topics", ())]
    return {(topic.get("topic", ""), row["partition"]) for topic in topics for row in topic["partitions"]}
