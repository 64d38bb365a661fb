"""What the REST API asks of the cluster."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto.codec import encode_in_steps
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResponse
from klamm.kproto.messages.list_offsets import ListOffsetsRequest
from klamm.server.cluster_client import ClusterClient

if TYPE_CHECKING:
    from klamm.kproto.schema import Message, RecordBytes
    from klamm.metadata.image.topics import TopicImage
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker

TOPIC: Final = 2
"""The resource type of topics in requests about settings."""
_CONFIGS_VERSION: Final = 4
_CLIENT_ID: Final = "klamm-rest"
_TIMEOUT_MS: Final = 30_000.0
_CREATION_ATTEMPTS: Final = 3

Config = Any
"""A `DescribeConfigsResourceResult`."""


class Cluster(ClusterClient):
    """All requests raise KafkaError."""

    def __init__(self, broker: Broker) -> None:
        super().__init__(broker, _CLIENT_ID, _TIMEOUT_MS)

    def topic(self, name: str) -> TopicImage | None:
        return self.image.topics.by_name.get(name)

    def topic_or_new(self, name: str) -> Work[TopicImage | None]:
        """A topic, which is created if `auto.create.topics.enable` allows it. None if it does not exist."""
        for _ in range(_CREATION_ATTEMPTS if self.broker.topics.auto_create else 0):
            if self.topic(name) is not None:
                break
            # The first attempt after a deletion does not wait for the new topic.
            yield from self.broker.topics.create([name])
        return self.topic(name)

    def ask_here(self, request: Message) -> Work[Any]:
        """For requests to which any broker responds."""
        return self.ask(self.broker.node_id, request)

    def configs(self, name: str) -> Work[list[Config]]:
        """The settings of a topic."""
        wanted = DescribeConfigsRequest.DescribeConfigsResource(
            resource_type=TOPIC, resource_name=name, configuration_keys=None
        )
        response = yield from self.ask_here(DescribeConfigsRequest(resources=[wanted], include_synonyms=True))
        # The handler encodes long arrays while it creates them.
        parts: list[RecordBytes] = []
        yield from encode_in_steps(response, parts, _CONFIGS_VERSION)
        (result,) = DescribeConfigsResponse.decode(b"".join(parts), _CONFIGS_VERSION).results
        check(result)
        return list(result.configs)

    def offsets(
        self, topic: TopicImage, partitions: Iterable[int], timestamp: int, *, is_stable: bool = False
    ) -> Work[dict[int, int]]:
        """The offsets of the first records at or after a timestamp, or special ones; -1 if there is none.

        `is_stable`: only before the first open transaction.
        """
        by_leader: dict[int, list[int]] = {}
        for index in partitions:
            by_leader.setdefault(topic.partitions[index].leader, []).append(index)
        row = ListOffsetsRequest.ListOffsetsTopic
        sent = []
        for leader, led in by_leader.items():
            wanted = [row.ListOffsetsPartition(partition_index=index, timestamp=timestamp) for index in led]
            request = ListOffsetsRequest(
                replica_id=-1, isolation_level=int(is_stable), topics=[row(name=topic.name, partitions=wanted)]
            )
            sent.append(self.send(leader, request))
        found = {}
        for reply in sent:
            response: Any = yield reply
            for result in response.topics[0].partitions:
                if result.error_code:
                    raise KafkaError(result.error_code)
                found[result.partition_index] = result.offset
        return found


def check(result: Any) -> None:
    """Raise the error of a part of a response."""
    if result.error_code:
        raise KafkaError(result.error_code, result.error_message)
