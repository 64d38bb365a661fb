"""A leader refuses invalid batches, and a failed append leaves nothing behind."""

from __future__ import annotations

import errno
import struct
from functools import partial
from typing import Any

import pytest

from klamm.kproto import errors, records
from klamm.kproto.errors import KafkaError
from klamm.kproto.records import Record
from klamm.log.disk.log_dir import TooManyOpenFiles
from klamm.log.partition import validation
from klamm.log.partition.epoch_checkpoint import LeaderEpochs
from klamm.log.partition.partition_log import PartitionLog
from klamm.log.producers.producer_state import ProducerState
from klamm.log.segment.segment import LogSegment
from tests.deferred_io import DeferredIo
from tests.disk.faulty_disk import FaultyDisk


def state(log: Any) -> Any:
    producers = {
        entry.producer_id: (entry.last_sequence, entry.last_offset) for entry in log.producers.producers.values()
    }
    segment = log.active_segment
    return producers, log.next_offset, log.log_end_offset, log.epochs.entries(), segment.size, segment.max_timestamp


@pytest.mark.parametrize(
    ("target", "name"),
    [(LogSegment, "append"), (ProducerState, "append"), (LeaderEpochs, "assign"), (PartitionLog, "_write")],
)
def test_a_failed_append_leaves_nothing(harness: Any, monkeypatch: pytest.MonkeyPatch, target: Any, name: str) -> None:
    log = harness.open()
    harness.append(log, harness.batch(producer_id=1, producer_epoch=0, base_sequence=0), epoch=1)
    harness.clock.advance(5)
    before = state(log)

    def fail(*_: Any) -> Any:
        raise OverflowError("signed integer is greater than maximum")

    batch = harness.batch(producer_id=1, producer_epoch=0, base_sequence=1)
    with monkeypatch.context() as patched, pytest.raises(OverflowError):
        patched.setattr(target, name, fail)
        harness.append(log, memoryview(bytearray(batch)), epoch=2)
    assert state(log) == before and log.log_dir.failure is None
    harness.append(log, batch, epoch=2)
    assert [found.base_offset for found in records.batches(log.read(0, 1 << 20).data)] == [0, 1]


def test_a_batch_that_a_waiting_producer_sends_meanwhile_is_kept(harness: Any) -> None:
    """Undoing an append waits for earlier writes, and their end may start the next append."""
    harness.disk = disk = FaultyDisk()
    harness.writer = writer = DeferredIo()
    log = harness.open()
    harness.append(log, harness.batch(producer_id=1, producer_epoch=0, base_sequence=0, transactional=True))
    large = harness.append(log, harness.batch(size=300_000))
    large.written.then(lambda _: harness.append(log))
    key, value = records.control_key(records.CONTROL_ABORT), struct.pack(">hi", 0, 0)
    marker = records.build_batch(
        [Record(0, 0, key, value)], producer_id=1, producer_epoch=0, transactional=True, control=True
    )
    disk.fail("create", errno.EMFILE, path="*.txnindex")
    with pytest.raises(TooManyOpenFiles):
        harness.append(log, memoryview(bytearray(marker)), origin=validation.COORDINATOR)
    writer.run_all()
    log.advance_high_watermark()
    assert log.log_end_offset == 3
    assert [found.base_offset for found in records.batches(log.read(0, 1 << 20, copied=True).data)] == [0, 1, 2]
    assert log.producers.has_open_transaction(1, 0)


def _with_wrong_crc(harness: Any) -> memoryview:
    batch = harness.batch()
    batch[-2] ^= 1
    return batch


def _with_a_gap(harness: Any) -> memoryview:
    batch = harness.batch(2)
    struct.pack_into(">i", batch, records.ATTRIBUTES_AT + 2, 5)  # the last offset delta
    records._update_crc(batch)
    return batch


def _without_a_sequence(harness: Any) -> memoryview:
    batch = harness.batch(producer_id=0, producer_epoch=0, base_sequence=0)
    struct.pack_into(">i", batch, records.HEADER_SIZE - 8, -1)
    records._update_crc(batch)
    return batch


@pytest.mark.parametrize(
    ("invalid", "code"),
    [
        (_with_wrong_crc, errors.CORRUPT_MESSAGE),
        (_with_a_gap, errors.INVALID_RECORD),
        (_without_a_sequence, errors.INVALID_RECORD),
    ],
)
def test_the_short_check_accepts_no_invalid_batch(harness: Any, invalid: Any, code: int) -> None:
    log = harness.open()
    with pytest.raises(KafkaError) as refused:
        harness.append(log, invalid(harness))
    assert (refused.value.code, log.next_offset) == (code, 0)


def test_producer_zero_is_a_producer_on_leader_and_follower(harness: Any) -> None:
    leader, follower = harness.open(), harness.open(log_dir=harness.log_dir("/other"))
    sent = partial(harness.batch, producer_id=0, producer_epoch=0, base_sequence=0)
    harness.append(leader, sent())
    follower.append_as_follower(bytes(leader.read(0, 1000).data))
    assert [harness.append(log, sent()).is_duplicate for log in (leader, follower)] == [True, True]


def test_a_coordinator_cannot_append_for_a_fenced_producer(harness: Any) -> None:
    log = harness.open()
    harness.append(log, harness.batch(producer_id=1, producer_epoch=3, base_sequence=0))
    with pytest.raises(KafkaError) as refused:
        harness.append(
            log, harness.batch(producer_id=1, producer_epoch=2, base_sequence=1), origin=validation.COORDINATOR
        )
    assert (refused.value.code, log.next_offset) == (errors.INVALID_PRODUCER_EPOCH, 1)


def refusal(harness: Any, log: Any, batch: memoryview, origin: int) -> int:
    """Return the error code of an append, and check that the append has changed nothing."""
    before = state(log)
    with pytest.raises(KafkaError) as raised:
        harness.append(log, batch, origin=origin)
    assert state(log) == before
    return raised.value.code


def test_a_batch_of_a_coordinator_must_fit_max_message_bytes(harness: Any) -> None:
    batch = harness.batch(size=1000)
    log = harness.open({"max.message.bytes": len(batch)})
    harness.append(log, batch, origin=validation.COORDINATOR)
    assert refusal(harness, log, harness.batch(size=1001), validation.COORDINATOR) == errors.MESSAGE_TOO_LARGE


def test_a_batch_of_a_coordinator_gets_the_log_append_time(harness: Any) -> None:
    log = harness.open({"message.timestamp.type": "LogAppendTime"})
    harness.append(log, harness.batch(timestamp=5), origin=validation.COORDINATOR)
    assert log.active_segment.max_timestamp == harness.clock.time_ms()


def test_a_batch_of_a_raft_leader_must_not_have_offset_gaps(harness: Any) -> None:
    batch = memoryview(bytearray(records.build_batch([Record(0, 0, b"k", b"v"), Record(2, 0, b"k", b"v")])))
    assert refusal(harness, harness.open(), batch, validation.RAFT_LEADER) == errors.INVALID_RECORD


@pytest.mark.parametrize("origin", [validation.CLIENT, validation.COORDINATOR])
def test_a_producer_cannot_write_outside_its_open_transaction(harness: Any, origin: int) -> None:
    log, producer = harness.open(), {"producer_id": 1, "producer_epoch": 0}
    harness.append(log, harness.batch(**producer, base_sequence=0, transactional=True))
    assert refusal(harness, log, harness.batch(**producer, base_sequence=1), origin) == errors.INVALID_TXN_STATE
