"""Retries a replayed Produce request for only its failed partitions, because the others have stored their records."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Any

from klamm.kproto import errors
from klamm.proxy.exchange import Exchange, read_exchange, response_start

PartitionKey = tuple[str, bytes, int]
"""A topic's name and id, of which each version has only one, and a partition index."""


def failed_part(request_frame: bytes, response_frame: bytes, retried: Collection[str]) -> bytes:
    """Return the request with only the partitions whose error has one of the `retried` names."""
    exchange = read_exchange(memoryview(request_frame))
    exchange.request_frame = request_frame
    request: Any = exchange.request()
    results = _results(exchange.decode_response(response_frame).message)
    failed = {key for key, row in results if errors.name_of(row.error_code) in retried}
    for topic in request.topic_data:
        topic.partition_data = [row for row in topic.partition_data if _key(topic, row) in failed]
    request.topic_data = [topic for topic in request.topic_data if topic.partition_data]
    return request_frame[: exchange.body_at] + bytes(request.encode(exchange.version))


def merged_response(exchange: Exchange, earlier_frame: bytes, retry_frame: bytes) -> bytes:
    """Return the earlier response, with the retry's results in place of the failed ones. Raises ProtocolError."""
    assert exchange.api is not None
    response: Any = exchange.decode_response(earlier_frame).message
    retry: Any = exchange.decode_response(retry_frame).message
    newer = dict(_results(retry))
    for topic in response.responses:
        topic.partition_responses = [newer.get(_key(topic, row), row) for row in topic.partition_responses]
    response.node_endpoints = retry.node_endpoints
    start, version = response_start(exchange.api, exchange.version, earlier_frame)
    return earlier_frame[:start] + bytes(response.encode(version))


def _results(response: Any) -> Iterator[tuple[PartitionKey, Any]]:
    for topic in response.responses:
        for row in topic.partition_responses:
            yield _key(topic, row), row


def _key(topic: Any, row: Any) -> PartitionKey:
    return topic.name, topic.topic_id, row.index
