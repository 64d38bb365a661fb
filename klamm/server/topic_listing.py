"""Helpers that describe brokers and partitions as clients on a given listener see them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from klamm.kproto import errors
from klamm.kproto.request import Locator, located
from klamm.kproto.uuids import uuid_text
from klamm.metadata.image.cluster import ClusterImage, Endpoint
from klamm.metadata.image.partition import PartitionRegistration
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.server.broker import Broker

INTERNAL_TOPICS: Final = frozenset({"__consumer_offsets", "__transaction_state", "__share_group_state"})


class ImageNames(NamedTuple):
    """A `TopicLookup` that resolves topic ids in the broker's current metadata image."""

    broker: Broker

    def name(self, topic_id: bytes) -> str:
        topic = self.broker.metadata.image.topics.by_id.get(bytes(topic_id))
        return uuid_text(topic_id) if topic is None else topic.name


class BrokerAddress(NamedTuple):
    """A broker's address on one listener."""

    broker_id: int
    host: str
    port: int
    rack: str | None
    is_fenced: bool


def broker_addresses(
    cluster: ClusterImage, listener_name: str, reached: Locator | None = None, *, include_fenced: bool = False
) -> list[BrokerAddress]:
    """Return the addresses of the brokers that have this listener.

    `reached` translates them for the client. If it is None, the registered addresses are returned.
    """
    addresses = []
    for broker in cluster.brokers.values():
        endpoint: Endpoint | None = broker.listeners.get(listener_name)
        if endpoint is not None and (include_fenced or not broker.fenced):
            host, port = located(reached, broker.broker_id, endpoint.host, endpoint.port)
            addresses.append(BrokerAddress(broker.broker_id, host, port, broker.rack, broker.fenced))
    return addresses


def controller_for_clients(cluster: ClusterImage, listener_name: str, controller_id: int, own_id: int) -> int:
    """Return the broker id that responses report as the controller, or -1 if there is none (KIP-590).

    Clients cannot reach a dedicated controller, so a broker is reported instead, which forwards their requests. The
    active controller is preferred if it is also a broker, because it need not forward. The second choice is this broker
    (`own_id`).
    """
    brokers = cluster.brokers
    for broker_id in (controller_id, own_id, *brokers):
        broker = brokers.get(broker_id)
        if broker is not None and not broker.fenced and listener_name in broker.listeners:
            return broker_id
    return -1


def on_listener(cluster: ClusterImage, broker_ids: Iterable[int], listener_name: str) -> list[int]:
    """Return those of `broker_ids` that are unfenced and have the client's listener."""
    reachable = []
    for broker_id in broker_ids:
        broker = cluster.brokers.get(broker_id)
        if broker is not None and not broker.fenced and listener_name in broker.listeners:
            reachable.append(broker_id)
    return reachable


def leader_error(cluster: ClusterImage, partition: PartitionRegistration, listener_name: str) -> int:
    """Return the error code for a partition's leader.

    This is LEADER_NOT_AVAILABLE if the partition has no live leader, LISTENER_NOT_FOUND if the leader lacks the
    client's listener, and otherwise NONE.
    """
    leader = cluster.brokers.get(partition.leader)
    if leader is None or leader.fenced:
        return errors.LEADER_NOT_AVAILABLE
    return errors.NONE if listener_name in leader.listeners else errors.LISTENER_NOT_FOUND


def offline_replicas(cluster: ClusterImage, partition: PartitionRegistration) -> list[int]:
    """Return the replicas whose broker is unregistered or fenced, or whose directory has failed."""
    offline = []
    for replica, directory in zip(partition.replicas, partition.directories, strict=True):
        broker = cluster.brokers.get(replica)
        if broker is None or broker.fenced or not broker.has_online_directory(directory):
            offline.append(replica)
    return offline
