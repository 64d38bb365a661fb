"""The leader's replication rules: tracks the followers, and decides on the ISR and the high watermark.

These are Kafka's rules as pure logic, with no I/O or clock. The caller passes in monotonic times in milliseconds,
offsets and broker state from the metadata, and carries out the decisions.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from klamm.kproto import errors
from klamm.tuples import NamedTuple

UNKNOWN: Final = -1
"""An offset or broker epoch that is not known yet."""
_NEVER: Final = float("-inf")
RECOVERED: Final = 0

Eligible = Callable[[int, "int | None"], bool]
"""A callback that returns whether a broker may be in the ISR (KIP-903).

It takes the broker's id, and the broker epoch from its Fetch requests or None.
"""


class Follower:
    """The leader's view of one follower, based on its Fetch requests. `log_end_offset` is its last fetch offset."""

    __slots__ = (
        "broker_epoch",
        "last_caught_up_ms",
        "last_fetch_ms",
        "leader_end_at_fetch",
        "log_end_offset",
        "log_start_offset",
        "replica_id",
    )

    def __init__(self, replica_id: int) -> None:
        self.replica_id = replica_id
        self.log_end_offset = UNKNOWN
        self.log_start_offset = UNKNOWN
        self.leader_end_at_fetch = UNKNOWN
        self.last_fetch_ms = _NEVER
        self.last_caught_up_ms = _NEVER
        self.broker_epoch: int | None = None

    def fetched(self, offset: int, log_start_offset: int, leader_end: int, now_ms: float, broker_epoch: int) -> None:
        """Record a fetch from `offset` that arrived when the leader's log ended at `leader_end`.

        The follower is caught up now if `offset` reaches `leader_end`. That may never happen on a busy leader, which is
        always slightly ahead. So if `offset` reaches the end offset that the leader had at the previous fetch, the
        follower counts as caught up at the time of that previous fetch.
        """
        if offset >= leader_end:
            self.last_caught_up_ms = max(self.last_caught_up_ms, now_ms)
        elif offset >= self.leader_end_at_fetch:
            self.last_caught_up_ms = max(self.last_caught_up_ms, self.last_fetch_ms)
        self.log_end_offset = offset
        self.log_start_offset = log_start_offset
        self.leader_end_at_fetch = max(leader_end, self.leader_end_at_fetch)
        self.last_fetch_ms = now_ms
        self.broker_epoch = broker_epoch

    def is_caught_up(self, leader_end: int, now_ms: float, lag_max_ms: float) -> bool:
        """Return whether the follower is caught up, or was within the last `replica.lag.time.max.ms`."""
        return self.log_end_offset == leader_end or now_ms - self.last_caught_up_ms <= lag_max_ms

    def begin_epoch(self, now_ms: float, *, is_in_sync: bool) -> None:
        """Forget the offsets that the follower reported in earlier leader epochs.

        These offsets are unsafe, because another broker may have led an epoch that this leader never saw, and the
        follower may have truncated its log then. Kafka's leader keeps the offsets, and can lose acknowledged records
        that way.

        An in-sync follower then has `replica.lag.time.max.ms` to send its first fetch.
        """
        self.last_caught_up_ms = now_ms if is_in_sync else _NEVER
        self.log_end_offset = self.log_start_offset = self.leader_end_at_fetch = UNKNOWN
        self.last_fetch_ms = _NEVER
        self.broker_epoch = None


class IsrChange(NamedTuple):
    """The state that a leader proposes to the controller. `isr` holds (broker id, broker epoch or -1) pairs."""

    isr: tuple[tuple[int, int], ...]
    leader_epoch: int
    partition_epoch: int
    leader_recovery_state: int = RECOVERED


class PendingIsrChange(NamedTuple):
    """An ISR change that the controller has not confirmed yet. `added` is the joining replica, or None for a shrink."""

    change: IsrChange
    added: int | None


