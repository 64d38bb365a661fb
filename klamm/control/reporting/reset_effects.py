"""Tells the effects of klamm's own reset or restore from the mistakes of clients.

A client that stays connected learns of a reset through errors: its topic has another id or leader, and its group has
expelled it. Those errors are no causes. A topic that has lost its definition is one, because no client is told of that.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.control.reporting.client_errors import MEMBERSHIP_ERRORS
from klamm.control.reporting.traffic import NAMES_MAX
from klamm.control.rollback.commit_fence import ExpelledMembers
from klamm.control.rollback.former_topics import FormerTopics, describe_definitions
from klamm.control.tracking.failure_rows import ErrorResponse
from klamm.system.humanize import counted

if TYPE_CHECKING:
    from collections.abc import Sequence

    from klamm.control.call import ControlCall, ControlledCluster
    from klamm.control.engine_interface import ReportRow
    from klamm.control.node_context import NodeContext
    from klamm.control.reporting.overview import Overview
    from klamm.control.reporting.traffic import Traffic
    from klamm.control.requests.decoding import Request
    from klamm.control.seed import NewTopic
    from klamm.kproto.message_summary import ReportedError
    from klamm.runtime.steps import Work

_OLD_ID: Final = frozenset({"UNKNOWN_TOPIC_ID", "INCONSISTENT_TOPIC_ID"})
_OLD_METADATA: Final = frozenset(
    {"UNKNOWN_TOPIC_OR_PARTITION", "NOT_LEADER_OR_FOLLOWER", "FENCED_LEADER_EPOCH", "UNKNOWN_LEADER_EPOCH"}
)
_JOINS: Final = ("JoinGroup", "ConsumerGroupHeartbeat", "StreamsGroupHeartbeat")


class ResetErrors:
    """Finds the errors that a client has got only because it had not learned of the last reset or restore yet."""

    def __init__(self, cluster: ControlledCluster, traffic: Traffic) -> None:
        former = cluster.singleton(FormerTopics)
        self._reset_ms, self._ids = former.time_ms, former.by_id.keys()
        self._counts = {topic.name: topic.partitions for topic in former.by_id.values()}
        self._expelled = set(cluster.singleton(ExpelledMembers).members)
        self._traffic = traffic.from_beginning()

    async def remove_from(self, rows: Sequence[ReportRow]) -> None:
        """Replace the `facts` of the rows with ones that lack these errors."""
        if not self._reset_ms:
            return
        rows = [row for row in rows if isinstance(row["facts"], ErrorResponse)]
        for is_effect in self._has_old_id, self._is_unaware:  # the first needs no request log, which can time out
            for row in rows:
                facts, injected = row["facts"], row.get("injected", ())
                left = [each for each in facts.errors if each.name in injected or not await is_effect(row, each)]
                row["facts"] = facts._replace(errors=left)

    async def _has_old_id(self, _: ReportRow, error: ReportedError) -> bool:
        topic = error.where.rpartition("-")[0]
        # The code depends on when the request arrived. Kafka's proxy shows a deleted id by its former name.
        return topic in self._ids or (error.name in _OLD_ID and topic in self._counts)

    async def _is_unaware(self, row: ReportRow, error: ReportedError) -> bool:
        if row["time"] < self._reset_ms:
            return False
        topic, _, index = error.where.rpartition("-")
        has_existed = index.isdecimal() and int(index) < self._counts.get(topic, 0)
        # A producer retries at once, so a refused write that it has not repeated matters whatever the reason is.
        if error.name in _OLD_METADATA and has_existed and row["api"] != "Produce":
            lookups = await self._answered_before(row, "Metadata")
            return not self._traffic.has_dropped and not any(
                topic in dict(each.content.partition_counts) for each in lookups
            )
        if error.name in MEMBERSHIP_ERRORS and row["api"].endswith("OffsetCommit") and self._expelled:
            return await self._is_expelled(row, error)
        return False

    async def _is_expelled(self, row: ReportRow, error: ReportedError) -> bool:
        """Return whether a refused commit is that of an expelled member that had not joined its group again."""
        commits = [
            each
            for each in await self._traffic.of(row["api"])
            if each.client_id == row["client_id"] and error.name in each.errors and each.time < row["time"] + 1
        ]
        joins = await self._answered_before(row, *_JOINS)
        joined = {each.content.group_id for each in joins if each.content.is_joining and not each.errors}
        if not commits:  # it arrived before the reset cleared the log
            return not self._traffic.has_dropped
        group_id, member_id = commits[-1].content.group_id, next(iter(commits[-1].content.member_ids), "")
        # Some clients forget their member id before they commit. In a classic group, it begins with the client id.
        return group_id not in joined and any(
            group == group_id and (member == member_id if member_id else member.startswith(f"{row['client_id']}-"))
            for group, member in self._expelled
        )

    async def _answered_before(self, row: ReportRow, *apis: str) -> list[Request]:
        """Return the requests of the row's client that were answered between the reset and the row's error."""
        return [
            each
            for each in await self._traffic.of(*apis)
            if each.client_id == row["client_id"] and self._reset_ms <= (each.response_time or 0) < row["time"] + 1
        ]


async def changed_topics(call: ControlCall, overview: Overview) -> list[str]:
    """Describe the deleted topics that were created again automatically, and differ from what they were."""
    lost = call.cluster.singleton(FormerTopics).lost
    if not (names := [name for name, topic in overview.topics.items() if topic.is_automatic and name in lost]):
        return []
    return [
        f"Topic {topic.name} was deleted by a reset or restore, and then created automatically. It {text}. "
        "Declare the topic, or reset with keep_topics."
        for topic in await call.run_on_any_broker(_definitions, names)
        if (text := _differences(lost[topic.name], topic))
    ][:NAMES_MAX]


def _differences(before: NewTopic, now: NewTopic) -> str:
    texts = []
    if now.partitions != before.partitions:
        texts.append(f"has {counted(now.partitions, 'partition')} instead of {before.partitions}")
    if now.replication_factor != before.replication_factor:
        texts.append(f"has {counted(now.replication_factor, 'replica')} instead of {before.replication_factor}")
    if lost := [f"{key}={value}" for key, value in sorted(before.config.items()) if now.config.get(key) != value]:
        texts.append(f"no longer sets {', '.join(lost)}")
    return ", and ".join(texts)


def _definitions(context: NodeContext, names: list[str]) -> Work[list[NewTopic]]:
    return list((yield from context.run(describe_definitions(names))).values())
