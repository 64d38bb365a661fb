"""The rate of a replication throttle."""

from __future__ import annotations

from klamm.server.quotas.replication_quota import ReplicationQuota
from tests.clock import FakeClock


def test_a_single_window_is_measured_over_its_whole_length() -> None:
    """With `replication.quota.window.num=1`, the first bytes of a window must not count as an infinite rate."""
    clock = FakeClock()
    quota = ReplicationQuota(clock, 1, lambda _: ["*"], window_count=1, window_ms=1000)
    quota.reconfigure(1000)
    quota.record(500)
    assert not quota.is_exceeded()
    quota.record(501)
    assert quota.is_exceeded()
    clock.advance(1000)
    assert not quota.is_exceeded()
