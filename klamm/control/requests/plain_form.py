"""Converts a decoded message to plain data for the request log, and collects its topics, groups and errors.

The result has no secrets and no record keys or values. Byte fields never show their content, except for the consumer
protocol's subscriptions and assignments. A setting shows its value only if it is known not to be sensitive.
"""

from __future__ import annotations

import math
from enum import Enum, auto
from functools import cache
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto import compression, errors
from klamm.kproto.batch_header import complete_headers
from klamm.kproto.errors import ProtocolError
from klamm.kproto.formats.consumer_protocol import ConsumerProtocolAssignment, ConsumerProtocolSubscription
from klamm.kproto.schema import ZERO_UUID, Field, Message, Schema, Struct
from klamm.kproto.uuids import uuid_text
from klamm.proxy.secrets import HIDDEN, is_secret_field, is_secret_setting, redact
from klamm.runtime.steps import Pace
from klamm.server.network.logged_frames import decoded

if TYPE_CHECKING:
    from collections.abc import Mapping

    from klamm.kproto.schema import RecordBytes
    from klamm.runtime.steps import Work

_TOPIC_FIELDS: Final = ("topic", "topic_name", "topics", "topic_names", "subscribed_topic_names", "source_topics")
_GROUP_FIELDS: Final = ("group_id", "groups", "groups_names", "group_ids")
_PAYLOADS: Final[Mapping[str, type[Message]]] = {
    **dict.fromkeys(("metadata", "member_metadata"), ConsumerProtocolSubscription),
    **dict.fromkeys(("assignment", "member_assignment"), ConsumerProtocolAssignment),
}
_TOPIC_RESOURCE, _GROUP_RESOURCE, _GROUP_KEY = 2, 32, 0
_UNKNOWN_BATCH: Final = dict.fromkeys(
    (
        "base_offset", "last_offset", "count", "producer_id", "producer_epoch", "base_sequence", "transactional",
        "control", "compression",
    )
)  # fmt: skip


class _Kind(Enum):
    """What a field needs besides being copied."""

    STRUCT = auto()
    RECORDS = auto()
    BYTES = auto()
    SECRET = auto()
    UUID = auto()
    FLOAT = auto()
    TOPIC = auto()
    TOPIC_ID = auto()
    GROUP = auto()
    COORDINATOR_KEY = auto()
    RESOURCE = auto()
    ERROR_CODE = auto()
    ERROR_MESSAGE = auto()
    PROTOCOL_TYPE = auto()
    SETTING_VALUE = auto()


_STRING_KINDS: Final = {
    **dict.fromkeys(_TOPIC_FIELDS, _Kind.TOPIC),
    **dict.fromkeys(_GROUP_FIELDS, _Kind.GROUP),
    "resource_name": _Kind.RESOURCE,
    "error_message": _Kind.ERROR_MESSAGE,
    "protocol_type": _Kind.PROTOCOL_TYPE,
    "value": _Kind.SETTING_VALUE,
}
_TYPE_KINDS: Final = {"struct": _Kind.STRUCT, "RecordBytes": _Kind.RECORDS, "float64": _Kind.FLOAT}
_NAMING_KINDS: Final = frozenset(
    {
        _Kind.TOPIC, _Kind.TOPIC_ID, _Kind.GROUP, _Kind.COORDINATOR_KEY, _Kind.RESOURCE, _Kind.ERROR_CODE,
        _Kind.PROTOCOL_TYPE,
    }
)  # fmt: skip
_OUTLINE_FIELDS: Final = frozenset(
    {"key_type", "resource_type", "session_epoch", "share_session_epoch", "partition", "partition_index", "partitions"}
)
"""The fields that say what kind of name a sibling is, and those that change a fetch session."""

_Plan = tuple[tuple[str, ...], tuple[tuple[Field, _Kind], ...]]


@cache
def _plan(schema: Schema, version: int, parent: str) -> _Plan:
    """Return the names of a struct's fields in a version, and those fields that need more than a copy."""
    fields = [field for field in schema.fields if field.exists_in(version)]
    names = {field.name for field in schema.fields}
    special = [(field, kind) for field in fields if (kind := _kind(field, names, parent)) is not None]
    return tuple(field.name for field in fields), tuple(special)


