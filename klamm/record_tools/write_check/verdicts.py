"""Decides from facts whether records would lose their meaning in their target. This module has no I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from enum import Enum, auto
from typing import Final
from uuid import UUID

from klamm.client.key_placement import SAME, TELLING_KEYS, KeyPlacement
from klamm.client.partitioners import HASHES
from klamm.record_tools.write_check.facts import InputFacts, Registered, SchemaTag, SchemaUse, TargetFacts, WritePlan
from klamm.schemas.record_json import doubt_about_unit
from klamm.tuples import NamedTuple

_STRAY_SHARE: Final = 0.2
"""Up to this share of a topic's keys may have been placed by hand, without a doubt about its partitioner."""
_SHOWN_KEY_BYTES: Final = 60
_TIME_UNITS: Final = (("days", 86_400_000), ("hours", 3_600_000), ("minutes", 60_000), ("seconds", 1000))


class Doubt(Enum):
    """The kinds of findings. Each way of writing has its own advice for them, such as an option of the command."""

    FOREIGN_SCHEMA = auto()
    UNCHECKED_SCHEMA = auto()
    OTHER_MESSAGE = auto()
    RETENTION = auto()
    REPLACED_TIMESTAMPS = auto()
    KEPT_PARTITIONS = auto()
    MOVED_KEY = auto()
    DEFAULT_PARTITIONER = auto()
    CHOSEN_PARTITIONER = auto()
    REVERSED_OFFSETS = auto()
    MERGED_PARTITIONS = auto()
    OWN_RECORDS = auto()


class Finding(NamedTuple):
    """`text` states the facts. `part` is "key" or "value" for a finding about schemas."""

    doubt: Doubt
    text: str
    part: str = ""


def judge(plan: WritePlan, records: InputFacts, target: TargetFacts, now_ms: int) -> Iterator[Finding]:
    yield from _judge_schemas(plan, records, target)
    yield from _judge_timestamps(plan, records, target, now_ms)
    if target.placement is not None:
        if text := _doubt_about_kept_partitions(plan, records, target.placement):
            yield Finding(Doubt.KEPT_PARTITIONS, text)
        elif moved := _moved_key(records.kept_keys.keys, target.placement):
            yield Finding(Doubt.MOVED_KEY, f"{moved}, because the records keep their partition numbers")
        yield from _judge_partitioner(plan, records, target.placement)
    yield from _judge_order(plan, records, target)


# -- schemas


def _judge_schemas(plan: WritePlan, records: InputFacts, target: TargetFacts) -> Iterator[Finding]:
    for tag, use in records.schema_uses.items():
        # Data that may only look like an id needs a subject that expects one, or a schema that fits it exactly.
        found = target.registered.get(tag)
        if use.may_be_chance and tag.part not in target.parts_with_subject and not (found and found.is_exact):
            continue
        is_certain = use.fingerprint or isinstance(tag.name, UUID)
        start = f"a {tag.part} has {'' if is_certain else 'what looks like '}{_tag_text(tag)}"
        is_usual = tag in (target.recent_tags or ())
        if tag in target.registered:
            if problem := _schema_problem(plan, tag, use, found, is_usual):
                yield Finding(Doubt.FOREIGN_SCHEMA, f"{start}, {problem}", tag.part)
        elif target.is_registry_unknown and not is_usual:
            text = f"{start}, which klamm cannot look up: in another registry than the source's, it is another schema"
            yield Finding(Doubt.UNCHECKED_SCHEMA, text)
    for part, written in records.default_messages.items():
        held = target.recent_messages.get(part)
        if held and written not in held:
            text = (
                f"the {part}s are written as {written}, the first message of their schema, "
                f"but the recent {part}s in {plan.topic} are {', '.join(sorted(held))}"
            )
            yield Finding(Doubt.OTHER_MESSAGE, text, part)


