"""Finds keys that are in two partitions because two clients hash keys differently."""

from __future__ import annotations

from collections import defaultdict
from itertools import combinations
from typing import TYPE_CHECKING, Final

from klamm.client.libraries import library_of
from klamm.client.partitioners import HASHES, JAVA, LIBRDKAFKA, SARAMA
from klamm.client.routing import find_topic
from klamm.kproto.errors import KafkaError
from klamm.observations.facts import Observation, producer_name, shown_client
from klamm.observations.stored_records import stored_records
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from klamm.client.operation import Operation
    from klamm.observations.facts import Facts, Write

_RECORDS_MAX: Final = 200
"""The maximum number of records to read for each client and partition. A few keys already show the hash function."""
_READS_MAX: Final = 200
"""The maximum number of those reads for all topics together, so that a large cluster does not delay the report."""
_KEY_BYTES_MAX: Final = 1024
"""Longer keys are ignored, because hashing them in Python would block the event loop."""
_SHOWN_MAX: Final = 60
_ODDS_MIN: Final = 100
"""The odds against a chance match that are needed to name a hash function other than the library's default.

For example, with 3 partitions, 5 keys all match by chance once in 243 times, which is enough, but 4 keys are not.
"""
_JAVA, _LIBRDKAFKA, _SARAMA = "murmur2, as in Java", "CRC32, as in librdkafka", "FNV-1a, as in sarama"


_HASHES: Final[Mapping[str, Callable[[bytes], int]]] = {
    _JAVA: HASHES[JAVA],
    _LIBRDKAFKA: HASHES[LIBRDKAFKA],
    _SARAMA: HASHES[SARAMA],
}


def _default_hash(write: Write) -> str:
    """Return the name of the hash function that the write's library uses by default."""
    library = write.library or library_of(write.client or "")
    return {"librdkafka": _LIBRDKAFKA, "sarama": _SARAMA}.get(library, _JAVA)


class _Writer(NamedTuple):
    """A client whose keys are all in the partitions that `hash_name` selects. `client` is None for klamm."""

    client: str | None
    hash_name: str
    partition_by_key: dict[bytes, int]

    def describe(self, key: bytes) -> str:
        name = "klamm's produce control or seed" if self.client is None else shown_client(self.client)
        return f"in partition {self.partition_by_key[key]} from {name} ({self.hash_name})"


def keys_in_two_partitions(facts: Facts) -> Operation[list[Observation]]:
    """Report one key for each topic in which two clients' hash functions disagree."""
    topics: defaultdict[str, dict[str | None, dict[int, list[Write]]]] = defaultdict(dict)
    logged = {(write.topic, write.partition, write.offset) for write in facts.writes if write.client is not None}
    for write in facts.writes:  # klamm's own write is out of date if a client has since written at the same offset
        if write.offset >= 0 and (
            write.client is not None or (write.topic, write.partition, write.offset) not in logged
        ):
            client = write.client and producer_name(write.client)
            topics[write.topic].setdefault(client, {}).setdefault(write.partition, []).append(write)
        yield
    observations, reads_left = [], _READS_MAX
    for topic, clients in topics.items():
        if len(clients) < 2 or len({index for partitions in clients.values() for index in partitions}) < 2:
            continue
        try:
            count = len((yield from find_topic(topic)).leaders)
        except KafkaError:
            continue
        writers = []
        for client, partitions in clients.items():
            chosen = sorted(partitions.items())[: reads_left // 2]  # leave some reads for the other clients
            reads_left -= len(chosen)
            if (writer := (yield from _writer(client, [writes for _, writes in chosen], count))) is not None:
                writers.append(writer)
        for one, other in combinations(writers, 2):
            keys = [
                key for key, index in one.partition_by_key.items() if other.partition_by_key.get(key, index) != index
            ]
            if (
                keys
                and not (yield from _may_have_seen_fewer_partitions(facts, topic, count, one, other))
                and not (yield from _may_have_seen_fewer_partitions(facts, topic, count, other, one))
            ):
                observations.append(_observation(topic, min(keys), one, other))
                break
            yield
    return observations


def _writer(client: str | None, partitions: Sequence[list[Write]], count: int) -> Operation[_Writer | None]:
    """Read a client's keys. Returns None if it has none, or if no hash function explains their partitions.

    A client may choose its partitions itself. A few of its keys can then match a hash function by chance, so a function
    other than the library's default needs more evidence.
    """
    names, partition_by_key = [_JAVA] if client is None else list(_HASHES), dict[bytes, int]()
    for writes in partitions:
        for key in (yield from _keys(writes)):
            index = partition_by_key[key] = writes[0].partition
            if not (names := [name for name in names if _HASHES[name](key) % count == index]):
                return None
            yield
    if not partition_by_key:
        return None
    if (default := _default_hash(partitions[0][0])) in names:
        return _Writer(client, default, partition_by_key)
    odds = count ** min(len(partition_by_key), _ODDS_MIN)
    return _Writer(client, names[0], partition_by_key) if odds >= _ODDS_MIN else None


def _keys(writes: list[Write]) -> Operation[set[bytes]]:
    """Return the first keys of one client's writes to a partition.

    The timestamps show whether the log still has these records, and not those of a recreated or restored topic.
    """
    partition, start = (writes[0].topic, writes[0].partition), min(write.offset for write in writes)
    end = max(write.offset + write.records for write in writes)
    records = {record.offset: record for record in (yield from stored_records(partition, start, end, _RECORDS_MAX))}
    keys = set[bytes]()
    for write in writes:
        if write.offset in records and records[write.offset].timestamp == write.timestamp_ms:
            for offset in range(write.offset, write.offset + min(write.records, _RECORDS_MAX)):
                if offset in records and (key := records[offset].key) and len(key) <= _KEY_BYTES_MAX:
                    keys.add(bytes(key))
        yield
    return keys


def _may_have_seen_fewer_partitions(
    facts: Facts, topic: str, count: int, writer: _Writer, other: _Writer
) -> Operation[bool]:
    """Return whether `writer` may use the same hash function as `other`, but with an earlier partition count.

    Adding partitions also moves keys, and is no mistake of the clients. If the log does not show which counts `writer`
    has seen, every lower count is tried.
    """
    if writer.client is None:  # klamm's own hash function is known
        return False
    seen = {
        each.partitions
        for each in facts.partition_counts
        if each.topic == topic and producer_name(each.client) == writer.client
    }
    hashes = []
    for key, index in writer.partition_by_key.items():
        hashes.append((_HASHES[other.hash_name](key), index))
        yield
    for earlier in seen or range(1, count):
        if all(value % earlier == index for value, index in hashes):
            return True
        yield
    return False


def _observation(topic: str, key: bytes, one: _Writer, other: _Writer) -> Observation:
    shown = repr(key[:_SHOWN_MAX].decode(errors="backslashreplace"))
    if len(key) > _SHOWN_MAX:
        shown += "..."
    return Observation(
        kind="key-in-two-partitions",
        text=f"Key {shown} of topic {topic} is {one.describe(key)}, and {other.describe(key)}, so its records have no "
        "order. Use one partitioner in all clients, such as partitioner=murmur2_random in librdkafka.",
    )