@cache
def _outline_plan(schema: Schema, version: int, parent: str) -> _Plan:
    """Return the part of a plan that leads to topics, groups, errors and the partitions of fetch sessions."""

    def is_needed(field: Field, kind: _Kind) -> bool:
        if field.struct is not None:
            inner_names, _ = _outline_plan(field.struct.__schema__, version, field.name)
            return bool(inner_names)
        return kind in _NAMING_KINDS or (kind is _Kind.BYTES and field.name in _PAYLOADS)

    names, special = _plan(schema, version, parent)
    needed = tuple(each for each in special if is_needed(*each))
    copied = {name for name in names if name in _OUTLINE_FIELDS or "pattern_type" in name}
    copied -= {field.name for field, _ in special}
    return (*sorted(copied), *(field.name for field, _ in needed)), needed


@cache
def _name_fields(schema: Schema) -> list[str]:
    """Return the field in which other versions of a struct have the topic's name instead of its id, if there is one."""
    return [field.name for field in schema.fields if field.name in ("name", "topic", "topic_name")]


def _kind(field: Field, siblings: set[str], parent: str) -> _Kind | None:
    if field.type == "bytes":
        return _Kind.SECRET if is_secret_field(field) else _Kind.BYTES
    if field.type == "uuid":
        return _Kind.TOPIC_ID if field.name == "topic_id" else _Kind.UUID
    if field.type != "string":
        return _Kind.ERROR_CODE if field.name.endswith("error_code") else _TYPE_KINDS.get(field.type)
    if field.name == "name" and ("topic_id" in siblings or "topic" in parent):
        return _Kind.TOPIC
    if field.name in ("key", "coordinator_keys") and "key_type" in siblings:
        return _Kind.COORDINATOR_KEY
    return _STRING_KINDS.get(field.name)


def names_topics(schema: Schema, parent: str = "") -> bool:
    """Return whether the plain form of a message, or of a struct in the field `parent`, can name a topic."""
    siblings = {field.name for field in schema.fields}
    return any(
        names_topics(field.struct.__schema__, field.name)
        if field.struct is not None
        else field.name in _PAYLOADS or _kind(field, siblings, parent) in (_Kind.TOPIC, _Kind.TOPIC_ID, _Kind.RESOURCE)
        for field in schema.fields
    )


@cache
def _public_settings() -> frozenset[str]:
    from klamm.server.config.tables import broker, client_metrics, group, quotas, topic

    keys = (
        *broker.BROKER_KEYS, *client_metrics.CLIENT_METRICS_KEYS, *group.GROUP_KEYS, *quotas.BROKER_QUOTA_KEYS,
        *topic.TOPIC_KEYS,
    )  # fmt: skip
    return frozenset(key.name for key in keys if not key.is_sensitive and not is_secret_setting(key.name))


