"""FindCoordinator v0-6: return the coordinator of a group, a transactional id or a share partition.

v1 adds transaction coordinators (KIP-98). v4 can look up several keys at once (KIP-699). v6 adds share coordinators
(KIP-932).

The first lookup of each key type creates its internal topic. Kafka responds with COORDINATOR_NOT_AVAILABLE and lets the
client retry. With `klamm.lenient`, klamm briefly waits for the topic, so that the first response names the coordinator.

A coordinator rejects requests until its partitions are open, and librdkafka does not retry a rejected OffsetFetch. So
if the coordinator is on this broker, the response waits until the partitions are open.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from klamm.coordinators.runtime.partitioner import partition_for
from klamm.kproto import errors
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from klamm.kproto.request import RequestContext
from klamm.metadata.image.image import MetadataImage
from klamm.metadata.image.partition import PartitionRegistration
from klamm.runtime.steps import Work
from klamm.server.broker import Broker
from klamm.server.replication.current_leader import address_of

Coordinator = FindCoordinatorResponse.Coordinator

_TOPICS: Final = {0: "__consumer_offsets", 1: "__transaction_state", 2: "__share_group_state"}
"""For each key type, the internal topic whose partition leaders are the coordinators."""
_GROUP: Final = 0
_SHARE: Final = 2
_SHARE_SINCE: Final = 6
_BATCH_SINCE: Final = 4
_SHARE_KEY: Final = re.compile(r".+:[A-Za-z0-9_-]{22}:\d+", re.DOTALL)
"""The format of a share coordinator key: group id, topic id and partition."""


def handle(broker: Broker, context: RequestContext, request: FindCoordinatorRequest) -> Work[FindCoordinatorResponse]:
    keys = request.coordinator_keys if context.api_version >= _BATCH_SINCE else [request.key]
    topic = _TOPICS.get(request.key_type)
    if topic is None:
        message = errors.info(errors.INVALID_REQUEST).message
        return _answer(context, [_none(key, errors.INVALID_REQUEST, message) for key in keys])
    if request.key_type == _SHARE and context.api_version < _SHARE_SINCE:
        return _answer(context, [_none(key, errors.INVALID_REQUEST) for key in keys])
    image = broker.metadata.image
    if keys and topic not in image.topics.by_name:
        image = yield from broker.topics.create([topic], waits=broker.is_lenient)
    if _is_opening(broker, image, topic):
        yield broker.replicas.applied()
    coordinators = _find_all(broker, image, context, request.key_type, topic, keys)
    if context.lookups is not None and coordinators:
        context.lookups.found_coordinator(context, coordinators[0].node_id)
    return _answer(context, coordinators)


def _is_opening(broker: Broker, image: MetadataImage, topic: str) -> bool:
    """Return whether the metadata makes this broker the leader of a partition that it has not opened yet."""
    partitions = _partitions_of(image, topic).items()
    return any(
        partition.leader == broker.node_id and not broker.replicas.leads(topic, index)
        for index, partition in partitions
    )


def _find_all(
    broker: Broker, image: MetadataImage, context: RequestContext, key_type: int, topic: str, keys: list[str]
) -> list[Coordinator]:
    partitions = _partitions_of(image, topic)
    coordinators = []
    for key in keys:
        if key_type == _SHARE and not _SHARE_KEY.fullmatch(key):
            coordinators.append(_none(key, errors.INVALID_REQUEST))
        elif not partitions:
            coordinators.append(_none(key, errors.COORDINATOR_NOT_AVAILABLE))
        else:
            # Ask the coordinator, because a key keeps its partition even if the topic gets more partitions.
            if key_type == _SHARE:
                index = partition_for(key, len(partitions))
            else:
                index = (broker.groups if key_type == _GROUP else broker.transactions).partition_for(key)
            coordinators.append(_leader(image, context, partitions.get(index), key))
    return coordinators


def _partitions_of(image: MetadataImage, topic: str) -> Mapping[int, PartitionRegistration]:
    known = image.topics.by_name.get(topic)
    return {} if known is None else known.partitions


def _leader(
    image: MetadataImage, context: RequestContext, partition: PartitionRegistration | None, key: str
) -> Coordinator:
    address = None if partition is None else address_of(image, partition.leader, context)
    if address is None:
        return _none(key, errors.COORDINATOR_NOT_AVAILABLE)
    return Coordinator(key=key, node_id=address.node_id, host=address.host, port=address.port, error_code=errors.NONE)


def _none(key: str, code: int, message: str = "") -> Coordinator:
    return Coordinator(key=key, node_id=-1, host="", port=-1, error_code=code, error_message=message)


def _answer(context: RequestContext, coordinators: list[Coordinator]) -> FindCoordinatorResponse:
    if context.api_version >= _BATCH_SINCE:
        return FindCoordinatorResponse(coordinators=coordinators)
    coordinator = coordinators[0]
    message = (
        (coordinator.error_message or errors.info(coordinator.error_code).message) if coordinator.error_code else "NONE"
    )
    return FindCoordinatorResponse(
        error_code=coordinator.error_code,
        error_message=message,
        node_id=coordinator.node_id,
        host=coordinator.host,
        port=coordinator.port,
    )
