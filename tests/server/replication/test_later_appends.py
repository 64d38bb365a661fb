"""Batches that are slow to validate are validated on a thread, and appended in arrival order."""

from __future__ import annotations

import gzip
import struct
from collections.abc import Generator
from typing import Any

import pytest

from compat.harness.waiting import eventually
from klamm.kproto import compression, errors, records
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.records import Record, build_batch
from klamm.kproto.request import RequestContext
from klamm.log.partition.partition_log import LARGE_WRITE_BYTES
from klamm.runtime.reply import Reply
from klamm.runtime.runtime import Runtime
from klamm.runtime.steps import run_to_completion
from klamm.server.handlers import produce
from klamm.server.network.dispatch import AcksZeroError
from klamm.server.replication.partition import Partition
from tests.deferred_io import DeferredIo
from tests.log.conftest import LogHarness
from tests.loop_watchdog import LoopWatchdog

TOPIC_ID = b"t" * 16


class Served:
    """One partition of a broker. The test runs the jobs of its thread."""

    def __init__(self, config: dict[str, Any] | None = None) -> None:
        self.harness = LogHarness()
        self.thread = DeferredIo()
        self.partition = Partition("t", TOPIC_ID, 0, self.harness.open(config), 1, 4, [1], lambda _: None)
        self.wakes = 0
        self.clock = self.kafka_clock = self.harness.clock
        self.replicas, self.runtime = self, Runtime(self.clock, new_io=lambda *_: self.thread)

    def get(self, _topic: str, _index: int) -> Partition:
        return self.partition

    def read_done(self) -> None:
        self.wakes += 1

    def large(self, size: int = 3_000_000, **fields: Any) -> bytes:
        """Return a batch of a few kilobytes that decompresses to `size` bytes."""
        return bytes(self.harness.batch(1, size=size, compression=1, **fields))

    def send(self, batch: bytes | memoryview, acks: int = 1) -> Any:
        """Send a Produce request. Return a list that is empty while it waits, and then holds its response or error."""
        view = memoryview(bytearray(batch))
        asked = ProduceRequest.TopicProduceData.PartitionProduceData(index=0, records=view)
        topic = ProduceRequest.TopicProduceData(name="t", partition_data=[asked])
        request = ProduceRequest(acks=acks, timeout_ms=1000, topic_data=[topic])
        response: Any = produce.handle(self, RequestContext(0, 9, "me", "", "", 1), request)  # type: ignore[arg-type]
        if isinstance(response, Generator):
            response = run_to_completion(response)
        if len(batch) < LARGE_WRITE_BYTES:
            view[:] = bytes(len(view))  # simulate the buffer being reused for the next request
        if not isinstance(response, Reply):
            return [response]
        found: list[Any] = []
        response.then(found.append)
        return found

    @property
    def stored(self) -> list[records.Batch]:
        log = self.partition.log
        found = list(records.batches(log.read(0, 1 << 30, max_offset=log.log_end_offset).data))
        for batch in found:
            records.validate_batch(batch.view)
        return found


def result(found: list[Any]) -> Any:
    (response,) = found
    return response.responses[0].partition_responses[0]


def test_batches_are_appended_in_order() -> None:
    served = Served()
    first = served.send(served.harness.batch(1))
    large = [served.send(served.large()), served.send(served.harness.batch(2)), served.send(served.large())]
    assert result(first).base_offset == 0 and large == [[], [], []]
    served.thread.run_one()
    assert result(large[0]).base_offset == 1 and large[1] == [] and served.wakes == 1
    behind = served.send(served.harness.batch(1))
    served.thread.run_all()
    assert [result(one).base_offset for one in [*large, behind]] == [1, 2, 4, 5]
    assert [batch.count for batch in served.stored] == [1, 1, 2, 1, 1]
    assert result(served.send(served.harness.batch(1))).base_offset == 6  # appended immediately again


