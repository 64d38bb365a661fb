"""Names the likely causes of a failed test. Each is a few sentences: what klamm has seen, and what usually fixes it.

The order is that of the evidence's strength:

1. the errors that clients have got (`client_errors.py`), an outage, and a client that is stuck on a failed broker;
2. a crash of the application, and states that hide records, such as a mistyped name or an open transaction;
3. only if nothing else concerns the awaited topics, what a healthy test also has, such as a missing request
   (`missing_steps.py`).
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final

from klamm.client import groups
from klamm.client.completeness import partition_names
from klamm.control.declarations import Effect
from klamm.control.names import are_siblings, similar_name
from klamm.control.reporting.missed_records import deleted_by_retention, skipped_by_share_groups
from klamm.control.reporting.missing_steps import MissingSteps, no_client
from klamm.control.reporting.stuck_clients import stuck_clients
from klamm.control.reporting.traffic import NAMES_MAX, listed
from klamm.observations.retries import ENDLESS_MIN, describe_retries
from klamm.system.humanize import counted

if TYPE_CHECKING:
    from klamm.control.engine_interface import ReportRow
    from klamm.control.reporting.client_errors import ClientErrors
    from klamm.control.reporting.overview import GroupFacts, Overview, TopicFacts
    from klamm.control.reporting.traffic import Traffic
    from klamm.control.requests.decoding import Request
    from klamm.control.tracking.timeline import Entry
    from klamm.kproto.request import TopicPartition

_REPEATS_MIN: Final = 5
_UNEXPLAINED_MIN: Final = 3
"""How many connections must end without a reason, if other clients work. A healthy test can have one or two."""


class Diagnosis:
    """Looks for causes in the clients' errors, in an `Overview`, in the timeline's `entries`, and in the requests.

    Each check adds to `causes` as it goes, so that a check that runs out of time keeps what it has found.
    """

    def __init__(self, errors: ClientErrors, overview: Overview, entries: Sequence[Entry], traffic: Traffic) -> None:
        self._errors, self._overview, self._entries, self._traffic = errors, overview, entries, traffic
        self._has_failed, self._awaited_topics, self._awaited_groups = errors.waits
        self.causes = errors.final(overview)

    @property
    def _is_explained(self) -> bool:
        """Whether there is a cause, apart from errors on topics that the test has not waited for."""
        return not self._errors.elsewhere.issuperset(self.causes)

    async def check_retries(self) -> None:
        """Add the errors that a client has not recovered from."""
        self.causes += await self._errors.transient(self._traffic, self._overview)

    def check_state(self) -> None:
        """Add the causes that need no further request."""
        causes, topics = self.causes, self._overview.topics
        causes += self._stopped_nodes()
        causes += dict.fromkeys(each.text for each in self._entries if each.is_cause)
        causes += [*self._similar_topics(), *self._similar_groups(), *self._open_transactions()]
        # Compaction, and a transaction whose records were all refused, also leave offsets without records.
        is_compacted = any(each.effect is Effect.COMPACT for each in self._entries)
        for name in self._awaited_topics:
            if (
                name in topics
                and _has_only_aborted(topics[name])
                and not is_compacted
                and name not in self._errors.topics
            ):
                causes.append(f"Topic {name} has only aborted records: the transaction was aborted, or has timed out.")
        if self._has_failed:
            causes += [
                f"Fault {rule} holds a request until the test clears that rule."
                for rule in self._overview.holding_rules
            ]

    async def check_requests(self, *, has_requests: bool) -> None:
        """Add the causes that the request log shows."""
        self.causes += await stuck_clients(self._overview, self._traffic, has_failed=self._has_failed)
        self.causes += await deleted_by_retention(self._awaited_topics, self._overview, self._entries, self._traffic)
        if has_requests:
            self.causes += await self._unknown_topics()
            self.causes += await self._started_at_latest()
            self.causes += await skipped_by_share_groups(self._overview, self._entries, self._traffic)
            is_unexplained = self._has_failed and not self._is_explained
            self.causes += await self._repeated_fetches(is_unexplained=is_unexplained)
            if is_unexplained:
                self.causes += [*await self._slow_polls(), *await self._throttled()]
        if not self._is_explained:
            has_working_client = has_requests and bool(await self._traffic.of("Metadata"))
            self.causes += self._errors.unexplained(least=_UNEXPLAINED_MIN if has_working_client else 1)
        if self._has_failed and not self._is_explained:
            self.causes += filter(None, map(_idle_members, self._overview.groups.values()))

    async def check_missing_steps(self, events: Sequence[ReportRow], *, has_requests: bool, has_http: bool) -> None:
        """If there is no cause so far, add the first step that has not happened. It needs a complete request log."""
        if self._is_explained or not self._has_failed:
            return
        if has_requests:
            steps = MissingSteps(self._traffic, self._overview, self._entries, events)
            step = await steps.first(self._awaited_topics, self._awaited_groups)
        else:
            step = no_client(
                self._overview,
                self._entries,
                self._awaited_groups,
                has_http=has_http,
                was_reset=self._traffic.follows_reset,
            )
        if step and self._overview.stopped:  # it may be the only one that the client knows
            step += f" Node {listed(map(str, self._overview.stopped))} is not running."
        self.causes += [*self._errors.unexplained(least=1), *filter(None, [step])]

    # -- nodes --

    def _stopped_nodes(self) -> Iterator[str]:
        overview = self._overview
        states = [f"{node_id} is {state}" for node_id, state in overview.disturbed.items()]
        if overview.stopped:
            states.append(f"{listed(map(str, overview.stopped))} is not running")
        failed = "Node " + " and node ".join(states)
        offline = [name for name, each in overview.topics.items() if each.is_offline]
        if not overview.has_broker and not overview.disturbed:
            yield "No broker is running, so clients cannot connect. end_outage starts the nodes again."
        elif not overview.has_broker:
            yield f"{failed}, and no other broker is available."
        elif not overview.has_quorum:
            yield f"{failed}, so the controllers have no majority, and the metadata cannot change."
        elif states and offline:
            yield f"{failed}, and topic {listed(offline)} has a partition without a leader."

    # -- names --

    def _similar_topics(self) -> Iterator[str]:
        topics, names = self._overview.topics, self._overview.topic_names or ()
        pairs: set[frozenset[str]] = set()
        for topic in sorted(topics.values(), key=lambda topic: topic.name in self._awaited_topics):
            candidates = (name for name in topics if not are_siblings(name, topic.name))
            other = topics.get(similar_name(topic.name, candidates) or "") if topic.is_automatic else None
            if (
                other
                and not (topic.records and other.records)
                and (pair := frozenset((topic.name, other.name))) not in pairs
            ):
                pairs.add(pair)
                yield (
                    f"Topic {topic.name} was created automatically, and has {_records(topic)}. The similar topic "
                    f"{other.name} has {_records(other)}. One of the two names may be a typo."
                )
        for name in self._awaited_topics:
            candidates = (each for each in names if not are_siblings(each, name))
            if name not in names and (similar := similar_name(name, candidates)):
                yield f"The test has asked for topic {name}, which does not exist. It may be a typo for {similar}."

    def _similar_groups(self) -> Iterator[str]:
        known = self._overview.group_ids or ()
        for group_id in self._awaited_groups:
            if group_id not in known and (similar := similar_name(group_id, known)):
                yield (
                    f"The test has asked for group {group_id}, which does not exist. Consumers use the id {similar}. "
                    f'Either "{group_id}" or "{similar}" may be a typo.'
                )

    async def _unknown_topics(self) -> list[str]:
        if (names := self._overview.topic_names) is None:
            return []
        lookups: dict[str, list[Request]] = {}
        for each in await self._traffic.of("Metadata"):
            if "UNKNOWN_TOPIC_OR_PARTITION" not in each.errors:
                continue
            for name in set(each.topics).difference(names):
                if not name.startswith("__"):  # `names` lacks the internal topics
                    lookups.setdefault(name, []).append(each)
        causes = []
        for name in sorted(lookups)[:NAMES_MAX]:
            similar = similar_name(name, names)
            # One lookup may only check whether the topic exists. After another cause, such as a refused CreateTopics,
            # the missing topic is probably an effect.
            if similar or (not self.causes and (self._has_failed or len(lookups[name]) > 1)):
                advice = f"It may be a typo for {similar}." if similar else "It was not created automatically."
                clients = listed(str(each.client_id) for each in lookups[name])
                causes.append(f"Client {clients} has asked for topic {name}, which does not exist. {advice}")
        return causes

    # -- producers --

    def _open_transactions(self) -> Iterator[str]:
        for transaction in self._overview.transactions:
            yield (
                f"The transaction of {transaction.transactional_id} is still open in "
                f"{partition_names(transaction.partitions)}. Until it is committed or aborted, its records and all "
                "later ones are hidden from read_committed consumers, and from wait and records. If its producer was "
                "killed, abort it with end_transaction."
            )

    async def _throttled(self) -> list[str]:
        delays = {
            each.client_id: each.content.throttle_ms
            for each in await self._traffic.of("Produce", "Fetch", "ShareFetch")
            if each.has_response
        }
        return [
            f"Client {client_id} has exceeded a quota, and is throttled for {delay_ms} ms."
            for client_id, delay_ms in delays.items()
            if delay_ms
        ]

    # -- consumers --

    async def _started_at_latest(self) -> list[str]:
        skipped: dict[str, dict[TopicPartition, int]] = {}
        ranges = {key: each for topic in self._overview.topics.values() for key, each in topic.ranges.items()}
        ends: dict[str, dict[TopicPartition, tuple[int, float]]] = {}
        for each in await self._traffic.of("ListOffsets"):
            for row in each.content.offsets:
                key, is_end = (row.topic, row.partition), row.is_latest and not row.error_code
                if not is_end or key not in ranges or row.topic in self._errors.topics:
                    continue
                start, _ = ranges[key]
                if row.offset > start:
                    ends.setdefault(each.client_id or "", {}).setdefault(key, (row.offset, each.time))
        for client_id, of_client in ends.items():
            own = [
                each for each in await self._traffic.of("Fetch", "OffsetFetch") if (each.client_id or "") == client_id
            ]
            resumed = {((row.topic, row.partition), row.offset) for each in own for row in each.content.offsets}
            for key, offset, time_ms in _first_fetches(own):
                if key not in of_client:
                    continue
                end_offset, asked_ms = of_client[key]
                if offset == end_offset and time_ms > asked_ms and (key, offset) not in resumed:
                    skipped.setdefault(client_id, {})[key] = offset
        return [
            f"Consumer {client_id or 'without a client id'} has started at the end of {partition_names(offsets)}, "
            "so it has missed the records "
            "that were already there. Set auto.offset.reset to earliest, or wait for the group before producing."
            for client_id, offsets in skipped.items()
        ]

    async def _slow_polls(self) -> list[str]:
        """Quote the consumers that have given their poll interval as the reason for leaving (KIP-800)."""
        causes = [
            f"Consumer {each.client_id} has left group {each.content.group_id}, with the reason "
            f"{reason[:200]!r}. Poll more often, or raise max.poll.interval.ms."
            for each in await self._traffic.of("LeaveGroup")
            for reason in each.content.leave_reasons
            if re.search(r"poll.(timeout|interval)", reason)
        ]
        return list(dict.fromkeys(causes))

    async def _repeated_fetches(self, *, is_unexplained: bool) -> list[str]:
        """Name a stuck consumer. Unless a failure lacks a cause, that takes more retries than any usual policy has."""
        least = _REPEATS_MIN if is_unexplained else ENDLESS_MIN
        most = (await self._traffic.deliveries()).most_common(1)
        return [describe_retries(attempt, count) for attempt, count in most if count >= least]


def _has_only_aborted(topic: TopicFacts) -> bool:
    has_offsets = any(end > start for start, end in topic.ranges.values())
    return has_offsets and not topic.records and not topic.has_open_transaction


def _idle_members(facts: GroupFacts) -> str:
    group = facts.group
    # The members of a share group share partitions, and spare threads are normal in a streams application.
    if group.type in (groups.SHARE, groups.STREAMS):
        return ""
    idle = [member.client_id for member in group.members if not member.partitions]
    if group.state != "Stable" or len(idle) in (0, len(group.members)):
        return ""
    return (
        f"Group {group.group_id} has {len(group.members)} members, and {listed(idle)} has no partition. Each record "
        "goes to only one member of a group, so consumers that all need the records must have different group ids."
    )


def _first_fetches(fetches: Iterable[Request]) -> Iterator[tuple[TopicPartition, int, float]]:
    """Yield the partition, offset and time of each connection's first Fetch request for each partition."""
    seen = set()
    for fetch in fetches:
        for key, offset in fetch.fetch_offsets.items():
            if (fetch.connection, key) not in seen:
                seen.add((fetch.connection, key))
                yield key, offset, fetch.time


def _records(topic: TopicFacts) -> str:
    return counted(topic.records, "record") if topic.records else "no records"
