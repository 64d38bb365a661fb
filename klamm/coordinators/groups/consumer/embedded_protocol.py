"""Decodes and encodes the subscriptions and assignments that the classic protocol embeds as bytes."""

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
    """An `OwnedTopic` built from a classic member's subscription."""

    topic_id: bytes
    partitions: Collection[int]


def _version(data: bytes) -> int:
    """Return the version with which an embedded subscription or assignment begins.

    A version above the latest known one is read as the latest. That is safe because newer versions only append fields.
    """
    version = int.from_bytes(data[:2], "big", signed=True)
    if len(data) < 2 or version < 0:
        raise ProtocolError(f"the consumer protocol metadata has a missing or invalid version ({version})")
    return min(version, _VERSION_MAX)


def subscription(metadata: bytes) -> ConsumerProtocolSubscription:
    """Decode a member's subscription. Raises ProtocolError if it is malformed."""
    return ConsumerProtocolSubscription.decode(metadata[2:], _version(metadata))


def assignment(data: bytes) -> ConsumerProtocolAssignment:
    """Decode a member's assignment. Empty data means no partitions. Raises ProtocolError if it is malformed."""
    if not data:
        return ConsumerProtocolAssignment(assigned_partitions=[])
    return ConsumerProtocolAssignment.decode(data[2:], _version(data))


def owned_partitions(metadata: ConsumerProtocolSubscription, topics: TopicsImage) -> list[OwnedPartitions]:
    """Return the partitions that the member reports as owned, omitting unknown topics."""
    return [
        OwnedPartitions(topics.by_name[owned.topic].topic_id, owned.partitions)
        for owned in metadata.owned_partitions
        if owned.topic in topics.by_name
    ]


def assignment_data(
    partitions: Mapping[bytes, Iterable[int]], classic: ClassicProtocol, protocol: str, topics: TopicsImage
) -> bytes:
    """Encode an assignment in the same version as the member's subscription."""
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