def test_sequences_are_checked_after_a_large_batch() -> None:
    served = Served()
    own = {"producer_id": 7, "producer_epoch": 0}
    sent = [served.large(base_sequence=0, **own), bytes(served.harness.batch(2, base_sequence=1, **own))]
    found = [served.send(batch) for batch in [*sent, sent[0], served.harness.batch(1, base_sequence=9, **own)]]
    served.thread.run_all()
    assert [result(one).error_code for one in found] == [0, 0, 0, errors.OUT_OF_ORDER_SEQUENCE_NUMBER]
    assert [result(one).base_offset for one in found[:3]] == [0, 1, 0]
    assert served.partition.log.log_end_offset == 3


@pytest.mark.parametrize("acks", [1, -1, 0])
def test_refused_after_the_check(acks: int) -> None:
    served = Served({"cleanup.policy": "compact"})
    found = served.send(served.large(key=None), acks)
    served.thread.run_all()
    if acks:
        assert result(found).error_code == errors.INVALID_RECORD
        assert [error.batch_index for error in result(found).record_errors] == [0]
    else:
        assert [type(error) for error in found] == [AcksZeroError]  # closes the connection
    assert served.stored == []


def test_leadership_ends_during_the_check() -> None:
    served = Served()
    found = [served.send(served.large()), served.send(served.harness.batch(1))]
    served.partition.resign()
    successor = Partition("t", TOPIC_ID, 0, served.partition.log, 1, 5, [1], lambda _: None)
    successor.append(served.harness.batch(1), served.clock.time_ms())
    served.thread.run_all()
    assert [result(one).error_code for one in found] == [errors.NOT_LEADER_OR_FOLLOWER] * 2
    assert [batch.partition_leader_epoch for batch in served.stored] == [5]


def test_epoch_and_replicas_are_checked_at_the_append() -> None:
    served = Served()
    found = served.send(served.large(), -1)
    served.partition.leader_epoch = 6
    served.thread.run_one()
    assert result(found).error_code == 0 and served.stored[0].partition_leader_epoch == 6
    found = served.send(served.large(), -1)
    served.partition.min_insync_replicas = 2
    served.thread.run_one()
    assert result(found).error_code == errors.NOT_ENOUGH_REPLICAS and len(served.stored) == 1


def test_nothing_is_appended_after_close() -> None:
    served = Served()
    found = [served.send(served.large()), served.send(served.harness.batch(1))]
    served.runtime.close()
    served.thread.run_all()
    assert found == [[], []] and served.stored == []


@pytest.mark.parametrize(
    ("config", "make", "is_later"),
    [
        ({}, lambda harness: harness.batch(500, size=100, compression=3), False),
        ({}, lambda harness: harness.batch(1, size=2_000_000, compression=4), True),
        ({"max.message.bytes": 9_000_000}, lambda harness: harness.batch(1, size=8_000_000), True),
        ({"compression.type": "gzip"}, lambda harness: harness.batch(1, size=100), False),
        ({"compression.type": "gzip"}, lambda harness: harness.batch(1, size=50_000), True),
        ({"compression.type": "gzip"}, lambda harness: harness.batch(1, size=50_000, compression=2), True),
        ({"cleanup.policy": "compact"}, lambda harness: harness.batch(1, size=2_000_000, compression=2), True),
    ],
)
def test_which_batches_are_checked_on_the_thread(config: dict[str, Any], make: Any, is_later: bool) -> None:
    served = Served(config)
    found = served.send(make(served.harness))
    assert (found == []) == is_later
    served.thread.run_all()
    assert result(found).error_code == 0 and len(served.stored) == 1


def test_a_check_that_fails_unexpectedly_ends_its_request(monkeypatch: pytest.MonkeyPatch) -> None:
    served = Served()
    found = served.send(served.large())
    monkeypatch.setattr(compression, "decompressed", lambda *_: struct.unpack(">q", b""))
    served.thread.run_one()
    assert [type(error) for error in found] == [struct.error]
    monkeypatch.undo()
    assert result(served.send(served.harness.batch(1))).base_offset == 0


