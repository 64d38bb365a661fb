"""Finds the stalled followers, which do not replicate until the test acts, and the partitions that they block.

A follower is stalled if it is dead, paused or isolated, or if a fault rule holds its fetches or makes them all fail. A
follower behind a `delay` or a `throttle` is only slow, and so is one that fails now and then.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING, Final

from klamm.client import configs, topics
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.faults.rules import Rule
    from klamm.kproto.request import TopicPartition
    from klamm.runtime.steps import Work

_MIN_ISR: Final = "min.insync.replicas"


class StalledFollower(NamedTuple):
    """A broker that does not replicate. If a `rule` is the cause, that holds only for its topics on `leader`."""

    follower: int
    leader: int | None = None
    rule: Rule | None = None

    def affects(self, topic: str, partition: topics.Partition) -> bool:
        if self.rule is None:
            return True
        from klamm.faults.items import Item

        item = Item(topic=topic, partition=partition.index)
        return partition.leader_id == self.leader and self.rule.matches_item(item)


class _Placement(NamedTuple):
    topic: str
    partition: topics.Partition
    min_isr: int


async def stalled_followers(call: ControlCall, absent: Collection[int]) -> list[StalledFollower]:
    """Return the stalled followers. `absent` has the nodes that were already dead, or did not respond."""
    brokers = {node.serving.node_id: node for node in call.cluster.brokers}
    dead = [node_id for node_id, node in brokers.items() if node_id in absent or not call.cluster.is_available(node)]
    stalled = [StalledFollower(node_id) for node_id in dead]
    rules = _stalling_rules(call)
    if not rules:
        return stalled
    for leader_id in sorted(brokers.keys() - dead):
        for rule_id, follower_id in await call.run_on(brokers[leader_id], _hit_followers):
            if rule_id in rules:
                stalled.append(StalledFollower(follower_id, leader_id, rules[rule_id]))
    return stalled


async def stalled_partitions(
    call: ControlCall, partitions: Collection[TopicPartition], stalled: Sequence[StalledFollower]
) -> set[TopicPartition]:
    """Return the partitions whose high watermark cannot advance because of the `stalled` followers."""
    if not stalled:
        return set()
    placements = await call.run_on_any_broker(placements_of, set(partitions))
    return {(each.topic, each.partition.index) for each in placements if _is_blocked(each, stalled)}


def _is_blocked(placement: _Placement, stalled: Sequence[StalledFollower]) -> bool:
    """Return whether a stalled follower is in the ISR, or too few others are left for min.insync.replicas."""
    topic, partition, min_isr = placement
    followers = {each.follower for each in stalled if each.affects(topic, partition)}
    working = set(partition.replicas) - followers
    return not followers.isdisjoint(partition.isr) or len(working) < min(min_isr, len(partition.replicas))


def _stalling_rules(call: ControlCall) -> dict[int, Rule]:
    """Return the active rules that keep a follower stalled once they have hit it, by their id."""
    if not call.cluster.fault_rules:
        return {}
    from klamm.faults import rules

    stalling = {}
    for rule in call.cluster.fault_rules:
        waits_for_response = rule.do in (rules.HOLD, rules.DROP)
        fails_again = rule.do in (rules.ERROR, rules.CLOSE, rules.CUT) and rule.applies_next
        if rule.followers is not None and (waits_for_response or fails_again):
            stalling[rule.id] = rule
    return stalling


# -- inside a broker --


def _hit_followers(context: NodeContext) -> list[tuple[int, int]]:
    """Return (rule id, follower id) for each follower whose fetch from this broker a current rule has hit."""
    from klamm.server.network.injected_fault import faults_of

    faults = faults_of(context.broker)
    return [(rule.id, follower_id) for rule in faults.rules for follower_id in faults.hit_followers(rule)]


def placements_of(context: NodeContext, partitions: set[TopicPartition]) -> Work[list[_Placement]]:
    names = sorted({name for name, _ in partitions})
    settings = yield from context.run(configs.describe_configs(configs.TOPIC, names, keys=[_MIN_ISR]))
    placements = []
    for topic in (yield from context.run(topics.list_topics(settings))):
        setting = settings[topic.name][0]  # only one key was requested
        min_isr = int(setting.value or 1)
        for partition in topic.partitions:
            if (topic.name, partition.index) in partitions:
                placements.append(_Placement(topic.name, partition, min_isr))  # noqa: PERF401
    return placements
