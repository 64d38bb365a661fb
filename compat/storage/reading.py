"""Reads everything that clients can request about a broker's data into one flat table, to compare brokers.

Each key names a partition or group and a property, and the values are plain data. Only what a restart may change is
left out: the current leader epoch, and the records that a coordinator appends to its own log at startup.
"""

from __future__ import annotations

import hashlib
import random
import time
from collections.abc import Mapping, Sequence
from typing import Any

from compat.harness.connection import COMMITTED, OF_GROUP, UNCOMMITTED, WHOLE, Connection, await_leaders, run_operation
from compat.storage.librdkafka import LEVELS, consume
from klamm.client.offsets import EARLIEST, LATEST, MAX_TIMESTAMP
from klamm.client.topics import add_config
from klamm.kproto import records
from klamm.kproto.messages.describe_producers import DescribeProducersRequest
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest
from klamm.kproto.messages.offset_for_leader_epoch import OffsetForLeaderEpochRequest
from klamm.kproto.uuids import uuid_bytes

Reading = dict[str, Any]
Transactional = dict[int, list[tuple[int, bool]]]
"""Producer id -> (last offset, whether it is a marker) of each of its transactional batches."""

OFFSETS = "__consumer_offsets"
INTERNAL = (OFFSETS, "__transaction_state", "__share_group_state")
LISTED = "aborted transactions in the response"
WITH_RECORDS = "aborted transactions that have records"
FORGOTTEN = "producers that a restart forgets"
EXPIRATION_MS = 86_400_000
"""producer.id.expiration.ms"""
PROBES = 60
PREFIX = "batches (a coordinator adds its own)"


def read_all(bootstrap: str, groups: tuple[str, ...], seed: int = 1) -> Reading:
    """Read every partition, every topic setting, and the groups `groups`."""
    facts: Reading = {}
    topics = await_leaders(bootstrap)
    run_operation(bootstrap, add_config(topics.values()))
    partitions = [(name, row.index) for name, topic in topics.items() for row in topic.partitions]
    for name, topic in topics.items():
        facts[f"{name}: id"] = uuid_bytes(topic.topic_id).hex()
        facts[f"{name}: partitions"] = len(topic.partitions)
        facts[f"{name}: settings"] = sorted((topic.config or {}).items())
    with Connection(bootstrap) as connection:
        for name, index in partitions:
            _read_partition(connection, name, index, facts, random.Random(f"{seed} {name} {index}"))
        for level in LEVELS:
            consumed = consume(bootstrap, [one for one in partitions if one[0] not in INTERNAL], level)
            facts |= {f"{name}-{index}: records, {level}": summary for (name, index), summary in consumed.items()}
        for group in groups:
            facts[f"group {group}: offsets"] = _committed(connection, group)
    return facts


def _committed(connection: Connection, group: str) -> list[tuple[Any, ...]]:
    rows = [{"group_id": group, "member_id": None, "member_epoch": -1, "topics": None}]
    response = connection.coordinated(OF_GROUP, group, OffsetFetchRequest, 9, groups=rows, require_stable=False)
    return sorted(
        (t.name, p.partition_index, p.committed_offset, p.committed_leader_epoch, p.metadata, p.error_code)
        for t in response.groups[0].topics
        for p in t.partitions
    )


