"""The log start offset: its checkpoint, and a follower's log that starts inside a batch."""

import pytest

from klamm.kproto import errors, records
from klamm.kproto.errors import KafkaError
from klamm.log.disk import checkpoint
from klamm.runtime.reply import Reply
from tests.deferred_io import DeferredIo
from tests.log.follower_logs import fetched


class Checkpoints:
    """Stands in for a directory's checkpoints, so that a test decides when and how a write ends."""

    def __init__(self):
        self.names, self.reply = [], Reply()

    def write(self, names):
        self.names += names
        return self.reply


@pytest.fixture
def log(harness):
    log = harness.open()
    for _ in range(6):
        harness.append(log)
    return log


def test_the_directory_hears_of_a_new_start(log):
    raised = []
    log.log_dir.on_log_start_raised = lambda *partition: raised.append(partition)
    log.delete_records(2)
    assert raised == [("t", 0)]


def test_an_unchanged_start_needs_no_checkpoint(log):
    checkpoints = log.log_dir.checkpoints = Checkpoints()
    assert log.sync_log_start().is_resolved
    assert checkpoints.names == []


@pytest.mark.parametrize(
    ("meanwhile", "error", "synced"),
    [
        (lambda log: None, None, 3),
        (lambda log: None, KafkaError(errors.KAFKA_STORAGE_ERROR), 0),
        (lambda log: log.delete_records(5), None, 3),
        (lambda log: log.truncate_fully(1), None, 1),
    ],
    ids=["written", "failed", "raised meanwhile", "lowered meanwhile"],
)
def test_the_synced_start_is_what_the_checkpoint_has(log, meanwhile, error, synced):
    log.delete_records(3)
    usual, checkpoints = log.log_dir.checkpoints, Checkpoints()
    log.log_dir.checkpoints = checkpoints
    reply = log.sync_log_start()
    assert (checkpoints.names, reply.is_resolved, log.synced_start_offset) == ([checkpoint.LOG_START_OFFSET], False, 0)
    log.log_dir.checkpoints = usual
    meanwhile(log)
    checkpoints.reply.resolve(error)
    assert (reply.is_resolved, reply.error, log.synced_start_offset) == (True, error, synced)


@pytest.mark.parametrize(("new_start", "synced"), [(1, 1), (9, 3)])
def test_a_truncation_only_lowers_the_synced_start(log, new_start, synced):
    log.delete_records(3)
    log.sync_log_start()
    log.truncate_fully(new_start)
    assert log.synced_start_offset == synced


def test_only_a_control_deletes_records_of_a_compacted_topic(harness):
    log = harness.open({"cleanup.policy": "compact"})
    harness.append(log)
    with pytest.raises(KafkaError, match="does not contain delete"):
        log.delete_records(1)
    assert log.delete_records(1, ignores_policy=True) == 1


@pytest.mark.parametrize(("start", "checkpoints"), [(0, []), (5, [checkpoint.LOG_START_OFFSET])])
def test_a_start_inside_the_first_batch_is_checkpointed(harness, monkeypatch, start, checkpoints):
    log, cuts = harness.open(), []
    log.truncate_fully(start)
    add = type(log.truncation).add
    monkeypatch.setattr(
        type(log.truncation), "add", lambda own, cut, wait: (cuts.append(cut), add(own, cut, wait=wait))
    )
    assert log.append_as_follower(memoryview(b"")) is None
    log.append_as_follower(memoryview(fetched(harness, 0, 1, count=10)))
    assert (log.log_start_offset, log.next_offset) == (start, 10)
    assert [name for cut in cuts for name in cut.checkpoints if name == checkpoint.LOG_START_OFFSET] == checkpoints
    cuts.clear()
    log.truncate_fully(20)
    assert checkpoint.LOG_START_OFFSET not in cuts[0].checkpoints


def test_a_log_is_not_restarted_during_a_write_or_in_a_failed_directory(harness):
    harness.writer = DeferredIo()
    log = harness.open()
    harness.append(log, harness.batch(size=900_000))
    with pytest.raises(RuntimeError, match="pending writes"):
        log.truncate_fully(5)
    harness.writer.run_all()
    log.log_dir.fail(OSError("broken"))
    with pytest.raises(KafkaError):
        log.truncate_fully(5)
    assert log.next_offset == 1


@pytest.mark.parametrize(("high_watermark", "log_start", "stable"), [(9, 0, 4), (2, 0, 2), (9, 6, 6)])
def test_the_last_stable_offset_lies_between_the_start_and_the_high_watermark(
    harness, high_watermark, log_start, stable
):
    log = harness.open()
    harness.append(log, harness.batch(4))
    in_transaction = harness.batch(5, producer_id=1, producer_epoch=0, base_sequence=0, transactional=True)
    log.append_as_follower(memoryview(fetched_at(in_transaction, 4)))
    assert log.producers.map_end_offset == 9
    assert log.producers.last_stable_offset(high_watermark, log_start) == stable


def fetched_at(batch, offset):
    records.set_offset_and_epoch(batch, offset, 0)
    return bytes(batch)


@pytest.mark.parametrize(("flush_messages", "is_synced"), [(3, True), (4, False)])
def test_a_duplicate_waits_for_the_sync_that_its_original_needs(harness, flush_messages, is_synced):
    def batch():
        return harness.batch(3, producer_id=1, producer_epoch=0, base_sequence=0)

    log = harness.open({"flush.messages": flush_messages})
    log.log_dir.flusher = DeferredIo()
    harness.append(log, batch())
    log.flushing.required_offset = 0  # as after a restart
    assert (harness.append(log, batch()).written is not None) == is_synced
    assert log.flushing.required_offset == (3 if is_synced else 0)
