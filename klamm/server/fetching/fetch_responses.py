"""Builds Fetch responses for consumers and followers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.fetch import FetchResponse
from klamm.server.replication.current_leader import address_of, current_leader

if TYPE_CHECKING:
    from collections.abc import Iterable

    from klamm.kproto.request import RequestContext
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.metadata.image.image import MetadataImage
    from klamm.server.fetching.fetch_sessions import CachedPartition

Topic = FetchResponse.FetchableTopicResponse
Data = Topic.PartitionData

_LEADERS_SINCE: Final = 16
_WRONG_BROKER: Final = frozenset({errors.NOT_LEADER_OR_FOLLOWER, errors.FENCED_LEADER_EPOCH})


def missing(index: int, code: int) -> Data:
    """Return the response entry for a partition that does not exist. `aborted_transactions` is empty, not null."""
    return Data(partition_index=index, error_code=code, high_watermark=-1, aborted_transactions=[], records=b"")


def unreadable(index: int, code: int) -> Data:
    """Return the entry for a partition that exists but cannot be read as requested."""
    return Data(partition_index=index, error_code=code, high_watermark=-1, aborted_transactions=None, records=b"")


def diverging_epoch(log: PartitionLog, cached: CachedPartition) -> Data.EpochEndOffset | None:
    """Return the epoch and offset at which the client's log diverges from `log`, or None if it does not (KIP-595).

    This is determined from the client's last fetched epoch. Raises KafkaError (OFFSET_OUT_OF_RANGE).
    """
    last_epoch = cached.last_fetched_epoch
    epoch, end_offset = log.end_offset_for_epoch(last_epoch)
    if end_offset < 0 or epoch < 0:
        raise KafkaError(errors.OFFSET_OUT_OF_RANGE, f"epoch {last_epoch} is not known")
    if cached.fetch_offset < log.log_start_offset:
        raise KafkaError(errors.OFFSET_OUT_OF_RANGE, f"the log starts at {log.log_start_offset}")
    if epoch < last_epoch or end_offset < cached.fetch_offset:
        return Data.EpochEndOffset(epoch=epoch, end_offset=end_offset)
    return None


def fetch_response(
    results: Iterable[tuple[CachedPartition, Data]],
    session_id: int,
    version: int,
    image: MetadataImage | None,
    client: RequestContext | None = None,
) -> FetchResponse:
    """Build a Fetch response, and record the offsets that it reports in each `CachedPartition`.

    For partitions that this broker does not lead, the response names the current leader. If `client` is given, the
    response also includes the leaders' addresses. `client` is None for followers.
    """
    topics: list[Topic] = []
    name: str | bytes | None = None
    misdirected: list[tuple[CachedPartition, Data]] = []
    for cached, data in results:
        if cached.topic != name:
            name, rows = cached.topic, [data]
            topics.append(
                Topic(topic=name, partitions=rows) if isinstance(name, str) else Topic(topic_id=name, partitions=rows)
            )
        else:
            rows.append(data)
        cached.high_watermark, cached.log_start_offset = data.high_watermark, data.log_start_offset
        if data.records:
            if client is not None and cached.replica is not None:
                cached.replica.bytes_out += len(data.records)
        elif data.error_code and data.error_code in _WRONG_BROKER:
            misdirected.append((cached, data))
    response = FetchResponse(session_id=session_id, responses=topics)
    if misdirected and version >= _LEADERS_SINCE:
        _name_leaders(response, misdirected, image, client)
    return response


def _name_leaders(
    response: FetchResponse,
    lost: list[tuple[CachedPartition, Data]],
    image: MetadataImage | None,
    client: RequestContext | None,
) -> None:
    nodes: dict[int, FetchResponse.NodeEndpoint] = {}
    for cached, data in lost:
        leader_id, leader_epoch = current_leader(image, cached.topic, cached.index)
        data.current_leader = Data.LeaderIdAndEpoch(leader_id=leader_id, leader_epoch=leader_epoch)
        address = None if client is None else address_of(image, leader_id, client)
        if address is not None:
            nodes[leader_id] = FetchResponse.NodeEndpoint(**address._asdict())
    response.node_endpoints = list(nodes.values())
