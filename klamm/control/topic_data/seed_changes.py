"""Decides what a topic's declaration changes at startup. This module has no I/O.

The declaration is compared with its note from the last startup, and not with the topic. So an unchanged declaration
leaves alone what users have done to their topic since.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import chain, repeat
from typing import Literal

from klamm.control.seed import NewTopic
from klamm.control.topic_data.seed_notes import TopicNote
from klamm.findings import Finding, Kind
from klamm.tuples import NamedTuple


class Declared(NamedTuple):
    """A topic's declaration. `digest` is that of its records, or None if it says nothing about records."""

    topic: NewTopic
    digest: str | None = None
    is_count_guessed: bool = False


class Match(NamedTuple):
    """How many of each partition's first records are the declared ones, and whether those are all."""

    ends: Sequence[int] = ()
    is_complete: bool = False


class Existing(NamedTuple):
    """A topic as it is. `ranges` has each partition's start and end offset, and `config` the topic's own settings."""

    topic_id: str
    partitions: int
    replication_factor: int
    config: Mapping[str, str | None] = {}
    ranges: Sequence[tuple[int, int]] = ()
    match: Match = Match()

    @property
    def has_had_records(self) -> bool:
        return any(end for _, end in self.ranges)

    def count_after(self, ends: Sequence[int]) -> int:
        """Count the offsets that the topic still has from `ends` on."""
        pairs = zip(self.ranges, chain(ends, repeat(0)), strict=False)
        return sum(max(end - max(start, own), 0) for (start, end), own in pairs)


class Change(NamedTuple):
    """What to do with a topic, and its note afterwards. "fill" writes the records into the existing topic.

    `settings` and `partitions` are changed in place. None deletes a setting, and 0 adds no partitions.
    """

    action: Literal["create", "replace", "fill", "keep"]
    note: TopicNote
    settings: Mapping[str, str | None] = {}
    partitions: int = 0
    findings: Sequence[Finding] = ()
    warning: str = ""


def needs_ranges(declared: Declared, note: TopicNote | None) -> bool:
    """Return whether `decide` needs the offsets. Asking waits for leaders, which may be in another container."""
    if declared.digest or note is None:
        return bool(declared.digest)
    return declared.digest not in (None, note.digest) or declared.topic.partitions not in (-1, note.partitions)


def needs_match(declared: Declared, note: TopicNote | None, existing: Existing) -> bool:
    """Return whether only the topic's records can tell which of them are the seed's."""
    if not declared.digest or not existing.has_had_records:
        return False
    return note is None or note.topic_id != existing.topic_id or (note.digest != declared.digest and not note.ends)


def changed_settings(before: Mapping[str, str], now: Mapping[str, str]) -> dict[str, str | None]:
    return {key: now.get(key) for key in {**before, **now} if before.get(key) != now.get(key)}


def decide(declared: Declared, note: TopicNote | None, existing: Existing | None) -> Change:
    topic, digest = declared.topic, declared.digest
    fresh = TopicNote(topic.partitions, topic.replication_factor, topic.config)
    if existing is None:
        return Change("create", fresh)
    fills = bool(digest) and not existing.has_had_records
    if note is None:
        adopted = fresh._replace(digest=digest or "", topic_id=existing.topic_id, ends=existing.match.ends)
        return Change("fill" if fills else "keep", adopted, warning=_warn_without_note(declared, existing))
    own_ends = note.ends if note.topic_id == existing.topic_id and note.ends else existing.match.ends
    if digest not in (None, note.digest) and existing.has_had_records and not existing.match.is_complete:
        count = existing.count_after(own_ends)
        reason = f"the seed's records for {topic.name} have changed, or were not all written"
        loss = f"up to {count} other records" if count > 1 else "another record"
        return Change("replace", fresh, findings=[_reseeding(topic, reason, loss)] if count else ())
    is_recounted = topic.partitions not in (-1, note.partitions)
    is_lowered = is_recounted and not declared.is_count_guessed and not 0 < note.partitions < topic.partitions
    if is_lowered and topic.partitions < existing.partitions:
        reason = f"topic {topic.name} is now declared with fewer than its {existing.partitions} partitions"
        findings = [_reseeding(topic, reason, "its records and group offsets")] if existing.count_after(()) else ()
        return Change("replace", fresh, findings=findings)
    config = {**note.config, **topic.config} if digest is None else topic.config
    count = topic.partitions if topic.partitions > 0 else note.partitions
    kept = note._replace(partitions=count, replication_factor=topic.replication_factor, config=config)
    if digest is not None and not fills:
        kept = kept._replace(digest=digest, topic_id=existing.topic_id, ends=own_ends)
    warning = ""
    if topic.replication_factor not in (-1, note.replication_factor, existing.replication_factor):
        warning = f"topic {topic.name} keeps its replication factor of {existing.replication_factor}: reassign it"
    added = topic.partitions if is_recounted and topic.partitions > existing.partitions else 0
    return Change("fill" if fills else "keep", kept, changed_settings(note.config, config), added, warning=warning)


def _reseeding(topic: NewTopic, reason: str, loss: str) -> Finding:
    remedy = f"Undo the change, or save them first with 'klamm consume {topic.name} --exit --json'"
    return Finding(Kind.RESEEDING, f"{reason}, and seeding the topic again would delete {loss}. {remedy}")


def _warn_without_note(declared: Declared, existing: Existing) -> str:
    """Name what differs. That cannot stop the startup, because users may have changed a topic that was seeded."""
    topic = declared.topic
    kept = [key for key, value in topic.config.items() if existing.config.get(key) != value]
    if topic.partitions not in (-1, existing.partitions) and not declared.is_count_guessed:
        kept.insert(0, "partition count")
    if declared.digest and existing.has_had_records and not existing.match.is_complete:
        kept.append("records")
    if not kept:
        return ""
    return f"topic {topic.name} exists, and keeps its own {', '.join(kept)}: to get it as declared, delete it"
