"""Simulated brokers, a controller and a network that exercise `replication/isr.py` and `following.py` on one partition.

Time is a queue of events, and a seed determines all random choices. A crash loses unsynced records, and messages are
delayed, lost, duplicated and reordered. The checker examines every new high watermark, election and truncation:
committed records must be the same on all brokers, and must never be lost.
"""

from __future__ import annotations

import heapq
import random
from collections.abc import Callable
from typing import Any, NamedTuple

from klamm.kproto import errors
from klamm.log.partition.epoch_checkpoint import LeaderEpochs
from klamm.server.replication import following
from klamm.server.replication.following import FetchState, State
from klamm.server.replication.isr import IsrChange, Replication
from tests.sim.checks.replication import Checker
from tests.sim.models.replication_controller import CONTROLLER, Controller, Metadata

LAG_MAX_MS = 500
RPC_TIMEOUT_MS = 400


class SimLog:
    """A log of (epoch, value). What is below `synced` survives a crash, and a part of the rest may."""

    def __init__(self) -> None:
        self.entries: list[tuple[int, int]] = []
        self.epochs = LeaderEpochs()
        self.checkpointed_epochs: list[tuple[int, int]] = []
        self.synced = 0
        self.high_watermark = 0

    @property
    def log_end_offset(self) -> int:
        return len(self.entries)

    def end_offset_for_epoch(self, epoch: int) -> tuple[int, int]:
        return self.epochs.end_offset_for(epoch, len(self.entries))

    def append(self, epoch: int, value: int) -> None:
        if epoch != self.epochs.latest_epoch:
            self.epochs.assign(epoch, len(self.entries))
        self.entries.append((epoch, value))

    def truncate(self, offset: int) -> None:
        del self.entries[offset:]
        self.epochs.truncate_from_end(min(offset, len(self.entries)))
        self.synced = min(self.synced, len(self.entries))

    def crash(self, kept: int, checkpointed: int) -> None:
        del self.entries[kept:]
        self.epochs = self.recovered_epochs()
        self.synced = min(self.synced, kept)
        self.high_watermark = min(checkpointed, kept)

    def recovered_epochs(self) -> LeaderEpochs:
        """The epochs after a crash are those of the records, not those of an older checkpoint."""
        epochs = LeaderEpochs()
        for offset, (epoch, _) in enumerate(self.entries):
            epochs.assign(epoch, offset)
        return epochs

    def sync(self) -> None:
        self.synced = self.log_end_offset
        self.checkpointed_epochs = self.epochs.entries()


class Fetch(NamedTuple):
    """A follower's request."""

    replica_id: int
    broker_epoch: int
    leader_epoch: int
    offset: int
    last_epoch: int


class Answer(NamedTuple):
    """A leader's response."""

    code: int = errors.NONE
    entries: tuple[tuple[int, int], ...] = ()
    high_watermark: int = -1
    diverging: tuple[int, int] | None = None
    log_end: int = 0