class Replication:
    """A leader's replication state for one partition.

    `isr` is the last ISR that the controller is known to have committed, including the leader. While an ISR change is
    pending, the leader does not know whether the controller has committed it. So the high watermark waits for
    `maximal_isr`, which is the larger of the committed and the pending ISR. Whether an acks=all request is accepted
    depends only on the committed ISR.
    """

    __slots__ = (
        "epoch_start_offset",
        "followers",
        "isr",
        "lag_max_ms",
        "leader_epoch",
        "local_id",
        "maximal_isr",
        "min_isr",
        "partition_epoch",
        "pending",
        "recovery_state",
    )

    def __init__(self, local_id: int, lag_max_ms: float) -> None:
        self.local_id = local_id
        self.lag_max_ms = lag_max_ms
        self.leader_epoch = self.partition_epoch = -1
        self.epoch_start_offset = 0
        self.followers: dict[int, Follower] = {}
        self.isr: tuple[int, ...] = ()
        self.maximal_isr: tuple[int, ...] = ()
        self.min_isr = 1
        """`min.insync.replicas`, but at most the number of replicas."""
        self.pending: PendingIsrChange | None = None
        self.recovery_state = RECOVERED

    # -- from the metadata --

    def lead(
        self,
        replicas: Sequence[int],
        isr: Sequence[int],
        leader_epoch: int,
        partition_epoch: int,
        leader_end: int,
        now_ms: float,
    ) -> bool:
        """Apply the partition's metadata. Return False if it is older than the last AlterPartition response.

        A pending ISR change is dropped only if the metadata is newer than the state that the change was based on. Kafka
        also drops the change if the metadata merely repeats the controller's last response. That is unsafe, because the
        controller may still accept the change. The leader would then commit records without waiting for the added
        replica, which could be elected next and lack those records.

        A klamm leader has nothing to recover after an unclean election, so its next ISR change always reports the
        leader recovery state RECOVERED (KIP-704).
        """
        if partition_epoch < self.partition_epoch:
            return False
        is_known = (leader_epoch, partition_epoch) == (self.leader_epoch, self.partition_epoch)
        known = self.followers
        self.followers = {i: known.get(i) or Follower(i) for i in replicas if i != self.local_id}
        if leader_epoch > self.leader_epoch:
            self.epoch_start_offset = leader_end
            for follower in self.followers.values():
                follower.begin_epoch(now_ms, is_in_sync=follower.replica_id in isr)
        if not is_known:
            self.leader_epoch, self.partition_epoch = leader_epoch, partition_epoch
            self._commit(isr)
            self.recovery_state = RECOVERED
        return True

    def _commit(self, isr: Iterable[int]) -> None:
        self.isr = self.maximal_isr = tuple(isr)
        self.pending = None

    # -- offsets --

    def high_watermark(self, leader_end: int, now_ms: float, is_eligible: Eligible) -> int | None:
        """Return the offset up to which all required replicas have the log, or None if nothing may be committed.

        The required replicas are those in `maximal_isr`, plus the followers that are about to join the ISR. A follower
        is about to join if it is eligible and was caught up within the lag time. Such followers are included because an
        advancing high watermark could otherwise keep them out of the ISR forever. Nothing is committed while the ISR is
        smaller than `min_isr` (KIP-966).
        """
        if len(self.isr) < self.min_isr:
            return None
        lowest = leader_end
        for replica_id, follower in self.followers.items():
            if follower.log_end_offset < lowest and (
                replica_id in self.maximal_isr
                or (
                    follower.is_caught_up(leader_end, now_ms, self.lag_max_ms)
                    and is_eligible(replica_id, follower.broker_epoch)
                )
            ):
                lowest = follower.log_end_offset
        return lowest

    def low_watermark(self, log_start_offset: int, is_alive: Callable[[int], bool]) -> int:
        """Return the lowest log start offset among the replicas that are alive (KIP-107) or in sync.

        Kafka counts only the live replicas, but a fenced member of `maximal_isr` can be elected too.
        """
        lowest = log_start_offset
        for replica_id, follower in self.followers.items():
            if replica_id in self.maximal_isr or is_alive(replica_id):
                lowest = min(lowest, follower.log_start_offset)
        return lowest

    @property
    def is_under_min_isr(self) -> bool:
        return len(self.isr) < self.min_isr

    @property
    def has_enough_for_acks(self) -> bool:
        """Whether the ISR is large enough (`min_isr`) to acknowledge the records below the high watermark."""
        return len(self.maximal_isr) >= self.min_isr

    # -- the ISR --

    def expansion(
        self, replica_id: int, high_watermark: int, epoch: int, is_eligible: Eligible, log_start_offset: int = 0
    ) -> IsrChange | None:
        """Propose adding a follower to the ISR, and mark the change as pending. Return None if it may not join yet.

        A follower may join once it has all committed records and all records of older leader epochs, and has
        deleted the records below the leader's `log_start_offset`. `epoch` is this broker's own broker epoch.
        """
        follower = self.followers[replica_id]
        keeps_deleted_records = UNKNOWN < follower.log_start_offset < log_start_offset
        if (
            self.pending is not None
            or replica_id in self.isr
            or follower.log_end_offset < high_watermark
            or follower.log_end_offset < self.epoch_start_offset
            or keeps_deleted_records
            or not is_eligible(replica_id, follower.broker_epoch)
        ):
            return None
        # Kafka's leader keeps the ISR in a set, so it proposes the replicas sorted by id.
        return self._propose(tuple(sorted((*self.isr, replica_id))), epoch, replica_id)

    def shrink(self, leader_end: int, now_ms: float, epoch: int) -> IsrChange | None:
        """Propose removing lagging followers from the ISR, and mark the change as pending. Return None if none lag."""
        if self.pending is not None or len(self.isr) < 2:
            return None
        followers, lag_max_ms = self.followers, self.lag_max_ms
        kept = tuple(
            replica_id
            for replica_id in sorted(self.isr)
            if (follower := followers.get(replica_id)) is None or follower.is_caught_up(leader_end, now_ms, lag_max_ms)
        )
        return None if len(kept) == len(self.isr) else self._propose(kept, epoch, None)

    def _propose(self, isr: tuple[int, ...], epoch: int, added: int | None) -> IsrChange:
        with_epochs = tuple((i, epoch if i == self.local_id else self._epoch_of(i)) for i in isr)
        change = IsrChange(with_epochs, self.leader_epoch, self.partition_epoch, self.recovery_state)
        self.pending = PendingIsrChange(change, added)
        if added is not None:
            self.maximal_isr = isr
        return change

    def _epoch_of(self, replica_id: int) -> int:
        follower = self.followers.get(replica_id)
        return UNKNOWN if follower is None or follower.broker_epoch is None else follower.broker_epoch

    # -- the controller's responses --

    def altered(
        self, change: IsrChange, leader_epoch: int, partition_epoch: int, isr: Sequence[int], recovery_state: int
    ) -> bool:
        """Apply the controller's successful response to `change`. Return False if the response is outdated."""
        if not self.is_under_way(change) or leader_epoch != self.leader_epoch or partition_epoch < self.partition_epoch:
            return False
        self._commit(isr)
        self.partition_epoch = partition_epoch
        self.recovery_state = recovery_state
        return True

    def refused(self, change: IsrChange, code: int) -> bool:
        """Handle an error for `change` from the controller or the connection. Return whether to retry the change.

        OPERATION_NOT_ATTEMPTED and INELIGIBLE_REPLICA are the only errors that prove that nothing has changed, so the
        leader then reverts to the committed ISR. The codes in `_WAIT_FOR_METADATA` mean that the controller has newer
        state, so the change stays pending until that state arrives in the metadata.
        """
        if not self.is_under_way(change):
            return False
        if code in (errors.OPERATION_NOT_ATTEMPTED, errors.INELIGIBLE_REPLICA):
            self._commit(self.isr)
            return False
        return code not in _WAIT_FOR_METADATA

    def is_under_way(self, change: IsrChange) -> bool:
        return self.pending is not None and self.pending.change is change


_WAIT_FOR_METADATA: Final = frozenset(
    {
        errors.UNKNOWN_TOPIC_OR_PARTITION,
        errors.UNKNOWN_TOPIC_ID,
        errors.FENCED_LEADER_EPOCH,
        errors.INVALID_UPDATE_VERSION,
        errors.INVALID_REQUEST,
        errors.NEW_LEADER_ELECTED,
    }
)
