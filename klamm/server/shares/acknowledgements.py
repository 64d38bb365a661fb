"""The acknowledgements in ShareFetch and ShareAcknowledge requests."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby
from typing import Any

from klamm.coordinators.shares.share_state import SharePartitionKey
from klamm.kproto import errors
from klamm.kproto.errors import CodeOnlyError, KafkaError
from klamm.runtime.reply import Reply
from klamm.server.shares.delivery import GAP, REJECT, RENEW, Acknowledgement
from klamm.server.shares.share_partitions import SharePartitions
from klamm.server.shares.share_sessions import Member, PartitionId


class Acknowledged:
    """The result of acknowledging one partition: an error code and an optional message."""

    __slots__ = ("code", "message")

    def __init__(self, code: int, message: str | None = None) -> None:
        self.code, self.message = code, message


def acknowledge(
    shares: SharePartitions, member: Member, request: Any
) -> dict[PartitionId, Acknowledged | Reply[Acknowledged]]:
    """Apply a request's acknowledgements, and return a result for each partition that has any."""
    results: dict[PartitionId, Acknowledged | Reply[Acknowledged]] = {}
    for topic in request.topics:
        for partition in topic.partitions:
            if partition.acknowledgement_batches:
                key = SharePartitionKey(member.group_id, topic.topic_id, partition.partition_index)
                result = _acknowledge(shares, member, key, partition.acknowledgement_batches, request.is_renew_ack)
                results[key.topic_id, key.partition] = result
    return results


def _acknowledge(
    shares: SharePartitions, member: Member, key: SharePartitionKey, batches: Sequence[Any], is_renewal: bool
) -> Acknowledged | Reply[Acknowledged]:
    try:
        acknowledgements = _checked(batches, is_renewal)
        return shares.fetched(key).acknowledge(member.id, acknowledgements).map(Acknowledged)
    except KafkaError as error:
        return Acknowledged(error.code, error.sent)


def _checked(batches: Sequence[Any], is_renewal: bool) -> list[Acknowledgement]:
    """Validate acknowledgement batches and split them into ranges of one type. Raises KafkaError (INVALID_REQUEST)."""
    ranges: list[Acknowledgement] = []
    highest = RENEW if is_renewal else REJECT
    end = -1
    for batch in batches:
        first, last, types = batch.first_offset, batch.last_offset, batch.acknowledge_types
        if first > last or first < end:
            raise CodeOnlyError(errors.INVALID_REQUEST, "the offsets of acknowledgements must be in order")
        end = last
        if not types or len(types) not in (1, last - first + 1):
            raise CodeOnlyError(errors.INVALID_REQUEST, "a batch needs one acknowledge type, or one for each offset")
        if min(types) < GAP or max(types) > highest:
            raise CodeOnlyError(errors.INVALID_REQUEST, f"acknowledge types are {GAP} to {highest}")
        if types.count(types[0]) == len(types):
            ranges.append(Acknowledgement(first, last, types[0]))
            continue
        for kind, run in groupby(types):
            count = len(list(run))
            ranges.append(Acknowledgement(first, first + count - 1, kind))
            first += count
    return ranges
