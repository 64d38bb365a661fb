"""Queries a cluster's state with Kafka requests, from the first node that responds.

A paused node accepts connections but never responds, so each request has a short timeout and then goes to the next
node.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple, TypeVar

from klamm.kproto.errors import ProtocolError
from klamm.kproto.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from klamm.kproto.messages.describe_quorum import DescribeQuorumRequest, DescribeQuorumResponse
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.kproto.schema import Message
from klamm.testing.wire import WireClient

R = TypeVar("R", bound=Message)

ANSWER_TIMEOUT_S = 1.0
_API_VERSIONS_VERSION = 3
_METADATA_VERSION = 12
_QUORUM_VERSION = 1


class Partition(NamedTuple):
    topic: str
    number: int
    leader_id: int
    replicas: tuple[int, ...]
    isr: tuple[int, ...]


class View(NamedTuple):
    """The cluster as one broker sees it. `addresses` maps the id of each live broker to its address."""

    addresses: dict[int, str]
    partitions: list[Partition]

    def is_whole(self, brokers: Iterable[int]) -> bool:
        """Return whether these brokers are live, and every partition has a leader and all its replicas in sync."""
        return set(brokers) <= self.addresses.keys() and all(
            partition.leader_id >= 0 and set(partition.isr) == set(partition.replicas) for partition in self.partitions
        )


def ask_any(addresses: Sequence[str], request: Message, version: int, response: type[R],
            timeout_s: float = ANSWER_TIMEOUT_S) -> R | None:  # fmt: skip
    """Return the response of the first node that responds, or None if none does."""
    for address in addresses:
        try:
            with WireClient(address, timeout_s, "compat-asking") as client:
                return client.ask(request, version, response)
        except (OSError, ProtocolError):
            continue
    return None


def view(addresses: Sequence[str], topics: Sequence[str] | None = None, timeout_s: float = ANSWER_TIMEOUT_S
         ) -> View | None:  # fmt: skip
    """Return the cluster as seen by the first node that responds. By default, the view includes all topics."""
    wanted = None if topics is None else [MetadataRequest.MetadataRequestTopic(name=name) for name in topics]
    request = MetadataRequest(topics=wanted, allow_auto_topic_creation=False)
    answer = ask_any(addresses, request, _METADATA_VERSION, MetadataResponse, timeout_s)
    if answer is None:
        return None
    return View(
        {broker.node_id: f"{broker.host}:{broker.port}" for broker in answer.brokers},
        [
            Partition(topic.name or "", p.partition_index, p.leader_id, tuple(p.replica_nodes), tuple(p.isr_nodes))
            for topic in answer.topics
            for p in topic.partitions
        ],
    )


def active_controller(addresses: Sequence[str]) -> int | None:
    """Return the id of the quorum's leader, or None if no node reports one."""
    quorum = _quorum(addresses)
    return None if quorum is None or quorum.leader_id < 0 else quorum.leader_id


def committed_end(addresses: Sequence[str]) -> int | None:
    """Return the offset after the last committed metadata record, or None if no leader knows it yet."""
    quorum = _quorum(addresses)
    return None if quorum is None or quorum.high_watermark < 0 else quorum.high_watermark


def applied_end(address: str) -> int:
    """Return the offset after the last metadata record that a broker has applied, or 0 if it does not respond."""
    request = ApiVersionsRequest(client_software_name="compat", client_software_version="1.0")
    answer = ask_any([address], request, _API_VERSIONS_VERSION, ApiVersionsResponse)
    # A broker reports the last applied offset as the epoch of its features.
    return 0 if answer is None else answer.finalized_features_epoch + 1


def _quorum(addresses: Sequence[str]) -> DescribeQuorumResponse.TopicData.PartitionData | None:
    topic = DescribeQuorumRequest.TopicData
    row = topic(topic_name="__cluster_metadata", partitions=[topic.PartitionData(partition_index=0)])
    answer = ask_any(addresses, DescribeQuorumRequest(topics=[row]), _QUORUM_VERSION, DescribeQuorumResponse)
    if answer is None or answer.error_code or answer.topics[0].partitions[0].error_code:
        return None
    return answer.topics[0].partitions[0]
