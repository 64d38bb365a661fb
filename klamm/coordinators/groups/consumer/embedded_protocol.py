"""Subscriptions and assignments in the form of the classic protocol, for members that still use it."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Final

from klamm.coordinators.groups.consumer.consumer_member import ClassicProtocol
from klamm.kproto.errors import ProtocolError
from klamm.kproto.formats.consumer_protocol import ConsumerProtocolAssignment, ConsumerProtocolSubscription
from klamm.metadata.image.topics import TopicsImage
from klamm.tuples import NamedTuple

CONSUMER: Final = "consumer"
"""The protocol type of consumers."""
_VERSION_MAX: Final = 3


class OwnedPartitions(NamedTuple):
    """An `OwnedTopic`."""

    topic_id: bytes
    partitions: Collection[int]


def _version(data: bytes) -> int:
    """The version in front of the data. Later ones begin with the fields of the last known one."""
    version = int.from_bytes(data[:2], "big", signed=True)
    if len(data) < 2 or version < 0:
        raise ProtocolError(f"version {version} of a consumer's metadata")
    return min(version, _VERSION_MAX)


def subscription(metadata: bytes) -> ConsumerProtocolSubscription:
    """Raises ProtocolError."""
    return ConsumerProtocolSubscription.decode(metadata[2:], _version(metadata))


def assignment(data: bytes) -> ConsumerProtocolAssignment:
    """Raises ProtocolError. Members without an assignment have empty data."""
    if not data:
        return ConsumerProtocolAssignment(assigned_partitions=[])
    return ConsumerProtocolAssignment.decode(data[2:], _version(data))


def owned_partitions(metadata: ConsumerProtocolSubscription, topics: TopicsImage) -> list[OwnedPartitions]:
    """What the member says it has, in topics that exist."""
    return [
        OwnedPartitions(topics.by_name[owned.topic].topic_id, owned.partitions)
        for owned in metadata.owned_partitions
        if owned.topic in topics.by_name
    ]


def assignment_data(
    partitions: Mapping[bytes, Iterable[int]], classic: ClassicProtocol, protocol: str, topics: TopicsImage
) -> bytes:
    """An assignment for a member, in the version of its subscription."""
    metadata = dict(classic.protocols).get(protocol, b"\0\0")
    version = _version(metadata)
    value = ConsumerProtocolAssignment(
        assigned_partitions=[
            ConsumerProtocolAssignment.TopicPartition(topic=topics.by_id[topic_id].name, partitions=sorted(indexes))
            for topic_id, indexes in partitions.items()
            if topic_id in topics.by_id
        ]
    )
    return version.to_bytes(2, "big") + value.encode(version)
