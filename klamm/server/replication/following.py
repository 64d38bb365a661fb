"""The rules of a follower: where it starts to fetch, how far it truncates its log, how it handles errors.

These are Kafka's rules, with truncation by fetches alone (KIP-595): a fetch has the epoch of the last record, and if
the leader's log differs there, the response says from where. Only rules: no log, no clock, no network.
"""

from __future__ import annotations

import enum
from typing import Final, Protocol

from klamm.kproto import errors
from klamm.tuples import NamedTuple


class FollowedLog(Protocol):
    """The part of a `PartitionLog` that the rules need."""

    @property
    def log_end_offset(self) -> int: ...

    @property
    def high_watermark(self) -> int: ...

    def end_offset_for_epoch(self, epoch: int) -> tuple[int, int]:
        """(the largest known epoch up to `epoch`, its end offset); (-1, -1) if there is none."""
        ...


class State(enum.Enum):
    """The state of a followed partition."""

    TRUNCATING = "truncating"
    """The log has no epochs: it is truncated to the high watermark before the first fetch."""
    FETCHING = "fetching"
    FAILED = "failed"
    """Not fetched until the metadata has another leader epoch."""


class Following:
    """The fetch state of one partition: its next offset and leader epoch.

    `lag` is the distance to the high watermark in the last response, None before the first.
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
        """Whether the follower had all committed records. It is not throttled then."""
        return self.lag is not None and self.lag <= 0

    def fetched(self, next_offset: int, last_epoch: int, high_watermark: int) -> None:
        """Records up to `next_offset` were appended, the last one with epoch `last_epoch`. There may be none."""
        if next_offset != self.fetch_offset:
            self.fetch_offset, self.last_fetched_epoch = next_offset, last_epoch
        self.lag = max(0, high_watermark - next_offset)

    def resume(self, fetch_offset: int, latest_epoch: int) -> None:
        """Continue at `fetch_offset`, after the log was truncated or restarted."""
        self.fetch_offset, self.last_fetched_epoch = fetch_offset, latest_epoch
        self.state = State.FETCHING
        self.lag = None


def begin(leader_epoch: int, latest_epoch: int, log_end_offset: int, high_watermark: int) -> Following:
    """The state in which a partition starts to follow. A log without epochs is valid only up to its high watermark."""
    if latest_epoch >= 0:
        return Following(leader_epoch, log_end_offset, latest_epoch, State.FETCHING)
    return Following(leader_epoch, high_watermark, -1, State.TRUNCATING)


class Truncation(NamedTuple):
    """Where to truncate. `is_complete` is False if the logs may differ even before that; the next fetch shows it."""

    offset: int
    is_complete: bool


def truncation(log: FollowedLog, epoch: int, end_offset: int, fetch_offset: int) -> Truncation:
    """Where to truncate a log if the leader's `epoch`, the last that both logs may share, ends at `end_offset`.

    A follower with another epoch there goes back to the end of its own older epoch, and fetches again (KIP-279).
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


class Restart(NamedTuple):
    """What to do after OFFSET_OUT_OF_RANGE. `is_full`: remove all records and restart at `offset`."""

    offset: int
    is_full: bool


def restart(own_end: int, leader_start: int, leader_end: int) -> Restart:
    """Ahead of the leader (after an unclean election): truncate to its end. Below its start: restart there. Else fetch
    on.
    """
    if leader_end < own_end:
        return Restart(leader_end, False)
    return Restart(max(own_end, leader_start), leader_start > own_end)


class Verdict(enum.Enum):
    """How to handle a partition's error."""

    RETRY_LATER = "retry later"
    """After `replica.fetch.backoff.ms` the leader or this broker has newer metadata, or the record was torn."""
    ASK_OFFSETS = "ask offsets"
    """Request the leader's start and end offsets, then call `restart`."""
    FAIL = "fail"


def judge(code: int, fetch_epoch: int, leader_epoch: int) -> Verdict:
    """How to handle an error of a fetch as follower of `fetch_epoch`, if the partition now has `leader_epoch`.

    A follower that is fenced in the newest epoch it knows does not retry, but waits for the metadata.
    """
    if code == errors.OFFSET_OUT_OF_RANGE:
        return Verdict.ASK_OFFSETS
    if code == errors.FENCED_LEADER_EPOCH and fetch_epoch >= leader_epoch:
        return Verdict.FAIL
    return Verdict.RETRY_LATER


def fetch_version(metadata_version: int) -> int:
    """The Fetch version between replicas, which do not negotiate: it follows from the finalized metadata.version."""
    for level, version in _FETCH_VERSIONS:
        if metadata_version >= level:
            return version
    return _FETCH_VERSIONS[-1][1]


_FETCH_VERSIONS: Final = ((27, 18), (21, 17), (19, 16), (10, 15))
