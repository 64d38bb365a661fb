"""The end of a node that a hand-over replaces.

The command unregisters a running broker, so that no partition can be placed on it afterwards. The broker ends if it has
no replica at that point of the metadata log, and registers again otherwise. Unlike a check by the command, this cannot
miss a topic that is created at the last moment.
"""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING, Final

from klamm.kproto.errors import KafkaError
from klamm.metadata.features import leaving_setting
from klamm.metadata.image.image import BROKER_RESOURCE

if TYPE_CHECKING:
    from klamm.server.broker import Broker

log = logging.getLogger(__name__)

_CHECK_MS: Final = 100.0
"""Changes of the voters are not in the metadata image, so nothing announces them."""


async def await_removal(broker: Broker) -> bool:
    """Wait until the cluster no longer needs this node. Returns False if the hand-over was called off first."""
    metadata, node_id = broker.metadata, broker.node_id
    while True:
        image, lifecycle = metadata.image, broker.lifecycle
        if lifecycle is None or (node_id not in image.cluster.brokers and image.offset >= lifecycle.broker_epoch):
            partitions = (one for topic in image.topics.by_id.values() for one in topic.partitions.values())
            if not metadata.log.raft.can_be_candidate and not any(node_id in one.replicas for one in partitions):
                return True
            if lifecycle is not None:
                log.warning("this broker was unregistered, but the cluster still needs it: registering again")
                try:
                    await lifecycle.register_again()
                except KafkaError as error:
                    log.warning("registration failed, retrying: %s", error)
        if leaving_setting(node_id) not in image.config(BROKER_RESOURCE, ""):
            return False
        await _pause(broker)


async def _pause(broker: Broker) -> None:
    over = asyncio.Event()
    broker.clock.call_later(_CHECK_MS, over.set)
    await over.wait()