class SimBroker:
    """One broker: its log, and its role according to the last metadata it got."""

    def __init__(self, world: World, node_id: int) -> None:
        self.world, self.node_id = world, node_id
        self.log = SimLog()
        self.is_up = True
        self.is_disk_failed = False
        self.was_clean = True
        self.epoch = node_id
        self.life = 0
        self.known = 0
        self.metadata: Metadata | None = None
        self.leading: Replication | None = None
        self.following: FetchState | None = None
        self.fetch_pause = world.random.choice((1, 1, 10))
        """How slow it is as a follower."""
        self.waiting: list[tuple[int, int]] = []
        self._fetch_id = 0

    # -- life --

    def stop(self, *, clean: bool) -> None:
        log, draw = self.log, self.world.random
        # As in Kafka, the file of a clean shutdown has the broker epoch, and is ignored without one.
        clean = clean and not self.is_disk_failed
        self.is_up, self.was_clean = False, clean and self.epoch >= 0
        self.life += 1
        self._resign()
        if clean:
            log.sync()
        else:
            # A killed process loses nothing that was written, a power cut may.
            kept = log.log_end_offset if draw.random() < 0.5 else draw.randint(log.synced, log.log_end_offset)
            log.crash(kept, draw.randint(0, log.high_watermark))
            self.world.checker.log_lost(self, kept)

    def fail_disk(self) -> None:
        """The directory of the log goes offline; the broker stays and reports it with a heartbeat."""
        if self.is_up:
            self.is_disk_failed = True
            self._resign()

    def replace_disk(self) -> None:
        """Replace a failed disk by an empty one, while the broker is stopped."""
        self.log = SimLog()
        self.world.checker.log_lost(self, 0)

    def start(self) -> None:
        if not self.is_up:
            self.is_up, self.is_disk_failed = True, False
            self.epoch = -1  # assigned by the controller
            self.known = 0
            self.metadata = None
            world = self.world
            world.controller.tell(self)
            world.after(LAG_MAX_MS / 2, self.check_isr, self.life)
            world.after(world.random.uniform(5, 80), self.sync, self.life)

    def sync(self, life: int) -> None:
        if life == self.life:
            self.log.sync()
            self.world.after(self.world.random.uniform(20, 400), self.sync, life)

    # -- roles --

    def on_metadata(self, metadata: Metadata) -> None:
        if not self.is_up or metadata.version <= self.known:
            return
        if metadata.brokers[self.node_id].epoch != self.epoch:
            # Roles from before the restart, when the log may have had more records: wait for the new registration.
            self.known = metadata.version
            return
        before, self.metadata, self.known = self.metadata, metadata, metadata.version
        if self.is_disk_failed:
            return
        if metadata.leader == self.node_id:
            self._lead(metadata)
        elif before is None or before.leader_epoch != metadata.leader_epoch or self.leading is not None:
            self._follow(metadata)

    def _resign(self) -> None:
        self.leading = self.following = None
        self.waiting.clear()
        self._fetch_id += 1

    def _lead(self, metadata: Metadata) -> None:
        world, log = self.world, self.log
        replication = self.leading
        if replication is None:
            world.checker.elected(self, metadata)
            replication = self.leading = Replication(self.node_id, LAG_MAX_MS)
            replication.min_isr = world.controller.min_isr
            self.following = None
            self._fetch_id += 1
        replication.lead(
            world.controller.replicas,
            metadata.isr,
            metadata.leader_epoch,
            metadata.partition_epoch,
            log.log_end_offset,
            world.now_ms,
        )
        log.epochs.assign(metadata.leader_epoch, log.log_end_offset)
        self.advance()

    def _follow(self, metadata: Metadata) -> None:
        log = self.log
        self._resign()
        if metadata.leader >= 0:
            self.following = following.begin(
                metadata.leader_epoch, log.epochs.latest_epoch, log.log_end_offset, log.high_watermark
            )
            if self.following.state is State.TRUNCATING:
                self._cut(self.following.fetch_offset)
            self._fetch()

    def is_eligible(self, replica_id: int, broker_epoch: int | None) -> bool:
        assert self.metadata is not None
        known = self.metadata.brokers[replica_id]
        return not known.fenced and broker_epoch is not None and broker_epoch in (-1, known.epoch)

    # -- leading --

    def produce(self, value: int) -> None:
        replication = self.leading
        if replication is None or replication.is_under_min_isr:
            return
        self.log.append(replication.leader_epoch, value)
        self.waiting.append((self.log.log_end_offset, value))
        self.advance()

    def advance(self) -> None:
        replication, log = self.leading, self.log
        if replication is None:
            return
        offset = replication.high_watermark(log.log_end_offset, self.world.now_ms, self.is_eligible)
        if offset is not None and offset > log.high_watermark:
            self._commit(min(offset, log.log_end_offset))
            while self.waiting and self.waiting[0][0] <= log.high_watermark:
                end, value = self.waiting.pop(0)
                if replication.has_enough_for_acks:
                    self.world.checker.acknowledged(end - 1, value)

    def _commit(self, high_watermark: int) -> None:
        before, self.log.high_watermark = self.log.high_watermark, high_watermark
        self.world.checker.committed_at(self, before, high_watermark)

    def on_fetch(self, fetch: Fetch) -> Answer | None:
        """The response to a follower, as in `server/fetching/follower_fetch.py`."""
        replication, log, metadata = self.leading, self.log, self.metadata
        if not self.is_up:
            return None
        if replication is None or metadata is None:
            return Answer(errors.NOT_LEADER_OR_FOLLOWER)
        if fetch.leader_epoch != replication.leader_epoch:
            is_old = fetch.leader_epoch < replication.leader_epoch
            return Answer(errors.FENCED_LEADER_EPOCH if is_old else errors.UNKNOWN_LEADER_EPOCH)
        if fetch.broker_epoch < metadata.brokers[fetch.replica_id].epoch:
            return Answer(errors.NOT_LEADER_OR_FOLLOWER)
        if fetch.last_epoch >= 0:
            epoch, end = log.end_offset_for_epoch(fetch.last_epoch)
            if end < 0:
                return Answer(errors.OFFSET_OUT_OF_RANGE, log_end=log.log_end_offset)
            if epoch < fetch.last_epoch or end < fetch.offset:
                return Answer(diverging=(epoch, end), high_watermark=log.high_watermark)
        if fetch.offset > log.log_end_offset:
            return Answer(errors.OFFSET_OUT_OF_RANGE, log_end=log.log_end_offset)
        entries = tuple(log.entries[fetch.offset : fetch.offset + self.world.random.randint(1, self.world.fetch_max)])
        self._fetched(replication, fetch)
        return Answer(entries=entries, high_watermark=log.high_watermark)

    def _fetched(self, replication: Replication, fetch: Fetch) -> None:
        follower, log = replication.followers[fetch.replica_id], self.log
        follower.fetched(fetch.offset, 0, log.log_end_offset, self.world.now_ms, fetch.broker_epoch)
        if fetch.replica_id not in replication.isr:
            change = replication.expansion(fetch.replica_id, log.high_watermark, self.epoch, self.is_eligible)
            if change is not None:
                self._propose(change)
        self.advance()

    def check_isr(self, life: int) -> None:
        if life != self.life:
            return
        if self.leading is not None:
            change = self.leading.shrink(self.log.log_end_offset, self.world.now_ms, self.epoch)
            if change is not None:
                self._propose(change)
            self.advance()
        self.world.after(LAG_MAX_MS / 2, self.check_isr, life)

    def _propose(self, change: IsrChange) -> None:
        world, replication, life = self.world, self.leading, self.life

        def arrived() -> None:
            code, now = world.controller.alter_partition(self.node_id, change)
            world.send(CONTROLLER, self.node_id, answered, code, now)

        def answered(code: int, now: Metadata) -> None:
            if replication is None or self.leading is not replication or life != self.life:
                return
            if code:
                if replication.refused(change, code):
                    self._propose(change)
            elif replication.altered(change, now.leader_epoch, now.partition_epoch, now.isr, 0):
                self.advance()

        def expired() -> None:
            if replication is not None and self.leading is replication and replication.is_under_way(change):
                answered(errors.REQUEST_TIMED_OUT, world.controller.now)

        world.send(self.node_id, CONTROLLER, arrived)
        world.after(RPC_TIMEOUT_MS, expired)

    # -- following --

    def _fetch(self) -> None:
        state, metadata, world = self.following, self.metadata, self.world
        if state is None or metadata is None or metadata.leader < 0 or state.state is State.FAILED:
            return
        self._fetch_id += 1
        fetch_id, life = self._fetch_id, self.life
        leader = world.brokers[metadata.leader]
        fetch = Fetch(self.node_id, self.epoch, state.leader_epoch, state.fetch_offset, state.last_fetched_epoch)

        def arrived() -> None:
            answer = leader.on_fetch(fetch)
            if answer is not None:
                world.send(leader.node_id, self.node_id, answered, answer)

        def answered(answer: Answer) -> None:
            if fetch_id == self._fetch_id and life == self.life:
                self._take(state, answer)

        def expired() -> None:
            if fetch_id == self._fetch_id and life == self.life:
                self._fetch()

        world.send(self.node_id, leader.node_id, arrived)
        world.after(RPC_TIMEOUT_MS, expired)

    def _take(self, state: FetchState, answer: Answer) -> None:
        log = self.log
        wait_ms = 5.0
        if answer.code:
            verdict = following.action_for_error(answer.code, state.leader_epoch, state.leader_epoch)
            wait_ms = 50
            if verdict is following.ErrorAction.ASK_OFFSETS:
                self._cut(following.restart(log.log_end_offset, 0, answer.log_end).offset)
                state.resume(log.log_end_offset, log.epochs.latest_epoch)
            elif verdict is following.ErrorAction.FAIL:
                state.state = State.FAILED
        elif answer.diverging is not None:
            self._cut(following.truncation(log, *answer.diverging, state.fetch_offset).offset)
            state.resume(log.log_end_offset, log.epochs.latest_epoch)
        else:
            for epoch, value in answer.entries:
                log.append(epoch, value)
            state.fetched(log.log_end_offset, log.epochs.latest_epoch, answer.high_watermark)
            high_watermark = self.bounded(answer.high_watermark)
            if high_watermark > log.high_watermark:
                self._commit(high_watermark)
            wait_ms = 1.0 if answer.entries else 20.0
        self._fetch_id += 1
        wait_ms *= self.fetch_pause if self.world.is_chaos else 1
        self.world.after(wait_ms * self.world.random.uniform(0.5, 1.5), self._fetch_again, self._fetch_id, self.life)

    def bounded(self, high_watermark: int) -> int:
        """A follower commits the records that it has and its leader has committed."""
        return min(high_watermark, self.log.log_end_offset)

    def _fetch_again(self, fetch_id: int, life: int) -> None:
        if fetch_id == self._fetch_id and life == self.life:
            self._fetch()

    def _cut(self, offset: int) -> None:
        self.world.checker.cut(self, offset)
        self.log.truncate(offset)


