"""ShareGroupDescribe, for the groups of one shard."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, TypeAlias

from klamm.coordinators.groups.group import Groups
from klamm.coordinators.groups.group_topics import GroupTopics
from klamm.coordinators.groups.hidden_topics import HiddenTopics, check_visible
from klamm.coordinators.groups.share.share_group import share_group
from klamm.coordinators.groups.share.share_member import ShareMember
from klamm.coordinators.runtime.coordinator_record import Entry
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.share_group_describe import Assignment, ShareGroupDescribeResponse, TopicPartitions
from klamm.kproto.request import RequestContext
from klamm.log.machine import Decision

DescribedShareGroup: TypeAlias = ShareGroupDescribeResponse.DescribedGroup

ASSIGNOR: Final = "simple"
"""The only one that Kafka has, too."""


def description_error(group_id: str, code: int, message: str | None = None) -> DescribedShareGroup:
    return DescribedShareGroup(
        error_code=code,
        error_message=message,
        group_id=group_id,
        group_state="",
        group_epoch=0,
        assignment_epoch=0,
        assignor_name="",
        members=[],
    )


class ShareDescription:
    """Responses wait for the commit of what they show."""

    def __init__(self, groups: Groups, topics: GroupTopics, hidden_topics: HiddenTopics) -> None:
        self._groups, self._topics, self._hidden_topics = groups, topics, hidden_topics

    def describe(self, context: RequestContext, group_ids: Iterable[str]) -> Decision[list[DescribedShareGroup], Entry]:
        return Decision([self._describe(context, group_id) for group_id in group_ids])

    def _describe(self, context: RequestContext, group_id: str) -> DescribedShareGroup:
        try:
            group = share_group(self._groups, group_id)
            members = [self._member(member) for member in group.members.values()]
            topics = {topic.topic_name for member in members for topic in member.assignment.topic_partitions}
            check_visible(self._hidden_topics, context, topics)
        except KafkaError as error:
            return description_error(group_id, error.code, error.message)
        return DescribedShareGroup(
            error_code=errors.NONE,
            group_id=group_id,
            group_state=group.state_name,
            group_epoch=group.epoch,
            assignment_epoch=group.target_epoch,
            assignor_name=ASSIGNOR,
            members=members,
        )

    def _member(self, member: ShareMember) -> DescribedShareGroup.Member:
        by_id = self._topics.image.topics.by_id
        return DescribedShareGroup.Member(
            member_id=member.member_id,
            rack_id=member.rack_id,
            member_epoch=member.epoch,
            client_id=member.client_id,
            client_host=member.client_host,
            subscribed_topic_names=sorted(member.topics),
            assignment=Assignment(
                topic_partitions=[
                    TopicPartitions(topic_id=topic_id, topic_name=by_id[topic_id].name, partitions=sorted(partitions))
                    for topic_id, partitions in member.assigned.items()
                    if topic_id in by_id
                ]
            ),
        )
