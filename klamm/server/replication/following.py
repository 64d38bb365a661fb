"""The follower's replication rules: where to start fetching, how far to truncate, and how to handle errors.

These are Kafka's rules. Truncation is driven by fetches (KIP-595): a fetch request includes the epoch of the follower's
last record, and the response says where the logs diverge, if they do. This module is pure logic, with no I/O or clock.
"""

from __future__ import annotations

import enum
from typing import Final, Protocol

from klamm.kproto import errors
from klamm.tuples import NamedTuple


class FollowedLog(Protocol):
    """The `PartitionLog` members that the follower's replication rules use."""

    @property
    def log_start_offset(self) -> int: ...

    @property
    def log_end_offset(self) -> int: ...

    @property
    def restored_end_offset(self) -> int: ...

    @property
    def high_watermark(self) -> int: ...

    def end_offset_for_epoch(self, epoch: int) -> tuple[int, int]:
        """Return the largest known epoch up to `epoch` and its end offset, or (-1, -1) if there is none."""
        ...


class State(enum.Enum):
    """The state of a followed partition."""

    TRUNCATING = "truncating"
    """The log has no leader epochs, so it is truncated to the high watermark before the first fetch."""
    FETCHING = "fetching"
    FAILED = "failed"
    """The partition is not fetched until the metadata has a new leader epoch."""


class FetchState:
    """The fetch state of one partition, including its next offset and leader epoch.

    `lag` is how many offsets the follower is behind the high watermark from the leader's last response. It is None
    before the first response.
    """

    __slots__ = ("fetch_offset", "lag", "last_fetched_epoch", "leader_epoch", "state")

    def __init__(self, leader_epoch: int, fetch_offset: int, last_fetched_epoch: int, state: State) -> None:
        self.leader_epoch = leader_epoch
        self.fetch_offset = fetch_offset
        self.last_fetched_epoch = last_fetched_epoch
        self.state = state
        self.lag: int | None = None

    @property
    def is_in_sync(self) -> bool:
        """Whether the follower had all committed records at the last response. An in-sync follower is not throttled."""
        return self.lag is not None and self.lag <= 0

    def fetched(self, next_offset: int, last_epoch: int, high_watermark: int) -> None:
        """Update the state after a response.

        The log now ends at `next_offset`, and its last record has `last_epoch`.
        """
        if next_offset != self.fetch_offset:
            self.fetch_offset, self.last_fetched_epoch = next_offset, last_epoch
        self.lag = max(0, high_watermark - next_offset)

    def resume(self, fetch_offset: int, latest_epoch: int) -> None:
        """Continue at `fetch_offset`, after the log was truncated or restarted."""
        self.fetch_offset, self.last_fetched_epoch = fetch_offset, latest_epoch
        self.state = State.FETCHING
        self.lag = None


def begin(leader_epoch: int, latest_epoch: int, log_end_offset: int, high_watermark: int) -> FetchState:
    """Return a follower's initial fetch state.

    Fetching starts at the log end offset. If the log has no leader epochs, divergence cannot be detected, so fetching
    starts at the high watermark.
    """
    if latest_epoch >= 0:
        return FetchState(leader_epoch, log_end_offset, latest_epoch, State.FETCHING)
    return FetchState(leader_epoch, high_watermark, -1, State.TRUNCATING)


class Truncation(NamedTuple):
    """The offset to which a follower truncates its log.

    If `is_complete` is False, the logs may diverge even earlier, and the next fetch must check that.
    """

    offset: int
    is_complete: bool


def truncation(log: FollowedLog, epoch: int, end_offset: int, fetch_offset: int) -> Truncation:
    """Return where to truncate the follower's log.

    `epoch` is the last epoch that both logs may share, and it ends at `end_offset` in the leader's log. If the follower
    does not have that epoch, it truncates to the end of its own previous epoch and fetches again (KIP-279).
    """
    if end_offset < 0:
        return Truncation(fetch_offset, True)
    own_end = log.log_end_offset
    if epoch < 0:
        return Truncation(min(end_offset, own_end), True)
    own_epoch, own_epoch_end = log.end_offset_for_epoch(epoch)
    if own_epoch_end < 0:
        return Truncation(min(end_offset, own_end), True)
    if own_epoch != epoch:
        return Truncation(min(own_epoch_end, own_end), False)
    return Truncation(min(own_epoch_end, end_offset, own_end), True)


def may_lose_committed(log: FollowedLog, offset: int) -> bool:
    """Return whether a truncation to `offset` may remove committed records, unlike that after an ordinary failover."""
    if max(offset, log.log_start_offset) >= log.log_end_offset:
        return False
    # After a crash, the high watermark is that of the last checkpoint. So an empty leader is evidence of its own.
    return offset <= log.log_start_offset or offset < max(log.high_watermark, log.restored_end_offset)


class Restart(NamedTuple):
    """How to recover from OFFSET_OUT_OF_RANGE.

    If `is_full` is true, all records are deleted and the log restarts at `offset`.
    """

    offset: int
    is_full: bool


def restart(own_end: int, leader_start: int, leader_end: int) -> Restart:
    """Decide how to recover from OFFSET_OUT_OF_RANGE.

    A follower that is ahead of the leader, as after an unclean election, truncates to the leader's end offset. A
    follower that is behind the leader's start offset restarts its log at that offset. Any other follower continues
    fetching.
    """
    if leader_end < own_end:
        return Restart(leader_end, False)
    return Restart(max(own_end, leader_start), leader_start > own_end)


class ErrorAction(enum.Enum):
    """How to handle a partition's error."""

    RETRY_LATER = "retry later"
    """Retry after `replica.fetch.backoff.ms`.

    By then the cause may be gone: the metadata may be up to date, or a partly written record may be complete.
    """
    ASK_OFFSETS = "ask offsets"
    """Request the leader's start and end offsets, then call `restart`."""
    FAIL = "fail"


def action_for_error(code: int, fetch_epoch: int, leader_epoch: int) -> ErrorAction:
    """Decide how to handle a fetch error.

    `fetch_epoch` is the leader epoch that the fetch was sent with, and `leader_epoch` is the partition's current epoch.
    If the error is FENCED_LEADER_EPOCH and the follower knows no newer epoch, it does not retry, but waits for new
    metadata.
    """
    if code == errors.OFFSET_OUT_OF_RANGE:
        return ErrorAction.ASK_OFFSETS
    if code == errors.FENCED_LEADER_EPOCH and fetch_epoch >= leader_epoch:
        return ErrorAction.FAIL
    return ErrorAction.RETRY_LATER


def fetch_version(metadata_version: int) -> int:
    """Return the Fetch version that followers use at the given metadata.version level.

    Replicas derive the version from the metadata instead of negotiating it with ApiVersions.
    """
    for level, version in _FETCH_VERSIONS:
        if metadata_version >= level:
            return version
    _, oldest_version = _FETCH_VERSIONS[-1]
    return oldest_version


_FETCH_VERSIONS: Final = ((27, 18), (21, 17), (19, 16), (10, 15))