class PlainForm:
    """Converts one request and then its response.

    `topics`, `groups` and `errors` are ordered sets of the names that it has come across so far. With
    `is_outline`, it converts only the few fields that lead to those names, or that change a fetch session.
    """

    def __init__(self, topic_names: Mapping[bytes, str], *, is_outline: bool = False) -> None:
        self._plan = _outline_plan if is_outline else _plan
        self.topics: dict[str, None] = {}
        self.groups: dict[str, None] = {}
        self.errors: dict[str, None] = {}
        self._topic_names, self._pace = topic_names, Pace(64)
        self._protocol_type: str | None = None
        self.has_secret = False
        """Whether the request has or may have a secret, which an error message in the response could quote."""

    def topic_name(self, topic_id: bytes) -> str:
        return self._topic_names.get(topic_id) or uuid_text(topic_id)

    def of(self, struct: Struct, version: int, parent: str = "") -> Work[dict[str, Any]]:
        """Convert a message, or a struct in the field `parent`."""
        names, special = self._plan(struct.__schema__, version, parent)
        plain = {name: getattr(struct, name) for name in names}
        for field, kind in special:
            if (value := plain[field.name]) is None:
                continue
            if kind is _Kind.STRUCT:
                rows = []
                for row in value if field.array else [value]:
                    rows.append((yield from self.of(row, version, field.name)))
                    if self._pace.is_over():
                        yield
                plain[field.name] = rows if field.array else rows[0]
            elif kind is _Kind.RECORDS:
                plain[field.name] = yield from self._batches(value)
            elif kind is _Kind.BYTES:
                plain[field.name] = yield from self._payload(field.name, value)
            elif field.array:
                rows = plain[field.name] = []
                for row in value:
                    rows.append(self._value(kind, row, plain))
                    if self._pace.is_over():
                        yield
            else:
                plain[field.name] = self._value(kind, value, plain)
                if kind is _Kind.TOPIC_ID and value != ZERO_UUID:  # so that all versions have the name
                    for name in _name_fields(struct.__schema__):
                        plain.setdefault(name, self.topic_name(bytes(value)))
        return plain

    def _value(self, kind: _Kind, value: Any, siblings: Mapping[str, Any]) -> Any:
        """Return the plain form of a single value, and note what it names."""
        if kind is _Kind.ERROR_CODE:
            if value:
                self.errors[errors.name_of(value)] = None
        elif kind is _Kind.TOPIC_ID or kind is _Kind.UUID:
            if kind is _Kind.TOPIC_ID and value != ZERO_UUID:
                self.topics[self.topic_name(bytes(value))] = None
            return uuid_text(value)
        elif kind is _Kind.FLOAT:
            return value if math.isfinite(value) else str(value)  # JSON has no NaN
        elif not value:
            return "" if kind is _Kind.SECRET else value
        elif self._is_secret(kind, siblings):
            self.has_secret = True
            return HIDDEN
        elif kind is _Kind.SETTING_VALUE or kind is _Kind.ERROR_MESSAGE:  # a URL may have a password
            return redact(value)
        elif kind is _Kind.PROTOCOL_TYPE:
            self._protocol_type = value
        elif kind is _Kind.TOPIC or (kind is _Kind.RESOURCE and _resource_type(siblings) == _TOPIC_RESOURCE):
            self.topics[value] = None
        elif _is_group(kind, siblings):
            self.groups[value] = None
        return value

    def _is_secret(self, kind: _Kind, siblings: Mapping[str, Any]) -> bool:
        if kind is _Kind.SETTING_VALUE:
            return siblings.get("name", siblings.get("key")) not in _public_settings()
        return kind is _Kind.SECRET or (kind is _Kind.ERROR_MESSAGE and self.has_secret)

    def _batches(self, records: RecordBytes) -> Work[list[dict[str, Any]]]:
        """Summarize each batch. Bytes whose batch headers were not kept get one summary that has only their size."""
        batches: list[dict[str, Any]] = []
        unknown_bytes = len(records)
        for header in complete_headers(records):
            codec = header.compression
            batches.append(
                {
                    "base_offset": header.base_offset,
                    "last_offset": header.last_offset,
                    "count": header.record_count,
                    "producer_id": header.producer_id,
                    "producer_epoch": header.producer_epoch,
                    "base_sequence": header.base_sequence,
                    "transactional": header.is_transactional,
                    "control": header.is_control,
                    "compression": compression.NAMES[codec] if codec < len(compression.NAMES) else str(codec),
                    "bytes": header.size_bytes,
                }
            )
            unknown_bytes -= header.size_bytes
            if self._pace.is_over():
                yield
        if unknown_bytes:
            batches.append({**_UNKNOWN_BATCH, "bytes": unknown_bytes})
        return batches

    def _payload(self, name: str, data: bytes) -> Work[dict[str, Any]]:
        """Decode a consumer's subscription or assignment. Return only the size of any other bytes."""
        if name in _PAYLOADS and self._protocol_type in ("consumer", None) and len(data) > 2:
            version = int.from_bytes(data[:2])
            known = min(version, _PAYLOADS[name].__schema__.versions[1])  # later versions only append fields
            try:
                payload, end = yield from decoded(_PAYLOADS[name], data, 2, known)
            except ProtocolError:
                return {"bytes": len(data)}
            # SyncGroup has no protocol type before version 5, so the bytes might belong to another protocol.
            if self._protocol_type is not None or end == len(data):
                return {"version": version, **(yield from self.of(payload, known))}
        return {"bytes": len(data)}


def _resource_type(siblings: Mapping[str, Any]) -> int | None:
    """Return the type of a config resource. The resources of ACLs have a pattern type, and other type codes."""
    return None if any("pattern_type" in name for name in siblings) else siblings.get("resource_type")


def _is_group(kind: _Kind, siblings: Mapping[str, Any]) -> bool:
    if kind is _Kind.COORDINATOR_KEY:
        return bool(siblings.get("key_type", _GROUP_KEY) == _GROUP_KEY)
    return kind is _Kind.GROUP or (kind is _Kind.RESOURCE and _resource_type(siblings) == _GROUP_RESOURCE)
