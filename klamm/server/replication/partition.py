"""A partition on its leader: appends, the high watermark, the ISR, and requests that wait for replication.

With one replica, the high watermark advances as soon as bytes are written. With more, it follows the rules in `isr.py`.
ISR changes and wakeups go through the `PartitionContext`.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Protocol

from klamm import native
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.log.disk.disk import RealFile
from klamm.log.partition import validation
from klamm.log.partition.partition_log import LARGE_WRITE_BYTES, Appended
from klamm.log.partition.record_checks import TakesLong, open_small
from klamm.runtime.reply import Reply
from klamm.server.replication.replica import Replica, Wakeable
from klamm.server.topic_listing import INTERNAL_TOPICS

if TYPE_CHECKING:
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.runtime.runtime import Runtime
    from klamm.server.replication.isr import IsrChange, Replication


class Watcher(Protocol):
    """The interface through which a partition notifies a follower's fetch session of changes."""

    def on_append(self) -> None:
        """Called when the log has new records, to complete a waiting fetch."""
        ...

    def on_change(self) -> None:
        """Called when an offset or the leader has changed, so the next response must include this partition."""
        ...

    def on_displaced(self) -> None:
        """Called when this session stops watching the partition: it has resigned, or another session has taken over."""
        ...


class PartitionContext(Protocol):
    """The interface that a replicated partition needs from its broker."""

    def now_ms(self) -> float:
        """Return the monotonic time."""
        ...

    def is_eligible(self, replica_id: int, broker_epoch: int | None) -> bool:
        """Return whether the metadata allows a broker to join the ISR (KIP-903)."""
        ...

    def is_alive(self, replica_id: int) -> bool: ...

    def broker_epoch(self) -> int:
        """Return this broker's epoch, or -1 if it has not registered yet."""
        ...

    def propose(self, partition: Partition, change: IsrChange) -> None:
        """Request an ISR change from the controller."""
        ...


