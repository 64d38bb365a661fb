"""Reads the expected topic, and compares each new record with the expected list."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from klamm.client.completeness import partition_names
from klamm.client.offsets import EARLIEST, LATEST, list_offsets
from klamm.client.reading import BULK_STEP, Reader
from klamm.client.routing import NoSuchPartition, find_topic
from klamm.control.errors import CONFLICT, ControlError, NotYet
from klamm.control.expecting.pairing import Arrival, Pairing, pair
from klamm.control.record_decoding import as_results, decoded, optional_schemas
from klamm.control.record_filter import BlindSpots, Matcher
from klamm.control.scopes import Log
from klamm.control.tracking.ledger import Ledger
from klamm.control.tracking.log_ends import starts_of
from klamm.schemas.lookup import NoSchemaError
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.control.results import Record
    from klamm.kproto.request import TopicPartition
    from klamm.runtime.steps import Work
    from klamm.schemas.record_json import DecodedRecord

_SURPLUS_MAX: Final = 20
"""Reading stops after this many records too many, because the failure shows no more."""


class Position(NamedTuple):
    """How far a topic has been read. `topic_id` is empty if it does not exist. `ends` are the high watermarks."""

    topic_id: bytes = b""
    offsets: Mapping[TopicPartition, int] = {}
    ends: Mapping[TopicPartition, int] = {}


class Output:
    """The records that a topic has got since the test began. Each is read and paired once."""

    def __init__(self, call: ControlCall, topic: str, expected: Sequence[Mapping[str, Any]]) -> None:
        self._call, self.topic, self.expected = call, topic, expected
        self.position, self.pairing = Position(), Pairing([])
        self._raw: list[Record] = []
        self.records: list[DecodedRecord] = []

    async def read(self) -> None:
        """Add the new records. Raises NotYet or KafkaError, and then changes nothing."""
        call, limit = self._call, len(self.expected) + _SURPLUS_MAX
        starts = {log: offset for log, offset in starts_of(call).items() if log.topic == self.topic}
        is_trimmed = self.topic in call.cluster.singleton(Ledger).trimmed_topics
        position, new = await call.run_on_any_broker(_read, self.topic, starts, self.position, limit, is_trimmed)
        is_same_topic = position.topic_id == self.position.topic_id
        raw, records, pairing = (self._raw, self.records, self.pairing) if is_same_topic else ([], [], Pairing([]))
        if new:
            raw = [*raw, *new]
            pairing, rows = await call.run_on_any_broker(_compare, raw, self.expected, pairing.entries)
            records = [*records, *rows]
        self.position, self._raw, self.records, self.pairing = position, raw, records, pairing

    def in_expected_order(self) -> list[DecodedRecord]:
        return [self.records[index] for index in sorted(range(len(self.records)), key=self.pairing.entries.__getitem__)]


# -- inside a broker --


def _read(
    context: NodeContext, topic: str, starts: Mapping[Log, int], before: Position, limit: int, is_trimmed: bool
) -> Work[tuple[Position, list[Record]]]:
    try:
        found = yield from context.run(find_topic(topic))
    except NoSuchPartition:
        return Position(), []
    offsets = {(topic, index): starts.get(Log(topic, found.topic_id, index), 0) for index in found.leaders}
    if found.topic_id == before.topic_id:
        offsets.update(before.offsets)
    ends = {key: end.offset for key, end in (yield from context.run(list_offsets(offsets, LATEST))).items()}
    records: list[Record] = []
    if behind := {key: offset for key, offset in offsets.items() if offset < ends[key]}:
        firsts = {} if is_trimmed else (yield from context.run(list_offsets(behind, EARLIEST)))
        if lost := [key for key, first in firsts.items() if first.offset > behind[key]]:
            reason = f"records of this test have been deleted from {partition_names(lost)}, for example by retention"
            raise ControlError(CONFLICT, f"{reason}. To list those that are left, use records", prefix="expect: ")
        stable = yield from context.run(list_offsets(behind, LATEST, is_committed=True))
        reader = Reader(behind, {key: end.offset for key, end in stable.items()}, is_committed=True, step=BULK_STEP)
        while not reader.is_done and len(records) < limit:
            records += as_results((yield from context.run(reader.read(1))))
            yield
        offsets.update(reader.positions)
    return Position(found.topic_id, offsets, ends), records


def _compare(
    context: NodeContext, records: list[Record], expected: Sequence[Mapping[str, Any]], earlier: list[int]
) -> Work[tuple[Pairing, list[DecodedRecord]]]:
    """Pair all records, and decode those that `earlier` lacks."""
    schemas, by_key = optional_schemas(context), dict[bytes | None, list[int]]()
    for entry, where in enumerate(expected):
        if "key" in where:
            by_key.setdefault(where["key"].data, []).append(entry)

    def matches(record: int, entry: int) -> Work[bool]:
        yield
        return bool((yield from Matcher(schemas, expected[entry], BlindSpots()).matching([records[record]])))

    # Kafka keeps no order between partitions, even for one key.
    arrivals = [
        Arrival(None if each.key is None else (each.partition, each.key), by_key.get(each.key, ()), each.partition)
        for each in records
    ]
    try:
        pairing = yield from pair(arrivals, len(expected), matches, earlier)
        return pairing, (yield from decoded(schemas, "json", records[len(earlier) :]))
    except NoSchemaError as error:
        raise NotYet(f"the Schema Registry is not available: {error}") from None
