"""ShareGroupDescribe, for the groups of one shard."""

from __future__ import annotations

from typing import Any, Final, TypeAlias

from klamm.coordinators.groups.epoch_group import GroupDescriber
from klamm.coordinators.groups.share.share_group import ShareGroup
from klamm.coordinators.groups.share.share_member import ShareMember
from klamm.kproto.messages.share_group_describe import Assignment, ShareGroupDescribeResponse, TopicPartitions

DescribedShareGroup: TypeAlias = ShareGroupDescribeResponse.DescribedGroup

ASSIGNOR: Final = "simple"
"""The only share group assignor, as in Kafka."""


class ShareDescription(GroupDescriber[ShareGroup, DescribedShareGroup]):
    kind, row = ShareGroup, DescribedShareGroup

    def details(self, group: ShareGroup) -> tuple[dict[str, Any], set[str]]:
        members = [self._member(member) for member in group.members.values()]
        topics = {topic.topic_name for member in members for topic in member.assignment.topic_partitions}
        return {"assignor_name": ASSIGNOR, "members": members}, topics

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
