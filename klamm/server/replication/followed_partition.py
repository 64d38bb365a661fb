"""A replica on this broker whose leader is another broker. Only a `ReplicaFetcher` writes to its log."""

from __future__ import annotations

from typing import Any

from klamm.server.replication.replica import Replica


class FollowedPartition(Replica):
    """A follower replica. Consumers can read its committed records."""

    __slots__ = ("leader_high_watermark",)

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self.leader_high_watermark = 0

    @property
    def lag(self) -> int:
        """The number of committed records that this replica lacked after the leader's last response."""
        return max(self.leader_high_watermark - self.log.log_end_offset, 0)

    def update_high_watermark(self, high_watermark: int) -> None:
        """Adopt the leader's high watermark, capped at this log's end offset."""
        self.leader_high_watermark = high_watermark
        if self.log.update_high_watermark(high_watermark) and self.waiters:
            self._wake_later(self)