def _schema_problem(plan: WritePlan, tag: SchemaTag, use: SchemaUse, found: Registered | None, is_usual: bool) -> str:
    if found is None:
        return "which the target's registry does not have"
    meaning = f"which is {found.name or 'a schema'} in the target's registry"
    if found.subjects:
        meaning += f" (subject {found.subjects[0]})"
    if use.fingerprint:  # the only proof; all that follows is evidence
        return "" if use.fingerprint == found.fingerprint else f"{meaning}, but not the schema that the dump names"
    if not found.can_decode:
        return f"{meaning}, and cannot be decoded with that schema"
    # A GUID is a hash of the schema. A dead letter topic has the ids of other topics, which its records then show.
    if isinstance(tag.name, UUID) or found.subjects is None or is_usual:
        return ""
    topics = {plan.topic, use.source_topic}
    # TopicRecordNameStrategy appends the type's name to the topic's.
    if {f"{topic}-{ending}" for topic in topics for ending in (tag.part, found.name)}.isdisjoint(found.subjects):
        return f"{meaning}, and not a schema of {plan.topic}-{tag.part}"
    return ""


def _tag_text(tag: SchemaTag) -> str:
    return f"the schema GUID {tag.name}" if isinstance(tag.name, UUID) else f"schema id {tag.name}"


# -- timestamps


def _judge_timestamps(plan: WritePlan, records: InputFacts, target: TargetFacts, now_ms: int) -> Iterator[Finding]:
    if records.oldest_ms is None or target.settings is None:
        return
    age_ms, retention_ms = now_ms - records.oldest_ms, target.settings.retention_ms
    if target.settings.replaces_timestamps:
        text = f"{plan.topic} has message.timestamp.type=LogAppendTime, so the broker replaces the timestamps"
        yield Finding(Doubt.REPLACED_TIMESTAMPS, text)
    elif 0 <= retention_ms < age_ms:
        text = (
            f"{plan.topic} gets a record that is {_duration(age_ms)} old. That is older than its retention.ms of "
            f"{_duration(retention_ms)}, so the broker may delete it within minutes"
        )
        if unit := doubt_about_unit("a timestamp", records.oldest_ms):
            text += f" ({unit})"
        yield Finding(Doubt.RETENTION, text)


def _duration(time_ms: int) -> str:
    return next((f"{time_ms // size} {unit}" for unit, size in _TIME_UNITS if time_ms >= 2 * size), f"{time_ms} ms")


# -- key placement


def _doubt_about_kept_partitions(plan: WritePlan, records: InputFacts, recent: KeyPlacement) -> str:
    kept = records.kept_keys
    if not kept.key_count or plan.accepts_partitions:
        return ""
    if plan.partitioner == SAME:  # the user knows that the partitions stay, so only the keys themselves count
        is_doubtful = set(kept.fitting).isdisjoint(recent.fitting)
        reason = "no usual partitioner fits both their keys and the target's" if is_doubtful else ""
    elif plan.is_count_guessed and not kept.confirms_partition_count:
        reason = f"the target's {plan.partition_count} partitions are a guess from their highest partition"
    elif kept.may_split_keys(counts_unused=records.is_complete):
        reason = f"no usual partitioner puts their keys there if a topic has {plan.partition_count} partitions"
        if kept.fitting:
            reason = f"none is for partition {plan.partition_count - 1}, and the source may have had fewer partitions"
    elif kept.contradicts(recent):
        reason = f"their keys fit the partitioner {kept.fitting[0]} and the target's fit {recent.fitting[0]}"
    else:
        reason = ""
    if not reason:
        return ""
    return f"the records keep their partition numbers, but {reason}, so a key may be in two partitions of {plan.topic}"


def _judge_partitioner(plan: WritePlan, records: InputFacts, recent: KeyPlacement) -> Iterator[Finding]:
    if not records.hashed_keys:
        return
    if plan.is_chosen or plan.is_detected:
        if text := doubt_about_partitioner(recent, plan.partitioner, is_detected=plan.is_detected):
            yield Finding(Doubt.CHOSEN_PARTITIONER, text)
    elif text := _doubt_about_default(plan, records, recent):
        yield Finding(Doubt.DEFAULT_PARTITIONER, text)