class Partition(Replica):
    """A partition that this broker leads. `replication` is None if the partition has only one replica."""

    __slots__ = (
        "_acks",
        "_acks_count",
        "_checks_under_way",
        "_commit_callbacks",
        "_context",
        "_low_waiters",
        "_resigned_code",
        "append_count",
        "are_followers_told",
        "bytes_in",
        "failed_append_count",
        "first_offset",
        "followers",
        "is_internal",
        "isr",
        "min_insync_replicas",
        "replication",
    )

    def __init__(
        self,
        topic: str,
        topic_id: bytes,
        index: int,
        log: PartitionLog,
        leader_id: int,
        leader_epoch: int,
        isr: Sequence[int],
        wake_later: Callable[[Wakeable], None],
        replication: Replication | None = None,
        context: PartitionContext | None = None,
    ) -> None:
        """Create the leader replica.

        If `replication` is given, it must match the metadata, and `context` must be given too.
        """
        super().__init__(topic, topic_id, index, log, leader_id, leader_epoch, wake_later)
        log.take_gap()  # followers will copy any gap, so it must not cause a truncation later
        self.first_offset = log.next_offset
        """The end of the log when this broker became the leader."""
        self.append_count = self.failed_append_count = self.bytes_in = 0
        """The numbers of appends, failed appends and appended bytes since this broker became the leader."""
        self.is_internal = topic in INTERNAL_TOPICS
        self.isr = isr
        """The last ISR known to be committed by the controller."""
        self.min_insync_replicas = 1
        """`min.insync.replicas`, at most the number of replicas."""
        self.replication = replication
        self.followers: dict[int, Watcher] = {}
        """The fetch sessions of followers, by broker id."""
        self.are_followers_told = False
        """Whether the followers' sessions were told of an append, and none of them has read this partition since.

        Further appends need not tell them again.
        """
        self._context = context
        self._acks: list[tuple[int, int, Callable[[int], None]]] = []
        self._acks_count = self._checks_under_way = 0
        self._resigned_code = errors.NONE
        self._low_waiters: list[tuple[int, Callable[[int, int], None]]] = []
        log.producers.must_verify = True
        self._commit_callbacks: list[Callable[[int], None]] = []
        # After a crash the checkpointed high watermark may be too low. If the leader is the only in-sync replica, its
        # whole log is committed; Kafka's new leaders also count their own log end.
        self._advance()
        if log.has_pending_writes or log.flushing.is_required:
            log.flush().then(self._written)  # no append or fetch may follow that would commit these records

    def when_log_is_complete(self, callback: Callable[[], None]) -> None:
        """Call `callback` once the writes from before the election can be read, if this broker still leads then."""

        def on_written(error: Exception | None) -> None:
            if error is None and not self._resigned_code:
                callback()

        written = self.log.last_write
        if written is None:
            callback()
        else:
            written.then(on_written)

    # -- appending --

    # C twin: `native_append` in native/append.c.
    def append(
        self,
        batches: memoryview,
        now_ms: int,
        acks: int = -1,
        origin: int = validation.CLIENT,
        *,
        at_once: bool = False,
    ) -> Appended:
        """Append a batch from a producer or coordinator.

        If the result's `written` is not None, the write is still in progress. Until it completes, the caller must not
        modify `batches` or respond to the producer.

        Raises KafkaError with NOT_ENOUGH_REPLICAS if acks is -1 and the ISR is below min.insync.replicas, with
        INVALID_TOPIC_EXCEPTION if a client writes to an internal topic, or with an error from the log. If `at_once` is
        true and validation would be slow, raises TakesLong.
        """
        is_client = origin == validation.CLIENT
        if is_client and self.is_internal:
            raise KafkaError(errors.INVALID_TOPIC_EXCEPTION, f"only brokers can write to {self.topic}")
        if native.IS_ON:
            # The last three arguments are the Python classes and the function that the C code needs.
            appended = native.c.append(self, batches, now_ms, is_client, RealFile, open_small, Appended)
            if appended is not None:  # None leaves an unusual batch to the code below
                return appended
        if acks == -1 and self.min_insync_replicas > len(self.isr):
            raise KafkaError(errors.NOT_ENOUGH_REPLICAS)
        appended = self.log.append_as_leader(batches, self.leader_epoch, now_ms=now_ms, origin=origin, at_once=at_once)
        return self._appended(appended, len(batches))

    def append_unchecked(self, batch: memoryview, now_ms: int) -> None:
        """Append a batch that klamm has built, and that a client would not be allowed to send."""
        self._appended(self.log.append_prepared(batch, self.leader_epoch, now_ms), len(batch))

    # C twin: `advance` in native/append.c.
    def _appended(self, appended: Appended, size: int) -> Appended:
        self.append_count += 1
        self.bytes_in += size
        if appended.written is not None:
            appended.written.then(self._written)
            return appended
        only_a_fetch_can_advance = (
            self.replication is not None and self.are_followers_told and len(self.replication.maximal_isr) >= 2
        )
        if not only_a_fetch_can_advance:
            self._advance()
        return appended

    def produce(self, batches: memoryview, now_ms: int, acks: int, runtime: Runtime) -> Appended | Reply[Appended]:
        """Append a client's batch like `append`, but validate it on a thread if validation would be slow.

        Batches must be appended in arrival order. So while a batch is being validated on the thread, later batches for
        this partition are validated on the thread too.
        """
        if not self._checks_under_way:
            try:
                return self.append(batches, now_ms, acks, at_once=True)
            except TakesLong:
                pass
        if len(batches) < LARGE_WRITE_BYTES:
            batches = memoryview(bytearray(batches))  # the connection reuses its buffer when this returns
        config = self.log.config
        later: Reply[Appended] = Reply()

        def checked(batch: memoryview | Exception) -> None:
            self._checks_under_way -= 1
            later.resolve(self._append_checked(batch, now_ms, acks))

        self._checks_under_way += 1
        # One thread serves all partitions, so that only one validation needs memory at a time.
        runtime.in_thread(lambda: validation.prepare(batches, validation.CLIENT, config, now_ms), "batches").then(
            checked
        )
        return later

    def _append_checked(self, batch: memoryview | Exception, now_ms: int, acks: int) -> Appended | Exception:
        """Append a batch that a worker thread has validated.

        The leadership, the ISR and the log are checked again, because they may have changed during the validation.
        """
        if self._resigned_code:
            return KafkaError(self._resigned_code)
        if acks == -1 and self.min_insync_replicas > len(self.isr):
            return KafkaError(errors.NOT_ENOUGH_REPLICAS)
        if isinstance(batch, Exception):
            return batch
        try:
            appended = self.log.append_prepared(batch, self.leader_epoch, now_ms)
            return self._appended(appended, len(batch))
        except Exception as error:
            return error

    def _written(self, error: Exception | None) -> None:
        if error is None and not self._resigned_code:
            self._advance()
            self.wake()

    def _advance(self) -> None:
        """Notify followers that the log has grown. If there are no followers, advance the high watermark at once."""
        if self.replication is not None:
            self.are_followers_told = True
            for follower in self.followers.values():
                follower.on_append()
            self.advance()
        elif self.log.advance_high_watermark():
            if self._commit_callbacks:
                for callback in self._commit_callbacks:
                    callback(self.log.high_watermark)
            if self.waiters:
                self._wake_later(self)

    def advance(self) -> None:
        """Advance the high watermark as far as the followers allow, and serve the requests that wait for it."""
        replication, context, log = self.replication, self._context, self.log
        if replication is None or context is None:
            return
        offset = replication.high_watermark(log.committable_end, context.now_ms(), context.is_eligible)
        if offset is None or not log.update_high_watermark(offset):
            return
        high_watermark = log.high_watermark
        for callback in self._commit_callbacks:
            callback(high_watermark)
        for follower in self.followers.values():
            follower.on_change()
        if self._acks:
            self._acknowledge(high_watermark)
        if self.waiters:
            self._wake_later(self)

    # -- acknowledgements --

    def when_replicated(self, end_offset: int, done: Callable[[int], None]) -> None:
        """Call `done(error code)` when all in-sync replicas have everything below `end_offset`, or on an error.

        The error is NOT_ENOUGH_REPLICAS_AFTER_APPEND if the ISR has become smaller than `min.insync.replicas`, and
        NOT_LEADER_OR_FOLLOWER if this broker is no longer the leader.
        """
        if self._resigned_code:  # leadership was lost during the write; the new leader may have other records here
            done(self._resigned_code)
            return
        if self.log.high_watermark >= end_offset:
            done(self._acks_code())
            return
        self._acks_count += 1
        heapq.heappush(self._acks, (end_offset, self._acks_count, done))

    def _acks_code(self) -> int:
        replication = self.replication
        if replication is None or replication.has_enough_for_acks:
            return errors.NONE
        return errors.NOT_ENOUGH_REPLICAS_AFTER_APPEND

    def _acknowledge(self, high_watermark: int) -> None:
        acks, code = self._acks, self._acks_code()
        while acks:
            end_offset, _, done = acks[0]
            if end_offset > high_watermark:
                break
            heapq.heappop(acks)
            done(code)

    def resign(self, code: int = errors.NOT_LEADER_OR_FOLLOWER) -> None:
        """Give up leadership, and fail all waiting requests with `code`."""
        self._resigned_code = code
        acks, self._acks = self._acks, []
        for _, _, done in acks:
            done(code)
        waiters, self._low_waiters = self._low_waiters, []
        for _, deleted in waiters:
            deleted(code, -1)
        self._commit_callbacks.clear()
        if self.replication is not None:
            self.replication.pending = None
        while self.followers:
            _, follower = self.followers.popitem()
            follower.on_append()
            follower.on_displaced()
        self.wake()

    # -- the in-sync replicas --

    def set_min_insync_replicas(self, count: int) -> None:
        """Set the effective `min.insync.replicas`. `count` must not exceed the number of replicas."""
        self.min_insync_replicas = count
        if self.replication is not None and self.replication.min_isr != count:
            self.replication.min_isr = count
            self.advance()

    def check_follower(self, replica_id: int, leader_epoch: int) -> None:
        """Raise KafkaError if this broker's metadata does not list `replica_id` as a follower.

        If the follower sent a `leader_epoch`, the error is UNKNOWN_LEADER_EPOCH, because the follower may have newer
        metadata than this broker. If `leader_epoch` is -1, the error is NOT_LEADER_OR_FOLLOWER.
        """
        if self.replication is None or replica_id not in self.replication.followers:
            code = errors.NOT_LEADER_OR_FOLLOWER if leader_epoch < 0 else errors.UNKNOWN_LEADER_EPOCH
            raise KafkaError(code, f"broker {replica_id} has no replica of this partition")

    def follower_fetched(
        self, replica_id: int, offset: int, log_start_offset: int, leader_end: int, broker_epoch: int
    ) -> None:
        """Record that a follower has fetched from `offset`, and so has all records before it.

        Call `check_follower` first. `leader_end` is the log end offset at the time the fetch was read.
        """
        replication, context = self.replication, self._context
        assert replication is not None and context is not None
        follower = replication.followers[replica_id]
        before, log_start = follower.log_end_offset, follower.log_start_offset
        follower.fetched(offset, log_start_offset, leader_end, context.now_ms(), broker_epoch)
        if replica_id not in replication.isr:
            own_epoch = context.broker_epoch()
            change = replication.expansion(
                replica_id, self.log.high_watermark, own_epoch, context.is_eligible, self.log.log_start_offset
            )
            if change is not None:
                context.propose(self, change)
        if before != offset:
            self.advance()
        if self._low_waiters and log_start != log_start_offset:
            self.check_low_watermark()

    def check_isr(self) -> None:
        """Remove lagging replicas from the ISR. This is called twice per `replica.lag.time.max.ms`."""
        replication, context = self.replication, self._context
        if replication is None or context is None:
            return
        change = replication.shrink(self.log.log_end_offset, context.now_ms(), context.broker_epoch())
        if change is not None:
            context.propose(self, change)
        # The high watermark may no longer have to wait for a follower that lags.
        self.advance()

    def isr_changed(self) -> None:
        """Apply a new ISR, which may advance the high and the low watermark."""
        assert self.replication is not None
        self.isr = self.replication.isr
        self.advance()
        self.check_low_watermark()
        for follower in self.followers.values():
            follower.on_change()

    # -- offsets --

    @property
    def is_behind_its_epoch(self) -> bool:
        """Whether the high watermark is before the start offset of this leader's epoch.

        If so, the leader cannot know yet which records are committed.
        """
        return self.replication is not None and self.replication.epoch_start_offset > self.log.high_watermark

    def on_high_watermark(self, callback: Callable[[int], None]) -> None:
        """Call `callback(high_watermark)` whenever the high watermark advances. Coordinators use this."""
        self._commit_callbacks.append(callback)

    def end_offset_for_epoch(self, leader_epoch: int) -> tuple[int, int]:
        """Return the largest known epoch up to `leader_epoch` and its end offset, or (-1, -1) if there is none.

        The current epoch ends at the log end offset (KIP-101).
        """
        return self.log.end_offset_for_epoch(leader_epoch)

    # -- deleting records --

    @property
    def has_resigned(self) -> bool:
        """Whether this broker has lost the leadership that this object stands for."""
        return self._resigned_code != errors.NONE

    def delete_records(self, offset: int, *, ignores_policy: bool = False) -> int:
        """Delete the records below `offset`, and return the new log start offset. Raises KafkaError.

        An `offset` of -1 means the high watermark.
        """
        return self.log.delete_records(offset, ignores_policy=ignores_policy)

    def when_deleted(self, offset: int, done: Callable[[int, int], None]) -> None:
        """Call `done(error code, low watermark)` when the low watermark has reached `offset`, or on an error."""
        if self._resigned_code:
            done(self._resigned_code, -1)
            return
        self._low_waiters.append((offset, done))
        self.check_low_watermark()

    def check_low_watermark(self) -> None:
        """Run the `when_deleted` callbacks whose offset the low watermark has reached.

        This is called when a replica's log start offset advances, a replica dies, or the ISR changes.
        """
        if not self._low_waiters:
            return
        low = self.low_watermark
        reached = [done for offset, done in self._low_waiters if offset <= low]
        self._low_waiters = [(offset, done) for offset, done in self._low_waiters if offset > low]
        for done in reached:
            done(errors.NONE, low)

    @property
    def low_watermark(self) -> int:
        """The lowest log start offset among the replicas that are alive or in sync."""
        if self.replication is None or self._context is None:
            return self.log.log_start_offset
        return self.replication.low_watermark(self.log.log_start_offset, self._context.is_alive)
