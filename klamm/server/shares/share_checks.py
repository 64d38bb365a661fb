"""Shared code of ShareFetch and ShareAcknowledge: validates the member, and reports current leaders."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, Final, TypeVar

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.metadata.features import SHARE_VERSION
from klamm.server.replication.current_leader import address_of, current_leader
from klamm.server.shares.share_sessions import Member

if TYPE_CHECKING:
    from klamm.kproto.request import RequestContext
    from klamm.server.broker import Broker

Row = TypeVar("Row", bound=Any)

_MEMBER_ID_MAX: Final = 36
_WRONG_BROKER: Final = frozenset({errors.NOT_LEADER_OR_FOLLOWER, errors.FENCED_LEADER_EPOCH})


def checked_member(broker: Broker, request: Any) -> Member:
    """Validate and return the member that sent a request. Raises KafkaError."""
    if not broker.metadata.image.features.get(SHARE_VERSION, 0):
        raise KafkaError(errors.UNSUPPORTED_VERSION, "share groups need share.version 1 or higher")
    if request.group_id is None:
        raise KafkaError(errors.INVALID_REQUEST, "the group id must not be null")
    if not request.member_id or len(request.member_id) > _MEMBER_ID_MAX:
        raise KafkaError(errors.INVALID_REQUEST, f"the member id must have 1 to {_MEMBER_ID_MAX} characters")
    return Member(request.group_id, request.member_id)


def name_leaders(
    broker: Broker,
    context: RequestContext,
    rows: Iterable[tuple[bytes, Row]],
    codes: Callable[[Row], Iterable[int]],
    endpoint: Callable[..., Any],
) -> list[Any]:
    """Fill in the current leader for partitions that this broker does not lead, and return those leaders' addresses.

    `rows` holds a (topic id, partition result) pair for each partition in the response.
    """
    nodes: dict[int, Any] = {}
    for topic_id, row in rows:
        if _WRONG_BROKER.isdisjoint(codes(row)):
            continue
        leader_id, leader_epoch = current_leader(broker.replicas.image, topic_id, row.partition_index)
        row.current_leader = type(row).LeaderIdAndEpoch(leader_id=leader_id, leader_epoch=leader_epoch)
        address = address_of(broker.replicas.image, leader_id, context)
        if address is not None:
            nodes[leader_id] = endpoint(**address._asdict())
    return list(nodes.values())
