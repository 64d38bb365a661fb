"""Collects the share groups' settlements from all brokers, including those that a control has stopped."""

from __future__ import annotations

from collections import deque
from collections.abc import Collection
from typing import TYPE_CHECKING, Final

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.call import ControlCall, ControlledCluster
    from klamm.control.controlled_nodes import ControlledNode
    from klamm.control.node_context import NodeContext
    from klamm.coordinators.shares.share_state import SharePartitionKey
    from klamm.server.shares.settlement_log import Outcome, Settled, SettlementLog

_SAVED_MAX: Final = 100
"""The number of stopped brokers' logs to keep."""


class Collected(NamedTuple):
    """A group's settlements, oldest first. `gap` says why some may be missing, or is ""."""

    rows: list[Settled]
    gap: str


class SavedSettlements:
    """What the controls keep of settlements until the next reset or restore."""

    def __init__(self) -> None:
        self.logs: deque[SettlementLog] = deque()
        self.since_ms = 0
        self.interrupted_groups: set[str] = set()
        """The groups that may have settled records after a stopping broker's log was saved."""
        self.truncated_groups: set[str] = set()
        """The groups whose saved logs have been discarded."""
        self.known_drops: set[tuple[SharePartitionKey, int]] = set()
        """The dropped records that the test has been told of, each with its offset."""


async def forget_settlements(call: ControlCall) -> None:
    saved = call.cluster.singleton(SavedSettlements)
    saved.since_ms = call.cluster.clock.time_ms()
    for each in (saved.logs, saved.interrupted_groups, saved.truncated_groups, saved.known_drops):
        each.clear()
    await call.cluster.run_even_if_paused(_clear)


async def save_settlements(cluster: ControlledCluster, node: ControlledNode, *, is_in_process: bool) -> None:
    """Save the log of a broker that is about to stop.

    A broker in this process returns the log itself, which also gets what is settled during the shutdown. A child
    process returns a copy.
    """
    saved = cluster.singleton(SavedSettlements)
    log, active_groups = await node.call(_log_and_active_groups, ())
    if not is_in_process:
        saved.interrupted_groups |= active_groups
    if log is not None:
        saved.logs.append(log)
    if len(saved.logs) > _SAVED_MAX:
        saved.truncated_groups |= saved.logs.popleft().groups


async def collect_settlements(cluster: ControlledCluster, group_id: str, outcomes: Collection[Outcome]) -> Collected:
    """Return a group's settlements with these outcomes. The same one can be listed twice while its broker stops."""
    saved = cluster.singleton(SavedSettlements)
    parts = await cluster.run_even_if_paused(_of_broker, group_id, outcomes)
    parts += [_of_log(log, group_id, outcomes) for log in saved.logs]
    gap = ""
    if group_id in saved.truncated_groups or any(is_truncated for _, is_truncated in parts):
        gap = "the brokers keep only the latest settlements, and have discarded older ones"
    elif group_id in saved.interrupted_groups:
        gap = "a broker's process was stopped while members were connected to it"
    elif cluster.unsaved_ms > saved.since_ms:
        gap = "a broker has exited before its settlements were saved"
    return Collected(sorted((row for rows, _ in parts for row in rows), key=lambda row: row.time_ms), gap)


def _of_log(log: SettlementLog | None, group_id: str, outcomes: Collection[Outcome]) -> tuple[list[Settled], bool]:
    return ([], False) if log is None else (log.of_group(group_id, outcomes), group_id in log.truncated_groups)


# -- inside a broker --


def names_by_topic_id(context: NodeContext, topic_ids: Collection[bytes]) -> dict[bytes, str]:
    topics = context.broker.metadata.image.topics.by_id
    return {topic_id: topics[topic_id].name for topic_id in topic_ids if topic_id in topics}


def _log(context: NodeContext) -> SettlementLog | None:
    return context.broker.shares.settlements if context.broker.has_shares else None


def _of_broker(context: NodeContext, group_id: str, outcomes: Collection[Outcome]) -> tuple[list[Settled], bool]:
    return _of_log(_log(context), group_id, outcomes)


def _log_and_active_groups(context: NodeContext) -> tuple[SettlementLog | None, set[str]]:
    partitions = context.broker.shares.partitions if context.broker.has_shares else []
    return _log(context), {each.key.group_id for each in partitions}


def _clear(context: NodeContext) -> None:
    if (log := _log(context)) is not None:
        log.clear()