def test_the_timeout_starts_with_the_append() -> None:
    served = Served()
    served.partition.replication = type("Replication", (), {"has_enough_for_acks": True})()  # type: ignore[assignment]
    found = served.send(served.large(), -1)
    served.harness.clock.advance(5000)
    assert found == []
    served.thread.run_one()
    served.harness.clock.advance(999)
    assert found == []
    served.harness.clock.advance(1)
    assert result(found).error_code == errors.REQUEST_TIMED_OUT and result(found).base_offset == 0


def test_the_timeout_starts_when_the_last_append_is_refused() -> None:
    served = Served({"cleanup.policy": "compact"})
    served.partition.replication = type("Replication", (), {"has_enough_for_acks": True})()  # type: ignore[assignment]
    sent = [bytes(served.harness.batch(1)), served.large(key=None)]
    asked = [
        ProduceRequest.TopicProduceData.PartitionProduceData(index=n, records=memoryview(bytearray(batch)))
        for n, batch in enumerate(sent)
    ]
    request = ProduceRequest(
        acks=-1, timeout_ms=1000, topic_data=[ProduceRequest.TopicProduceData(name="t", partition_data=asked)]
    )
    reply: Any = produce.handle(served, RequestContext(0, 9, "me", "", "", 1), request)  # type: ignore[arg-type]
    found: list[Any] = []
    reply.then(found.append)
    served.thread.run_one()
    assert found == []
    served.harness.clock.advance(1000)
    (response,) = found
    codes = [one.error_code for one in response.responses[0].partition_responses]
    assert codes == [errors.REQUEST_TIMED_OUT, errors.INVALID_RECORD]


def test_damaged_and_large() -> None:
    served = Served()
    body = gzip.compress(bytes(2_000_000))
    sent = bytearray(served.large())[: records.HEADER_SIZE] + body
    struct.pack_into(">i", sent, 8, len(sent) - 12)
    struct.pack_into(">I", sent, 17, records.crc32c(bytes(sent[21:])))
    found = served.send(sent)
    served.thread.run_one()
    assert result(found).error_code == errors.INVALID_RECORD


@pytest.mark.asyncio(loop_factories=["asyncio"])
@pytest.mark.soak("measures time, so it needs a quiet machine")
async def test_a_small_batch_with_large_content_does_not_block_the_loop(loop_watchdog: type[LoopWatchdog]) -> None:
    served = Served()
    served.runtime = Runtime(served.clock)
    now = served.clock.time_ms()
    million = memoryview(bytearray(build_batch([Record(n, now, None, b"") for n in range(1_000_000)], compression=4)))
    batches = [served.harness.batch(1), served.large(60_000_000), million, served.harness.batch(1, compression=4)]
    assert max(len(batch) for batch in batches) < 1_000_000
    for warm in batches[::3]:
        served.send(warm)
    with loop_watchdog(limit_ms=40) as watchdog:
        found = [served.send(batch) for batch in batches]
        await eventually(lambda: found[-1])
    assert [result(one).error_code for one in found] == [0] * 4
    assert watchdog.longest_ms < 40
    served.runtime.close()


def test_many_partitions_are_served_in_steps() -> None:
    served = Served()
    asked = [ProduceRequest.TopicProduceData.PartitionProduceData(index=n, records=None) for n in range(20_000)]
    asked[7].records = memoryview(served.harness.batch(2))
    request = ProduceRequest(acks=1, topic_data=[ProduceRequest.TopicProduceData(name="t", partition_data=asked)])
    work: Any = produce.handle(served, RequestContext(0, 9, "me", "", "", 1), request)  # type: ignore[arg-type]
    steps = 0
    while True:
        try:
            next(work)
        except StopIteration as done:
            results = done.value.responses[0].partition_responses
            break
        steps += 1
    assert steps > 2000 and len(results) == 20_000
    assert [one.index for one in results if not one.error_code] == [7]
