"""Compares a seed's records with their topic: with what it already has, and by the write check."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final

from klamm.client import configs
from klamm.client.key_placement import TELLING_KEYS
from klamm.client.producing import NewRecord, Producer, record_size
from klamm.client.reading import Reader
from klamm.control.errors import BAD_ARGUMENT, ControlError
from klamm.control.seed import implied_schema_parts
from klamm.control.topic_data.producing import Rows, encode_rows
from klamm.control.topic_data.seed_changes import Match
from klamm.control.topic_data.seed_notes import ends_of, hash_at, hash_of
from klamm.findings import Finding, Kind
from klamm.kproto.records import NO_SEQUENCE, Record, build_batch
from klamm.record_tools.write_check.check import TargetRegistry, WriteCheck
from klamm.record_tools.write_check.choices import settings_for_load
from klamm.record_tools.write_check.facts import TopicSettings, WritePlan

if TYPE_CHECKING:
    from klamm.control.node_context import NodeContext
    from klamm.runtime.steps import Work

_RECORDS_PER_STEP: Final = 1000
_BATCH_OVERHEAD_MAX: Final = 100
"""A batch of one record exceeds `record_size` by less than this, if its headers' names are ASCII."""
_ADVICE: Final = {
    Kind.FOREIGN_SCHEMA: "Register the source's schemas with their ids, or declare the records in a TOML seed",
    Kind.RETENTION: "Set retention.ms to -1 to keep the seed's records",
    Kind.KEY_PLACEMENT: "Declare the source's count, as in --topic {topic}:N",
}
_RETENTION_UNITS_MS: Final = {"log.retention.ms": 1, "log.retention.minutes": 60_000, "log.retention.hours": 3_600_000}
"""The broker's settings for the default retention, of which the first with a value applies."""


def match_records(context: NodeContext, name: str, rows: Rows, ranges: Sequence[tuple[int, int]]) -> Work[Match]:
    """Find out whether each partition begins with the records that seeding would put there.

    Objects may also be there as plain JSON, as klamm 0.6 wrote them despite a subject.
    """
    match = yield from _match(context, name, rows, ranges)
    if match.is_complete or not any(isinstance(item, dict) and implied_schema_parts(item) for item in rows.items):
        return match
    items = [
        item | {f"{part}_schema": "none" for part in implied_schema_parts(item)} if isinstance(item, dict) else item
        for item in rows.items
    ]
    plain = yield from _match(context, name, rows._replace(items=items), ranges)
    return plain._replace(plain_parts=("key", "value")) if plain.is_complete else match


def _match(context: NodeContext, name: str, rows: Rows, ranges: Sequence[tuple[int, int]]) -> Work[Match]:
    try:
        records, _ = yield from encode_rows(context, name, rows)
    except ControlError:  # such as a schema that is not registered yet, so these records were never written
        return Match()
    wanted: dict[int, list[NewRecord]] = {index: [] for index in range(len(ranges))}
    hashes: dict[int, list[str]] = {index: [] for index in wanted}
    plain_parts: set[str] = set()
    indexes = yield from context.run(Producer(name, 0).place(records))
    for number, (index, item, record) in enumerate(zip(indexes, rows.items, records, strict=True), 1):
        wanted.get(index, []).append(record)
        hashes.get(index, []).append(hash_of(record))
        if isinstance(item, dict):  # an encoded part begins with the magic byte 0
            plain_parts.update(part for part in implied_schema_parts(item) if getattr(record, part)[:1] != b"\0")
        if not number % _RECORDS_PER_STEP:
            yield
    stops = {(name, index): min(end, len(wanted[index])) for index, (start, end) in enumerate(ranges) if not start}
    reader, found = Reader(dict.fromkeys(stops, 0), stops), 0
    while not reader.is_done:
        for (_, index), stored, is_append_time in (yield from context.run(reader.read(wait_ms=100))):
            has_time = is_append_time or wanted[index][stored.offset].timestamp_ms in (None, stored.timestamp)
            found += has_time and hash_of(stored) == hashes[index][stored.offset]
    return Match(["".join(each) for each in hashes.values()], found == len(records), sorted(plain_parts))


def count_others(
    context: NodeContext, name: str, ranges: Sequence[tuple[int, int]], seeds: Sequence[Sequence[str]]
) -> Work[int]:
    """Count the records that none of the `seeds`, given by their hashes, has at that offset.

    Offsets after the seeds' last records are counted without reading, so the result is an upper bound.
    """
    count = 0
    for index, (start, end) in enumerate(ranges):
        known = [hashes[index] for hashes in seeds if index < len(hashes)]
        stop = max(start, min(end, max(ends_of(known), default=0)))
        count += end - stop
        reader = Reader({(name, index): start}, {(name, index): stop})
        while not reader.is_done:
            for _, stored, _ in (yield from context.run(reader.read(wait_ms=100))):
                count += hash_of(stored) not in [hash_at(each, stored.offset) for each in known]
    return count