class World:
    """The heap, the network and the faults of one seed."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.now_ms = 0.0
        self.steps = 0
        self._heap: list[tuple[float, int, Callable[..., None], tuple[Any, ...]]] = []
        self._count = 0
        self.cut: set[tuple[int, int]] = set()
        self.is_chaos = True
        draw = self.random
        self.loss = draw.choice((0.0, 0.02, 0.1))
        self.delay_ms = draw.choice((1.0, 5.0, 30.0))
        self.fetch_max = draw.choice((5, 50))
        """The maximum of records in a fetch. If it is low, followers lag behind a busy leader."""
        count = draw.choice((2, 3, 3, 3, 4, 5))
        self._slowness = {i: draw.choice((1, 1, 4)) for i in range(1, count + 1)}
        self.checker = Checker()
        self.brokers = {i: SimBroker(self, i) for i in range(1, count + 1)}
        self.controller = Controller(self, self.brokers, draw.randint(2, max(2, count - 1)))
        for broker in self.brokers.values():
            self.controller.tell(broker)
            self.after(LAG_MAX_MS / 2, broker.check_isr, 0)
            self.after(draw.uniform(5, 80), broker.sync, 0)
        self.after(100, self.controller.check_sessions)
        period_ms = draw.choice((100, 500, 0))
        if period_ms:
            self.after(period_ms, self.controller.elect_preferred, period_ms)

    def after(self, delay_ms: float, call: Callable[..., None], *arguments: Any) -> None:
        self._count += 1
        heapq.heappush(self._heap, (self.now_ms + delay_ms, self._count, call, arguments))

    def is_cut(self, sender: int, receiver: int) -> bool:
        return (sender, receiver) in self.cut

    def send(
        self, sender: int, receiver: int, call: Callable[..., None], *arguments: Any, is_reliable: bool = False
    ) -> None:
        """`is_reliable`: the message arrives eventually, like metadata, which brokers fetch until they have it."""
        draw = self.random
        if self.is_chaos and self.is_cut(sender, receiver):
            if is_reliable:
                self.after(50, self.send_surely, sender, receiver, call, *arguments)
            return
        if not is_reliable and self.is_chaos and draw.random() < self.loss:
            return
        delay_ms = self.delay_ms * draw.uniform(0.2, 1.8) * self._slowness.get(sender, 1)
        if self.is_chaos and draw.random() < 0.05:
            delay_ms = min(delay_ms * draw.choice((10, 40)), 2000)
        self.after(delay_ms, call, *arguments)
        if not is_reliable and self.is_chaos and draw.random() < self.loss:
            self.after(delay_ms * draw.uniform(1, 20), call, *arguments)

    def send_surely(self, sender: int, receiver: int, call: Callable[..., None], *arguments: Any) -> None:
        self.send(sender, receiver, call, *arguments, is_reliable=True)

    def run_until(self, end_ms: float) -> None:
        heap = self._heap
        while heap and heap[0][0] <= end_ms:
            self.now_ms, _, call, arguments = heapq.heappop(heap)
            self.steps += 1
            call(*arguments)
            if self.checker.is_due:
                self.checker.look(self)
        self.now_ms = end_ms
