"""The `move` control: elects another leader for a partition.

A coordinator is the leader of an internal topic's partition, so the same steps move a group or a transactional id.
"""

from __future__ import annotations

from klamm.client import topics
from klamm.client.elections import PREFERRED, elect_leaders
from klamm.client.routing import NoSuchPartition
from klamm.control.call import ControlCall
from klamm.control.catching_up import finders
from klamm.control.catching_up.barrier import catch_up
from klamm.control.engine_interface import Placement
from klamm.control.errors import BAD_ARGUMENT, CONFLICT, NOT_FOUND, ControlError, NotYet
from klamm.control.node_context import NodeContext, check_loaded, per_engine
from klamm.control.results import Moved
from klamm.coordinators.groups import GROUP_METADATA_TOPIC
from klamm.coordinators.transactions import TRANSACTION_STATE_TOPIC
from klamm.kproto import errors
from klamm.kproto.request import TopicPartition
from klamm.runtime.steps import Work


async def move(
    call: ControlCall,
    *,
    topic: str | None,
    partition: int | None,
    group: str | None,
    transactional_id: str | None,
    to: int | None,
) -> Moved:
    if [topic, group, transactional_id].count(None) != 2 or (partition is not None and topic is None):
        raise ControlError(BAD_ARGUMENT, "takes one of: topic [partition], group, transactional_id", prefix="move ")
    await call.wait_for_metadata()
    await call.run_on_any_broker(_check_destination, to)
    moved = topic or "", partition or 0
    if topic is None:
        internal = TRANSACTION_STATE_TOPIC if group is None else GROUP_METADATA_TOPIC
        moved = await call.retry(
            lambda: call.run_on_any_broker(_partition_for, internal, group or transactional_id or "")
        )
    replicas = await call.run_on_any_broker(_new_replicas, moved, to)
    await call.retry(lambda: call.run_on_any_broker(_lead, moved, replicas))
    await call.wait_for_metadata()
    if replicas[0] in call.cluster.nodes:
        await call.retry(lambda: call.run_on(call.node(replicas[0]), check_loaded))
    if topic is None:  # a new coordinator lists nothing until its followers have confirmed what it has loaded
        await catch_up(call, finders.of_topic(*moved))
    return {"leader": replicas[0]}


@per_engine(lambda engine: engine.broker_ids)
def _broker_ids(context: NodeContext) -> Work[tuple[list[int], list[int]]]:
    """Return the ids of the brokers that can lead, and the ids of all registered brokers."""
    yield
    cluster = context.broker.metadata.image.cluster
    return [each for each in cluster.unfenced if each not in context.avoided], list(cluster.brokers)


def _check_destination(context: NodeContext, to: int | None) -> Work[None]:
    live, known = yield from _broker_ids(context)
    if to is None and len(live) < 2:
        raise ControlError(CONFLICT, "no other broker is running: a cluster with several brokers is needed")
    if to is not None and to not in live:
        status = CONFLICT if to in known else NOT_FOUND
        raise ControlError(status, f"{to} is not a running broker; these are {', '.join(map(str, live))}")


@per_engine(lambda engine: engine.partition_for)
def _partition_for(context: NodeContext, topic: str, key: str) -> Work[TopicPartition]:
    broker = context.broker
    if topic not in broker.metadata.image.topics.by_name:
        yield from broker.topics.create([topic])
        raise NotYet(f"topic {topic} does not exist")
    return topic, (broker.groups if topic == GROUP_METADATA_TOPIC else broker.transactions).partition_for(key)


@per_engine(lambda engine: engine.placement)
def _placement(context: NodeContext, partition: TopicPartition) -> Work[Placement]:
    yield from ()
    name, index = partition
    topic = context.broker.metadata.image.topics.by_name.get(name)
    if topic is None or index not in topic.partitions:
        raise ControlError(NOT_FOUND, NoSuchPartition(name, None if topic is None else index).message)
    now = topic.partitions[index]
    return Placement(now.leader, now.replicas, now.isr, now.adding_replicas, now.removing_replicas)


def _new_replicas(context: NodeContext, partition: TopicPartition, to: int | None) -> Work[list[int]]:
    """Return the partition's new replica list.

    The new leader comes first, because otherwise the preferred leader election would move the leadership back. If the
    new leader is not a replica yet, it replaces the current leader. A running reassignment keeps its other targets.
    """
    live, _ = yield from _broker_ids(context)
    placement = yield from _placement(context, partition)
    replicas = [each for each in placement.replicas if each not in placement.removing_replicas]
    if to is None:
        in_sync = [each for each in placement.isr if each in replicas]
        to = next(each for each in (*in_sync, *replicas, *live) if each != placement.leader and each in live)
    replaced = next(each for each in (to, placement.leader, replicas[0]) if each in replicas)
    return [to, *(each for each in replicas if each != replaced)]


def _lead(context: NodeContext, partition: TopicPartition, replicas: list[int]) -> Work[None]:
    """Take the next step towards the assignment `replicas`: reassign, wait for the ISR, or elect a leader.

    Raises NotYet until `replicas[0]` is the leader.
    """
    placement, (name, index) = (yield from _placement(context, partition)), partition
    if [each for each in placement.replicas if each not in placement.removing_replicas] != replicas:
        for error in (yield from context.run(topics.reassign({partition: replicas}))).values():
            raise error
    elif placement.adding_replicas or placement.removing_replicas or replicas[0] not in placement.isr:
        raise NotYet(f"broker {replicas[0]} is not an in-sync replica of {name}-{index}")
    elif placement.leader != replicas[0]:
        for refusal in (yield from context.run(elect_leaders(PREFERRED, [partition]))).values():
            if refusal is not None and refusal.code != errors.ELECTION_NOT_NEEDED:
                raise refusal
    else:
        return
    raise NotYet(f"broker {replicas[0]} does not lead {name}-{index} yet")
