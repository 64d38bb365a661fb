"""What is known about the records to write, and about their target. This module has no I/O."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from klamm.client.key_placement import AUTO, KEY_BYTES_MAX, KeyPlacement
from klamm.schemas.exported_records import source_digests
from klamm.schemas.record_json import PARTS, apparent_schema_id
from klamm.schemas.wire_prefix import ID_BYTES, naming_header, read_header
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
"""How many schema ids of the keys, and of the values, are looked up."""
_CHANCE_USES_MAX: Final = 10
"""The lower limit for ids that may be chance, because binary keys can look like thousands of ids."""
_SAMPLES: Final = 10
_RARE_SHARE: Final = 0.01
_MOST: Final = 0.5
_LONG_BYTES: Final = 8


class WritePlan(NamedTuple):
    """Where records go, and what the user has decided about that."""

    topic: str
    partition_count: int
    partitioner: str = AUTO
    """Places the records that have a key and no partition. SAME means that the user wants the partitions kept."""
    checks_keys: bool = True
    is_empty: bool = False
    """Whether the target is known to have no records, so that it need not be read."""


class Origin(NamedTuple):
    """Where a record of a dump comes from. An edited dump may lack the topic or the partition."""

    topic: str | None
    partition: int | None
    offset: int


class OwnRecord(NamedTuple):
    """A record that comes from a topic with the target's name, and its place there."""

    partition: int
    offset: int
    record: NewRecord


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


class SchemaUse(NamedTuple):
    """The first key or value with a certain tag. `fingerprint` has the hashes of its schema in the source."""

    data: bytes
    headers: Headers
    source_topic: str | None
    fingerprint: frozenset[str]
    may_be_chance: bool = False
    """Whether the data may have no schema, and only begin like an id. A warning then needs more evidence."""
    others: Sequence[bytes] = ()
    """If it `may_be_chance`, some further keys or values with the tag."""
    is_prevalent: bool = False
    """Whether most keys or values have tags, and several different ones this tag. Stray bytes do not look like that."""

    def is_long_key(self, part: str) -> bool:
        """Return whether this is probably a 64-bit key. Those are so common that decoding one proves nothing."""
        return self.may_be_chance and part == "key" and len(self.data) == _LONG_BYTES


def schema_tag(part: str, data: bytes | None, headers: Headers) -> SchemaTag | None:
    if data is None:
        return None
    header = naming_header(part, headers)
    name = read_header(header) if header else apparent_schema_id(data)
    return None if name is None else SchemaTag(part, name)


class InputFacts:
    """What the records so far show. The memory and the work for each record are bounded."""

    def __init__(self, plan: WritePlan) -> None:
        self._plan = plan
        self.kept_keys = KeyPlacement(plan.topic, plan.partition_count)
        """The first keys of the records that come with a partition."""
        self.source_keys = KeyPlacement(plan.topic, plan.partition_count)
        """The first keys of a dump in the partitions that they come from, whether they keep these or not."""
        self.hashed_keys: set[bytes] = set()
        """The first keys of the other records."""
        self.oldest_ms: int | None = None
        self.is_in_time_order = True
        """Whether all records have timestamps, and these never go backwards."""
        self._last_ms = 0
        self.has_new_timestamps = False
        self.has_new_partitions = False
        self.reversal: Reversal | None = None
        self.split_key: SplitKey | None = None
        self.first_own: dict[int, OwnRecord] = {}
        self.last_own: dict[int, OwnRecord] = {}
        """Each partition's first and last record, among those that come from a topic with the target's name."""
        self.schema_uses: dict[SchemaTag, SchemaUse] = {}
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
        if partition is not None:
            known_count = self.kept_keys.key_count
            self.kept_keys.add(key, partition)
            return self.kept_keys.key_count > known_count
        if not key or len(key) > KEY_BYTES_MAX or key in self.hashed_keys:
            return False
        self.hashed_keys.add(key)
        return True

    def add_source_places(self, records: Sequence[NewRecord]) -> Iterable[None]:
        """Add the next records of a dump, with their source's partitions. Yields after each key."""
        source, checks_keys = self.source_keys, self._plan.checks_keys and self._plan.partition_count > 1
        source.add(None, max((each.partition or 0 for each in records), default=0))
        for record in records:
            if not checks_keys or source.key_count >= _CHECKED_KEYS:
                return
            if record.partition is not None:
                source.add(record.key, record.partition)
                yield None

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

    def add_origins(self, records: Sequence[NewRecord], rows: Sequence[dict[str, Any]]) -> None:
        """Add where the next records of a dump come from. `rows` are their lines, which all have an offset."""
        indexes_by_source = defaultdict(list)
        for index, row in enumerate(rows):
            indexes_by_source[_topic_of(row), row.get("partition")].append(index)
        for (topic, partition), indexes in indexes_by_source.items():
            offsets = [rows[index]["offset"] for index in indexes]
            if topic == self._plan.topic:
                source = partition or 0
                self.first_own.setdefault(source, OwnRecord(source, offsets[0], records[indexes[0]]))
                self.last_own[source] = OwnRecord(source, offsets[-1], records[indexes[-1]])
            if partition is not None:
                self.add_source_keys(topic, partition, [records[index].key for index in indexes])
                if {records[index].partition for index in indexes} - {partition, None}:  # as with `produce -p`
                    self.has_new_partitions = True
            offsets.insert(0, self._last_offsets.get((topic, partition), offsets[0]))
            self._last_offsets[topic, partition] = offsets[-1]
            # Without a partition, the lines may come from several.
            if self.reversal is None and partition is not None and offsets != sorted(offsets):
                place = next(place for place in range(len(indexes)) if offsets[place + 1] < offsets[place])
                self.reversal = Reversal(Origin(topic, partition, offsets[place + 1]), offsets[place])

    def add_foreign_ids(
        self, records: Sequence[NewRecord], rows: Sequence[dict[str, Any]], parts: Iterable[str] = PARTS
    ) -> None:
        """Add the schema ids in `parts` of records that may come from another registry. `rows` are their lines."""
        for part in parts:
            column = [each.key for each in records] if part == "key" else [each.value for each in records]
            indexes_by_tag = _group_by_tag(part, column, [each.headers for each in records])
            share = sum(map(len, indexes_by_tag.values())) / max(len(column) - column.count(None), 1)
            for tag, indexes in indexes_by_tag.items():
                if tag not in self.schema_uses or self.schema_uses[tag].may_be_chance:
                    lines = [(column[index] or b"", records[index].headers, rows[index]) for index in indexes]
                    if use := _first_use(tag, lines, share):
                        self._add_use(tag, use)

    def _add_use(self, tag: SchemaTag, use: SchemaUse) -> None:
        if tag in self.schema_uses:
            is_wanted = not use.may_be_chance
        else:
            count = sum(known.part == tag.part for known in self.schema_uses)
            is_wanted = count < (_CHANCE_USES_MAX if use.may_be_chance else _SCHEMA_USES_MAX)
        if is_wanted:
            self.schema_uses[tag] = use


