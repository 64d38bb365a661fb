"""When a node compacts its coordinator logs early, and when it writes resume points."""

from __future__ import annotations

import pytest

from klamm.coordinators.groups import GROUP_METADATA_TOPIC
from klamm.coordinators.transactions import TRANSACTION_STATE_TOPIC
from klamm.log.cleaner.log_cleaner import LogCleaner
from klamm.log.cleaner.plan import CleanerSettings
from klamm.log.disk import checkpoint
from klamm.log.log_config import LogConfig
from klamm.runtime.io_thread import InlineIo
from klamm.server import restart_preparation
from klamm.server.restart_preparation import QUIET_BYTES, RestartPreparation
from tests.log.conftest import LogHarness


class Prepared:
    """A compacted log with a cleaner, and the periodic check."""

    def __init__(self, topic: str) -> None:
        self.harness = LogHarness()
        self.dirs = self.harness.started()
        self.cleaner = self.dirs.cleaner = LogCleaner(self.dirs, CleanerSettings(), lambda _: InlineIo())
        self.cleaner.start()
        self.log = self.dirs.create(topic, 0, b"t" * 16, LogConfig({"cleanup.policy": "compact"}))
        self.preparation = RestartPreparation(self.dirs)

    def write(self, keys: int, size: int = 1000) -> None:
        """Append a little more than QUIET_BYTES."""
        for _ in range(QUIET_BYTES // size + 1):
            self.harness.append(self.log, self.harness.batch(size=size, key=b"%d" % (self.log.next_offset % keys)))

    def check(self, times: int) -> None:
        for _ in range(times):
            self.dirs.runtime.steps.begin(self.preparation.check())
            self.harness.clock.advance(1000)

    @property
    def recovery_point(self) -> int:
        return self.log.log_dir.read_checkpoint(checkpoint.RECOVERY_POINT).get((self.log.topic, 0), 0)


@pytest.mark.parametrize("topic", [GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC])
def test_a_quiet_coordinator_log_shrinks_to_its_live_state(topic: str) -> None:
    node = Prepared(topic)
    for _ in range(5):
        node.write(keys=3)
        node.check(2)
        assert node.log.size_bytes < 4000 and len(node.log.segments) == 2


def test_a_busy_log_is_compacted_later(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(restart_preparation, "BUSY_COMPACTION_BYTES", 4 * QUIET_BYTES)
    node = Prepared(GROUP_METADATA_TOPIC)
    for _ in range(8):
        node.write(keys=3)
        node.check(1)
    assert node.cleaner.metrics.runs == 2


def test_large_live_state_is_not_cleaned_again_and_again() -> None:
    node = Prepared(GROUP_METADATA_TOPIC)
    for _ in range(20):
        node.write(keys=10**9)
        node.check(20)
    assert 0 < node.cleaner.metrics.bytes_read < 2 * node.log.size_bytes


def test_an_open_transaction_does_not_cause_many_segments() -> None:
    node = Prepared(GROUP_METADATA_TOPIC)
    node.harness.append(
        node.log, node.harness.batch(producer_id=1, producer_epoch=0, base_sequence=0, transactional=True)
    )
    for _ in range(20):
        node.write(keys=3)
        node.check(2)
    assert node.cleaner.metrics.runs == 0 and len(node.log.segments) <= 6


@pytest.mark.parametrize(("size", "checks"), [(100, 1), (16_000, 30)])
def test_other_logs_keep_their_segment_and_get_a_resume_point(size: int, checks: int) -> None:
    node = Prepared("t")
    node.write(keys=3, size=size)
    node.check(checks)
    assert node.recovery_point == 0
    node.check(1)
    assert node.recovery_point == node.log.log_end_offset and len(node.log.segments) == 1
