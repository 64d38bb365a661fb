"""Looks up a partition's current leader and its address, for clients that contacted the wrong broker (KIP-951)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.kproto.request import located
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.request import RequestContext
    from klamm.metadata.image.image import MetadataImage


class NodeAddress(NamedTuple):
    """The address of a broker on one listener."""

    node_id: int
    host: str
    port: int
    rack: str | None


def current_leader(image: MetadataImage | None, topic: str | bytes, index: int) -> tuple[int, int]:
    """Return a partition's (leader, leader epoch), or (-1, -1) if it is unknown. `topic` is a name or an id."""
    if image is None:
        return -1, -1
    topic_image = image.topics.by_id.get(topic) if isinstance(topic, bytes) else image.topics.by_name.get(topic)
    partition = None if topic_image is None else topic_image.partitions.get(index)
    return (-1, -1) if partition is None else (partition.leader, partition.leader_epoch)


def address_of(image: MetadataImage | None, broker_id: int, context: RequestContext) -> NodeAddress | None:
    """Return a broker's address for a client, or None if the broker is fenced or lacks the client's listener."""
    broker = None if image is None else image.cluster.brokers.get(broker_id)
    if broker is None or broker.fenced:
        return None
    endpoint = broker.listeners.get(context.listener_name)
    if endpoint is None:
        return None
    host, port = located(context.reached, broker_id, endpoint.host, endpoint.port)
    return NodeAddress(broker_id, host, port, broker.rack)
