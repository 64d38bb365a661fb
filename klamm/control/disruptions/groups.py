"""The controls for groups: `expel`, `rebalance` and `events`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from fnmatch import fnmatchcase
from functools import partial
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, TypeAlias, TypeVar, overload

from klamm.client.operation import FindCoordinator
from klamm.control.call import ControlCall
from klamm.control.catching_up.barrier import catch_up
from klamm.control.errors import CONFLICT, NOT_FOUND, ControlError, NotYet
from klamm.control.existence import is_known
from klamm.control.names import misspelling_of
from klamm.control.node_context import NodeContext, per_engine
from klamm.control.tracking.group_events import group_events, has_dropped_events
from klamm.control.tracking.member_tracker import tracker_of
from klamm.coordinators.groups.classic.classic_group import ClassicGroup
from klamm.findings import Kind
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.log.state_machine import Decision
from klamm.runtime.steps import Work, waited

if TYPE_CHECKING:
    from klamm.client.operation import Operation
    from klamm.control import results
    from klamm.coordinators.groups.group import Group
    from klamm.coordinators.groups.group_shard import GroupShard

R = TypeVar("R")
P = ParamSpec("P")
_OnGroup: TypeAlias = "Callable[Concatenate[NodeContext, str, P], R]"


async def expel(call: ControlCall, *, group: str, client_id: str) -> results.Expelled:
    await catch_up(call)
    members = await _with_group(call, lambda: on_coordinator(call, group, expel_members, client_id))
    if not members:
        which = "" if client_id == "*" else f" with the client id {client_id}"
        raise ControlError(NOT_FOUND, f"group {group} has no member{which}")
    return {"members": members}


async def rebalance(call: ControlCall, *, group: str) -> results.Rebalanced:
    await catch_up(call)
    before = await _with_group(call, lambda: on_coordinator(call, group, _begin_rebalance))
    return {"epoch": await _with_group(call, lambda: on_coordinator(call, group, _stable_after, before))}


async def events(call: ControlCall, *, group: str | None, unasked_since: float | None) -> list[results.GroupEvent]:
    if unasked_since is not None:
        from klamm.control.tracking.departures import let_consumers_close, unasked_departures

        await let_consumers_close(call.cluster, 1000 * call.timeout_s)
        return await unasked_departures(call.cluster, await group_events(call.cluster, group), unasked_since)
    rows = await group_events(call.cluster, group)
    if await has_dropped_events(call.cluster):
        call.add_finding(
            Kind.PARTIAL_LIST,
            "events: the list may lack its beginning, because the brokers keep only the latest events",
        )
    if group is not None and not rows:
        known = {row["group"] for row in await group_events(call.cluster, None)}
        if group in known:  # its first event has arrived between the two reads
            return rows
        matching = (name for name in sorted(known) if fnmatchcase(name, group))  # `requests` takes patterns
        meant = misspelling_of(group, known) or next(matching, None)
        if meant and not await is_known(call, "group", group):
            call.add_finding(Kind.MISTYPED_NAME, f"events: group {group} has no events; did you mean {meant}?")
    return rows


async def _with_group(call: ControlCall, attempt: Callable[[], Awaitable[R]]) -> R:
    try:
        return await call.retry(attempt)
    except KafkaError as error:
        if error.code == errors.GROUP_ID_NOT_FOUND:
            raise ControlError(NOT_FOUND, error.message) from None
        raise


@overload
async def on_coordinator(
    call: ControlCall, group_id: str, function: _OnGroup[P, Work[R]], *arguments: P.args, **_: P.kwargs
) -> R: ...
@overload
async def on_coordinator(
    call: ControlCall, group_id: str, function: _OnGroup[P, R], *arguments: P.args, **_: P.kwargs
) -> R: ...
async def on_coordinator(
    call: ControlCall, group_id: str, function: _OnGroup[P, Any], *arguments: P.args, **_: P.kwargs
) -> Any:
    """Run a function inside the broker that coordinates the group, and return its result.

    Raises KafkaError, for example NOT_COORDINATOR if the coordinator has just moved.
    """
    node_id = await call.run_on_any_broker(_coordinator, group_id)
    if node_id not in call.cluster.nodes:
        raise ControlError(CONFLICT, f"group {group_id} is on broker {node_id}, which was started elsewhere")
    return await call.node(node_id).call(function, (group_id, *arguments))


# -- inside a broker --


def _coordinator(context: NodeContext, group_id: str) -> Work[int]:
    def find() -> Operation[int]:
        node_id: int = yield FindCoordinator(group_id)
        return node_id

    try:
        return (yield from context.run(find()))
    except KafkaError as error:
        raise _no_group(group_id) if error.code == errors.GROUP_ID_NOT_FOUND else error from None


def _no_group(group_id: str) -> KafkaError:
    return KafkaError(errors.GROUP_ID_NOT_FOUND, f"group {group_id} does not exist")


def group_of(context: NodeContext, group_id: str) -> Group:
    """Return the group. Raises KafkaError if it does not exist, or if this broker is not its coordinator."""
    group = context.broker.groups.runtime.shard(group_id).groups.get(group_id)
    if group is None:
        raise _no_group(group_id)
    return group


def epoch_of(group: Group) -> int:
    """Return the group epoch, or the generation of a classic group."""
    epoch: int = getattr(group, "generation_id" if group.type_name == "classic" else "epoch")
    return epoch


def commit(context: NodeContext, group_id: str, command: Callable[[GroupShard], Decision[Any, Any]]) -> Work[None]:
    """Run a command on the shard of a group, and wait for its commit. Raises KafkaError."""
    runtime = context.broker.groups.runtime
    if code := (yield from waited(runtime.execute(group_id, lambda shard: command(shard).map(lambda _: 0), int))):
        raise KafkaError(code)


@per_engine(lambda engine: engine.expel_members)
def expel_members(context: NodeContext, group_id: str, client_id: str) -> Work[list[results.Member]]:
    """Remove the members whose client id matches the pattern, wait for the commit, and return them."""
    rows = remove_members(context, group_id, client_id)
    yield from commit(context, group_id, lambda _: Decision(None))
    return rows


def remove_members(context: NodeContext, group_id: str, client_id: str = "*") -> list[results.Member]:
    """Remove the members whose client id matches the pattern, and return them.

    This does not wait for the commit, so that no member can join between two removals.
    """
    group = group_of(context, group_id)
    if isinstance(group, ClassicGroup) and client_id == "*":
        for member_id in list(group.rebalance.pending_join):  # member ids that were issued but have not joined yet
            context.broker.groups.runtime.run(group_id, partial(_expel, group_id, member_id))
    rows: list[results.Member] = [
        {"member_id": key, "client_id": each.client_id} for key, each in group.members.items()
    ]
    rows = [row for row in rows if fnmatchcase(row["client_id"] or "", client_id)]
    for row in rows:
        tracker_of(context.broker).expelling((group_id, row["member_id"]))
        context.broker.groups.runtime.run(group_id, partial(_expel, group_id, row["member_id"]))
    return rows


def groups_with_unaware_members(context: NodeContext) -> set[str]:
    """Return the groups from which a member was expelled that has not noticed it yet, and so will come back."""
    return {group_id for group_id, _ in tracker_of(context.broker).unaware(0)}


def _expel(group_id: str, member_id: str, shard: GroupShard) -> Decision[None, Any]:
    return shard.expel(group_id, member_id, "expelled by a control")


def _begin_rebalance(context: NodeContext, group_id: str) -> Work[int]:
    """Trigger a rebalance, and return the group's epoch before it."""
    group = group_of(context, group_id)
    if group.is_empty:
        raise ControlError(CONFLICT, f"group {group_id} has no members")
    epoch = epoch_of(group)
    yield from commit(context, group_id, lambda shard: shard.rebalance(group_id, "ordered by a control"))
    return epoch


def check_stable(group: Group) -> None:
    """Raise NotYet unless all members have their assignment."""
    if group.state_name != "Stable":
        raise NotYet(f"group {group.group_id} is in the state {group.state_name}")
    if group.type_name == "share" and any(member.epoch != epoch_of(group) for member in group.members.values()):
        raise NotYet(f"a member of group {group.group_id} lacks its latest assignment")


def _stable_after(context: NodeContext, group_id: str, epoch: int) -> int:
    group = group_of(context, group_id)
    check_stable(group)
    if epoch_of(group) <= epoch:
        raise NotYet(f"the members of group {group_id} have not joined again")
    return epoch_of(group)
