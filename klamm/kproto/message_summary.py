"""Summarizes any message: its topics, partitions, groups, notable values and error codes.

Fields are recognized by their names in Kafka's schemas, so no per-API code is needed.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from itertools import islice
from typing import Any, Final, Protocol

from klamm.kproto import errors
from klamm.kproto.fields import Schema
from klamm.kproto.schema import ZERO_UUID, Field, Message, Struct
from klamm.kproto.uuids import uuid_text
from klamm.tuples import NamedTuple

_TOPIC_FIELDS: Final = ("topic", "topic_name")
_PARTITION_FIELDS: Final = ("partition_index", "partition", "index", "partition_id")
_PARTITION_LISTS: Final = ("partitions", "partition_indexes", "partitions_with_error")
_ID_FIELDS: Final = ("group_id", "transactional_id", "key", "member_id", "resource_name", "node_id", "user")
_ERROR_FIELDS: Final = ("error_code", "partition_error_code", "acknowledge_error_code", "topic_config_error_code")
_NOTABLE: Final = (
    "acks", "max_wait_ms", "session_id", "session_epoch", "generation_id", "member_epoch", "member_id", "leader",
    "group_instance_id", "protocol_name", "producer_id", "producer_epoch", "mechanism", "controller_id",
)  # fmt: skip
_VALUE_LENGTH_MAX: Final = 48


class TopicLookup(Protocol):
    """Resolves topic ids to names."""

    def name(self, topic_id: bytes) -> str:
        """Return the topic's name, or its id as a string if the name is unknown."""
        ...


class TopicNames:
    """Topic id -> name, learned from Metadata responses."""

    def __init__(self) -> None:
        self._names: dict[bytes, str] = {}
        self._ids: dict[str, bytes] = {}

    def known(self) -> dict[bytes, str]:
        """Return a copy of the names, by topic id."""
        return dict(self._names)

    def learn(self, message: Message) -> None:
        """Remember the topic names and ids in a response, for the topics that have both."""
        for topic in getattr(message, "topics", None) or ():
            topic_id, name = getattr(topic, "topic_id", ZERO_UUID), getattr(topic, "name", None)
            if name and topic_id != ZERO_UUID:
                self._names[bytes(topic_id)] = name
                self._ids[name] = bytes(topic_id)

    def latest_id(self, name: str) -> bytes:
        """Return the id that a topic had when a response last named it, or b""."""
        return self._ids.get(name, b"")

    def name(self, topic_id: bytes) -> str:
        return self._names.get(bytes(topic_id)) or uuid_text(topic_id)


class MessageSummary:
    """A summary of a message.

    `topics` maps topic names to their partitions, and `details` lists the message's other notable values as strings.
    """

    def __init__(self) -> None:
        self.topics: dict[str, list[int]] = {}
        self.groups: list[str] = []
        self.details: list[str] = []
        self.records_bytes = 0


def summarize(message: Message, names: TopicLookup) -> MessageSummary:
    """Summarize a request or response."""
    summary = MessageSummary()
    for field in message.__schema__.fields:
        value = getattr(message, field.name)
        if field.name in _NOTABLE and value not in (None, "", -1, 0):
            summary.details.append(f"{field.name} {_shortened(value)}")
    _add_struct(message, "", None, names, summary)
    for name in ("brokers", "members"):
        items = getattr(message, name, None)
        if items:
            summary.details.append(f"{len(items)} {name if len(items) != 1 else name[:-1]}")
    return summary


def _shortened(value: Any) -> str:
    text = str(value)
    return text if len(text) <= _VALUE_LENGTH_MAX else f"{text[:_VALUE_LENGTH_MAX]}…"


def _add_struct(struct: Struct, parent: str, topic: str | None, names: TopicLookup, summary: MessageSummary) -> None:
    own = topic_of(struct, parent, names)
    if own is not None:
        topic = own
        summary.topics.setdefault(topic, [])
    if topic is not None:
        summary.topics[topic] += _partitions_of(struct, own is not None)
    for field in struct.__schema__.fields:
        value = getattr(struct, field.name)
        if value is None:
            continue
        if field.type == "RecordBytes":
            summary.records_bytes += len(value)
        elif field.struct is not None:
            for item in value if field.array else [value]:
                _add_struct(item, field.name, topic, names, summary)
        else:
            _add_value(field, value, summary)


