"""Maps each member's endpoint to the partitions that it serves, for Kafka Streams' interactive queries."""

from __future__ import annotations

from collections.abc import Iterable

from klamm.coordinators.groups.streams.streams_group import StreamsGroup
from klamm.coordinators.groups.streams.streams_member import StreamsMember
from klamm.coordinators.groups.streams.tasks import TaskSet, by_subtopology
from klamm.coordinators.groups.streams.topology import Topology, sources
from klamm.kproto.messages.streams_group_heartbeat import Endpoint, StreamsGroupHeartbeatResponse, TopicPartition
from klamm.metadata.image.topics import TopicsImage

EndpointRow = StreamsGroupHeartbeatResponse.EndpointToPartitions


def endpoint_rows(
    group: StreamsGroup, member: StreamsMember, topology: Topology, topics: TopicsImage
) -> list[EndpointRow]:
    """Build the endpoint list of a heartbeat response, with one entry for each member that has an endpoint.

    `member` is the new or updated sender of the heartbeat. If the group has a static member with the same instance id,
    `member` is listed instead of that member.
    """
    replaced = group.static_member(member.instance_id)
    others = [peer for peer in group.members.values() if peer.member_id != member.member_id and peer is not replaced]
    return [
        EndpointRow(
            user_endpoint=Endpoint(host=peer.endpoint.host, port=peer.endpoint.port),
            active_partitions=list(_partitions(peer.assigned.active, topology, topics)),
            standby_partitions=list(_partitions(peer.assigned.standby, topology, topics)),
        )
        for peer in (*others, member)
        if peer.endpoint is not None
    ]


def _partitions(tasks: TaskSet, topology: Topology, topics: TopicsImage) -> Iterable[TopicPartition]:
    """Yield the partitions that the tasks read.

    Partitions that do not exist are skipped, because a topic may have fewer partitions than its subtopology has tasks.
    """
    for name, partitions in by_subtopology(tasks).items():
        part = topology.parts.get(name)
        if part is not None:
            for topic in sources(part):
                known = topics.by_name.get(topic)
                if known is not None:
                    existing = [partition for partition in partitions if partition < len(known.partitions)]
                    if existing:
                        yield TopicPartition(topic=topic, partitions=existing)