def _group_by_tag(part: str, column: Sequence[bytes | None], headers: Sequence[Headers]) -> dict[SchemaTag, list[int]]:
    """Return the indexes of the keys or values that have each tag. Alike ones are parsed only once, for speed."""
    alike = defaultdict(list)
    for index, data in enumerate(column):
        header = naming_header(part, headers[index]) if headers[index] else None
        if data is not None and (header or (data and not data[0])):
            alike[header or data[:ID_BYTES], bool(header), len(data) == _LONG_BYTES].append(index)
    tagged: dict[SchemaTag, list[int]] = {}
    for indexes in alike.values():
        if tag := schema_tag(part, column[indexes[0]], headers[indexes[0]]):
            tagged.setdefault(tag, []).extend(indexes)
    return tagged


def _first_use(
    tag: SchemaTag, lines: Sequence[tuple[bytes, Headers, dict[str, Any]]], share: float
) -> SchemaUse | None:
    """Describe the first of a tag's lines that has kept its source's id, if there is one.

    `share` is the part of all keys or values that have any tag.
    """
    for data, headers, row in lines:
        digests = source_digests(row, tag.part, tag.name)
        if digests is None:
            continue
        use = SchemaUse(data, headers, _topic_of(row), digests)
        if digests or naming_header(tag.part, headers):
            return use
        # Keys are often binary: Streams' windowed key for the integer 7 begins like id 1792. The long 20,000,000
        # begins like id 1. One of 65,536 random values, such as UUIDs, begins like an id too.
        if tag.part == "key" or share < _RARE_SHARE or all(len(each) == _LONG_BYTES for each, _, _ in lines):
            return use._replace(may_be_chance=True, others=[each for each, _, _ in lines[1:_SAMPLES]])
        return use._replace(is_prevalent=share > _MOST and len({each for each, _, _ in lines[:_SAMPLES]}) > 1)
    return None


def _topic_of(row: dict[str, Any]) -> str | None:
    topic = row.get("topic")
    return topic if isinstance(topic, str) else None


class Registered(NamedTuple):
    """What a tag stands for in the target's registry. `name` is the type's, or "". `subjects` is None if hidden."""

    name: str
    subjects: Sequence[str] | None
    fingerprint: frozenset[str]
    can_decode: bool
    is_exact: bool = False
    """For data that may be chance, whether all samples decode, and then encode to the same bytes again."""


class TopicSettings(NamedTuple):
    """`retention_ms` is -1 if the topic deletes nothing because of its age."""

    retention_ms: int = -1


class TargetFacts:
    """What the target has answered. None means that it was not asked, and a failed lookup leaves an empty answer."""

    def __init__(self) -> None:
        self.settings: TopicSettings | None = None
        self.has_own_record: bool | None = None
        """Whether the target still has one of the input's records, at the offset that the input names."""
        self.placement: KeyPlacement | None = None
        self.recent_tags: Mapping[SchemaTag, Mapping[bytes, Headers]] | None = None
        """The tags of the last records. Each has the distinct beginnings of its keys or values, with their headers."""
        self.is_registry_unknown = False
        """Whether the cluster may have a registry that klamm cannot ask."""
        self.registered: dict[SchemaTag, Registered | None] = {}
        """None means that the registry has no such schema. A tag is missing if the registry could not be asked."""
        self.parts_with_subject: set[str] = set()
