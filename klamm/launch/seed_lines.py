"""Parses a seed in JSON Lines, as `klamm consume --json` prints it or the console exports it."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from klamm.control.seed import NewTopic, Seed
from klamm.metadata.controller.topic_names import invalid_name_reason
from klamm.schemas.exported_records import from_export
from klamm.schemas.record_json import read_json_line
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.client.producing import NewRecord

    ToRecord = Callable[[dict[str, Any]], NewRecord | dict[str, Any]]

_PARTITIONS_MAX: Final = 10_000
"""The most partitions with which a controller creates a topic."""


class _Line(NamedTuple):
    number: int
    topic: str
    partition: int | None
    offset: int | None
    has_timestamp: bool
    record: NewRecord | dict[str, Any]


def parse_lines(text: str, to_record: ToRecord) -> Seed:
    """Return the records of the lines, and topics that fit them. Raises ValueError, which names the line."""
    by_topic: dict[str, list[_Line]] = {}
    for number, raw in enumerate(text.split("\n"), 1):  # not splitlines, because a JSON string may contain U+2028
        content = raw.removeprefix("\ufeff").strip()  # files that were joined with cat have several byte order marks
        if not content:
            continue
        try:
            line = _parse(number, content, to_record)
        except (ValueError, TypeError, RecursionError) as error:
            raise ValueError(f"line {number}: {error}") from None
        by_topic.setdefault(line.topic, []).append(line)
    ordered = {name: _in_offset_order(lines) for name, lines in by_topic.items()}
    return Seed(
        topics=[_topic(name, lines) for name, lines in ordered.items()],
        records={name: [line.record for line in lines] for name, lines in ordered.items()},
        line_numbers={name: [line.number for line in lines] for name, lines in ordered.items()},
    )


def _parse(number: int, content: str, to_record: ToRecord) -> _Line:
    row = from_export(read_json_line(content.encode(), is_strict=False))
    if not isinstance(row, dict) or not isinstance(row.get("topic"), str) or "value" not in row:
        raise ValueError('expected an object with "topic" and "value", as `klamm consume --json` prints it')
    if reason := invalid_name_reason(row["topic"]):
        raise ValueError(reason)
    offset = row.get("offset")
    if offset is not None and type(offset) is not int:
        raise ValueError('"offset" must be a whole number')
    record = to_record(row)
    partition = row.get("partition")
    if partition is not None and partition >= _PARTITIONS_MAX:
        raise ValueError(f'"partition" must be below {_PARTITIONS_MAX}')
    return _Line(number, row["topic"], partition, offset, row.get("timestamp") is not None, record)


def _in_offset_order(lines: list[_Line]) -> list[_Line]:
    """Sort each partition's lines by offset, within the places that they take up. A line without an offset stays."""
    places: dict[int | None, list[int]] = {}
    for place, line in enumerate(lines):
        if line.offset is not None:
            places.setdefault(line.partition, []).append(place)
    ordered = list(lines)
    for targets in places.values():
        sources = sorted(targets, key=lambda place: lines[place].offset or 0)
        for target, source in zip(targets, sources, strict=True):
            ordered[target] = lines[source]
    return ordered


def _topic(name: str, lines: list[_Line]) -> NewTopic:
    count = max((line.partition + 1 for line in lines if line.partition is not None), default=-1)
    # Retention goes by the records' timestamps, so it would delete a week-old export soon after startup.
    config = {"retention.ms": "-1"} if any(line.has_timestamp for line in lines) else {}
    return NewTopic(name, count, config=config)
