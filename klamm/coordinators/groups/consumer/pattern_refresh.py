"""Finds the topics that match regex subscriptions, in the background.

Members get the partitions of the matching topics in a later heartbeat.
"""

from __future__ import annotations

import logging
from collections.abc import Collection
from enum import Enum
from functools import partial

from klamm.coordinators.groups.consumer import consumer_records as records
from klamm.coordinators.groups.consumer.consumer_group import ConsumerGroup
from klamm.coordinators.groups.consumer.consumer_member import ConsumerMember
from klamm.coordinators.groups.consumer.subscriptions import ResolvedPattern, Subscriptions
from klamm.coordinators.groups.epoch_group import HiddenTopics
from klamm.coordinators.groups.group import Groups
from klamm.coordinators.groups.group_events import GroupEvents
from klamm.coordinators.groups.group_settings import ConsumerSettings
from klamm.coordinators.groups.group_topics import GroupTopics
from klamm.coordinators.runtime.changes import Changes
from klamm.coordinators.runtime.coordinator_record import Entry
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.request import RequestContext
from klamm.log.state_machine import Decision
from klamm.patterns.automaton import compile_pattern
from klamm.patterns.char_classes import PatternError
from klamm.runtime.clock import Clock
from klamm.runtime.runtime import Runtime
from klamm.runtime.steps import MS_PER_TURN, Work

log = logging.getLogger(__name__)


class PatternChange(Enum):
    """How a heartbeat has changed its member's subscription regex."""

    NONE = 0
    UNRESOLVED = 1
    """The topics that match the new regex are not known yet."""
    RESOLVED = 2


class PatternRefresh:
    """Keeps track of which topics match the regexes of one shard's groups."""

    def __init__(
        self,
        groups: Groups,
        topics: GroupTopics,
        settings: ConsumerSettings,
        runtime: Runtime,
        hidden_topics: HiddenTopics,
        events: GroupEvents,
    ) -> None:
        self._events = events
        self._groups, self._topics, self._runtime = groups, topics, runtime
        self._interval_ms = settings.pattern_refresh_interval_ms
        """The interval at which regexes are matched against the topics again, even if no topic was created."""
        self._min_interval_ms = settings.pattern_refresh_min_interval_ms
        self._hidden_topics = hidden_topics
        self._running: set[str] = set()

    def change(self, changes: Changes, group: ConsumerGroup, old: ConsumerMember, new: ConsumerMember) -> PatternChange:
        """Classify the change of a member's regex, and delete the old regex if no other member uses it."""
        if old.pattern == new.pattern:
            return PatternChange.NONE
        subscriptions = group.subscriptions
        if old.pattern and subscriptions.patterns[old.pattern] == 1:
            changes.records.append(records.pattern_tombstone(group.group_id, old.pattern))
        if not new.pattern:
            return PatternChange.RESOLVED if old.pattern else PatternChange.UNRESOLVED
        return PatternChange.RESOLVED if new.pattern in subscriptions.resolved else PatternChange.UNRESOLVED

    def refresh(
        self, changes: Changes, context: RequestContext, group: ConsumerGroup, old: ConsumerMember, new: ConsumerMember
    ) -> None:
        """Start matching the group's regexes against the topics if the last result may be outdated.

        That is the case if a regex is new, if topics were created, or if the refresh interval has passed.
        """
        subscriptions, group_id = group.subscriptions, group.group_id
        if not new.pattern and not subscriptions.patterns:
            return
        patterns = subscriptions.patterns.copy()
        if old.pattern:
            patterns[old.pattern] -= 1
        if new.pattern:
            patterns[new.pattern] += 1
        wanted = [pattern for pattern, count in patterns.items() if count > 0]
        last = next(iter(subscriptions.resolved.values()), None)
        now_ms = self._runtime.kafka_clock.time_ms()
        if not wanted or group_id in self._running:
            return
        if last is not None:
            age_ms = now_ms - last.timestamp_ms
            is_outdated = last.version < self._topics.newest_topic_version or age_ms > self._interval_ms
            is_current = not is_outdated and subscriptions.resolved.keys() == set(wanted)
            if (self._min_interval_ms and age_ms <= self._min_interval_ms) or is_current:
                return
        self._running.add(group_id)
        self._continue(changes, context, group_id, _Search(self._topics, wanted, now_ms))

    def _continue(self, changes: Changes, context: RequestContext, group_id: str, search: _Search) -> None:
        changes.set_timer(("patterns", group_id), 0, partial(self._step, context, group_id, search))

    def _step(self, context: RequestContext, group_id: str, search: _Search) -> Decision[None, Entry]:
        changes = Changes()
        if not search.continue_for(self._runtime.clock, MS_PER_TURN):
            self._continue(changes, context, group_id, search)
            return changes.decide(None)
        self._running.discard(group_id)
        group = self._groups.get(group_id)
        if isinstance(group, ConsumerGroup):
            matched = set().union(*search.found.values())
            hidden = frozenset(self._hidden_topics(context, matched)) if matched else frozenset()
            self._store(changes, group, search, hidden)
        return changes.decide(None)

    def _store(self, changes: Changes, group: ConsumerGroup, search: _Search, hidden: frozenset[str]) -> None:
        after = Subscriptions(group.subscriptions)
        has_changed = False
        for pattern, names in search.found.items():
            if pattern not in after.patterns:
                continue
            topics = frozenset(names) - hidden
            before = after.resolved.get(pattern)
            has_changed = has_changed or topics != (frozenset() if before is None else before.topics)
            after.resolve(pattern, ResolvedPattern(topics, search.version, search.started_ms))
            changes.records.append(
                records.pattern_record(group.group_id, pattern, topics, search.version, search.started_ms)
            )
        metadata_hash = self._topics.combined_hash(after.topics)
        if has_changed or metadata_hash != group.metadata_hash:
            changes.records.append(records.group_record(group.group_id, group.epoch + 1, metadata_hash))
            self._events.new_epoch(group, "the topics that match a member's pattern have changed")
            group.checked_topics(self._topics.image.topics, group.epoch + 1)


class _Search:
    """Matches all topic names against regexes, in short time slices."""

    def __init__(self, topics: GroupTopics, patterns: Collection[str], started_ms: int) -> None:
        image = topics.image
        self.version, self.started_ms = image.offset, started_ms
        self.found: dict[str, set[str]] = {pattern: set() for pattern in patterns}
        self._work = self._search(list(image.topics.by_name))

    def continue_for(self, clock: Clock, duration_ms: float) -> bool:
        """Search for at most `duration_ms`. Return whether the search is complete."""
        end_ms = clock.monotonic_ms() + duration_ms
        return all(clock.monotonic_ms() < end_ms for _ in self._work)

    def _search(self, names: list[str]) -> Work[None]:
        for text, matched in self.found.items():
            try:
                pattern = yield from compile_pattern(text)
            except PatternError as error:  # from a log written by Kafka, which accepts larger regexes
                log.error("subscription %r matches no topic: %s", text, error.message)
                continue
            for name in names:
                if (yield from pattern.matches(name)):
                    matched.add(name)


def pattern_error(pattern: str) -> Work[KafkaError | None]:
    """Return an INVALID_REGULAR_EXPRESSION error if `pattern` does not compile, otherwise None."""
    try:
        yield from compile_pattern(pattern)
    except PatternError as error:
        return KafkaError(
            errors.INVALID_REGULAR_EXPRESSION,
            f"SubscribedTopicRegex `{pattern}` is not a valid regular expression: {error.message}.",
        )
    return None
