"""The base class of leader and follower replicas. Consumers can read from either (KIP-392)."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, Protocol

from klamm.kproto import errors

if TYPE_CHECKING:
    from klamm.log.partition.partition_log import PartitionLog


log = logging.getLogger(__name__)


class Wakeable(Protocol):
    """An object that requests can wait on, such as a replica.

    It is woken only once for all the changes that the requests from one socket read have caused.
    """

    def wake(self) -> None: ...


class Replica:
    """A replica's log, and the fetches that are waiting for it to grow."""

    __slots__ = (
        "_wake_later",
        "bytes_out",
        "failed_fetch_count",
        "fetch_count",
        "index",
        "leader_epoch",
        "leader_id",
        "log",
        "topic",
        "topic_id",
        "waiters",
    )

    def __init__(
        self,
        topic: str,
        topic_id: bytes,
        index: int,
        log: PartitionLog,
        leader_id: int,
        leader_epoch: int,
        wake_later: Callable[[Wakeable], None],
    ) -> None:
        self.topic, self.topic_id, self.index = topic, topic_id, index
        self.log = log
        self.leader_id = leader_id
        """The leader's broker id, or -1 if there is no leader."""
        self.leader_epoch = leader_epoch
        self.waiters: dict[Callable[[], None], None] = {}
        """The callbacks of waiting fetches in arrival order. They are called when the high watermark advances."""
        self._wake_later = wake_later
        self.fetch_count = self.failed_fetch_count = self.bytes_out = 0
        """The numbers of consumer fetches, failed fetches and fetched bytes.

        They count from the time when this replica became a leader or a follower.
        """

    def check_epoch(self, current_leader_epoch: int) -> int:
        """Compare the client's leader epoch with this replica's, and return an error code (KIP-320).

        An epoch of -1 means that the client does not know the epoch, and always passes.
        """
        if current_leader_epoch in (-1, self.leader_epoch):
            return errors.NONE
        return errors.FENCED_LEADER_EPOCH if current_leader_epoch < self.leader_epoch else errors.UNKNOWN_LEADER_EPOCH

    def wake(self) -> None:
        """Call all waiting fetches."""
        for waiter in list(self.waiters):
            try:
                waiter()
            except Exception:
                log.exception("waiting fetch of %s-%d failed", self.topic, self.index)

    @property
    def high_watermark(self) -> int:
        return self.log.high_watermark

    def visible_end(self, isolation_level: int) -> int:
        """Return the end offset for consumers: the last stable offset for read_committed, else the high watermark."""
        return self.log.last_stable_offset if isolation_level else self.log.high_watermark
