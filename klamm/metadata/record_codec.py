"""Encodes and decodes metadata records: three unsigned varints (frame version 1, type, version), then the body.

All versions of all types can be read. The finalized metadata.version determines which versions are written.
"""

from __future__ import annotations

from collections.abc import Iterable

from klamm.kproto import records
from klamm.kproto.codec_reader import read_uvarint
from klamm.kproto.errors import ProtocolError
from klamm.kproto.formats import metadata_records as m
from klamm.kproto.schema import Message

FRAME_VERSION = 1

TYPES: dict[int, type[Message]] = {
    cls.__schema__.key: cls
    for cls in (
        m.RegisterBrokerRecord,
        m.UnregisterBrokerRecord,
        m.TopicRecord,
        m.PartitionRecord,
        m.ConfigRecord,
        m.PartitionChangeRecord,
        m.FenceBrokerRecord,
        m.UnfenceBrokerRecord,
        m.RemoveTopicRecord,
        m.DelegationTokenRecord,
        m.UserScramCredentialRecord,
        m.FeatureLevelRecord,
        m.ClientQuotaRecord,
        m.ProducerIdsRecord,
        m.BrokerRegistrationChangeRecord,
        m.AccessControlEntryRecord,
        m.RemoveAccessControlEntryRecord,
        m.NoOpRecord,
        m.ZkMigrationStateRecord,
        m.RemoveUserScramCredentialRecord,
        m.BeginTransactionRecord,
        m.EndTransactionRecord,
        m.AbortTransactionRecord,
        m.RemoveDelegationTokenRecord,
        m.RegisterControllerRecord,
        m.ClearElrRecord,
        m.UnregisterControllerRecord,
    )
}
"""Record type id -> class."""


_PARTITION = ((23, 2), (17, 1))
VERSIONS: dict[type[Message], tuple[tuple[int, int], ...]] = {
    m.RegisterBrokerRecord: ((30, 4), (17, 3), (8, 2), (7, 1)),
    m.PartitionRecord: _PARTITION,
    m.PartitionChangeRecord: _PARTITION,
}
"""For each record type, the pairs of (minimum metadata.version, record version to write), newest first.

Types that are not listed are written in version 0. The exception is BrokerRegistrationChangeRecord, whose version
depends on the fields that are set.
"""


def record_version(record: Message, metadata_version: int) -> int:
    """Return the version in which a controller writes `record` at level `metadata_version`."""
    if type(record) is m.BrokerRegistrationChangeRecord:
        return _registration_change_version(record)
    for since, version in VERSIONS.get(type(record), ()):
        if metadata_version >= since:
            return version
    return 0


def _registration_change_version(record: m.BrokerRegistrationChangeRecord) -> int:
    """Return the lowest version that has all fields that are set, as in Kafka."""
    if record.cordoned_log_dirs is not None:
        return 3
    if record.log_dirs:
        return 2
    return 1 if record.in_controlled_shutdown else 0


def encode_record(record: Message, version: int) -> bytes:
    """Encode a metadata record as the value of a log record."""
    # The frame version, type (up to 28) and version are below 128, so each varint has one byte.
    parts: list[bytes | bytearray | memoryview] = [bytes((FRAME_VERSION, record.__schema__.key, version))]
    record.encode_to(parts, version)
    return b"".join(parts)


def decode_record(value: bytes | None) -> tuple[Message, int]:
    """Decode a value into (record, version). Raises ProtocolError for an unknown frame, type or version."""
    if not value:
        raise ProtocolError("a metadata record has no value")
    try:
        frame, type_id, version = value[:3]
        position = 3
        if frame | type_id | version > 127:  # longer varints, which are not used so far
            frame, position = read_uvarint(value, 0)
            type_id, position = read_uvarint(value, position)
            version, position = read_uvarint(value, position)
    except (IndexError, ValueError):
        raise ProtocolError(f"a metadata record of {len(value)} bytes is incomplete") from None
    if frame != FRAME_VERSION:
        raise ProtocolError(f"a metadata record has unknown frame version {frame}")
    cls = TYPES.get(type_id)
    if cls is None:
        raise ProtocolError(f"a metadata record has unknown type {type_id}")
    low, high = cls.__schema__.versions
    if not low <= version <= high:
        raise ProtocolError(f"{cls.__name__} has unknown version {version}; supported are {low} to {high}")
    message, _ = cls.decode_from(value, position, version)
    return message, version


def data_batch(
    messages: Iterable[Message], metadata_version: int, *, base_offset: int, leader_epoch: int, timestamp_ms: int
) -> bytes:
    """Build a batch of metadata records, as the leader appends it."""
    rows = [
        records.Record(
            base_offset + i, timestamp_ms, None, encode_record(message, record_version(message, metadata_version))
        )
        for i, message in enumerate(messages)
    ]
    return records.build_batch(rows, partition_leader_epoch=leader_epoch)


def control_batch(
    messages: Iterable[tuple[int, Message]], *, base_offset: int, leader_epoch: int, timestamp_ms: int
) -> bytes:
    """Build a batch of control records, each given as (control type id, body)."""
    rows = [
        records.Record(base_offset + i, timestamp_ms, records.control_key(type_id), message.encode(0))
        for i, (type_id, message) in enumerate(messages)
    ]
    return records.build_batch(rows, control=True, partition_leader_epoch=leader_epoch)