def _read_partition(connection: Connection, topic: str, index: int, facts: Reading, chance: random.Random) -> None:
    key = f"{topic}-{index}"
    start = connection.offset(topic, index, EARLIEST)
    end = connection.offset(topic, index, LATEST).offset
    if topic in INTERNAL:
        facts[f"{key}: {PREFIX}"] = _prefix(connection, topic, index, start.offset, end)
        return
    data, epochs, times, transactional = _walk(connection, topic, index, start.offset, end, UNCOMMITTED)
    facts[f"{key}: batches"] = data
    # After a deletion of the first records, a killed Kafka may return an older epoch: it had not stored the new start.
    facts[f"{key}: earliest"] = start.offset if start.offset or not end else start
    facts[f"{key}: latest"] = end
    facts[f"{key}: stable"] = stable = connection.offset(topic, index, LATEST, COMMITTED).offset
    facts[f"{key}: of the highest timestamp"] = connection.offset(topic, index, MAX_TIMESTAMP)
    facts[f"{key}: committed batches"] = committed = _walk(connection, topic, index, start.offset, stable, COMMITTED)[0]
    listed = {one for row in committed if len(row) > 2 for one in row[-1] or ()}
    facts[f"{key}: {WITH_RECORDS}"] = sorted(one for one in listed if has_records(one[0], one[1], transactional))
    asked = sorted({t + d for t in times for d in (-1, 0, 1) if t + d >= 0})
    for at in chance.sample(asked, min(len(asked), PROBES)):
        facts[f"{key}: by time {at}"] = tuple(connection.offset(topic, index, at, i) for i in (UNCOMMITTED, COMMITTED))
    for offset in chance.sample(range(start.offset, end), min(end - start.offset, PROBES)):
        for isolation, last in ((UNCOMMITTED, end), (COMMITTED, stable)):
            if offset < last:
                batch, aborted = _probe(connection, topic, index, offset, isolation)
                facts[f"{key}: from {offset}, {isolation}"] = batch
                if aborted:
                    facts[f"{key}: from {offset}, {LISTED}"] = aborted
    for epoch in sorted(epochs):
        facts[f"{key}: end of epoch {epoch}"] = _epoch_end(connection, topic, index, epoch)
    producers = _producers(connection, topic, index)
    facts[f"{key}: producers"] = [row for row in producers if _is_remembered(row)]
    facts[f"{key}: {FORGOTTEN}"] = [row for row in producers if not _is_remembered(row)]


def _fetch(connection: Connection, topic: str, index: int, offset: int, isolation: int, max_bytes: int) -> Any:
    got = connection.fetch(topic, index, offset, isolation, max_bytes)
    if got.error_code:
        raise LookupError(f"Fetch of {topic}-{index} from {offset}: error {got.error_code}")
    return got


def _walk(
    connection: Connection, topic: str, index: int, offset: int, end: int, isolation: int
) -> tuple[list[Any], set[int], set[int], Transactional]:
    """Fetch whole segments from `offset` to `end`.

    Returns a row for each fetch, the epochs, the timestamps and the transactional batches.
    """
    rows: list[Any] = []
    transactional: Transactional = {}
    epochs: set[int] = set()
    times: set[int] = set()
    while offset < end:
        got = _fetch(connection, topic, index, offset, isolation, WHOLE)
        data = bytes(got.records or b"")
        if not data:
            rows.append((offset, "nothing"))
            break
        last = offset
        for batch in records.batches(data):
            epochs.add(batch.partition_leader_epoch)
            times.update((batch.base_timestamp, batch.max_timestamp))
            last = batch.next_offset
            if batch.is_transactional:
                transactional.setdefault(batch.producer_id, []).append((batch.last_offset, batch.is_control))
        rows.append((offset, last, len(data), hashlib.sha256(data).hexdigest()[:16], _aborted(got)))
        offset = last
    return rows, epochs, times, transactional


def has_records(producer_id: int, first_offset: int, transactional: Transactional) -> bool:
    """Whether a batch of the transaction that began at `first_offset` is left, other than its marker."""
    return next(
        (not is_marker for last, is_marker in transactional.get(producer_id, ()) if last >= first_offset), False
    )


def _prefix(connection: Connection, topic: str, index: int, offset: int, end: int) -> list[tuple[int, int, int]]:
    """The batches in a coordinator's partition."""
    rows = []
    while offset < end:
        for batch in records.batches(bytes(_fetch(connection, topic, index, offset, UNCOMMITTED, WHOLE).records)):
            rows.append((batch.base_offset, batch.size_bytes, batch.crc))
            offset = batch.next_offset
    return rows


def _aborted(got: Any) -> list[tuple[int, int]] | None:
    rows = got.aborted_transactions
    return None if rows is None else sorted((row.producer_id, row.first_offset) for row in rows)