def doubt_about_partitioner(recent: KeyPlacement, name: str, *, is_detected: bool) -> str:
    """Return why the partitioner `name` may not be the one that has placed a topic's recent keys, or ""."""
    if not recent.is_readable:
        return f"without READ on {recent.topic}, klamm cannot check that the partitioner {name} fits"
    possible = [each for each in HASHES if not recent.unexplained(each)]
    if recent.misplaced(name):
        best = recent.best([name])
        share = f"{recent.misplaced(name)} of {recent.key_count} recent keys in {recent.topic}"
        other = "no partitioner of klamm fits all of them"
        if recent.fitting:
            other = f"{best} fits all of them"
        elif possible == [best]:
            other = f"{best} fits all of them if the topic once had fewer partitions"
        return f"{share} are not where the partitioner {name} puts them; {other}"
    if is_detected and len(possible) > 1:
        return f"{recent.topic} has too few keys to show its partitioner; choose one if {name} is wrong"
    return ""


def _doubt_about_default(plan: WritePlan, records: InputFacts, recent: KeyPlacement) -> str:
    """Judge a partitioner that the user has not asked about. That needs evidence against these very keys."""
    if moved := _moved_key(records.hashed_keys.items(), recent):
        return f"{moved}, where the partitioner {plan.partitioner} puts it"
    if recent.key_count < TELLING_KEYS or recent.unexplained(plan.partitioner) <= _STRAY_SHARE * recent.key_count:
        return ""
    if recent.fitting:
        key_hash = HASHES[recent.fitting[0]]
        if all(key_hash(key) % plan.partition_count == index for key, index in records.hashed_keys.items()):
            return ""
    return doubt_about_partitioner(recent, plan.partitioner, is_detected=False)


def _moved_key(placed: Iterable[tuple[bytes, int]], recent: KeyPlacement) -> str:
    """Describe a key that goes to another partition than its recent records in the target, or return ""."""
    old_indexes = dict(recent.keys)
    moved = [(key, index) for key, index in placed if key in old_indexes and (key, index) not in recent.keys]
    if not moved:
        return ""
    key, index = min(moved)
    return (
        f"the key {_key_text(key)} has records in partition {old_indexes[key]} of {recent.topic}, but goes to {index}"
    )


def _key_text(key: bytes) -> str:
    return repr(key[:_SHOWN_KEY_BYTES]).removeprefix("b")


# -- order


def _judge_order(plan: WritePlan, records: InputFacts, target: TargetFacts) -> Iterator[Finding]:
    if records.reversal is not None:
        yield Finding(Doubt.REVERSED_OFFSETS, f"{records.reversal}, so a key's old value may arrive after its new one")
    # Between two partitions, only the timestamps tell which value is the newest.
    keeps_layout = not records.has_new_partitions and not records.has_new_timestamps
    if records.split_key is not None and not keeps_layout and not records.is_in_time_order:
        key, topic, partitions = records.split_key
        text = (
            f"the key {_key_text(key)} has records in partitions {min(partitions)} and {max(partitions)} of "
            f"{topic or 'the source'}. Partitions have no common order, so its old value may arrive after its new one"
        )
        yield Finding(Doubt.MERGED_PARTITIONS, text)
    # The topic's name alone does not tell: a restore in another cluster keeps it too.
    if partition_with_own_offset(records, target) is not None and not target.is_other_topic:
        text = (
            f"the input comes from {plan.topic}, and the target already has its offsets, "
            "so it may get these records twice, and a deleted key may come back"
        )
        yield Finding(Doubt.OWN_RECORDS, text)


def partition_with_own_offset(records: InputFacts, target: TargetFacts) -> int | None:
    """Return a partition of the target that has already reached an offset which the input comes from."""
    ends = target.end_offsets or {}
    return next((index for index, own in records.own_records.items() if own.offset < ends.get(index, 0)), None)
