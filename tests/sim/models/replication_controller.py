"""The controller of the simulation of replication: Kafka's rules for the state of one partition."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, NamedTuple

from klamm.kproto import errors

if TYPE_CHECKING:
    from klamm.server.replication.isr import IsrChange
    from tests.sim.models.replication import SimBroker, World

CONTROLLER = 0
"""The controller's id in the network."""
SESSION_CHECKS = 3


class BrokerState(NamedTuple):
    """What the metadata has of one broker. `is_offline`: the directory of its replica has failed."""

    epoch: int
    fenced: bool
    is_offline: bool = False

    @property
    def may_lead(self) -> bool:
        return not (self.fenced or self.is_offline)


class Metadata(NamedTuple):
    """What the controller publishes; `version` grows by one with each change."""

    version: int
    leader: int
    leader_epoch: int
    partition_epoch: int
    isr: tuple[int, ...]
    elr: tuple[int, ...]
    brokers: dict[int, BrokerState]


class Controller:
    """Kafka's rules for one partition, with eligible leader replicas (KIP-966); it never crashes."""

    def __init__(self, world: World, ids: Iterable[int], min_isr: int) -> None:
        self.world, self.min_isr = world, min_isr
        ids = tuple(ids)
        self.replicas = ids
        self.now = Metadata(1, ids[0], 0, 0, ids, (), {i: BrokerState(i, False) for i in ids})
        self.last_epoch = max(ids)
        self.missed = dict.fromkeys(ids, 0)
        self._fetching: set[int] = set()

    def _publish(self, **fields: Any) -> None:
        self.now = self.now._replace(version=self.now.version + 1, **fields)
        self.world.checker.is_due = True
        for broker in self.world.brokers.values():
            self.tell(broker)

    def tell(self, broker: SimBroker) -> None:
        """Have a broker fetch the metadata. What is published before its fetch arrives comes in one go."""
        if broker.node_id not in self._fetching:
            self._fetching.add(broker.node_id)
            world = self.world
            busy_ms = world.random.choice((0, 0, 0, 0, 100, 400)) if world.is_chaos else 0
            world.after(busy_ms, world.send_surely, broker.node_id, CONTROLLER, self._on_fetch, broker)

    def _on_fetch(self, broker: SimBroker) -> None:
        self._fetching.discard(broker.node_id)
        self.world.send(CONTROLLER, broker.node_id, broker.on_metadata, self.now, is_reliable=True)

    def check_sessions(self) -> None:
        world = self.world
        for broker in world.brokers.values():
            i = broker.node_id
            is_heard = broker.is_up and not world.is_cut(i, CONTROLLER) and not world.is_cut(CONTROLLER, i)
            self.missed[i] = 0 if is_heard else self.missed[i] + 1
            if is_heard and broker.epoch != self.now.brokers[i].epoch:
                self._register(broker)
            elif self.missed[i] >= SESSION_CHECKS and not self.now.brokers[i].fenced:
                self._fence(i)
            elif is_heard and self.now.brokers[i].fenced and broker.known == self.now.version:
                self._unfence(i)
            elif is_heard and broker.is_disk_failed and not self.now.brokers[i].is_offline:
                self._lose_directory(i)
        world.after(100, self.check_sessions)

    def elect_preferred(self, period_ms: float) -> None:
        """Elect the first replica, as `auto.leader.rebalance.enable` does; often another one soon after it.

        Which one is the first changes, as by a reassignment. Brokers that fetch the metadata late see the last of two
        quick changes only.
        """
        world, draw = self.world, self.world.random
        if not world.is_chaos:
            return
        in_sync = [i for i in self.now.isr if self.now.brokers[i].may_lead]
        if in_sync:
            first = draw.choice(in_sync)
            self.replicas = (first, *(i for i in self.replicas if i != first))
            if self.now.leader not in (-1, first):
                leader_epoch = self.next_leader_epoch(self.now.leader_epoch)
                self._publish(leader=first, leader_epoch=leader_epoch, partition_epoch=self.now.partition_epoch + 1)
        wait_ms = world.delay_ms * 3 if draw.random() < 0.4 else period_ms
        world.after(draw.uniform(0.2, 1.8) * wait_ms, self.elect_preferred, period_ms)

    def _register(self, broker: SimBroker) -> None:
        """Another life of a broker: after an unclean stop nobody knows what it still has."""
        i = broker.node_id
        self.last_epoch += 1
        broker.epoch = self.last_epoch
        brokers = {**self.now.brokers, i: BrokerState(self.last_epoch, True)}
        isr, elr = self.now.isr, self.now.elr
        if not broker.was_clean:
            elr = tuple(j for j in elr if j != i)
            if i in isr:
                isr, elr = self._without(i)
                elr = tuple(j for j in elr if j != i)
        else:
            isr, elr = self._without(i)
        self._change(isr, elr, brokers)

    def _fence(self, i: int) -> None:
        isr, elr = self._without(i)
        self._change(isr, elr, {**self.now.brokers, i: self.now.brokers[i]._replace(fenced=True)})

    def _lose_directory(self, i: int) -> None:
        isr, elr = self._without(i)
        self._change(isr, elr, {**self.now.brokers, i: self.now.brokers[i]._replace(is_offline=True)})

    def _unfence(self, i: int) -> None:
        brokers = {**self.now.brokers, i: self.now.brokers[i]._replace(fenced=False)}
        self._change(self.now.isr, self.now.elr, brokers)

    def _without(self, i: int) -> tuple[tuple[int, ...], tuple[int, ...]]:
        isr = tuple(j for j in self.now.isr if j != i)
        return isr, self._eligible(isr)

    def _eligible(self, isr: tuple[int, ...]) -> tuple[int, ...]:
        if len(isr) >= self.min_isr:
            return ()
        return tuple(sorted({*self.now.isr, *self.now.elr} - set(isr)))

    def _change(self, isr: tuple[int, ...], elr: tuple[int, ...], brokers: dict[int, BrokerState]) -> None:
        now = self.now
        leader, leader_epoch = now.leader, now.leader_epoch
        has_moved = leader < 0 or not brokers[leader].may_lead or leader not in isr
        if has_moved:
            leader = next((i for i in self.replicas if i in isr and brokers[i].may_lead), -1)
            if leader < 0:
                leader = next((i for i in self.replicas if i in elr and brokers[i].may_lead), -1)
                if leader >= 0:
                    isr, elr = (leader,), tuple(i for i in elr if i != leader)
        if leader != now.leader:
            leader_epoch = self.next_leader_epoch(leader_epoch)
        is_same = (leader, leader_epoch, isr, elr) == (now.leader, now.leader_epoch, now.isr, now.elr)
        self._publish(
            leader=leader,
            leader_epoch=leader_epoch,
            partition_epoch=now.partition_epoch + (not is_same),
            isr=isr,
            elr=elr,
            brokers=brokers,
        )

    def next_leader_epoch(self, leader_epoch: int) -> int:
        return leader_epoch + 1

    def alter_partition(self, broker_id: int, change: IsrChange) -> tuple[int, Metadata]:
        now = self.now
        if now.leader != broker_id or change.leader_epoch != now.leader_epoch:
            return errors.FENCED_LEADER_EPOCH, now
        if change.partition_epoch != now.partition_epoch:
            return errors.INVALID_UPDATE_VERSION, now
        for i, epoch in change.isr:
            if not now.brokers[i].may_lead or epoch not in (-1, now.brokers[i].epoch):
                return errors.INELIGIBLE_REPLICA, now
        isr = tuple(i for i, _ in change.isr)
        if isr != now.isr:
            self._publish(isr=isr, elr=self._eligible(isr), partition_epoch=now.partition_epoch + 1)
        return errors.NONE, self.now
