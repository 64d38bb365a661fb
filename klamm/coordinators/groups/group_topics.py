"""The topic metadata that consumer, share and streams groups base their assignments on."""

from __future__ import annotations

from collections.abc import Iterable

from klamm.coordinators.groups.xxh3 import xxh3_64
from klamm.metadata.image.image import EMPTY, MetadataImage
from klamm.metadata.image.topics import TopicImage


class GroupTopics:
    """The current metadata image, and cached hashes of the topics that groups subscribe to."""

    def __init__(self) -> None:
        self.image: MetadataImage = EMPTY
        self.newest_topic_version = -1
        """The metadata offset of the latest topic creation.

        If a regex was matched against the topics before this offset, the result may be outdated.
        """
        self._hashes: dict[str, tuple[TopicImage, int]] = {}

    def update(self, image: MetadataImage, has_new_topics: bool) -> None:
        self.image = image
        if len(self._hashes) > 2 * len(image.topics.by_name):
            self._hashes.clear()  # most entries belong to deleted topics
        if has_new_topics or self.newest_topic_version < 0:
            self.newest_topic_version = image.offset

    def ids(self, names: Iterable[str]) -> dict[bytes, None]:
        """Return the ids of the existing topics in `names` as an ordered set, in the same order."""
        by_name = self.image.topics.by_name
        return {by_name[name].topic_id: None for name in names if name in by_name}

    def combined_hash(self, names: Iterable[str]) -> int:
        """Return Kafka's metadata hash of the named topics, or 0 if none of them exists."""
        by_name = self.image.topics.by_name
        # Java compares UTF-16 units.
        known = sorted((name for name in names if name in by_name), key=lambda name: name.encode("utf-16-be"))
        data = b"".join(self._hash(by_name[name]).to_bytes(8, "little", signed=True) for name in known)
        return xxh3_64(data) if data else 0

    def _hash(self, topic: TopicImage) -> int:
        hashed_topic, value = self._hashes.get(topic.name, (None, 0))
        if hashed_topic is not topic:
            value = xxh3_64(self._description(topic))
            self._hashes[topic.name] = topic, value
        return value

    def _description(self, topic: TopicImage) -> bytes:
        """Serialize a topic's id, name, partitions and racks for hashing.

        Numbers are little-endian, and each string is followed by its length.
        """
        brokers = self.image.cluster.brokers
        # The leading zero byte is the format version.
        parts = [b"\0", topic.topic_id[7::-1], topic.topic_id[:7:-1], _text(topic.name), _int(len(topic.partitions))]
        for index in range(len(topic.partitions)):
            parts.append(_int(index))
            racks = [brokers[node].rack for node in topic.partitions[index].replicas if node in brokers]
            for rack in sorted(rack for rack in racks if rack is not None):
                parts += [_int(len(rack)), _text(rack)]
        return b"".join(parts)


def _int(value: int) -> bytes:
    return value.to_bytes(4, "little")


def _text(text: str) -> bytes:
    data = text.encode("utf-16-le", "surrogatepass")
    return data + _int(len(data) // 2)
