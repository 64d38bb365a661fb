"""Injects the faults that are in the log of an input topic, such as a tombstone or an aborted transaction.

Each log is one that Kafka can produce, because klamm uses only writes, transactions, topic settings and compaction.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from klamm.client.producing import NewRecord
from klamm.control.errors import ControlError
from klamm.explore.history import configure_topic, default_partition_count, load_coordinator
from klamm.explore.options import ExploreError
from klamm.kproto.errors import KafkaError

if TYPE_CHECKING:
    from klamm.explore.run import Run

GARBAGE: Final = b"\xff\xfe{not what the application expects"
ODD_KEY: Final = "klamm-explore"
ABORT_COUNT: Final = 3
_SEGMENT_S: Final = 0.005
"""With `segment.ms=1`, a batch that comes this much later begins a new segment. A fetch reads only one segment."""
_REMOVED: Final = 10
"""The number of records that compaction removes from the end of a batch."""
_PASSES_MAX: Final = 5
"""Compaction needs two passes, because the first leaves the tombstone."""
_ODD_COPY_S: Final = 1.0
"""Further patience for each odd copy. An application that does not commit what it skips seems to make no progress."""
PADDING_BYTES: Final = 400_000
"""Three records of this size exceed the megabyte that common clients fetch from a partition, and one can be written."""


def add_odd_record(value: bytes | None, topic: str, run: Run) -> bool:
    partition = _sample(run, topic)["partition"]
    return run.insert(topic, lambda: run.feed.produce(topic, key=ODD_KEY, value=value, partition=partition))


def add_odd_copies(values: Sequence[bytes], topic: str, run: Run) -> bool:
    sample = _sample(run, topic)
    fields = {"key": ODD_KEY, "partition": sample["partition"], "headers": sample["headers"]}
    run.observer.patience_s += len(values) * _ODD_COPY_S
    return run.insert(topic, lambda: run.feed.produce(topic, values=values, **fields))


def add_aborted(count: int, topic: str, run: Run) -> bool:
    def write() -> None:
        for _ in range(count):
            _write_transaction(run, topic, [_sample(run, topic)])

    return run.insert(topic, write)


def add_lone_abort(topic: str, run: Run) -> bool:
    def write() -> None:
        _configure(run, topic, {"segment.ms": "1"})
        _write_transaction(run, topic, [_sample(run, topic)])

    return run.insert(topic, write)


def _write_transaction(run: Run, topic: str, records: Sequence[Any], *, commit: bool = False) -> None:
    """Write a transaction, with pauses that give its batch and its marker their own segments if segments are small."""
    run.sleep(_SEGMENT_S)
    transactional_id = run.feed.produce(topic, records=records, transaction="open")
    run.sleep(_SEGMENT_S)
    run.cluster.end_transaction(transactional_id, commit=commit)
    run.sleep(_SEGMENT_S)


def write_in_transactions(topic: str, run: Run) -> bool:
    return _begin_with_writer(
        run, topic, lambda records: run.feed.produce(topic, records=records, transaction="committed")
    )


def write_lone_markers(topic: str, run: Run) -> bool:
    def write(records: Sequence[Any]) -> None:
        _configure(run, topic, {"segment.ms": "1"})
        for record in records:
            _write_transaction(run, topic, [record], commit=True)

    return _begin_with_writer(run, topic, write)


def write_backlog(topic: str, run: Run) -> bool:
    def write(records: Sequence[Any]) -> None:
        _configure(run, topic, {"segment.ms": "1"})
        for record in records:
            run.sleep(_SEGMENT_S)
            run.feed.produce(topic, records=[record])

    return _begin_with_writer(run, topic, write, is_at_once=True)


def write_large_records(topic: str, run: Run) -> bool:
    def write(records: Sequence[Any]) -> None:
        for record in records:
            run.feed.produce(topic, records=[_padded(record)])

    # This fault's cluster is strict, so it would load the coordinator late and delay the application.
    load_coordinator(run.cluster)
    return _begin_with_writer(run, topic, write, is_at_once=True)


def _padded(record: NewRecord | Mapping[str, Any]) -> NewRecord | dict[str, Any]:
    """Add a large header. Unlike a larger value, it does not change what the application makes of the record."""
    padding = ODD_KEY, b"." * PADDING_BYTES
    if isinstance(record, NewRecord):
        return record._replace(headers=(*record.headers, padding))
    headers = record.get("headers") or ()
    return {**record, "headers": [*(headers.items() if isinstance(headers, Mapping) else headers), padding]}


def write_compacted_batch(topic: str, run: Run) -> bool:
    """Write the first record in a batch whose other records compaction then removes."""
    if run.behaviour.starts_at_latest:
        raise ExploreError("the application starts at the latest offset, so it would skip the compacted batch")
    partitions: list[int] = []

    def write(records: Sequence[Any]) -> None:
        del run.feed.writers[topic]
        # The application must not see the records that are to be removed, and compaction must remove no others.
        key = records[0].key if isinstance(records[0], NewRecord) else records[0].get("key")
        if key is not None and not run.observer.has_fetched and _is_empty(run, topic):
            partitions.append(_write_and_compact(run, topic, records[0]))
            records = records[1:]
        run.feed.produce(topic, records=records)

    run.feed.writers[topic] = write
    run.begin_with_backlog()
    run.until(lambda: topic not in run.feed.writers and run.observer.has_fetched)
    # An application that begins at the end of the log anyway has not met the batch.
    return bool(partitions) and run.observer.start_offsets().get((topic, partitions[0]), 0) == 0


def _write_and_compact(run: Run, topic: str, record: Any) -> int:
    """Return the partition of the compacted batch."""
    settings = {"cleanup.policy": "compact", "delete.retention.ms": "0", "min.compaction.lag.ms": "0"}
    former = _configure(run, topic, settings)
    run.feed.produce(topic, records=[record])  # this shows where the record belongs, and compaction removes it too
    name = run.observer.actual(topic)
    partition = run.feed.last_partitions[topic]
    removed = [{"key": ODD_KEY, "value": "removed", "partition": partition}] * (_REMOVED - 1)
    run.feed.produce(topic, records=[record, *removed, {"key": ODD_KEY, "value": None, "partition": partition}])
    for _ in range(_PASSES_MAX):
        run.cluster.compact(name)
        if all(each.key != ODD_KEY.encode() for each in run.cluster.records(name)):
            configure_topic(run.cluster, name, former)
            return partition
        run.sleep(_SEGMENT_S)
    raise ExploreError(f"compaction has not removed any records from {topic}")


def delete_at_committed_offset(topic: str, run: Run) -> bool:
    """Commit the offsets of records that are then deleted. All input follows them."""
    groups = [group for group, topics in run.behaviour.groups.items() if topic in topics]
    prepared: list[str] = []

    def write(records: Sequence[Any]) -> None:
        del run.feed.writers[topic]
        if not run.observer.has_fetched and _is_empty(run, topic):
            name = run.observer.actual(topic)
            rows = [row for group in groups for row in run.cluster.seek(group, name, to=0)["partitions"]]
            indexes = {row["partition"] for row in rows}
            run.feed.produce(
                topic, records=[{"key": "deleted", "value": "deleted", "partition": each} for each in indexes]
            )
            run.cluster.delete_records(name)
            prepared.append(name)
        run.feed.produce(topic, records=records)

    run.feed.writers[topic] = write
    run.begin_with_backlog()
    return run.until(lambda: topic not in run.feed.writers and run.observer.has_fetched) and bool(prepared)


def _begin_with_writer(
    run: Run, topic: str, write: Callable[[Sequence[Any]], object], *, is_at_once: bool = False
) -> bool:
    """Begin the run with another way to write a topic's input. With `is_at_once`, it has no later part."""
    calls: list[object] = []
    run.feed.writers[topic] = lambda records: calls.append(write(records))
    if is_at_once:
        run.feed.hold_back(topic, 0)
    run.begin()
    return run.until(lambda: calls)


def _sample(run: Run, topic: str) -> Mapping[str, Any]:
    return run.behaviour.samples[topic]


def _is_empty(run: Run, topic: str) -> bool:
    _create(run, topic)
    return not run.cluster.records(run.observer.actual(topic))


def _create(run: Run, topic: str) -> None:
    """Create a topic that a test leaves to its first write."""
    if (name := run.observer.actual(topic)) not in run.cluster.topics():
        with contextlib.suppress(KafkaError, ControlError):  # the application has just created it
            run.cluster.create_topic(name, default_partition_count(run.cluster, name))


def _configure(run: Run, topic: str, settings: Mapping[str, str]) -> dict[str, str]:
    """Change a topic's settings, and return their former values."""
    _create(run, topic)
    return configure_topic(run.cluster, run.observer.actual(topic), settings)
