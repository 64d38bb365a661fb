"""Decides from facts whether records would lose their meaning in their target. This module has no I/O."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final
from uuid import UUID

from klamm.client.key_placement import SAME, TELLING_KEYS, KeyPlacement
from klamm.client.partitioners import HASHES
from klamm.findings import Finding, Kind
from klamm.record_tools.write_check.choices import partitions_fit
from klamm.record_tools.write_check.facts import InputFacts, SchemaTag, SchemaUse, TargetFacts, WritePlan
from klamm.schemas.record_json import doubt_about_unit
from klamm.schemas.wire_prefix import naming_header

_STRAY_SHARE: Final = 0.2
"""Up to this share of a topic's keys may have been placed by hand, without a doubt about its partitioner."""
_SHOWN_KEY_BYTES: Final = 60
_TIME_UNITS: Final = (("days", 86_400_000), ("hours", 3_600_000), ("minutes", 60_000), ("seconds", 1000))


def judge(plan: WritePlan, partitioner: str, records: InputFacts, target: TargetFacts, now_ms: int) -> list[Finding]:
    """Return all findings. `partitioner` places the keys of the records that have no partition."""
    findings = [*judge_schemas(plan, records, target), *_judge_timestamps(plan, records, target, now_ms)]
    if (recent := target.placement) is not None:
        problems = _kept_partitions_problem(plan, records, recent), _partitioner_problem(partitioner, records, recent)
        findings += [Finding(Kind.KEY_PLACEMENT, text) for text in problems if text]
    return [*findings, *_judge_order(plan, records, target)]


# -- schemas


def judge_schemas(plan: WritePlan, records: InputFacts, target: TargetFacts) -> Iterator[Finding]:
    for tag, use in records.schema_uses.items():
        # Data that may only look like an id needs a subject that expects one, or a schema that fits it exactly.
        found = target.registered.get(tag)
        if use.may_be_chance and tag.part not in target.parts_with_subject and not (found and found.is_exact):
            continue
        if problem := _schema_problem(plan, tag, use, target):
            is_certain = use.fingerprint or isinstance(tag.name, UUID)
            start = f"a {tag.part} has {'' if is_certain else 'what looks like '}{_tag_text(tag)}"
            yield Finding(problem.kind, f"{start}, {problem.text}")


def _schema_problem(plan: WritePlan, tag: SchemaTag, use: SchemaUse, target: TargetFacts) -> Finding | None:
    """Return what is wrong with a tag, as the end of a sentence."""
    # The topic's own records show an id of a registry that klamm does not know, or of another topic's dead letters.
    is_usual = tag in (target.recent_tags or ())
    if tag not in target.registered:
        text = "which klamm cannot look up: in another registry than the source's, it is another schema"
        return Finding(Kind.UNCHECKED_SCHEMA, text) if target.is_registry_unknown and not is_usual else None
    found = target.registered[tag]
    # Without any of these, the data may be a test's bad record, or binary data that begins like an id.
    is_meant = (
        use.fingerprint
        or use.is_prevalent
        or tag.part in target.parts_with_subject
        or naming_header(tag.part, use.headers)
    )
    kind = Kind.FOREIGN_SCHEMA if is_meant else Kind.UNCHECKED_SCHEMA
    if found is None:
        is_known_elsewhere = is_usual and not use.fingerprint
        return None if is_known_elsewhere else Finding(kind, "which the target's registry does not have")
    meaning = f"which is {found.name or 'a schema'} in the target's registry"
    if found.subjects:
        meaning += f" (subject {found.subjects[0]})"
    if use.fingerprint:  # the only proof; all that follows is evidence
        is_same = not use.fingerprint.isdisjoint(found.fingerprint)
        return None if is_same else Finding(Kind.FOREIGN_SCHEMA, f"{meaning}, but not the schema that the dump names")
    if not found.can_decode:
        return Finding(kind, f"{meaning}, and cannot be decoded with that schema")
    if isinstance(tag.name, UUID) or found.subjects is None or is_usual:  # a GUID is a hash of the schema
        return None
    # TopicRecordNameStrategy appends the type's name to the topic's.
    expected = {f"{topic}-{ending}" for topic in (plan.topic, use.source_topic) for ending in (tag.part, found.name)}
    if not expected.isdisjoint(found.subjects):
        return None
    # A topic without a subject may be for dead letters, or use RecordNameStrategy, so any id may be right there.
    kind = Kind.FOREIGN_SCHEMA if tag.part in target.parts_with_subject else Kind.UNCHECKED_SCHEMA
    return Finding(kind, f"{meaning}, and not a schema of {plan.topic}-{tag.part}")


