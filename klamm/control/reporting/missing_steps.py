"""Says which step of the application klamm has not seen, for a failed wait that has no other cause.

klamm cannot see why a request was not sent, so these sentences give no reason. They are left out if the request log
may be incomplete.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.client import groups
from klamm.control.declarations import Effect
from klamm.control.reporting.traffic import NAMES_MAX, listed
from klamm.control.tracking.timeline import Event

if TYPE_CHECKING:
    from collections.abc import Sequence

    from klamm.control.engine_interface import ReportRow
    from klamm.control.reporting.overview import Overview
    from klamm.control.reporting.traffic import Traffic
    from klamm.control.tracking.timeline import Entry

_REBALANCING: Final = ("PreparingRebalance", "CompletingRebalance")


def no_client(
    overview: Overview, entries: Sequence[Entry], group_ids: Sequence[str], *, has_http: bool, was_reset: bool
) -> str:
    """Describe a failed wait before the first Kafka request. A missing topic comes first: a test may need no client."""
    since = " since the last reset" if was_reset else ""
    seen = f"No client has sent a request to this cluster{since}."
    if has_http:
        seen = "Clients have used this cluster's HTTP services, but none has sent a Kafka request."
    advice = "klamm cannot see why: check the application's output, and the address that it uses."
    if missing := _missing_topics(overview, entries):
        seen = f"The test has asked for topic {listed(missing)}, which does not exist. {seen}"
        advice = "Create the topic. If the application should do that, check its output, and the address that it uses."
    if any(each.event is Event.ENDED for each in entries):
        advice = "The application has ended without an error before it has connected."
    return " ".join(filter(None, [seen, advice, *(_no_members(overview, each) for each in group_ids[:NAMES_MAX])]))


def _missing_topics(overview: Overview, entries: Sequence[Entry]) -> list[str]:
    if overview.topic_names is None:
        return []
    asked = {each.topic for each in entries if each.has_failed and each.topic and each.is_explained}
    return sorted(name for name in asked.difference(overview.topic_names) if not name.startswith("_"))  # not internal


def _no_members(overview: Overview, group_id: str) -> str:
    if (facts := overview.groups.get(group_id)) is None or facts.group.members:
        return ""
    if not facts.offsets["lag"]:
        return f"Group {group_id} has no members."
    behind = "has unacknowledged records" if facts.group.type == groups.SHARE else "its committed offsets are behind"
    return f"Group {group_id} has no members, and {behind}."


class MissingSteps:
    """Follows the records from the test to the awaited topics and groups, and describes the first missing step."""

    def __init__(
        self, traffic: Traffic, overview: Overview, entries: Sequence[Entry], events: Sequence[ReportRow]
    ) -> None:
        self._traffic, self._overview, self._entries, self._events = traffic, overview, entries, events

    async def first(self, topics: Sequence[str], group_ids: Sequence[str]) -> str:
        # Any group may be the one that feeds an awaited topic.
        candidates = self._overview.groups if topics else group_ids
        departures = [text for each in candidates if (text := self._departure(each, topics))]
        steps = [await self._not_connected(), await self._not_fetched(topics)]
        steps += [await self._not_produced(name, has_consumer_left=bool(departures)) for name in topics]
        steps += [await self._not_committed(group_id) for group_id in group_ids]
        step = "" if self._traffic.has_dropped else next(filter(None, steps), "")
        empty = [_no_members(self._overview, each) for each in group_ids if not self._departure(each, topics)]
        return " ".join(filter(None, dict.fromkeys([step, *departures[:NAMES_MAX], *empty[:NAMES_MAX]])))

    def _departure(self, group_id: str, awaited: Sequence[str]) -> str:
        """Say how a group has lost its last member, if it may have left records unprocessed."""
        facts = self._overview.groups.get(group_id)
        own = [row for row in self._events if row["group"] == group_id]
        ends = [row for row in own if row["kind"] in ("leave", "remove")]
        if facts is None or facts.group.members or not ends:
            return ""
        # A consumer that crashes can commit while it closes, so a group without a lag may have skipped its input.
        read_topics = {row["topic"] for row in facts.offsets["partitions"] if row["offset"]}
        may_feed_awaited = bool(awaited and read_topics.difference(awaited))
        if not facts.offsets["lag"] and not may_feed_awaited:
            return ""
        last = ends[-1]
        earlier = [row for row in own[: own.index(last)] if row["kind"] in ("join", "assign")]
        when = ""
        if earlier and earlier[-1]["kind"] == "assign":
            when = f" {last['time'] - earlier[-1]['time']} ms after the last assignment"
        return (
            f"The last member of group {group_id} {'left' if last['kind'] == 'leave' else 'was removed'}{when}, and "
            f"the group is empty with a lag of {facts.offsets['lag']}. The application's output may say why."
        )

    async def _not_connected(self) -> str:
        addresses = self._overview.foreign_addresses
        if not addresses or await self._traffic.of("Produce", "Fetch", "ListOffsets", "JoinGroup", "*Heartbeat"):
            return ""
        return (
            f"Clients have only looked up the brokers, and were given {listed(addresses)}, which differs from the "
            "address in the setting listeners. If they cannot reach it, correct advertised.listeners."
        )

    async def _not_fetched(self, awaited: Sequence[str]) -> str:
        produced = {each.topic for each in self._entries if each.effect is Effect.WRITE and not each.has_failed}
        if not (produced := (produced & self._overview.topics.keys()).difference(awaited)):
            return ""
        fetched = await self._fetched_topics()
        if produced & fetched:
            return ""
        others = [f"Consumers have fetched only {listed(sorted(fetched))}."] if fetched else self._idle_groups()
        seen = (
            f"The test has produced to {listed(sorted(filter(None, produced)))}, but no client has fetched from there."
        )
        return " ".join([seen, *others])

    async def _fetched_topics(self) -> set[str]:
        return {name for each in await self._traffic.of("Fetch", "ShareFetch") for name in each.topics}

    def _idle_groups(self) -> list[str]:
        sentences = []
        for group, _ in self._overview.groups.values():
            if group.state in _REBALANCING:
                sentences.append(_rebalancing(group))
            elif group.state == "NotReady":
                sentences.append(
                    f"Streams group {group.group_id} is not ready. Usually a topic of its topology is missing, or "
                    "has the wrong number of partitions."
                )
            elif group.members and not any(member.partitions for member in group.members):
                sentences.append(f"The members of group {group.group_id} have no partitions: check their subscription.")
        return sentences

    async def _not_produced(self, name: str, *, has_consumer_left: bool) -> str:
        if (topic := self._overview.topics.get(name)) and topic.records:
            return ""
        sent = await self._traffic.of("Produce")
        if own := [each for each in sent if name in each.topics]:
            if any(each.has_response or not each.content.expects_response for each in own):
                return ""
            return f"Client {own[-1].client_id} has sent records to topic {name}, but has got no response."
        if written := {each for request in sent for each in request.topics}:
            seen = f"No client has sent a record to topic {name}."
            # A topic that is being read is probably the application's input, and not its output under a wrong name.
            if unread := sorted(written - await self._fetched_topics()):
                clients = listed(str(each.client_id) for each in sent if not set(unread).isdisjoint(each.topics))
                seen += f" Client {clients} has sent records to {listed(unread)}, which no client has fetched."
            return seen
        if has_consumer_left:
            return "No client has sent a record to any topic."
        return (
            "No client has sent a record to any topic. klamm cannot see why: if the application has produced one, "
            "check the result of that call, and what its producer still holds in its buffer."
        )

    async def _not_committed(self, group_id: str) -> str:
        if (facts := self._overview.groups.get(group_id)) is None:
            known = self._overview.group_ids
            return f"Group {group_id} does not exist, only {listed(known)}." if known and group_id not in known else ""
        if facts.group.state in _REBALANCING:
            return _rebalancing(facts.group)
        if not facts.offsets["lag"]:
            return ""
        if not facts.group.members:
            return _no_members(self._overview, group_id)
        if facts.group.type == groups.SHARE:
            return await self._not_acknowledged(group_id)
        commits = await self._traffic.of("OffsetCommit", "TxnOffsetCommit")
        if any(group_id in each.groups for each in commits):
            return ""
        assigned = {partition for member in facts.group.members for partition in member.partitions}
        if assigned.isdisjoint(key for _, _, key, _ in await self._traffic.deliveries()):
            return f"The members of group {group_id} have not fetched a record."
        return (
            f"The members of group {group_id} have fetched records, but have not sent a commit, and the lag counts "
            "from the committed offsets. klamm cannot see whether the application has processed them."
        )

    async def _not_acknowledged(self, group_id: str) -> str:
        own = [each for each in await self._traffic.of("ShareFetch", "ShareAcknowledge") if group_id in each.groups]
        if any(each.content.acknowledges for each in own):
            return ""
        if not any(each.delivered for each in own):
            return f"The members of group {group_id} have not fetched a record."
        return (
            f"The members of group {group_id} have fetched records, but have not acknowledged any, and the lag counts "
            "the unacknowledged records. klamm cannot see whether the application has processed them."
        )


def _rebalancing(group: groups.Group) -> str:
    members = listed(each.client_id for each in group.members)
    return (
        f"Group {group.group_id} is still rebalancing, with the members {members}. "
        "A rebalance waits for every member, even for one that no longer polls or was not closed."
    )
