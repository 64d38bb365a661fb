"""Decodes records to JSON values. There is a decoder for each of Kafka's internal topics, and one for text.

The result resembles the output of kafka-dump-log. Messages have the form of Kafka's JSON converters. The decoded key
includes the record type, and the decoded value includes the version. A decoder never raises: if a record is unreadable,
the result has an `error`.
"""

from __future__ import annotations

import binascii
import re
import struct
from collections.abc import Callable
from functools import cache
from typing import Any, Final

from klamm.kproto import catalog, records
from klamm.kproto.codec_reader import read_uvarint
from klamm.kproto.errors import ProtocolError
from klamm.kproto.json_form import to_json
from klamm.kproto.records import InvalidRecord, Record
from klamm.kproto.schema import Message, RecordBytes
from klamm.tuples import NamedTuple

_INT16: Final = struct.Struct(">h")
_FRAME_VERSION: Final = 1
_WORD: Final = re.compile(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])")


class DecodedRecord(NamedTuple):
    """A record's key and value as JSON values. A null key or value is None. `error` says why decoding failed."""

    key: Any = None
    value: Any = None
    error: str | None = None


Decoder = Callable[[Record], DecodedRecord]

STRING: Final = "string"
OFFSETS: Final = "offsets"
TRANSACTION_LOG: Final = "transaction-log"
CLUSTER_METADATA: Final = "cluster-metadata"
SHARE_GROUP_STATE: Final = "share-group-state"
REMOTE_LOG_METADATA: Final = "remote-log-metadata"

_TOPICS: Final = {
    "__consumer_offsets": OFFSETS,
    "__transaction_state": TRANSACTION_LOG,
    "__cluster_metadata": CLUSTER_METADATA,
    "__share_group_state": SHARE_GROUP_STATE,
    "__remote_log_metadata": REMOTE_LOG_METADATA,
}


def decoder_of_topic(topic: str) -> str | None:
    """Return the decoder name for an internal topic, or None for other topics."""
    return _TOPICS.get(topic)


def record_decoder(name: str) -> Decoder:
    """Return the decoder with this name. Raises KeyError."""
    return _DECODERS[name]


def _text(data: bytes | None) -> str | None:
    return None if data is None else data.decode("utf-8", "replace")


def _string(record: Record) -> DecodedRecord:
    return DecodedRecord(_text(record.key), _text(record.value))


# -- records with a typed key (coordinators) --


@cache
def _typed(modules: tuple[str, ...]) -> dict[int, tuple[type[Message], type[Message]]]:
    """Map each record type that `modules` declare to its (key class, value class)."""
    names = [name for module in modules for name in catalog.names_in(module) if name.endswith("Key")]
    pairs = ((catalog.message_class(n), catalog.message_class(n.removesuffix("Key") + "Value")) for n in names)
    return {key.__schema__.key: (key, value) for key, value in pairs}


def _coordinator(record: Record, modules: tuple[str, ...]) -> DecodedRecord:
    if record.key is None:
        return DecodedRecord(error="the record has no key")
    try:
        type_id = _int16(record.key)
        classes = _typed(modules).get(type_id)
        if classes is None:
            return DecodedRecord(error=f"unknown record type {type_id}")
        key_class, value_class = classes
        key, _ = key_class.decode_from(record.key, 2, 0)
        key_json = {"type": type_id, "name": key_class.__name__.removesuffix("Key"), "data": _json(key, 0)}
        if record.value is None:
            return DecodedRecord(key_json)
        version = _int16(record.value)
        low, high = value_class.__schema__.versions
        if not low <= version <= high:
            return DecodedRecord(
                key_json, error=f"{value_class.__name__} in version {version}, known are {low} to {high}"
            )
        value = _decoded_json(value_class, record.value, 2, version)
    except ProtocolError as error:
        return DecodedRecord(error=str(error))
    return DecodedRecord(key_json, {"version": version, "data": value})


def _offsets(record: Record) -> DecodedRecord:
    decoded = _coordinator(
        record, ("formats.group_records", "formats.share_group_records", "formats.streams_group_records")
    )
    if decoded.value is not None and decoded.key["name"] == "GroupMetadata":
        _open_members(decoded.value["data"], record)
    return decoded


def _open_members(group: dict[str, Any], record: Record) -> None:
    """Decode the subscriptions and assignments of a classic group's members, which are byte strings."""
    if group.get("protocolType") != "consumer" or record.value is None:
        return
    for member in group["members"]:
        for field, name in (
            ("subscription", "ConsumerProtocolSubscription"),
            ("assignment", "ConsumerProtocolAssignment"),
        ):
            try:
                member[field] = _embedded(name, member[field])
            except (ProtocolError, ValueError):
                continue  # as in Kafka, keep the bytes


