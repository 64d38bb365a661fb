"""Looks up the end offsets of partitions by asking their leaders."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Final, TypeAlias

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from klamm.runtime.steps import Work

if TYPE_CHECKING:
    from klamm.metadata.image.image import MetadataImage
    from klamm.server.network.broker_channels import BrokerChannels

_CLIENT_ID: Final = "klamm-node-end-offsets"
_LATEST: Final = -1
_NO_REPLICA: Final = -1

Topic = ListOffsetsRequest.ListOffsetsTopic
Result = ListOffsetsResponse.ListOffsetsTopicResponse.ListOffsetsPartitionResponse
Partitions: TypeAlias = dict[tuple[str, int], Result]
"""ListOffsets results by (topic, partition)."""


def end_offsets(
    channels: BrokerChannels,
    image: Callable[[], MetadataImage],
    partitions: Iterable[tuple[str, int]],
    request_timeout_ms: float,
) -> Work[Partitions]:
    """Return the high watermarks of the partitions. A partition without a leader gets an error."""
    by_leader: dict[int, list[tuple[str, int]]] = {}
    topics = image().topics.by_name
    for name, index in partitions:
        leader_id = topics[name].partitions[index].leader if name in topics and index in topics[name].partitions else -1
        by_leader.setdefault(leader_id, []).append((name, index))
    results: Partitions = {}
    sent = []
    for leader_id, led in by_leader.items():
        if leader_id < 0:
            results.update(((name, index), _failed(index, errors.LEADER_NOT_AVAILABLE)) for name, index in led)
        else:
            channel = channels.open(leader_id, _CLIENT_ID, request_timeout_ms)
            sent.append((led, channel, channel.send(_request(led))))
    for led, channel, reply in sent:
        try:
            response = yield reply
        except KafkaError as error:
            results.update(((name, index), _failed(index, error.code)) for name, index in led)
        else:
            results.update(
                ((topic.name, row.partition_index), row) for topic in response.topics for row in topic.partitions
            )
        finally:
            channel.close()
    return results


def _request(partitions: Iterable[tuple[str, int]]) -> ListOffsetsRequest:
    topics: dict[str, Topic] = {}
    for name, index in partitions:
        row = Topic.ListOffsetsPartition(partition_index=index, timestamp=_LATEST)
        topics.setdefault(name, Topic(name=name, partitions=[])).partitions.append(row)
    return ListOffsetsRequest(replica_id=_NO_REPLICA, topics=list(topics.values()))


def _failed(index: int, code: int) -> Result:
    return Result(partition_index=index, error_code=code)
