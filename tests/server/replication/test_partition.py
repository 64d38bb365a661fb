"""The state of a partition when a broker becomes its leader."""

from __future__ import annotations

from klamm.kproto import errors
from klamm.server.replication.partition import Partition
from tests.log.conftest import LogHarness


def test_a_single_in_sync_replica_commits_its_whole_log() -> None:
    harness = LogHarness()
    harness.append(harness.open(), harness.batch(5))
    # The checkpoint of the high watermark is older than the log end.
    log = harness.open(high_watermark=2)
    assert (log.high_watermark, log.log_end_offset) == (2, 5)
    partition = Partition("t", b"\1" * 16, 0, log, leader_id=1, leader_epoch=1, isr=[1], wake_later=lambda _: None)
    assert partition.high_watermark == partition.visible_end(1) == 5


def test_a_write_that_ends_after_the_leadership_is_not_acknowledged() -> None:
    harness = LogHarness()
    log = harness.open()
    partition = Partition("t", b"\1" * 16, 0, log, leader_id=1, leader_epoch=1, isr=[1], wake_later=lambda _: None)
    partition.resign()
    codes: list[int] = []
    partition.when_replicated(1, codes.append)
    harness.append(log)  # the next leader's
    partition.when_replicated(1, codes.append)
    assert codes == [errors.NOT_LEADER_OR_FOLLOWER] * 2
