"""ConsumerGroupDescribe, for the groups of one shard."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, TypeAlias

from klamm.coordinators.groups.consumer.consumer_group import ConsumerGroup
from klamm.coordinators.groups.consumer.consumer_member import ConsumerMember
from klamm.coordinators.groups.epoch_group import GroupDescriber, HiddenTopics
from klamm.coordinators.groups.group import Groups
from klamm.coordinators.groups.group_topics import GroupTopics
from klamm.kproto.messages.consumer_group_describe import Assignment, ConsumerGroupDescribeResponse, TopicPartitions

DescribedConsumerGroup: TypeAlias = ConsumerGroupDescribeResponse.DescribedGroup
_CLASSIC, _CONSUMER = 0, 1


class ConsumerDescription(GroupDescriber[ConsumerGroup, DescribedConsumerGroup]):
    kind, row = ConsumerGroup, DescribedConsumerGroup

    def __init__(self, groups: Groups, topics: GroupTopics, default_assignor: str, hidden_topics: HiddenTopics) -> None:
        super().__init__(groups, topics, hidden_topics)
        self._default_assignor = default_assignor

    def details(self, group: ConsumerGroup) -> tuple[dict[str, Any], set[str]]:
        members = [self._member(group, member) for member in group.members.values()]
        topics = {
            topic.topic_name
            for member in members
            for assignment in (member.assignment, member.target_assignment)
            for topic in assignment.topic_partitions
        }
        assignor = group.subscriptions.preferred_assignor(self._default_assignor)
        return {"assignor_name": assignor, "members": members}, topics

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
        """Convert `partitions` to the response's format, adding topic names and omitting deleted topics."""
        by_id = self._topics.image.topics.by_id
        return Assignment(
            topic_partitions=[
                TopicPartitions(topic_id=topic_id, topic_name=by_id[topic_id].name, partitions=sorted(indexes))
                for topic_id, indexes in partitions.items()
                if topic_id in by_id
            ]
        )
