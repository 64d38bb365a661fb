"""The control `reset`: the state after the start, while clients stay connected.

The internal topics stay, so that clients keep their coordinators. Topics go before groups: a member that joins again
finds no record of the last test.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

from klamm.client import groups, topics
from klamm.control.baseline import Baseline, restore_metadata
from klamm.control.errors import NotYet
from klamm.control.groups import commit, group_of, remove_members
from klamm.control.inside import Inside
from klamm.control.order import Order
from klamm.control.presence import Presence
from klamm.control.returning import prepare_return
from klamm.control.seeding import Seed, plant
from klamm.control.topics import Deleted
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.runtime.steps import Work
from klamm.server.topic_listing import INTERNAL_TOPICS

if TYPE_CHECKING:
    from klamm.coordinators.transactions.transaction_shard import TransactionShard
    from klamm.log.machine import Decision


async def reset(order: Order) -> dict[str, Any]:
    await order.require_all_brokers()
    for forget in list(order.cluster.on_reset.values()):
        await forget(order)
    await order.settle()
    await restore_metadata(order, order.cluster.kept(Baseline))
    await order.settle()
    await order.until(lambda: order.on_brokers(_abort_transactions))
    await order.until(partial(_delete_all, order))
    await order.settle()
    if (seed := order.cluster.seed) is not None:
        await plant(Seed(seed.topics), order)
    dissolved: set[str] = set()
    await order.until(partial(_dissolve_groups, order, dissolved))
    await await_expelled(order)
    if seed is not None:
        await plant(seed._replace(topics=()), order)
    await order.until(lambda: order.on_brokers(_finish))
    await order.settle()
    return {}


async def _delete_all(order: Order) -> None:
    declared = (order.cluster.seed or Seed()).topics
    await prepare_return(order, {topic.name: max(topic.partitions, 0) for topic in declared})
    order.cluster.kept(Deleted).names.update(await order.on_any(_delete_topics))


async def _dissolve_groups(order: Order, done: set[str]) -> None:
    """Each group once: those whose members have joined again belong to the next test."""
    for node in order.brokers:
        has_members = await order.on(node, _groups)
        # On all brokers: the coordinator can move before the next heartbeat.
        await order.on_brokers(_note_dissolved, [group_id for group_id, has in has_members.items() if has])
        for group_id in has_members:
            if group_id not in done:
                await order.on(node, _dissolve, group_id)
                done.add(group_id)


async def await_expelled(order: Order) -> None:
    """Wait until connected members know that they are expelled: until then they would read on from their positions."""
    await order.until(lambda: order.on_brokers(_check_aware))


def _abort_transactions(inside: Inside) -> Work[None]:
    """Transactional ids stay, so that a producer without an open transaction can go on."""
    yield
    if not inside.broker.has_transactions:
        return
    runtime, pending = inside.broker.transactions.runtime, []
    if runtime.is_loading:
        raise KafkaError(errors.COORDINATOR_LOAD_IN_PROGRESS)
    for shard in runtime.shards:
        for transactional_id in list(shard.transactions):
            runtime.run(transactional_id, partial(_abort, transactional_id))
            if shard.transactions[transactional_id].is_ending:
                pending.append(transactional_id)
    if pending:
        raise NotYet(f"the transaction of {pending[0]} has not ended")


def _abort(transactional_id: str, shard: TransactionShard) -> Decision[None, Any]:
    return shard.abort(transactional_id)


def _delete_topics(inside: Inside) -> Work[list[str]]:
    if names := [name for name in inside.broker.metadata.image.topics.by_name if name not in INTERNAL_TOPICS]:
        yield from inside.run(topics.delete_topics(names, if_exists=True))
    return names


def _note_dissolved(inside: Inside, group_ids: list[str]) -> Work[None]:
    inside.broker.groups.dissolved.update(group_ids)
    yield


def _groups(inside: Inside) -> Work[dict[str, bool]]:
    """Whether each has members."""
    yield
    runtime = inside.broker.groups.runtime
    if runtime.is_loading:
        raise KafkaError(errors.COORDINATOR_LOAD_IN_PROGRESS)
    return {group_id: not group.is_empty for shard in runtime.shards for group_id, group in shard.groups.items()}


def _dissolve(inside: Inside, group_id: str) -> Work[None]:
    try:
        is_share = group_of(inside, group_id).type_name == groups.SHARE
        if remove_members(inside, group_id):
            inside.broker.groups.dissolved.add(group_id)
        if is_share:  # the share coordinator has a part of it
            yield from inside.run(groups.delete_group(group_id))
        else:
            yield from commit(inside, group_id, lambda shard: shard.listing.delete_groups([group_id]))
    except KafkaError as error:
        # A member that is back already keeps its share group, whose offsets have gone with their topics.
        if error.code not in (errors.GROUP_ID_NOT_FOUND, errors.NON_EMPTY_GROUP):
            raise


def _check_aware(inside: Inside) -> Work[None]:
    yield
    for group_id, member_id in inside.kept(Presence).unaware():
        raise NotYet(f"member {member_id} of group {group_id} has not joined again since it was expelled")


def _finish(inside: Inside) -> Work[None]:
    yield
    inside.broker.groups.events.clear()
    if "registry" in inside.services and "_schemas" not in inside.broker.metadata.image.topics.by_name:
        raise NotYet("the Schema Registry has no topic")