def _embedded(name: str, base64: str) -> dict[str, Any]:
    data = binascii.a2b_base64(base64)
    cls, version = catalog.message_class(name), _int16(data)
    low, high = cls.__schema__.versions
    if not low <= version <= high:
        raise ProtocolError(f"unknown version {version} of {name}")
    return _decoded_json(cls, data, 2, version)


def _decoded_json(cls: type[Message], data: RecordBytes, position: int, version: int) -> dict[str, Any]:
    message, _ = cls.decode_from(data, position, version)
    return _json(message, version)


def _transaction_log(record: Record) -> DecodedRecord:
    return _coordinator(record, ("formats.transaction_records",))


def _share_group_state(record: Record) -> DecodedRecord:
    return _coordinator(record, ("formats.share_state_records",))


# -- records with a framed value and no key --


@cache
def _framed(module: str) -> dict[int, type[Message]]:
    classes = (catalog.message_class(name) for name in catalog.names_in(module))
    return {cls.__schema__.key: cls for cls in classes}


def type_name(cls: type[Message]) -> str:
    """Return Kafka's name for a record type: `RegisterBrokerRecord` becomes `REGISTER_BROKER_RECORD`."""
    return _WORD.sub("_", cls.__name__).upper()


def _frame(record: Record, module: str) -> DecodedRecord:
    value = record.value
    if not value:
        return DecodedRecord(error="the record has no value")
    try:
        frame, position = read_uvarint(value, 0)
        type_id, position = read_uvarint(value, position)
        version, position = read_uvarint(value, position)
        if frame != _FRAME_VERSION:
            return DecodedRecord(error=f"unknown frame version {frame}")
        cls = _framed(module).get(type_id)
        if cls is None:
            return DecodedRecord(error=f"unknown record type {type_id}")
        low, high = cls.__schema__.versions
        if not low <= version <= high:
            return DecodedRecord(error=f"{cls.__name__} in version {version}, known are {low} to {high}")
        message, end = cls.decode_from(value, position, version)
        if end < len(value):
            return DecodedRecord(error=f"{len(value) - end} extra bytes after {cls.__name__}")
        return DecodedRecord(None, {"type": type_name(cls), "version": version, "data": _json(message, version)})
    except (ProtocolError, IndexError) as error:
        return DecodedRecord(error=str(error))


def _cluster_metadata(record: Record) -> DecodedRecord:
    return _frame(record, "formats.metadata_records")


def _remote_log_metadata(record: Record) -> DecodedRecord:
    return _frame(record, "formats.remote_log_records")


# -- control records --

_CONTROL_BODIES: Final = {
    records.CONTROL_ABORT: "EndTxnMarker",
    records.CONTROL_COMMIT: "EndTxnMarker",
    records.CONTROL_LEADER_CHANGE: "LeaderChangeMessage",
    records.CONTROL_SNAPSHOT_HEADER: "SnapshotHeaderRecord",
    records.CONTROL_SNAPSHOT_FOOTER: "SnapshotFooterRecord",
    records.CONTROL_KRAFT_VERSION: "KRaftVersionRecord",
    records.CONTROL_KRAFT_VOTERS: "VotersRecord",
}


def decode_control(record: Record) -> dict[str, Any]:
    """Decode a control record to a dict with `control_type` and the body in `control`, or with an `error`."""
    try:
        type_id = records.control_type(record.key)
        result: dict[str, Any] = {"control_type": records.control_name(type_id)}
        name = _CONTROL_BODIES.get(type_id)
        if name is None:
            return {**result, "control_type_id": type_id}
        cls, data = catalog.message_class(name), record.value or b""
        version = _int16(data)
        # As in Kafka, newer versions are read as the latest known one.
        _, newest = cls.__schema__.versions
        version = min(max(version, 0), newest)
        if name == "EndTxnMarker":
            result["control"] = _decoded_json(cls, data, 2, version)
        else:
            result["control"] = _decoded_json(cls, data, 0, version)
        return result
    except (ProtocolError, InvalidRecord) as error:
        return {"error": str(error)}


def _json(message: Message, version: int) -> dict[str, Any]:
    return to_json(message, version, message.__schema__.is_flexible(version))


def _int16(data: bytes) -> int:
    if len(data) < 2:
        raise ProtocolError(f"{len(data)} bytes are too short for a version or type")
    return int(_INT16.unpack_from(data)[0])


_DECODERS: Final[dict[str, Decoder]] = {
    STRING: _string,
    OFFSETS: _offsets,
    TRANSACTION_LOG: _transaction_log,
    CLUSTER_METADATA: _cluster_metadata,
    SHARE_GROUP_STATE: _share_group_state,
    REMOTE_LOG_METADATA: _remote_log_metadata,
}
