"""Moves a member towards its target assignment: the member first revokes tasks, and then takes the tasks that are free.

If only the role of a task changes (active, standby or warm-up), the task stays with its member, so that its state does
not have to be restored.
"""

from __future__ import annotations

from klamm.coordinators.groups.streams.streams_member import MemberState, StreamsMember
from klamm.coordinators.groups.streams.tasks import ACTIVE, NO_TASKS, WARMUP, Task, TaskHolders, Tasks
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.tuples import NamedTuple


class TargetTasks(NamedTuple):
    """A member's target tasks, and the group epoch for which they were computed."""

    epoch: int
    tasks: Tasks


def reconciled(member: StreamsMember, target: TargetTasks, owned: Tasks | None, holders: TaskHolders) -> StreamsMember:
    """Return the member's next state, or the unchanged member if it cannot make progress.

    `owned` are the tasks that the member reports as owned. Raises FENCED_MEMBER_EPOCH if the member's state is unknown
    because a newer release wrote it.
    """
    epoch = member.epoch
    match member.state:
        case MemberState.STABLE if epoch == target.epoch:
            return member
        case MemberState.UNREVOKED:
            if owned is None or owned.shares(member.revoking):
                return member
            epoch += 1
        case MemberState.UNKNOWN:
            if owned is None or not owned.is_empty:
                raise KafkaError(
                    errors.FENCED_MEMBER_EPOCH,
                    "The streams group member is in a unknown state. The member must abandon all its tasks and rejoin.",
                )
            epoch = target.epoch
    has, wanted = member.assigned, target.tasks
    if has == wanted:  # the common case after a group change
        return _moved(member, target.epoch, MemberState.STABLE, has, NO_TASKS)
    free = _free(member, wanted, holders)
    kept = Tasks(
        has.active & wanted.active,
        # A task that becomes a standby or warm-up on the same member switches its role immediately.
        has.standby & wanted.standby | free.standby & (has.active | has.warmup),
        has.warmup & wanted.warmup | free.warmup & has.standby,
    )
    revoking = Tasks(
        has.active - wanted.active,
        has.standby - wanted.standby - kept.warmup - wanted.active,
        has.warmup - wanted.warmup - kept.standby - wanted.active,
    )
    must_revoke = not revoking.is_empty and (owned is None or owned.shares(revoking))
    # A standby becomes active once its last owner has released it, and stays a standby until then.
    waiting = wanted.active if must_revoke else wanted.active - free.active
    kept = Tasks(kept.active, kept.standby | has.standby & waiting, kept.warmup | has.warmup & waiting)
    if must_revoke:
        return _moved(member, epoch, MemberState.UNREVOKED, kept, revoking)
    is_waiting = any(desired - own - got for desired, own, got in zip(wanted, has, free, strict=True))
    assigned = Tasks(*(own | got for own, got in zip(kept, free, strict=True)))
    state = MemberState.UNRELEASED if is_waiting else MemberState.STABLE
    return _moved(member, target.epoch, state, assigned, NO_TASKS)


def _free(member: StreamsMember, wanted: Tasks, holders: TaskHolders) -> Tasks:
    """Return the tasks in `wanted` that the member can take now.

    Tasks that it already has in the wanted role are left out.
    """
    return Tasks(
        *(
            frozenset(task for task in target - own if _is_free(member, role, task, holders))
            for role, (target, own) in enumerate(zip(wanted, member.assigned, strict=True))
        )
    )


def _is_free(member: StreamsMember, role: int, task: Task, holders: TaskHolders) -> bool:
    """Return whether the member can take `task` in `role`.

    A task can be active in only one member, and a process can hold a task in only one role. However, a member that
    already holds the task may change the task's role.
    """
    if role == ACTIVE and holders.of(ACTIVE, task):
        return False
    return not any(
        member.process_id in holders.of(its_role, task) and (task not in own or (its_role, role) == (ACTIVE, WARMUP))
        for its_role, own in enumerate(member.assigned)
    )


def _moved(member: StreamsMember, epoch: int, state: MemberState, assigned: Tasks, revoking: Tasks) -> StreamsMember:
    """Return a copy of the member with a new state and tasks. `epoch` may equal the current epoch."""
    return member._replace(
        epoch=epoch,
        previous_epoch=member.epoch,
        state=state,
        assigned=assigned,
        revoking=revoking,
        epochs={task: member.epochs.get(task, epoch) for task in assigned.active | revoking.active},
    )
