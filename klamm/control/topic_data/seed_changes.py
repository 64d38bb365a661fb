"""Decides what a topic's declaration changes at startup. This module has no I/O.

The declaration is compared with its note from the last startup, and not with the topic. So an unchanged declaration
leaves alone what users have done to their topic since.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import chain, repeat
from typing import Final, Literal

from klamm.client.topics import Partition
from klamm.control.seed import NewTopic
from klamm.control.topic_data.seed_notes import TopicNote, ends_of
from klamm.findings import Finding, Kind
from klamm.tuples import NamedTuple

_RETENTION_SETTINGS: Final = frozenset({"retention.ms", "cleanup.policy", "message.timestamp.type"})


class Declared(NamedTuple):
    """A topic's declaration. `digest` is that of its records, or None if it says nothing about records."""

    topic: NewTopic
    digest: str | None = None
    is_count_guessed: bool = False
    subject_parts: Sequence[str] = ()


class Match(NamedTuple):
    """The hashes that seeding would note, and whether the topic's partitions begin with all of those records.

    `plain_parts` has "key" and "value" if those records have such objects as plain JSON.
    """

    hashes: Sequence[str] = ()
    is_complete: bool = False
    plain_parts: Sequence[str] = ()


class Existing(NamedTuple):
    """A topic as it is. `ranges` has each partition's start and end offset, and `config` the topic's own settings.

    `others` counts the records that are neither the noted nor the declared ones. It is None until they have been read.
    """

    topic_id: str
    partitions: int
    replication_factor: int
    config: Mapping[str, str | None] = {}
    ranges: Sequence[tuple[int, int]] = ()
    match: Match = Match()
    others: int | None = None

    @property
    def has_had_records(self) -> bool:
        return any(end for _, end in self.ranges)

    def count_after(self, ends: Sequence[int]) -> int:
        """Count the offsets that the topic still has from `ends` on."""
        pairs = zip(self.ranges, chain(ends, repeat(0)), strict=False)
        return sum(max(end - max(start, own), 0) for (start, end), own in pairs)


class Change(NamedTuple):
    """What to do with a topic, and its note afterwards. "fill" writes the records into the existing topic.

    `settings` and the two counts are changed in place. None deletes a setting, and 0 keeps a count.
    """

    action: Literal["create", "replace", "fill", "keep"]
    note: TopicNote
    settings: Mapping[str, str | None] = {}
    partitions: int = 0
    replication_factor: int = 0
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
    return note is None or note.topic_id != existing.topic_id or not note.hashes or _is_edited(declared, note)


def _is_edited(declared: Declared, note: TopicNote) -> bool:
    return declared.digest not in (None, note.digest) or bool(_new_subject_parts(declared, note))


def _new_subject_parts(declared: Declared, note: TopicNote) -> set[str]:
    return {*declared.subject_parts} - {*note.subject_parts}


def _has_edited_records(declared: Declared, note: TopicNote, existing: Existing) -> bool:
    """Return whether the topic already is what the edited seed would make it, apart from later records."""
    match = existing.match
    if not match.is_complete or _new_subject_parts(declared, note).intersection(match.plain_parts):
        return False
    if note.topic_id != existing.topic_id or not note.hashes or declared.digest == note.digest:
        return True
    # A seed that has only lost its last records matches too. One that has grown may be the topic's own dump.
    noted, now = ends_of(note.hashes), ends_of(match.hashes)
    return sum(now) > sum(noted) and all(new >= old for new, old in zip(now, noted, strict=False))


def affects_retention(change: Change) -> bool:
    return not _RETENTION_SETTINGS.isdisjoint(change.settings)


def keeping_old_records(change: Change, existing: Existing | None, retention_ms: str | None) -> Change:
    """Add the `retention_ms` that the seed's old records need, unless the user has set another one on the topic."""
    if retention_ms is None or existing is None or not affects_retention(change):
        return change
    if "retention.ms" in existing.config and "retention.ms" not in change.settings:
        return change
    return change._replace(settings={**change.settings, "retention.ms": retention_ms})


def changed_settings(before: Mapping[str, str], now: Mapping[str, str]) -> dict[str, str | None]:
    return {key: now.get(key) for key in {**before, **now} if before.get(key) != now.get(key)}


def decide(declared: Declared, note: TopicNote | None, existing: Existing | None) -> Change:
    """Choose the change. Until `existing.others` is known, "replace" counts every record as lost."""
    topic, digest = declared.topic, declared.digest
    fresh = TopicNote(topic.partitions, topic.replication_factor, topic.config, subject_parts=declared.subject_parts)
    if existing is None:
        return Change("create", fresh)
    fills = bool(digest) and not existing.has_had_records
    if note is None:
        adopted = fresh._replace(digest=digest or "", topic_id=existing.topic_id, hashes=existing.match.hashes)
        return Change("fill" if fills else "keep", adopted, warning=_warn_without_note(declared, existing))
    # Without declared records, nothing would write the noted ones again.
    lost = existing.count_after(()) if existing.others is None or digest is None else existing.others
    is_edited = _is_edited(declared, note)
    if is_edited and existing.has_had_records and not _has_edited_records(declared, note, existing):
        reason = f"the seed's records for {topic.name} have changed, or were not all written"
        loss = f"up to {lost} other records" if lost > 1 else "another record"
        return Change("replace", fresh, findings=[_reseeding(topic, reason, loss)] if lost else ())
    config = {**note.config, **topic.config} if digest is None else topic.config
    is_recounted = topic.partitions not in (-1, note.partitions)
    is_lowered = is_recounted and not declared.is_count_guessed and not 0 < note.partitions < topic.partitions
    if is_lowered and topic.partitions < existing.partitions:
        reason = f"topic {topic.name} is now declared with fewer than its {existing.partitions} partitions"
        findings = [_reseeding(topic, reason, "its records and group offsets")] if lost else ()
        return Change("replace", fresh._replace(config=config), findings=findings)
    count = topic.partitions if topic.partitions > 0 else note.partitions
    kept = note._replace(partitions=count, replication_factor=topic.replication_factor, config=config)
    if digest is not None:
        kept = kept._replace(subject_parts=declared.subject_parts)
    if digest is not None and not fills:
        hashes = existing.match.hashes if existing.match.is_complete or not note.hashes else note.hashes
        kept = kept._replace(digest=digest, topic_id=existing.topic_id, hashes=hashes)
    has_new_factor = topic.replication_factor not in (-1, note.replication_factor, existing.replication_factor)
    factor = topic.replication_factor if has_new_factor else 0
    added = topic.partitions if is_recounted and topic.partitions > existing.partitions else 0
    return Change("fill" if fills else "keep", kept, changed_settings(note.config, config), added, factor)


def with_replicas(partition: Partition, count: int, brokers: Sequence[int]) -> list[int]:
    """Choose a partition's replicas. Those in sync stay first, and new ones are spread over the brokers."""
    start = partition.index % len(brokers)
    in_sync = [each for each in partition.replicas if each in partition.isr]
    return list(dict.fromkeys([*in_sync, *partition.replicas, *brokers[start:], *brokers[:start]]))[:count]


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
