"""What is known about the records to write, and about their target. This module has no I/O."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from klamm.client.key_placement import KEY_BYTES_MAX, KeyPlacement
from klamm.client.partitioners import HASHES, JAVA
from klamm.schemas.exported_records import source_digest
from klamm.schemas.record_json import PARTS, apparent_schema_id
from klamm.schemas.wire_prefix import naming_header, read_header
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from uuid import UUID

    from klamm.client.producing import NewRecord
    from klamm.kproto.records import Headers

_CHECKED_KEYS: Final = 1000
"""How many keys are hashed. A wrong partitioner or partition count shows long before that."""
_TRACKED_KEYS: Final = 20_000
"""How many keys' source partitions are remembered. Later keys are only compared with these."""
_SCHEMA_USES_MAX: Final = 100
_LONG_BYTES: Final = 8


class WritePlan(NamedTuple):
    """Where records go, and what the user has decided about that."""

    topic: str
    partition_count: int
    partitioner: str = JAVA
    """Places the records that have a key and no partition. SAME means that the user wants the partitions kept."""
    is_chosen: bool = False
    """Whether the user has named the partitioner."""
    is_detected: bool = False
    """Whether the partitioner was chosen from the target's keys."""
    checks_keys: bool = True
    accepts_partitions: bool = False
    """Whether the user has dismissed doubts about kept partitions. Only a key that the target has elsewhere counts."""
    is_count_guessed: bool = False
    """Whether the target was created with just enough partitions for the records."""
    is_empty: bool = False
    """Whether the target is known to have no records, so that it need not be read."""


class Origin(NamedTuple):
    """Where a record of a dump comes from. An edited dump may lack the topic or the partition."""

    topic: str | None
    partition: int | None
    offset: int


class Reversal(NamedTuple):
    origin: Origin
    previous_offset: int

    def __str__(self) -> str:
        topic, partition, offset = self.origin
        return f"offset {offset} of {topic}-{partition} follows {self.previous_offset}"


class SplitKey(NamedTuple):
    """A key that has records in two partitions of a source topic."""

    key: bytes
    topic: str | None
    partitions: tuple[int, int]


class SchemaTag(NamedTuple):
    """The id or GUID that names a key's or value's schema."""

    part: str
    name: int | UUID
    may_be_long: bool
    """Whether the key or value may just be a 64-bit number, such as 20,000,000, which begins like schema id 1."""


class SchemaUse(NamedTuple):
    """The first key or value with a certain tag. `fingerprint` is that of its schema in the source, or ""."""

    data: bytes
    headers: Headers
    source_topic: str | None
    fingerprint: str


def schema_tag(part: str, data: bytes | None, headers: Headers) -> SchemaTag | None:
    if data is None:
        return None
    header = naming_header(part, headers)
    name = read_header(header) if header else apparent_schema_id(data)
    return None if name is None else SchemaTag(part, name, not header and len(data) == _LONG_BYTES)


