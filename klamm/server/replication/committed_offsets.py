"""Asks a broker how many records of its replicas are committed, even if their partitions have no leader."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.fetch import FetchRequest, FetchResponse
from klamm.server.network.broker_channels import BrokerChannels

if TYPE_CHECKING:
    from klamm.server.broker import Broker

_VERSION: Final = 13
"""The first Fetch version with topic ids."""
_TIMEOUT_MS: Final = 2000.0
_BEHIND: Final = frozenset({errors.OFFSET_OUT_OF_RANGE, errors.OFFSET_NOT_AVAILABLE})


async def has_committed(
    broker: Broker, other_id: int, ends: Mapping[tuple[bytes, int], int]
) -> dict[tuple[bytes, int], bool]:
    """Return whether the other broker's high watermark has reached `ends`, for each (topic id, partition).

    The result omits the partitions for which the broker cannot answer yet. The request is a consumer's Fetch, because
    followers answer that too (KIP-392).
    """
    topics: dict[bytes, FetchRequest.FetchTopic] = {}
    for (topic_id, index), end in ends.items():
        topic = topics.setdefault(topic_id, FetchRequest.FetchTopic(topic_id=topic_id, partitions=[]))
        topic.partitions.append(topic.FetchPartition(partition=index, fetch_offset=end, partition_max_bytes=1))
    request = FetchRequest(max_wait_ms=0, min_bytes=0, max_bytes=1, topics=list(topics.values()))
    endpoint = broker.replicas.endpoint_in(broker.metadata.image, other_id)
    channel = BrokerChannels(broker.brokers.channels, lambda _: endpoint).open(other_id, "klamm-lost-data", _TIMEOUT_MS)
    try:
        response = await channel.send(request, _VERSION).future()
    except KafkaError:
        return {}
    finally:
        channel.close()
    assert isinstance(response, FetchResponse)
    answers = {}
    for answered in response.responses:
        for row in answered.partitions:
            key = answered.topic_id, row.partition_index
            if row.error_code == errors.NONE or row.error_code in _BEHIND:
                answers[key] = row.error_code == errors.NONE and row.high_watermark >= ends[key]
    return answers
