"""The indexes include batches whose write is still pending. A lookup must not take their entries for damage."""

import pytest

from klamm.log.disk.log_ages import LogAges, Mark
from klamm.log.partition.partition_log import LARGE_WRITE_BYTES
from klamm.log.partition.timestamps import max_timestamp, offset_for_timestamp
from tests.deferred_io import DeferredIo

NEWEST_MS = 3000


def read_committed(log):
    assert log.read(0, 1, aborted=True).data


def search_by_time(log):
    assert offset_for_timestamp(log, NEWEST_MS) is None


def measure_age(log):
    log.log_dir.ages = LogAges(marks={(log.topic_id, 0): (Mark(leader_epoch=0, end_offset=1, span_ms=500),)})
    first = log.segments.floor(0)
    log.roll()
    assert log.age_ms(first, NEWEST_MS) == 0, "only offset 0 was made older"


def rebuild_indexes(log):
    log.active_segment.rebuild_indexes()


@pytest.mark.parametrize("use", [read_committed, search_by_time, measure_age, rebuild_indexes])
def test_pending_records_can_be_found_by_time_afterwards(harness, caplog, use):
    harness.writer = DeferredIo()
    log = harness.open()
    harness.append(log, harness.batch(timestamp=1000))
    harness.append(log, harness.batch(timestamp=2000, size=LARGE_WRITE_BYTES))
    harness.append(log, harness.batch(timestamp=NEWEST_MS))
    assert log.log_end_offset == 1

    use(log)
    harness.writer.run_all()

    assert offset_for_timestamp(log, 1500).offset == 1
    assert max_timestamp(log).timestamp == NEWEST_MS
    assert "rebuilding" not in caplog.text
