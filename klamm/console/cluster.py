"""The Kafka client through which the console accesses the cluster."""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING, Final

from klamm.client.offsets import Offset, list_offsets
from klamm.console.errors import ConsoleError
from klamm.server.cluster_client import ClusterClient

if TYPE_CHECKING:
    from klamm.kproto.request import TopicPartition
    from klamm.metadata.image.topics import TopicImage
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker

CLIENT_ID: Final = "klamm-console"
_TIMEOUT_MS: Final = 10_000


class Cluster(ClusterClient):
    def __init__(self, broker: Broker) -> None:
        super().__init__(broker, CLIENT_ID, _TIMEOUT_MS)

    def topic(self, name: str, *indexes: int) -> TopicImage:
        """Return the topic's metadata.

        Raises ConsoleError if the topic or one of the partitions `indexes` does not exist.
        """
        topic = self.image.topics.by_name.get(name)
        if topic is None:
            raise ConsoleError(404, f"there is no topic {name!r}")
        for index in indexes:
            if index not in topic.partitions:
                raise ConsoleError(404, f"topic {name} has no partition {index}")
        return topic

    def offsets(self, partitions: Collection[TopicPartition], timestamp: int) -> Work[dict[TopicPartition, Offset]]:
        """Run ListOffsets for a timestamp, or for EARLIEST, LATEST and so on. Unavailable partitions are omitted."""
        return self.run(list_offsets(partitions, timestamp, is_partial=True))
