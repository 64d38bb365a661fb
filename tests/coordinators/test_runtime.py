"""The guarantees of the coordinator runtime, tested with a minimal shard that holds counters."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any

import pytest

from klamm.coordinators.runtime.coordinator_log import CoordinatorPartition
from klamm.coordinators.runtime.coordinator_record import (
    CoordinatorRecord,
    EndTransaction,
    Entry,
    Producer,
    record_types,
)
from klamm.coordinators.runtime.coordinator_runtime import RETRY_MS, RETRY_MS_MAX, CoordinatorRuntime
from klamm.coordinators.runtime.shard import Command, ShardSettings
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.records import Record, build_batch
from klamm.kproto.schema import Message, int32, string
from klamm.log.state_machine import Decision, SetTimer
from klamm.metadata.image.image import EMPTY, MetadataDelta, MetadataImage
from klamm.runtime.reply import Reply
from klamm.runtime.runtime import Runtime
from tests.clock import FakeClock
from tests.coordinators.group_harness import FakePartition, deletion


class CounterKey(Message, key=7, versions="0"):
    name: string


class CounterValue(Message, key=7, versions="0"):
    count: int32


SETTINGS = ShardSettings("__counters", record_types([(CounterKey, CounterValue)]), cleanup_interval_ms=3_600_000)


def counter(name: str, count: int | None, producer: Producer | None = None) -> CoordinatorRecord:
    value = None if count is None else CounterValue(count=count)
    return CoordinatorRecord(CounterKey(name=name), value, 0, producer)


class CounterShard:
    """Counters by name. Those of an open transaction are pending."""

    def __init__(self, index: int, partition: CoordinatorPartition) -> None:
        self.index, self.epoch = index, partition.leader_epoch
        self.counts: dict[str, int] = {}
        self.pending: dict[int, dict[str, int]] = {}
        self.offsets: tuple[int, int] = (-1, -1)
        self.events: list[Any] = []

    def begin_batch(self, base_offset: int, next_offset: int) -> None:
        self.offsets = base_offset, next_offset

    def apply(self, record: Entry) -> None:
        if isinstance(record, EndTransaction):
            ended = self.pending.pop(record.producer.id, {})
            self.counts.update(ended if record.is_commit else {})
            return
        assert isinstance(record.key, CounterKey)
        counts = self.counts if record.producer is None else self.pending.setdefault(record.producer.id, {})
        if isinstance(record.value, CounterValue):
            counts[record.key.name] = record.value.count
        else:
            counts.pop(record.key.name, None)

    def loaded(self, image: MetadataImage) -> Iterator[Command]:
        self.events.append(("loaded", image.offset))
        yield lambda: Decision(None, (), [SetTimer("tick", 10, lambda: self.add("ticks"))])

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> Iterable[CoordinatorRecord | None]:
        self.events.append(("image", image.offset))
        topics = delta.topics.deleted_topics.values() if delta.topics is not None else ()
        return [counter(topic.name, None) for topic in topics if topic.name in self.counts]

    def clean_up(self) -> Iterable[CoordinatorRecord | None]:
        return [counter(name, None) for name, count in self.counts.items() if count == 0]

    def unloaded(self, code: int) -> None:
        self.events.append(("unloaded", code))

    def add(self, name: str) -> Decision[int, Entry]:
        count = self.counts.get(name, 0) + 1
        return Decision(count, [counter(name, count)])

    def write(self, *records: Entry, is_atomic: bool = True) -> Decision[int, Entry]:
        return Decision(len(records), records, is_atomic=is_atomic)


class UnreadablePartition(FakePartition):
    """Fails to read as long as `error` is set."""

    def __init__(self) -> None:
        super().__init__()
        self.error: Exception | None = None
        self.reads = 0

    def read(self, offset: int, max_bytes: int) -> bytes:
        self.reads += 1
        if self.error is not None:
            raise self.error
        return super().read(offset, max_bytes)


class RuntimeHarness:
    """A runtime that leads one partition of `__counters`."""

    def __init__(self, partition: UnreadablePartition | None = None) -> None:
        self.clock = FakeClock()
        self.partition = partition or UnreadablePartition()
        self.image = EMPTY
        self.runtime: CoordinatorRuntime[CounterShard] = CoordinatorRuntime(
            SETTINGS, CounterShard, Runtime(self.clock), lambda: 1, lambda: self.image
        )
        self.runtime.on_leadership(0, self.partition)

    def execute(self, command: Callable[[CounterShard], Decision[int, Entry]]) -> int | Reply[int]:
        """The response, or the error code as a negative number."""
        return self.runtime.execute("key", command, lambda code: -code)

    def add(self, name: str = "a") -> int | Reply[int]:
        return self.execute(lambda shard: shard.add(name))

    @property
    def shard(self) -> CounterShard:
        return self.runtime.shard("key")


def test_an_empty_partition_has_no_shard_until_its_first_request() -> None:
    harness = RuntimeHarness()
    began_ms = harness.clock.monotonic_ms()
    harness.clock.advance(5000)
    assert (harness.runtime.shards, harness.runtime.is_loading, harness.clock.pending) == ([], False, 0)
    assert (harness.add(), harness.add(), harness.partition.reads) == (1, 2, 0)
    assert [active.loaded_ms for active in harness.runtime.active] == [began_ms]


def test_a_late_shard_starts_with_the_latest_metadata() -> None:
    harness = RuntimeHarness()
    delta, image = deletion({b"t" * 16: "t"})
    harness.runtime.on_image(delta, image)
    harness.clock.advance(0)
    assert image.offset != EMPTY.offset
    assert harness.shard.events == [("loaded", image.offset)]


def test_an_empty_partition_that_is_no_longer_led_gets_no_shard() -> None:
    harness = RuntimeHarness()
    harness.runtime.on_resigned(0)
    assert harness.add() == -errors.NOT_COORDINATOR


def test_state_comes_back_from_the_log() -> None:
    harness = RuntimeHarness()
    assert [harness.add(), harness.add(), harness.add("b")] == [1, 2, 1]
    again = RuntimeHarness(harness.partition)
    assert again.shard.counts == {"a": 2, "b": 1}
    assert again.shard.offsets == harness.shard.offsets == (2, 3)


def test_responses_wait_for_the_commit() -> None:
    harness = RuntimeHarness()
    harness.partition.commits = False
    replies = [harness.add(), harness.add()]
    harness.runtime.run("key", lambda shard: shard.add("b"))
    assert harness.shard.counts == {"a": 2, "b": 1}
    assert [isinstance(reply, Reply) and reply.is_resolved for reply in replies] == [False, False]
    harness.partition.commit()
    assert [reply.result() for reply in replies if isinstance(reply, Reply)] == [1, 2]


def test_a_response_times_out_with_the_code_for_clients() -> None:
    harness = RuntimeHarness()
    harness.partition.commits = False
    reply = harness.add()
    harness.clock.advance(SETTINGS.commit_timeout_ms)
    assert isinstance(reply, Reply) and reply.result() == -errors.COORDINATOR_NOT_AVAILABLE


def test_the_life_of_a_shard() -> None:
    harness = RuntimeHarness()
    shard = harness.shard
    harness.clock.advance(10)
    assert shard.counts == {"ticks": 1}
    delta, image = deletion({b"\x01" * 16: "ticks"})
    harness.runtime.on_image(delta, image)
    assert shard.counts == {}
    harness.runtime.on_resigned(0)
    assert shard.events == [("loaded", -1), ("image", 1), ("unloaded", errors.NOT_COORDINATOR)]
    assert harness.add() == -errors.NOT_COORDINATOR
    assert harness.clock.pending == 0
    harness.runtime.close()
    assert harness.add() == -errors.COORDINATOR_NOT_AVAILABLE


def test_a_shard_gets_every_metadata_change_once_in_order() -> None:
    """Also those that arrive while it loads."""
    harness = RuntimeHarness()
    rows = [Record(i, 0, r.encode_key(), r.encode_value()) for i, r in enumerate([counter("t", 1)] * 4000)]
    harness.partition.append(build_batch(rows))
    again = RuntimeHarness(harness.partition)
    assert again.runtime.is_loading
    delta, again.image = deletion({b"\x01" * 16: "t"})
    again.runtime.on_image(delta, again.image)
    again.clock.advance(0)
    assert again.shard.events == [("loaded", delta.image.offset), ("image", again.image.offset)]
    assert again.shard.counts == {}
    again.runtime.on_leadership(0, again.partition)
    again.clock.advance(0)
    assert again.shard.events == [("loaded", again.image.offset)]


def test_a_shard_is_cleaned_up_regularly() -> None:
    harness = RuntimeHarness()
    for _ in range(2):
        harness.execute(lambda shard: shard.write(counter("old", 0), counter("new", 1)))
        harness.clock.advance(SETTINGS.cleanup_interval_ms)
        assert "old" not in harness.shard.counts and harness.shard.counts["new"] == 1


def test_transactional_records_wait_for_their_marker() -> None:
    harness = RuntimeHarness()
    for producer, is_commit in ((Producer(5, 1), True), (Producer(6, 0), False)):
        harness.execute(lambda shard, p=producer: shard.write(counter(f"of {p.id}", 3, p)))  # type: ignore[misc]
        assert harness.shard.counts.keys() <= {"of 5"}
        marker = EndTransaction(producer, is_commit, coordinator_epoch=4)
        harness.execute(lambda shard, m=marker: shard.write(m))  # type: ignore[misc]
    assert harness.shard.counts == RuntimeHarness(harness.partition).shard.counts == {"of 5": 3}


def test_what_need_not_be_atomic_is_split_into_batches_that_fit() -> None:
    harness = RuntimeHarness()
    harness.partition.batch_bytes_max = 500
    records = [counter(f"counter {i}", i) for i in range(100)]
    assert harness.execute(lambda shard: shard.write(*records)) == -errors.UNKNOWN_SERVER_ERROR
    assert harness.shard.counts == {} and harness.partition.batches == 0
    assert harness.execute(lambda shard: shard.write(*records, is_atomic=False)) == 100
    assert (
        harness.shard.counts
        == RuntimeHarness(harness.partition).shard.counts
        == {f"counter {i}": i for i in range(100)}
    )
    assert harness.partition.batches > 1


@pytest.mark.parametrize("error", [KafkaError(errors.KAFKA_STORAGE_ERROR), OSError("I/O error"), ValueError("a bug")])
def test_a_passing_error_heals_by_itself(error: Exception, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    partition = UnreadablePartition()
    RuntimeHarness(partition).add()
    partition.error, partition.reads = error, 0
    harness = RuntimeHarness(partition)
    assert harness.add() == -errors.NOT_COORDINATOR
    assert not harness.runtime.is_loading and harness.runtime.shards == []
    assert f"cannot load __counters-0, its clients have no coordinator; retrying in 1 s: {error}" in caplog.text
    harness.clock.advance(RETRY_MS)
    assert "retrying in 2 s" in caplog.text
    partition.error = None
    harness.clock.advance(2 * RETRY_MS - 1)
    assert (partition.reads, harness.add()) == (2, -errors.NOT_COORDINATOR)
    harness.clock.advance(1)
    assert harness.add() == 2
    assert "loaded __counters-0 after 2 failed attempts" in caplog.text


def test_the_pause_between_attempts_grows_to_a_limit() -> None:
    partition = UnreadablePartition()
    RuntimeHarness(partition).add()
    partition.error = KafkaError(errors.KAFKA_STORAGE_ERROR)
    harness = RuntimeHarness(partition)
    harness.clock.advance(20 * RETRY_MS_MAX)
    reads = partition.reads
    harness.clock.advance(1100 * RETRY_MS_MAX)
    assert partition.reads == reads + 1100
    harness.runtime.on_resigned(0)
    assert harness.clock.pending == 0


def test_clients_do_not_wait_for_a_further_attempt() -> None:
    """A log that stays damaged would make them wait again and again."""
    harness = RuntimeHarness()
    rows = [Record(i, 0, r.encode_key(), r.encode_value()) for i, r in enumerate([counter("a", 1)] * 4000)]
    harness.partition.append(build_batch(rows))
    harness.partition.error = KafkaError(errors.KAFKA_STORAGE_ERROR)
    again = RuntimeHarness(harness.partition)
    harness.partition.error = None
    later: list[int | Reply[int]] = []
    again.clock.call_later(RETRY_MS, lambda: later.append(again.add()))
    again.clock.advance(RETRY_MS)
    assert later == [-errors.NOT_COORDINATOR]
    assert again.add() == 2
