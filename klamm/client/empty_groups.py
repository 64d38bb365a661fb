"""Creates groups without members or offsets. Kafka has no request for that, so a member joins and leaves again."""

from __future__ import annotations

from typing import Any, Final

from klamm.client import configs, groups
from klamm.client.operation import FindCoordinator, Operation
from klamm.client.routing import send_to_coordinator
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from klamm.kproto.messages.join_group import JoinGroupRequest
from klamm.kproto.messages.leave_group import LeaveGroupRequest
from klamm.kproto.messages.share_group_heartbeat import ShareGroupHeartbeatRequest

_MEMBER_ID: Final = "klamm-creates-this-group"
_NO_TOPIC: Final = "klamm.no-topic"
"""The member's subscription, which must not be empty. No topic is created with this name."""
_JOINS, _LEAVES = 0, -1
_REBALANCE_MS: Final = 10_000


def create_if_missing(group_id: str, group_type: str) -> Operation[str]:
    """Create an empty group unless one with that id exists, and return the group's type. Raises KafkaError.

    A streams group is created as a classic group, which its first member converts. A real streams group would keep
    the topology of the member that has created it, and refuse that of the application.
    """
    try:
        group = yield from groups.describe_group(group_id)
        if not any(member.member_id == _MEMBER_ID for member in group.members):  # left by an interrupted attempt
            return group.type
    except KafkaError as error:
        if error.code != errors.GROUP_ID_NOT_FOUND:
            raise
    if group_type in (groups.CLASSIC, groups.STREAMS):
        yield from _create_classic(group_id)
        return groups.CLASSIC
    request_class: Any = ShareGroupHeartbeatRequest
    fields: dict[str, Any] = {"subscribed_topic_names": [_NO_TOPIC]}
    if group_type == groups.CONSUMER:
        request_class = ConsumerGroupHeartbeatRequest
        fields |= {"rebalance_timeout_ms": _REBALANCE_MS, "topic_partitions": []}
    joining = request_class(group_id=group_id, member_id=_MEMBER_ID, member_epoch=_JOINS, **fields)
    yield from send_to_coordinator(group_id, joining, is_creating=True)
    yield from send_to_coordinator(
        group_id, request_class(group_id=group_id, member_id=_MEMBER_ID, member_epoch=_LEAVES)
    )
    return group_type


def _create_classic(group_id: str) -> Operation[None]:
    """Ask for a member id, which creates the group, and give the id back without joining."""
    coordinator = yield FindCoordinator(group_id, True)
    session_ms = int((yield from configs.value_of(configs.BROKER, str(coordinator), "group.max.session.timeout.ms")))
    request = JoinGroupRequest(
        group_id=group_id,
        session_timeout_ms=session_ms,
        rebalance_timeout_ms=_REBALANCE_MS,
        member_id="",
        protocol_type=groups.CONSUMER,
        protocols=[JoinGroupRequest.JoinGroupRequestProtocol(name="range", metadata=b"")],
    )
    response = yield from send_to_coordinator(group_id, request, _unless_member_id_required)
    member = LeaveGroupRequest.MemberIdentity(member_id=response.member_id)
    yield from send_to_coordinator(group_id, LeaveGroupRequest(group_id=group_id, members=[member]))


def _unless_member_id_required(response: Any) -> list[Any]:
    return [] if response.error_code == errors.MEMBER_ID_REQUIRED else [response]