def check_acceptable(
    name: str, settings: Mapping[str, str], rows: Rows, records: Sequence[NewRecord], now_ms: int
) -> None:
    """Raise ControlError for the first record that a topic with these valid settings would refuse."""
    for number, record in enumerate(records, 1):
        if reason := _refusal(settings, record, now_ms):
            raise ControlError(BAD_ARGUMENT, f"{rows.place(number, name)} is refused: {reason}")


def _refusal(settings: Mapping[str, str], record: NewRecord, now_ms: int) -> str:
    if record.key is None and "compact" in settings.get("cleanup.policy", ""):
        return "it has no key, which a compacted topic needs"
    for key in "max.message.bytes", "segment.bytes":
        if key in settings and record_size(record) + _BATCH_OVERHEAD_MAX > int(settings[key]):
            size = len(build_batch([Record(0, now_ms, record.key, record.value, record.headers, NO_SEQUENCE)]))
            if size > int(settings[key]):
                return f"it takes {size} bytes, and {key} is {settings[key]}"
    time_ms = record.timestamp_ms
    if time_ms is not None and time_ms >= 0 and settings.get("message.timestamp.type") != "LogAppendTime":
        for side, distance_ms in ("before", now_ms - time_ms), ("after", time_ms - now_ms):
            if (key := f"message.timestamp.{side}.max.ms") in settings and distance_ms > int(settings[key]):
                return f"its timestamp is {distance_ms} ms {side} the broker's time, and {key} is {settings[key]}"
    return ""


def topic_defaults(context: NodeContext, broker_id: int) -> Work[dict[str, str]]:
    """Return the broker's defaults for the topic settings that decide which records a topic accepts and keeps."""
    limits = "message.max.bytes", "log.message.timestamp.before.max.ms", "log.message.timestamp.after.max.ms"
    keys = *_RETENTION_UNITS_MS, "log.cleanup.policy", "log.message.timestamp.type", *limits
    (rows,) = (yield from context.run(configs.describe_configs(configs.BROKER, [str(broker_id)], keys=keys))).values()
    values = {row.name: row.value for row in rows if row.value}
    times_ms = [int(values[key]) * unit_ms for key, unit_ms in _RETENTION_UNITS_MS.items() if key in values]
    defaults = {key.removeprefix("log."): value for key, value in values.items()}
    if "message.max.bytes" in values:
        defaults["max.message.bytes"] = values["message.max.bytes"]
    return defaults | {"retention.ms": str(next(iter(times_ms), -1))}


def _retention_ms(settings: Mapping[str, str]) -> int:
    """Return the age at which a topic with these valid settings deletes a record that has a timestamp, or -1."""
    deletes = "delete" in settings.get("cleanup.policy", "")
    return (
        int(settings["retention.ms"]) if deletes and settings.get("message.timestamp.type") != "LogAppendTime" else -1
    )


def keeping_settings(
    config: Mapping[str, str], defaults: Mapping[str, str], oldest_ms: int | None, now_ms: int
) -> dict[str, str]:
    """Return the settings that a new topic needs, beside its declared `config`, to keep its old records."""
    if "retention.ms" in config:
        return {}
    return settings_for_load(oldest_ms, now_ms, _retention_ms({**defaults, **config}))


def check_records(
    context: NodeContext, name: str, count: int, settings: Mapping[str, str], rows: Rows, records: Sequence[NewRecord]
) -> Work[list[Finding]]:
    """Run the write check for an empty topic, which need not exist yet.

    Only a dump's partitions and schema ids are in doubt: others are deliberate.
    """
    is_dump, has_registry = bool(rows.line_numbers), "registry" in context.services
    check = WriteCheck(
        WritePlan(name, count, checks_keys=is_dump, is_empty=True),
        context.run,
        _ADVICE,
        lambda: TargetRegistry(context.schemas.fresh() if has_registry else None),
    )
    check.target.settings = TopicSettings(_retention_ms(settings))
    for start in range(0, len(records), _RECORDS_PER_STEP):
        chunk = records[start : start + _RECORDS_PER_STEP]
        if is_dump and has_registry:
            items = rows.items[start : start + _RECORDS_PER_STEP]
            check.records.add_foreign_ids(chunk, [item if isinstance(item, dict) else {} for item in items])
        yield from check.records.add_records(chunk)
        yield
    findings = yield from check.before_writing([], context.clock.time_ms())
    # A few keys without timestamps are no dump: someone has written these lines, and chosen their partitions.
    if check.records.kept_keys.key_count < TELLING_KEYS and check.records.has_new_timestamps:
        return [each for each in findings if each.kind is not Kind.KEY_PLACEMENT]
    return findings
