"""The entries of coordinator topics: records with a typed key and value, and transaction markers.

On disk, a key is an int16 record type followed by the key in version 0. A value is an int16 version followed by the
value in that version.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Mapping
from typing import TypeAlias

from klamm.kproto.errors import ProtocolError
from klamm.kproto.schema import Message
from klamm.tuples import NamedTuple

_INT16 = struct.Struct(">h")


class Producer(NamedTuple):
    """The transactional producer that an entry belongs to."""

    id: int
    epoch: int


class CoordinatorRecord(NamedTuple):
    """A record with a typed key and value.

    `value` is None in a tombstone. `version` is the schema version in which the value is encoded.
    """

    key: Message
    value: Message | None
    version: int = 0
    producer: Producer | None = None
    """The producer that wrote the record in a transaction, or None if the record is not transactional.

    A transactional record takes effect only when its transaction commits. All records in a batch must have the same
    producer.
    """
    as_bytes: tuple[bytes, bytes | None] | None = None
    """The encoded key and value, if they have been encoded already."""

    def of_producer(self, producer: Producer) -> CoordinatorRecord:
        """Return a transactional copy. This is three times as fast as `_replace`."""
        return tuple.__new__(CoordinatorRecord, (self.key, self.value, self.version, producer, self.as_bytes))

    def encode_key(self) -> bytes:
        return _INT16.pack(self.key.__schema__.key) + self.key.encode(0)

    def encode_value(self) -> bytes | None:
        return None if self.value is None else _INT16.pack(self.version) + self.value.encode(self.version)


class EndTransaction(NamedTuple):
    """A transaction marker, which commits or aborts the earlier records of `producer`.

    It is always written as a separate batch.
    """

    producer: Producer
    is_commit: bool
    coordinator_epoch: int = 0


Entry: TypeAlias = CoordinatorRecord | EndTransaction

RecordTypes: TypeAlias = Mapping[int, tuple[type[Message], type[Message]]]
"""Record type -> classes of key and value."""


def record_types(pairs: Iterable[tuple[type[Message], type[Message]]]) -> RecordTypes:
    """Build the lookup table for `decode_record` from (key class, value class) pairs."""
    return {key.__schema__.key: (key, value) for key, value in pairs}


def decode_record(types: RecordTypes, key: bytes | None, value: bytes | None) -> CoordinatorRecord | None:
    """Decode a record. Like Kafka, return None for an unknown record type, which a newer version may have written.

    Raises ProtocolError if the bytes are corrupt or the value's version is unknown.
    """
    if key is None or len(key) < 2:
        raise ProtocolError(f"a coordinator record with a key of {0 if key is None else len(key)} bytes")
    classes = types.get(_INT16.unpack_from(key)[0])
    if classes is None:
        return None
    key_class, value_class = classes
    decoded_key = key_class.decode(key[2:], 0)
    if value is None:
        return CoordinatorRecord(decoded_key, None)
    if len(value) < 2:
        raise ProtocolError(f"a coordinator record with a value of {len(value)} bytes")
    version: int = _INT16.unpack_from(value)[0]
    low, high = value_class.__schema__.versions
    if not low <= version <= high:
        raise ProtocolError(f"{value_class.__name__} version {version} is not supported")
    return CoordinatorRecord(decoded_key, value_class.decode(value[2:], version), version)
