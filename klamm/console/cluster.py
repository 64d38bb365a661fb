"""The Kafka client through which the console accesses the cluster."""

from __future__ import annotations

from collections.abc import Collection
from copy import copy
from typing import TYPE_CHECKING, Final, Self

from klamm.client.offsets import Offset, list_offsets
from klamm.console.errors import ConsoleError
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.server.cluster_client import ClusterClient

if TYPE_CHECKING:
    from klamm.kproto.request import TopicPartition
    from klamm.kproto.schema import Message
    from klamm.metadata.image.topics import TopicImage
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker

CLIENT_ID: Final = "klamm-console"
WATCHING_CLIENT_ID: Final = "klamm-node-console"
"""A node's client id, so that an open page neither uses up the hits of fault rules nor appears in reports."""
_TIMEOUT_MS: Final = 10_000


class Cluster(ClusterClient):
    def __init__(self, broker: Broker, client_id: str) -> None:
        super().__init__(broker, client_id, _TIMEOUT_MS)
        self._timeouts: dict[tuple[int, type], str] | None = None
        """The error message of each broker and request type that has timed out, if this client is `waiting_once`."""

    def waiting_once(self) -> Self:
        """Return a client for one page, which does not repeat a type of request that has timed out at a broker.

        A frozen broker stays the leader until it is fenced, and would otherwise cost a timeout for each row. The type
        matters because a healthy coordinator can time out too, while it asks that leader for a share group's lag.
        """
        client = copy(self)
        client._timeouts = {}
        return client

    def _send(self, destination: int, request: Message, newest: int | None) -> Work[Message]:
        key = destination, type(request)
        if self._timeouts and key in self._timeouts:
            raise KafkaError(errors.REQUEST_TIMED_OUT, self._timeouts[key])
        try:
            return (yield from super()._send(destination, request, newest))
        except KafkaError as error:
            if self._timeouts is not None and error.code == errors.REQUEST_TIMED_OUT:
                self._timeouts[key] = error.message
                self._retries_ms = 0  # each row would otherwise retry until that time is over
            raise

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
