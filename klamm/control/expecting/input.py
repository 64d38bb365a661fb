"""Collects the facts about a test's input for `evidence.py`: who has been sent it, and who has committed it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.client import groups
from klamm.control.disruptions.groups import on_coordinator
from klamm.control.expecting.evidence import InputFacts, Subscriber
from klamm.control.names import is_for_retries
from klamm.control.tracking.consumers import former_topics, reads_of
from klamm.control.tracking.ledger import Ledger, inputs_of
from klamm.control.tracking.log_ends import log_ends, starts_of
from klamm.control.waiting.waits import disconnected, group_lags, subscribed
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError

if TYPE_CHECKING:
    from collections.abc import Mapping

    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.kproto.request import TopicPartition
    from klamm.runtime.steps import Work


def produced_beside(call: ControlCall, topic: str) -> dict[TopicPartition, range]:
    """Return the offsets that the test has produced in other topics than `topic`."""
    return {(name, index): offsets for (name, index), offsets in inputs_of(call).items() if name != topic}


async def input_facts(call: ControlCall, topic: str) -> InputFacts:
    """Return the facts about all topics except the expected one. Raises KafkaError."""
    scope, ledger = call.scope.heir, call.cluster.singleton(Ledger)
    starts, produced = starts_of(call), produced_beside(call, topic)
    omitted = {topic, *scope.foreign_topics.difference(name for name, _ in produced)}
    ends = {key: end for key, end in (await call.run_on_any_broker(log_ends)).items() if key.topic not in omitted}
    firsts = {key.partition: starts.get(key, 0) for key, end in ends.items() if end > starts.get(key, 0)}
    firsts |= {partition: offsets.start for partition, offsets in produced.items()}  # also a shared fixture's
    subscribers = [each for each in await _subscribers(call, firsts) if not each.has_given_up(produced)]
    if not subscribers and not produced and (seed := call.cluster.seed) is not None:
        # Declared records are the input only if there is no other. Otherwise they are reference data.
        declared = {key.partition: 0 for key, end in ends.items() if end and seed.records.get(key.topic)}
        subscribers, firsts = await _subscribers(call, declared), firsts | declared
    later = await call.run_on_any_broker(log_ends)
    grown = [key.partition for key, end in later.items() if end > ends.get(key, 0) and key.topic not in omitted]
    read_topics = {name for each in subscribers for name, _ in each.lags}
    retries = [
        (name, index)
        for name, index in firsts
        if is_for_retries(name) and name not in ledger.used_topics and any(each in name for each in read_topics)
    ]
    own = {key: offsets for key, offsets in scope.inputs.items() if key in produced}
    reads = await reads_of(call.cluster)
    # The topic's records from a shared fixture's setup do not count, so neither does the input that has caused them.
    since_s = scope.set_up_s.get(topic, scope.reads_since_s)
    return InputFacts(produced, firsts, subscribers, reads, retries, grown, own, since_s, ledger.sought_groups)


async def _subscribers(call: ControlCall, firsts: Mapping[TopicPartition, int]) -> list[Subscriber]:
    subscribers = []
    for listed in await call.run_on_any_broker(_groups) if firsts else ():
        try:
            subscribers.append(await on_coordinator(call, listed.group_id, _subscriber, listed, firsts))
        except KafkaError as error:
            if error.code != errors.GROUP_ID_NOT_FOUND:  # it has just been deleted, or has changed its type
                raise
    return [each for each in subscribers if each.lags]


# -- inside a broker --


def _groups(context: NodeContext) -> Work[list[groups.ListedGroup]]:
    return context.run(groups.list_groups())


def _subscriber(
    context: NodeContext, group_id: str, listed: groups.ListedGroup, firsts: Mapping[TopicPartition, int]
) -> Work[Subscriber]:
    """Return a group's lag in the topics that it subscribes to, or in which it has committed some input.

    The commits reveal a consumer that assigns its partitions itself, or has stopped. The subscriptions of killed
    members do not count, because they may be left from an earlier test.
    """
    committed = yield from context.run(groups.committed_offsets(group_id, listed.type, firsts))
    topics = {name for (name, index), each in committed.items() if each.offset > firsts.get((name, index), each.offset)}
    has_left = bool(listed.protocol_type)  # a group of consumers that assign their partitions has none
    if listed.state != "Empty":
        group = yield from context.run(groups.describe_group(group_id, [listed.type]))
        if len(disconnected(context, group)) < len(group.members):
            has_left = False
            topics.update(name for name, _ in (yield from subscribed(context, group_id)))
            if group.state != "Stable":  # a classic group has no subscription while it rebalances
                topics.update((yield from former_topics(context, group_id)))
    partitions = {(name, index) for name, index in firsts if name in topics}
    lags = (yield from group_lags(context, group_id, partitions, 0)) if partitions else {}
    return Subscriber(group_id, listed.type == groups.SHARE, lags, has_left)
