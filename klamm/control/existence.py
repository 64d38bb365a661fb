"""Tells whether a topic or group exists, because a name that exists is never a typo."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.client.groups import list_groups
from klamm.client.topics import list_topics
from klamm.control.errors import ControlError
from klamm.kproto.errors import KafkaError

if TYPE_CHECKING:
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.runtime.steps import Work


def topic_names(context: NodeContext) -> Work[list[str]]:
    return [topic.name for topic in (yield from context.run(list_topics()))]


def group_ids(context: NodeContext) -> Work[list[str]]:
    return [group.group_id for group in (yield from context.run(list_groups()))]


async def is_known(call: ControlCall, kind: str, name: str) -> bool:
    """Return whether the cluster has a "topic" or "group" of this name. Without a broker to ask, it has none."""
    listing = {"topic": topic_names, "group": group_ids}.get(kind)
    try:
        return listing is not None and name in await call.run_on_any_broker(listing)
    except (ControlError, KafkaError):
        return False