def _probe(
    connection: Connection, topic: str, index: int, offset: int, isolation: int
) -> tuple[tuple[Any, ...], list[tuple[int, int]] | None]:
    """Fetch a single byte. Returns the batch with the aborted transactions it can belong to, and all in the response.

    The response can list more, depending on the entries of the index, which recovery may place differently.
    """
    got = _fetch(connection, topic, index, offset, isolation, 1)
    batch = next(records.batches(bytes(got.records)))
    aborted = _aborted(got)
    of_it = aborted and [row for row in aborted if row[1] <= batch.last_offset]
    return (batch.base_offset, batch.size_bytes, batch.crc, batch.partition_leader_epoch, of_it), aborted


def _epoch_end(connection: Connection, topic: str, index: int, epoch: int) -> tuple[int, int]:
    rows = [{"topic": topic, "partitions": [{"partition": index, "leader_epoch": epoch}]}]
    response = connection.ask(OffsetForLeaderEpochRequest, 4, replica_id=-1, topics=rows).topics[0].partitions[0]
    return response.leader_epoch, response.end_offset


def _is_remembered(producer: tuple[int, ...]) -> bool:
    """Whether a broker keeps the producer over a restart: its last record is recent, or its transaction is open."""
    return time.time() * 1000 - producer[3] < EXPIRATION_MS / 2 or producer[5] >= 0


def _producers(connection: Connection, topic: str, index: int) -> list[tuple[int, ...]]:
    response = connection.ask(DescribeProducersRequest, 0, topics=[{"name": topic, "partition_indexes": [index]}])
    return sorted(
        (p.producer_id, p.producer_epoch, p.last_sequence, p.last_timestamp, p.coordinator_epoch,
         p.current_txn_start_offset)
        for p in response.topics[0].partitions[0].active_producers
    )  # fmt: skip


def differences(left: Mapping[str, Any], right: Mapping[str, Any], over_restart: bool = True) -> list[str]:
    """A line for every fact that differs between two readings. `over_restart`: the broker was restarted in between."""
    lines = []
    for key in sorted({*left, *right}):
        if over_restart and key.endswith((FORGOTTEN, LISTED)):
            continue
        if key.endswith(WITH_RECORDS):
            continue  # older recordings lack it, and the lists of the fetches show any difference
        a, b = left.get(key, "missing"), right.get(key, "missing")
        if a != b and over_restart and "missing" not in (a, b):
            a, b = _without_empty_transactions(key, (a, b), (left, right))
        if key.endswith(PREFIX) and isinstance(a, list) and isinstance(b, list):
            a, b = a[: len(b)], b[: len(a)]
        if a != b and not _is_known(key, a, b):
            lines.append(f"{key}: {_cut(a, b)} | {_cut(b, a)}")
    return lines


def _without_empty_transactions(
    key: str, values: Sequence[Any], readings: Sequence[Mapping[str, Any]]
) -> Sequence[Any]:
    """Remove the aborted transactions without records from the values of a fact.

    Compaction removes the records of an aborted transaction long before its marker. Recovery rebuilds the transaction
    index from the batches, so such a transaction is then missing or begins at its marker. No consumer can notice that.
    """
    partition, _, fact = key.partition(": ")
    known = [each[name] for each in readings if (name := f"{partition}: {WITH_RECORDS}") in each]
    kept = {tuple(one) for rows in known for one in rows}

    def filtered(row: Sequence[Any]) -> list[Any]:
        return [*row[:-1], [one for one in row[-1] if tuple(one) in kept]] if isinstance(row[-1], list) else [*row]

    if known and fact == "committed batches":
        return [[filtered(row) for row in value] for value in values]
    if known and fact.startswith("from ") and fact.endswith(f", {COMMITTED}"):
        return [filtered(value) for value in values]
    return values


def _is_known(key: str, left: Any, right: Any) -> bool:
    """Kafka searches for a timestamp in one segment, even if its records are gone (docs/reference/differences.md)."""
    topic, _, fact = key.partition("-")
    if topic not in ("deleted", "both", "compacted") or " by time " not in fact or "missing" in (left, right):
        return False
    (_, offset, _), (_, other, _) = left[0], right[0]
    return bool((offset < 0) != (other < 0))


def _cut(value: Any, other: Any) -> str:
    if isinstance(value, list) and isinstance(other, list):
        value = [item for item in value if item not in other]
    text = repr(value)
    return text if len(text) < 400 else f"{text[:400]}…"
