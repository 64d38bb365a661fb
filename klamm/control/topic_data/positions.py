"""The `offsets` and `seek` controls, which read and set a group's committed offsets."""

from __future__ import annotations

from collections.abc import Awaitable, Collection
from typing import TYPE_CHECKING, TypeVar

from klamm.client import groups
from klamm.client.offsets import Position, find_positions
from klamm.control.declarations import Effect
from klamm.control.disruptions.groups import on_coordinator
from klamm.control.errors import BAD_ARGUMENT, CONFLICT, NOT_FOUND, ControlError
from klamm.control.existence import group_ids
from klamm.control.names import suggestion
from klamm.control.node_context import per_engine
from klamm.control.topic_data.topics import existing_partitions
from klamm.control.tracking.ledger import Ledger, add_trigger
from klamm.control.tracking.timeline import Timeline
from klamm.control.units import refusal_of_offset
from klamm.control.waiting.waits import catch_up_with_group, group_lags, partitions_read
from klamm.findings import Kind
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError

if TYPE_CHECKING:
    from klamm.control import results
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.kproto.request import TopicPartition
    from klamm.runtime.steps import Work

R = TypeVar("R")


async def offsets(call: ControlCall, *, group: str, topic: str | None) -> results.GroupOffsets:
    await catch_up_with_group(call, group, topic)
    if topic is not None:
        await call.retry(lambda: call.run_on_any_broker(existing_partitions, topic))
    return await call.retry(lambda: of_existing_group(call, group, group_offsets(call, group, topic)))


async def seek(
    call: ControlCall, *, group: str, topic: str | None, partition: int | None, to: Position, type: str | None = None
) -> results.GroupOffsets:
    if topic is None and partition is not None:
        raise ControlError(BAD_ARGUMENT, "needs a topic if it has a partition", prefix="seek ")
    if to.kind == "offset" and (refusal := refusal_of_offset(to.value, call.cluster.clock.time_ms())):
        raise ControlError(BAD_ARGUMENT, refusal, prefix="seek: ")
    await catch_up_with_group(call, group, topic)

    async def attempt() -> None:
        if topic is not None:
            partitions = await call.run_on_any_broker(existing_partitions, topic, partition)
        elif not (partitions := sorted(await of_existing_group(call, group, partitions_read(call, group, None)))):
            raise ControlError(CONFLICT, f"group {group} has no offsets yet, so seek needs a topic")
        await call.run_on_any_broker(_commit, group, partitions, to, type)

    await call.retry(attempt)
    add_trigger(call, topic)
    call.cluster.singleton(Ledger).sought_groups.add(group)
    is_unloaded = all(await call.run_on_brokers(_unload_shares, group))
    entries = call.cluster.singleton(Timeline).entries
    if not is_unloaded and any(each.effect is Effect.EXPEL and each.group == group for each in entries):
        call.add_finding(
            Kind.PARTIAL_EFFECT, f"seek: Kafka keeps the old offsets of {group} while an expelled consumer is connected"
        )
    return await call.retry(lambda: group_offsets(call, group, topic))


async def group_offsets(
    call: ControlCall, group_id: str, topic: str | None = None, counted_max: int | None = None
) -> results.GroupOffsets:
    """Return a group's offsets and lag. Raises KafkaError, such as GROUP_ID_NOT_FOUND.

    If more than `counted_max` records follow an offset, the lag is the distance to the log end instead.
    """
    partitions = await partitions_read(call, group_id, topic)
    rows: list[results.PartitionOffset] = []
    for (name, index), lag in (await on_coordinator(call, group_id, group_lags, partitions, counted_max)).items():
        total = lag.total if counted_max is None or lag.readable <= counted_max else lag.log_end - lag.position
        rows.append({"topic": name, "partition": index, "offset": lag.offset, "lag": total, "end": lag.log_end})
    return {"group": group_id, "lag": sum(row["lag"] for row in rows), "partitions": rows}


async def of_existing_group(call: ControlCall, group_id: str, attempt: Awaitable[R]) -> R:
    try:
        return await attempt
    except KafkaError as error:
        if error.code != errors.GROUP_ID_NOT_FOUND:
            raise
    known = await call.run_on_any_broker(group_ids)
    raise ControlError(NOT_FOUND, f"group {group_id} does not exist{suggestion(group_id, known)}")


# -- inside a broker --


@per_engine(lambda engine: engine.unload_shares)
def _unload_shares(context: NodeContext, group_id: str) -> Work[bool]:
    """Make a leader read a share group's start offsets again, and return whether the engine can do that.

    It would keep the old ones for as long as an expelled member has its connection open.
    """
    yield from ()
    for partition in context.broker.shares.partitions if context.broker.has_shares else ():
        if partition.key.group_id == group_id and partition.failure is None:
            partition.close(KafkaError(errors.NOT_LEADER_OR_FOLLOWER))
    return True


def _commit(
    context: NodeContext, group_id: str, partitions: Collection[TopicPartition], to: Position, client_type: str | None
) -> Work[None]:
    chosen = dict.fromkeys(partitions, to.value)
    if to.kind != "offset":
        chosen = yield from context.run(find_positions(dict.fromkeys(partitions, to)))
    try:
        group_type = (yield from context.run(groups.describe_group(group_id))).type
    except KafkaError as error:
        if error.code != errors.GROUP_ID_NOT_FOUND:
            raise
        # A commit creates a classic group. Its first member converts it to a consumer or streams group.
        group_type = groups.SHARE if client_type == groups.SHARE else groups.CLASSIC
    if client_type is not None and not groups.can_join(client_type, group_type):
        way_out = "use another group id, or delete the group"
        raise ControlError(CONFLICT, f"group {group_id} is a {group_type} group, not a {client_type} group: {way_out}")
    try:
        yield from context.run(groups.set_offsets(group_id, group_type, chosen))
    except KafkaError as error:
        if error.code == errors.UNSUPPORTED_VERSION:
            reason = "the cluster's feature levels or API versions do not allow it"
            raise ControlError(
                CONFLICT, f"cannot set the offsets of the {group_type} group {group_id}: {reason}"
            ) from None
        if error.code not in groups.HAS_MEMBERS | {errors.REBALANCE_IN_PROGRESS}:
            raise
        way_out = "stop its consumers first, and call expel if one was killed"
        raise ControlError(CONFLICT, f"group {group_id} has members, so its offsets cannot be set: {way_out}") from None
