"""Asks a leader for its log start and end offsets with ListOffsets, when a follower's fetch offset is out of range."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from klamm.kproto import errors
from klamm.kproto.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse

if TYPE_CHECKING:
    from klamm.kproto.schema import Message
    from klamm.server.network.broker_channels import BrokerChannel

LATEST: Final = -1
EARLIEST_LOCAL: Final = -4
_VERSION: Final = 9
"""The ListOffsets version that a follower sends. It is fixed, because replicas do not negotiate versions.

Every KRaft broker with JBOD support serves this version.
"""

Topic = ListOffsetsRequest.ListOffsetsTopic


class LeaderOffsets:
    """Asks one leader for the start and end offsets of its logs, over `channel`."""

    def __init__(self, node_id: int, channel: BrokerChannel) -> None:
        self._node_id = node_id
        self._channel = channel

    def fetch(self, topic: str, index: int, leader_epoch: int, done: Callable[[tuple[int, int] | None], None]) -> None:
        """Request a partition's log start and end offsets from the leader.

        Then call `done((start, end))`, or `done(None)` if the leader does not return the offsets.
        """

        def with_end(end: int | None) -> None:
            if end is None:
                done(None)
            else:
                self._fetch(topic, index, leader_epoch, EARLIEST_LOCAL, lambda start: with_start(start, end))

        def with_start(start: int | None, end: int) -> None:
            done(None if start is None else (start, end))

        self._fetch(topic, index, leader_epoch, LATEST, with_end)

    def _fetch(
        self, topic: str, index: int, leader_epoch: int, timestamp: int, done: Callable[[int | None], None]
    ) -> None:
        row = Topic.ListOffsetsPartition(partition_index=index, current_leader_epoch=leader_epoch, timestamp=timestamp)
        request = ListOffsetsRequest(replica_id=self._node_id, topics=[Topic(name=topic, partitions=[row])])
        self._channel.send(request, _VERSION).then(lambda response: done(_offset(response)))


def _offset(response: Message | Exception) -> int | None:
    if not isinstance(response, ListOffsetsResponse) or not response.topics or not response.topics[0].partitions:
        return None
    row = response.topics[0].partitions[0]
    return None if row.error_code != errors.NONE or row.offset < 0 else row.offset