class InputFacts:
    """What the records so far show. The memory and the work for each record are bounded."""

    def __init__(self, plan: WritePlan) -> None:
        self._plan = plan
        self.is_complete = False
        self.kept_keys = KeyPlacement(plan.topic, plan.partition_count)
        """The first keys of the records that come with a partition."""
        self.hashed_keys: dict[bytes, int] = {}
        """The first keys of the other records, with the partitions that the partitioner gives them."""
        self.oldest_ms: int | None = None
        self.is_in_time_order = True
        """Whether all records have timestamps, and these never go backwards."""
        self._last_ms = 0
        self.has_new_timestamps = False
        self.has_new_partitions = False
        self.reversal: Reversal | None = None
        self.split_key: SplitKey | None = None
        self.own_offsets: dict[int, int] = {}
        """The first offset of each partition, among the records that come from a topic with the target's name."""
        self.schema_uses: dict[SchemaTag, SchemaUse] = {}
        self.default_messages: dict[str, str] = {}
        """For "key" and "value", the Protobuf message that is written only because it is its file's first."""
        self._last_offsets: dict[tuple[str | None, int | None], int] = {}
        self._keys_by_source: defaultdict[str | None, dict[int, int]] = defaultdict(dict)
        """Source topic -> a key's hash -> its first partition."""
        self._keys_left = _CHECKED_KEYS if plan.checks_keys and plan.partition_count > 1 else 0

    def add_records(self, records: Sequence[NewRecord]) -> Iterable[None]:
        """Add the next records, as they will be sent. Yields after each key that it has hashed."""
        times_ms = [each.timestamp_ms for each in records if each.timestamp_ms is not None and each.timestamp_ms >= 0]
        if times_ms and (self.oldest_ms is None or min(times_ms) < self.oldest_ms):
            self.oldest_ms = min(times_ms)
        self.has_new_timestamps = self.has_new_timestamps or len(times_ms) < len(records)
        if self.is_in_time_order:
            times_ms = [self._last_ms, *times_ms]
            self.is_in_time_order = not self.has_new_timestamps and times_ms == sorted(times_ms)
            self._last_ms = times_ms[-1]
        self.has_new_partitions = self.has_new_partitions or any(
            each.partition is None and each.key for each in records
        )
        for record in records:
            if not self._keys_left:
                return
            if self._add_key(record.key, record.partition):
                self._keys_left -= 1
                yield None

    def _add_key(self, key: bytes | None, partition: int | None) -> bool:
        """Return whether the key is new."""
        plan = self._plan
        if partition is not None:
            known_count = self.kept_keys.key_count
            self.kept_keys.add(key, partition)
            return self.kept_keys.key_count > known_count
        if not key or len(key) > KEY_BYTES_MAX or key in self.hashed_keys:
            return False
        self.hashed_keys[key] = HASHES[plan.partitioner](key) % plan.partition_count
        if plan.is_chosen or plan.is_detected:  # the target's keys judge such a partitioner, so one key is enough
            self._keys_left = 1
        return True

    def add_source_keys(self, topic: str | None, partition: int, keys: Sequence[bytes | None]) -> None:
        """Add the keys of records that come from one partition."""
        if self.split_key is not None:
            return
        partitions = self._keys_by_source[topic]
        if not set(map(partitions.get, map(hash, keys))) <= {None, partition}:  # `map` keeps the loop in C
            key = next(key for key in keys if key and partitions.get(hash(key), partition) != partition)
            self.split_key = SplitKey(key, topic, (partitions[hash(key)], partition))
        elif len(partitions) < _TRACKED_KEYS:
            partitions.update(dict.fromkeys(map(hash, filter(None, keys)), partition))

    def add_origin(self, origin: Origin, key: bytes | None) -> Reversal | None:
        """Add where the next record of a dump comes from. Returns the reversal if its offset goes backwards."""
        topic, partition, offset = origin
        if topic == self._plan.topic:
            self.own_offsets.setdefault(partition or 0, offset)
        if partition is not None:
            self.add_source_keys(topic, partition, (key,))
        previous = self._last_offsets.get((topic, partition), offset)
        self._last_offsets[topic, partition] = offset
        if offset >= previous:
            return None
        reversal = Reversal(origin, previous)
        if partition is not None:  # without it, the lines may come from several partitions
            self.reversal = self.reversal or reversal
        return reversal

    def add_foreign_ids(
        self, records: Sequence[NewRecord], rows: Sequence[dict[str, Any]], parts: Iterable[str] = PARTS
    ) -> None:
        """Add the schema ids in `parts` of records that may come from another registry. `rows` are their lines."""
        for record, row in zip(records, rows, strict=True):
            for part in parts:
                data = record.key if part == "key" else record.value
                tag = schema_tag(part, data, record.headers)
                if tag is not None and tag not in self.schema_uses and len(self.schema_uses) < _SCHEMA_USES_MAX:
                    if (digest := source_digest(row, part, tag.name)) is not None:
                        self.schema_uses[tag] = SchemaUse(data or b"", record.headers, _topic_of(row), digest)


def _topic_of(row: dict[str, Any]) -> str | None:
    topic = row.get("topic")
    return topic if isinstance(topic, str) else None


class Registered(NamedTuple):
    """What a tag stands for in the target's registry. `name` is the type's, or "". `subjects` is None if hidden."""

    name: str
    subjects: Sequence[str] | None
    fingerprint: str
    can_decode: bool


class TopicSettings(NamedTuple):
    """`retention_ms` is -1 if the topic deletes nothing because of its age."""

    retention_ms: int = -1
    replaces_timestamps: bool = False


class TargetFacts:
    """What the target has answered. None means that it was not asked, and a failed lookup leaves an empty answer."""

    def __init__(self) -> None:
        self.settings: TopicSettings | None = None
        self.end_offsets: Mapping[int, int] | None = None
        self.placement: KeyPlacement | None = None
        self.recent_tags: Mapping[SchemaTag, Mapping[bytes, Headers]] | None = None
        """The tags of the last records. Each has the distinct beginnings of its keys or values, with their headers."""
        self.recent_messages: dict[str, set[str]] = {}
        """The Protobuf messages of the last records, for "key" and "value"."""
        self.is_registry_unknown = False
        """Whether the cluster may have a registry that klamm cannot ask."""
        self.registered: dict[SchemaTag, Registered | None] = {}
        """None means that the registry has no such schema. A tag is missing if the registry could not be asked."""
        self.parts_with_subject: set[str] = set()
