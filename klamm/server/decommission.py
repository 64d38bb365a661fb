"""Lets a node leave the cluster during a hand-over, which moves a running cluster to new nodes.

This code runs while the cluster's settings mark the node as leaving. The hand-over command unregisters the running
broker, so that no more partitions can be placed on it. When the broker reads that unregistration in the metadata log,
it exits if it has no replicas, and otherwise registers again. The broker makes this check itself, because a check by
the command could miss a topic that is created at the last moment.
"""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING, Final

from klamm.client.channel import Channel, Channels
from klamm.kproto.errors import KafkaError
from klamm.metadata.features import leaving_ids
from klamm.metadata.image.image import BROKER_RESOURCE
from klamm.metadata.raft import wire
from klamm.metadata.raft.leader import Leader
from klamm.metadata.raft.messages import BeginQuorumEpochRequest

if TYPE_CHECKING:
    from klamm.server.broker import Broker

log = logging.getLogger(__name__)

_CHECK_MS: Final = 100.0
"""The interval at which the node checks whether it can leave.

It has to poll, because voter changes are not part of the metadata image and so cause no notification.
"""
_ANNOUNCE_MS: Final = 1000.0


async def await_removal(broker: Broker, to_controllers: Channels) -> bool:
    """Wait until the cluster no longer needs this node. Return False if the hand-over ends before that."""
    was_marked, announced_ms = False, -_ANNOUNCE_MS
    channels: dict[tuple[str, int], Channel] = {}
    try:
        while True:
            marked = leaving_ids(broker.metadata.image.config(BROKER_RESOURCE, ""))
            # The mark and the node may have been removed at the same time.
            if (was_marked or broker.node_id in marked) and await _is_removed(broker):
                return True
            if not marked:
                return False
            was_marked = broker.node_id in marked
            if broker.clock.monotonic_ms() >= announced_ms + _ANNOUNCE_MS:
                announced_ms = broker.clock.monotonic_ms()
                _announce_leader(broker, marked, to_controllers, channels)
            elapsed = asyncio.Event()
            broker.clock.call_later(_CHECK_MS, elapsed.set)
            await elapsed.wait()
    finally:
        for channel in channels.values():
            channel.close()


async def _is_removed(broker: Broker) -> bool:
    image, lifecycle, node_id = broker.metadata.image, broker.lifecycle, broker.node_id
    if lifecycle is not None and (node_id in image.cluster.brokers or image.offset < lifecycle.broker_epoch):
        return False
    partitions = (one for topic in image.topics.by_id.values() for one in topic.partitions.values())
    if not broker.metadata.log.raft.can_be_candidate and not any(node_id in one.replicas for one in partitions):
        return True
    if lifecycle is not None:
        log.warning("this broker was unregistered, but the cluster still needs it: registering again")
        try:
            await lifecycle.register_again()
        except KafkaError as error:
            log.warning("registration failed, retrying: %s", error)
    return False


def _announce_leader(
    broker: Broker, marked: set[int], to_controllers: Channels, channels: dict[tuple[str, int], Channel]
) -> None:
    """If this node is the quorum leader, announce that to the old controllers that are no longer voters.

    This is needed because a Kafka node looks for the leader only at controller.quorum.bootstrap.servers, which lists
    only old nodes. A node that cannot find the leader would give clients stale metadata, and take five minutes to shut
    down.
    """
    raft = broker.metadata.log.raft
    if not isinstance(leader := raft.state, Leader):
        return
    announcement = BeginQuorumEpochRequest(None, broker.node_id, leader.epoch, leader.endpoints)
    for node_id in marked.difference(raft.voters.ids):
        registration = broker.metadata.image.cluster.controllers.get(node_id)
        if registration is not None and (endpoint := registration.listeners.get(raft.settings.listener_name)):
            address = endpoint.host, endpoint.port
            if address not in channels:
                client_id = f"raft-client-{broker.node_id}"
                channels[address] = Channel(
                    to_controllers, *address, client_id=client_id, request_timeout_ms=_ANNOUNCE_MS
                )
            channels[address].send(wire.request_message(announcement, broker.cluster_id))
