"""ConsumerGroupDescribe, for the groups of one shard."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TypeAlias

from klamm.coordinators.groups.consumer.consumer_group import ConsumerGroup, consumer_group
from klamm.coordinators.groups.consumer.consumer_member import ConsumerMember
from klamm.coordinators.groups.group import Groups
from klamm.coordinators.groups.group_topics import GroupTopics
from klamm.coordinators.groups.hidden_topics import HiddenTopics, check_visible
from klamm.coordinators.runtime.coordinator_record import Entry
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.consumer_group_describe import Assignment, ConsumerGroupDescribeResponse, TopicPartitions
from klamm.kproto.request import RequestContext
from klamm.log.machine import Decision

DescribedConsumerGroup: TypeAlias = ConsumerGroupDescribeResponse.DescribedGroup
_CLASSIC, _CONSUMER = 0, 1


def description_error(group_id: str, code: int, message: str | None = None) -> DescribedConsumerGroup:
    return DescribedConsumerGroup(
        error_code=code,
        error_message=message,
        group_id=group_id,
        group_state="",
        group_epoch=0,
        assignment_epoch=0,
        assignor_name="",
        members=[],
    )


class ConsumerDescription:
    """Responses wait for the commit of what they show."""

    def __init__(self, groups: Groups, topics: GroupTopics, default_assignor: str, hidden_topics: HiddenTopics) -> None:
        self._groups, self._topics, self._default_assignor = groups, topics, default_assignor
        self._hidden_topics = hidden_topics

    def describe(
        self, context: RequestContext, group_ids: Iterable[str]
    ) -> Decision[list[DescribedConsumerGroup], Entry]:
        return Decision([self._describe(context, group_id) for group_id in group_ids])

    def _describe(self, context: RequestContext, group_id: str) -> DescribedConsumerGroup:
        try:
            group = consumer_group(self._groups, group_id)
            members = [self._member(group, member) for member in group.members.values()]
            topics = {
                topic.topic_name
                for member in members
                for assignment in (member.assignment, member.target_assignment)
                for topic in assignment.topic_partitions
            }
            check_visible(self._hidden_topics, context, topics)
        except KafkaError as error:
            return description_error(group_id, error.code, error.message)
        return DescribedConsumerGroup(
            error_code=errors.NONE,
            group_id=group_id,
            group_state=group.state_name,
            group_epoch=group.epoch,
            assignment_epoch=group.target_epoch,
            assignor_name=group.subscriptions.preferred_assignor(self._default_assignor),
            members=members,
        )

    def _member(self, group: ConsumerGroup, member: ConsumerMember) -> DescribedConsumerGroup.Member:
        current = {
            topic_id: [*member.assigned.get(topic_id, ()), *member.revoking.get(topic_id, ())]
            for topic_id in dict.fromkeys((*member.assigned, *member.revoking))
        }
        return DescribedConsumerGroup.Member(
            member_id=member.member_id,
            instance_id=member.instance_id,
            rack_id=member.rack_id,
            member_epoch=member.epoch,
            client_id=member.client_id,
            client_host=member.client_host,
            subscribed_topic_names=sorted(member.topics),
            subscribed_topic_regex=member.pattern,
            assignment=self._assignment(current),
            target_assignment=self._assignment(group.targets.get(member.member_id, {})),
            member_type=_CONSUMER if member.classic is None else _CLASSIC,
        )

    def _assignment(self, partitions: Mapping[bytes, Iterable[int]]) -> Assignment:
        """Topics that exist, with their names."""
        by_id = self._topics.image.topics.by_id
        return Assignment(
            topic_partitions=[
                TopicPartitions(topic_id=topic_id, topic_name=by_id[topic_id].name, partitions=sorted(indexes))
                for topic_id, indexes in partitions.items()
                if topic_id in by_id
            ]
        )
