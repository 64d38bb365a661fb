"""Heartbeat checks shared by consumer, share and streams groups.

The error messages are Kafka's, because clients show them.
"""

from __future__ import annotations

from typing import Final, Protocol, TypeVar

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError

JOINS: Final = 0
LEAVES: Final = -1
STATIC_LEAVE: Final = -2
"""The member epoch in the heartbeat with which a static member leaves its group.

A static member that leaves with `STATIC_LEAVE` keeps its assignment until its session expires.
"""


class EpochMember(Protocol):
    """A member of a consumer, share or streams group."""

    @property
    def member_id(self) -> str: ...

    @property
    def epoch(self) -> int: ...

    @property
    def previous_epoch(self) -> int: ...


M = TypeVar("M", bound=EpochMember)


def require(condition: object, message: str) -> None:
    """Raise INVALID_REQUEST with `message` unless `condition` is true."""
    if not condition:
        raise KafkaError(errors.INVALID_REQUEST, message)


def check_epoch(kind: str, member: EpochMember, epoch: int, has_lost_response: bool) -> None:
    """Raise FENCED_MEMBER_EPOCH if `epoch`, which the member has sent, is not the member's current epoch.

    The joining epoch 0 is always accepted. The member's previous epoch is accepted if `has_lost_response` is true,
    which means that the member may have missed the response with its new epoch.
    """
    if epoch in (JOINS, member.epoch):
        return
    if epoch == member.previous_epoch and epoch < member.epoch and has_lost_response:
        return
    detail = ""
    if kind == "share" and epoch < member.epoch:
        detail = f", and it does not match the previous member epoch ({member.previous_epoch})"
    raise KafkaError(
        errors.FENCED_MEMBER_EPOCH,
        f"The {kind} group member has a {'greater' if epoch > member.epoch else 'smaller'} member epoch ({epoch}) "
        f"than the one known by the group coordinator ({member.epoch}){detail}. The member must abandon all its "
        "partitions and rejoin.",
    )


def check_static(member: M | None, member_id: str, instance_id: str) -> M:
    """Validate and return the static member that was looked up by `instance_id`.

    Raises UNKNOWN_MEMBER_ID if there is none, or FENCED_INSTANCE_ID if it has a different member id.
    """
    if member is None:
        raise KafkaError(errors.UNKNOWN_MEMBER_ID, f"Instance id {instance_id} is unknown.")
    if member.member_id != member_id:
        raise KafkaError(
            errors.FENCED_INSTANCE_ID,
            f"Static member {member_id} with instance id {instance_id} was fenced by member {member.member_id}.",
        )
    return member


def check_released(member: EpochMember, member_id: str, instance_id: str) -> None:
    """Raise UNRELEASED_INSTANCE_ID unless `member`, the current owner of the instance id, has left."""
    if member.epoch != STATIC_LEAVE:
        raise KafkaError(
            errors.UNRELEASED_INSTANCE_ID,
            f"Static member {member_id} with instance id {instance_id} cannot join the group because the instance id "
            f"is owned by {member.member_id} member.",
        )
