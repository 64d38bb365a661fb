"""The record types of `__consumer_offsets`, and builders for offset records.

Like Kafka, klamm writes OffsetCommitValue version 4, or version 1 if the commit has an explicit expiry time.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator, Mapping
from importlib import import_module
from typing import Final

from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord, RecordTypes
from klamm.kproto.formats import group_records as g
from klamm.kproto.schema import Message
from klamm.system.descriptors import importing

_NAMES: Final = {
    0: "LegacyOffsetCommit",
    1: "OffsetCommit",
    2: "GroupMetadata",
    3: "ConsumerGroupMetadata",
    4: "ConsumerGroupPartitionMetadata",
    5: "ConsumerGroupMemberMetadata",
    6: "ConsumerGroupTargetAssignmentMetadata",
    7: "ConsumerGroupTargetAssignmentMember",
    8: "ConsumerGroupCurrentMemberAssignment",
    10: "ShareGroupMemberMetadata",
    11: "ShareGroupMetadata",
    12: "ShareGroupTargetAssignmentMetadata",
    13: "ShareGroupTargetAssignmentMember",
    14: "ShareGroupCurrentMemberAssignment",
    15: "ShareGroupStatePartitionMetadata",
    16: "ConsumerGroupRegularExpression",
    17: "StreamsGroupMetadata",
    19: "StreamsGroupMemberMetadata",
    20: "StreamsGroupTargetAssignmentMetadata",
    21: "StreamsGroupTargetAssignmentMember",
    22: "StreamsGroupCurrentMemberAssignment",
    23: "StreamsGroupTopology",
}
"""Record type -> the name of its key and value classes, without the suffix `Key` or `Value`."""
_MODULES: Final = {"share": "share_group_records", "streams": "streams_group_records"}


def group_type_of(record_type: int) -> str:
    """Return "consumer", "share" or "streams" for a record type that belongs to such a group."""
    return _NAMES[record_type].partition("Group")[0].lower()


class _GroupRecordTypes(Mapping[int, tuple[type[Message], type[Message]]]):
    """Maps record types to their key and value classes, which are imported on first lookup."""

    def __init__(self) -> None:
        self._classes: dict[int, tuple[type[Message], type[Message]]] = {}

    def __getitem__(self, record_type: int) -> tuple[type[Message], type[Message]]:
        if record_type not in self._classes:
            name = _NAMES[record_type]
            with importing():
                module = import_module(
                    f"klamm.kproto.formats.{_MODULES.get(group_type_of(record_type), 'group_records')}"
                )
            self._classes[record_type] = getattr(module, f"{name}Key"), getattr(module, f"{name}Value")
        return self._classes[record_type]

    def __iter__(self) -> Iterator[int]:
        return iter(_NAMES)

    def __len__(self) -> int:
        return len(_NAMES)


GROUP_RECORD_TYPES: Final[RecordTypes] = _GroupRecordTypes()
"""The record types of `__consumer_offsets` that klamm decodes. Records of other types are skipped."""

_INT16: Final = struct.Struct(">h")
_INT32: Final = struct.Struct(">i")
_OFFSET_COMMIT_VERSION: Final = 4
_OFFSET_COMMIT_VERSION_WITH_EXPIRY: Final = 1


def offset_record(group_id: str, topic: str, partition: int, value: g.OffsetCommitValue) -> CoordinatorRecord:
    (record,) = encoded_offset_records(group_id, topic, [(partition, value)])
    return record


def encoded_offset_records(
    group_id: str, topic: str, values: Iterable[tuple[int, g.OffsetCommitValue]]
) -> Iterator[CoordinatorRecord]:
    """Yield an encoded record for each (partition, value). The start of the key, which they share, is encoded once."""
    key_start = b""
    for partition, value in values:
        key = g.OffsetCommitKey(group=group_id, topic=topic, partition=partition)
        if not key_start:
            key_start = _INT16.pack(key.__schema__.key) + key.encode(0)[: -_INT32.size]
        version = _OFFSET_COMMIT_VERSION if value.expire_timestamp == -1 else _OFFSET_COMMIT_VERSION_WITH_EXPIRY
        as_bytes = key_start + _INT32.pack(partition), _INT16.pack(version) + value.encode(version)
        yield tuple.__new__(CoordinatorRecord, (key, value, version, None, as_bytes))  # faster than the constructor


def offset_tombstone(group_id: str, topic: str, partition: int) -> CoordinatorRecord:
    return CoordinatorRecord(g.OffsetCommitKey(group=group_id, topic=topic, partition=partition), None)
