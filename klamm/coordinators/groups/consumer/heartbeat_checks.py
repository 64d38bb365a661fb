"""Validates ConsumerGroupHeartbeat requests. The error messages are Kafka's, because some clients show them."""

from __future__ import annotations

from typing import Final

from klamm.coordinators.groups import member_checks
from klamm.coordinators.groups.consumer.consumer_group import ConsumerGroup
from klamm.coordinators.groups.consumer.consumer_member import ConsumerMember, owns_only
from klamm.coordinators.groups.group_settings import ConsumerSettings
from klamm.coordinators.groups.member_checks import JOINS, LEAVES, STATIC_LEAVE, require
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest

_MEMBER_IDS_SINCE: Final = 1  # KIP-1082


def check_request(api_version: int, request: ConsumerGroupHeartbeatRequest, settings: ConsumerSettings) -> None:
    """Run the checks that do not need the group's state. Raises KafkaError if one fails."""
    epoch = request.member_epoch
    if api_version >= _MEMBER_IDS_SINCE or epoch > 0 or epoch == LEAVES:
        require(request.member_id.strip(), "MemberId can't be empty.")
    require(request.group_id.strip(), "GroupId can't be empty.")
    require(request.instance_id is None or request.instance_id.strip(), "InstanceId can't be empty.")
    require(request.rack_id is None or request.rack_id.strip(), "RackId can't be empty.")
    if epoch == JOINS:
        require(request.rebalance_timeout_ms != -1, "RebalanceTimeoutMs must be provided in first request.")
        require(request.topic_partitions == [], "TopicPartitions must be empty when (re-)joining.")
        require(
            request.subscribed_topic_names is not None or request.subscribed_topic_regex is not None,
            "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.",
        )
    elif epoch == STATIC_LEAVE:
        require(request.instance_id is not None, "InstanceId can't be null.")
    else:
        require(epoch >= STATIC_LEAVE, "MemberEpoch is invalid.")
    if request.server_assignor is not None and request.server_assignor not in settings.assignors:
        raise KafkaError(
            errors.UNSUPPORTED_ASSIGNOR,
            f"ServerAssignor {request.server_assignor} is not supported. Supported assignors: "
            f"{', '.join(settings.assignors)}.",
        )


def check_size(group: ConsumerGroup, member_id: str, instance_id: str | None, size_max: int) -> None:
    """Raise GROUP_MAX_SIZE_REACHED if the member is new and the group is full."""
    if instance_id in group.static_members or member_id in group.members or len(group.members) < size_max:
        return
    message = f"The consumer group has reached its maximum capacity of {size_max} members."
    raise KafkaError(errors.GROUP_MAX_SIZE_REACHED, message)


def check_epoch(member: ConsumerMember, request: ConsumerGroupHeartbeatRequest) -> None:
    """Raise FENCED_MEMBER_EPOCH if the request's epoch is wrong.

    The member's previous epoch is accepted if the member seems to have missed the response with its new epoch.
    """
    if request.member_epoch != member.epoch:
        has_lost_response = owns_only(request.topic_partitions, member.assigned)
        member_checks.check_epoch("consumer", member, request.member_epoch, has_lost_response)