def _tag_text(tag: SchemaTag) -> str:
    return f"the schema GUID {tag.name}" if isinstance(tag.name, UUID) else f"schema id {tag.name}"


# -- timestamps


def _judge_timestamps(plan: WritePlan, records: InputFacts, target: TargetFacts, now_ms: int) -> Iterator[Finding]:
    if records.oldest_ms is None or target.settings is None:
        return
    age_ms, retention_ms = now_ms - records.oldest_ms, target.settings.retention_ms
    if 0 <= retention_ms < age_ms:
        text = (
            f"{plan.topic} would get a record that is {_duration(age_ms)} old. That is older than its retention.ms of "
            f"{_duration(retention_ms)}, so the broker may delete it within minutes"
        )
        if unit := doubt_about_unit("a timestamp", records.oldest_ms):
            text += f" ({unit})"
        yield Finding(Kind.RETENTION, text)


def _duration(time_ms: int) -> str:
    return next((f"{time_ms // size} {unit}" for unit, size in _TIME_UNITS if time_ms >= 2 * size), f"{time_ms} ms")


# -- key placement


def _kept_partitions_problem(plan: WritePlan, records: InputFacts, recent: KeyPlacement) -> str:
    kept = records.kept_keys
    for key, index in sorted(kept.keys):
        if (other := recent.other_partition(key, index)) is not None:
            return f"{_moved_key_text(key, other, index, recent)}, because the records keep their partition numbers"
    if plan.partitioner == SAME or not kept.key_count or partitions_fit(kept, recent):
        return ""
    reason = f"no usual partitioner puts their keys there if a topic has {plan.partition_count} partitions"
    if kept.contradicts(recent):
        reason = f"their keys fit the partitioner {kept.fitting[0]} and the target's fit {recent.fitting[0]}"
    return f"the records keep their partition numbers, but {reason}, so a key may be in two partitions of {plan.topic}"


def _partitioner_problem(name: str, records: InputFacts, recent: KeyPlacement) -> str:
    """Return evidence that the topic's producers put these keys elsewhere than the partitioner does, or ""."""
    # A key that is in several partitions already shows that this topic does not keep its keys together.
    if not recent.misplaced(name) or recent.repeated_count > _STRAY_SHARE * recent.key_count:
        return ""
    placed = {key: HASHES[name](key) % recent.partition_count for key in sorted(records.hashed_keys)}
    is_other = recent.key_count >= TELLING_KEYS and recent.unexplained(name) > _STRAY_SHARE * recent.key_count
    for key, index in placed.items():
        other = recent.other_partition(key, index)
        # When partitions are added, every client moves its keys too.
        if other is not None and (is_other or not recent.had_fewer_partitions(name, key, other)):
            return f"{_moved_key_text(key, other, index, recent)}, where the partitioner {name} puts it"
    new_keys = {key: index for key, index in placed.items() if (key, index) not in recent.keys}
    if not is_other or not new_keys:
        return ""
    better = "no partitioner of klamm fits all of them"
    if recent.fitting:
        better = f"{recent.fitting[0]} fits all of them"
        if all(HASHES[recent.fitting[0]](key) % recent.partition_count == index for key, index in new_keys.items()):
            return ""
    share = f"{recent.misplaced(name)} of {recent.key_count} recent keys in {recent.topic}"
    return f"{share} are not where the partitioner {name} puts them; {better}"


def _moved_key_text(key: bytes, old_index: int, index: int, recent: KeyPlacement) -> str:
    return f"the key {_key_text(key)} has records in partition {old_index} of {recent.topic}, but would go to {index}"


def _key_text(key: bytes) -> str:
    return repr(key[:_SHOWN_KEY_BYTES]).removeprefix("b")


# -- order


def _judge_order(plan: WritePlan, records: InputFacts, target: TargetFacts) -> Iterator[Finding]:
    if records.reversal is not None:
        yield Finding(Kind.ORDER, f"{records.reversal}, so a key's old value may arrive after its new one")
    # Between two partitions, only the timestamps tell which value is the newest.
    keeps_layout = not records.has_new_partitions and not records.has_new_timestamps
    if records.split_key is not None and not keeps_layout and not records.is_in_time_order:
        key, topic, partitions = records.split_key
        text = (
            f"the key {_key_text(key)} has records in partitions {min(partitions)} and {max(partitions)} of "
            f"{topic or 'the source'}. Partitions have no common order, so its old value may arrive after its new one"
        )
        yield Finding(Kind.ORDER, text)
    if target.has_own_record:  # the topic's name alone does not tell: a restore in another cluster keeps it too
        text = (
            f"the input comes from {plan.topic}, which still has these records, "
            "so it would get them twice, and a deleted key may come back"
        )
        yield Finding(Kind.OWN_RECORDS, text)
