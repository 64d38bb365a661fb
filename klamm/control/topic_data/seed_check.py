"""Compares a seed's records with their topic: with what it already has, and by the write check."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final

from klamm.client import configs
from klamm.client.key_placement import TELLING_KEYS
from klamm.client.producing import NewRecord, Producer
from klamm.client.reading import Reader
from klamm.control.errors import ControlError
from klamm.control.topic_data.producing import Rows, encode_rows
from klamm.control.topic_data.seed_changes import Match
from klamm.findings import Finding, Kind
from klamm.record_tools.write_check.check import TargetRegistry, WriteCheck
from klamm.record_tools.write_check.choices import settings_for_load
from klamm.record_tools.write_check.facts import TopicSettings, WritePlan

if TYPE_CHECKING:
    from klamm.control.node_context import NodeContext
    from klamm.runtime.steps import Work

_RECORDS_PER_STEP: Final = 1000
_ADVICE: Final = {
    Kind.FOREIGN_SCHEMA: "Register the source's schemas with their ids, or declare the records in a TOML seed",
    Kind.RETENTION: "Set retention.ms to -1 to keep the seed's records",
    Kind.KEY_PLACEMENT: "Declare the source's count, as in --topic {topic}:N",
}
_RETENTION_UNITS_MS: Final = {"log.retention.ms": 1, "log.retention.minutes": 60_000, "log.retention.hours": 3_600_000}
"""The broker's settings for the default retention, of which the first with a value applies."""


def match_records(context: NodeContext, name: str, rows: Rows, ranges: Sequence[tuple[int, int]]) -> Work[Match]:
    """Find out how far each partition begins with the records that seeding would put there."""
    try:
        records, _ = yield from encode_rows(context, name, rows)
    except ControlError:  # such as a schema that is not registered yet, so these records were never written
        return Match()
    wanted: dict[int, list[NewRecord]] = {index: [] for index in range(len(ranges))}
    for index, record in zip((yield from context.run(Producer(name, 0).place(records))), records, strict=True):
        wanted.get(index, []).append(record)
    stops = {(name, index): min(end, len(wanted[index])) for index, (start, end) in enumerate(ranges) if not start}
    reader, ends = Reader(dict.fromkeys(stops, 0), stops), [0] * len(ranges)
    while not reader.is_done:
        for (_, index), stored, _ in (yield from context.run(reader.read(wait_ms=100))):
            _, key, value, headers, _ = wanted[index][stored.offset]
            if (stored.offset, stored.key, stored.value, [*stored.headers]) == (ends[index], key, value, [*headers]):
                ends[index] += 1
    return Match(ends, sum(ends) == len(records))


def topic_defaults(context: NodeContext, broker_id: int) -> Work[dict[str, str]]:
    """Return the broker's defaults for the topic settings that decide on retention."""
    keys = *_RETENTION_UNITS_MS, "log.cleanup.policy", "log.message.timestamp.type"
    (rows,) = (yield from context.run(configs.describe_configs(configs.BROKER, [str(broker_id)], keys=keys))).values()
    values = {row.name: row.value for row in rows if row.value}
    times_ms = [int(values[key]) * unit_ms for key, unit_ms in _RETENTION_UNITS_MS.items() if key in values]
    defaults = {key.removeprefix("log."): value for key, value in values.items()}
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