def _add_value(field: Field, value: Any, summary: MessageSummary) -> None:
    if field.name == "group_id" and value:
        summary.groups.append(value)
    elif field.array and field.type == "string" and value:
        if field.name in ("groups", "groups_names"):
            summary.groups += value
        elif field.name in ("topic_names", "topics"):
            summary.topics.update({name: [] for name in value})
        elif field.name in ("coordinator_keys", "transactional_ids"):
            summary.details.append(", ".join(value[:5]))
    elif field.name in ("transactional_id", "key") and type(value) is str and value:
        summary.details.append(f"{field.name} {_shortened(value)}")


def topic_of(struct: Struct, parent: str, names: TopicLookup) -> str | None:
    """Return the topic that the struct's own fields name, if any. `parent` is the field that contains the struct."""
    fields = {field.name for field in struct.__schema__.fields}
    for name in _TOPIC_FIELDS:
        if name in fields and type(getattr(struct, name)) is str and getattr(struct, name):
            return str(getattr(struct, name))
    is_topic = "topic_id" in fields or parent.startswith("topic")
    if is_topic and "name" in fields and getattr(struct, "name", None):
        return str(struct.name)  # type: ignore[attr-defined]
    if "topic_id" in fields and (topic_id := getattr(struct, "topic_id", ZERO_UUID)) != ZERO_UUID:
        return names.name(topic_id)
    return None


def _partitions_of(struct: Struct, is_topic: bool) -> list[int]:
    if not is_topic or any(getattr(struct, name, None) is not None for name in _PARTITION_FIELDS):
        for name in _PARTITION_FIELDS:
            value = getattr(struct, name, None)
            if type(value) is int:
                return [value]
    for name in _PARTITION_LISTS:
        value = getattr(struct, name, None)
        if type(value) is list and value and type(value[0]) is int:
            return value
    return []


class ReportedError(NamedTuple):
    """A nonzero error code in a response. `where` is its topic, partition, group or node, or "" at the top level."""

    name: str
    where: str
    message: str | None


def errors_in(message: Message, names: TopicLookup, count_max: int | None = None) -> list[ReportedError]:
    """Return a response's errors, including nested ones, in field order."""
    return list(islice(_errors(message, "", "", names), count_max))


def has_errors(struct: Any) -> bool:
    """Return whether `errors_in` would find an error. This is much faster than calling `errors_in`.

    Both functions skip the parts of a message that are already encoded.
    """
    if type(struct) is bytes:
        return False
    codes, arrays = _error_places(struct.__schema__)
    for name in codes:
        if getattr(struct, name):
            return True
    for name in arrays:
        if type(rows := getattr(struct, name)) is list:
            for row in rows:
                if has_errors(row):
                    return True
    return False


@cache
def _error_places(schema: Schema) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the names of the error code fields, and of the arrays whose elements can contain one."""
    arrays = (field.name for field in schema.fields if field.struct and any(_error_places(field.struct.__schema__)))
    return tuple(field.name for field in schema.fields if field.name in _ERROR_FIELDS), tuple(arrays)


def _errors(struct: Struct, parent: str, where: str, names: TopicLookup) -> Iterator[ReportedError]:
    where = _where(struct, parent, where, names)
    for name in _ERROR_FIELDS:
        code = getattr(struct, name, 0)
        if code:
            yield ReportedError(errors.name_of(code), where, getattr(struct, name.replace("_code", "_message"), None))
    _, arrays = _error_places(struct.__schema__)
    for name in arrays:
        if type(rows := getattr(struct, name)) is list:
            for row in filter(has_errors, rows):
                yield from _errors(row, name, where, names)


def _where(struct: Struct, parent: str, outer: str, names: TopicLookup) -> str:
    topic = topic_of(struct, parent, names)
    if topic is not None:
        outer = topic
    for name in _PARTITION_FIELDS:
        value = getattr(struct, name, None)
        if outer and parent and type(value) is int:
            return f"{outer}-{value}"
    if topic is None and parent:
        for name in _ID_FIELDS:
            value = getattr(struct, name, None)
            if value not in (None, ""):
                return str(value)
    return outer


def topics_text(topics: dict[str, list[int]], shown_max: int = 6) -> str:
    """Format topics like `orders[0-2] payments[1]`. Topics after the first `shown_max` are only counted."""
    shown = [name + (f"[{_ranges(partitions)}]" if partitions else "") for name, partitions in topics.items()]
    more = len(shown) - shown_max
    return " ".join(shown[:shown_max]) + (f" and {more} more topics" if more > 0 else "")


def _ranges(numbers: list[int]) -> str:
    parts: list[list[int]] = []
    for number in sorted(set(numbers)):
        if parts and number == parts[-1][1] + 1:
            parts[-1][1] = number
        else:
            parts.append([number, number])
    return ",".join(str(low) if low == high else f"{low}-{high}" for low, high in parts)
