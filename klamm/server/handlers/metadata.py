"""Metadata v0-13: return brokers, topics and leaders, and auto-create requested topics if that is allowed.

- v0 requests all topics with an empty list. Later versions use null for that.
- v4 can forbid auto-creation.
- v5 adds offline replicas.
- v7 adds leader epochs (KIP-320).
- v8 adds authorized operations (KIP-430).
- v10 returns topic ids, and v12 can look up topics by id (KIP-516).
- v13 can return REBOOTSTRAP_REQUIRED (KIP-1102).

Topics are encoded once per version and listener, and cached until the topic or the brokers change.
"""

from __future__ import annotations

import struct
from collections.abc import Collection
from typing import Any

from klamm.kproto import errors
from klamm.kproto.codec import encode_struct
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.kproto.request import RequestContext
from klamm.kproto.uuids import ZERO
from klamm.metadata.controller.topic_names import CaseCollisions, invalid_name_reason
from klamm.metadata.image.cluster import ClusterImage
from klamm.metadata.image.image import MetadataImage
from klamm.metadata.image.partition import PartitionRegistration
from klamm.metadata.image.topics import TopicImage
from klamm.runtime.steps import Work, in_parts
from klamm.server.broker import Broker
from klamm.server.security import authorized
from klamm.server.topic_listing import (
    INTERNAL_TOPICS,
    broker_addresses,
    controller_for_clients,
    leader_error,
    offline_replicas,
    on_listener,
)

Topic = MetadataResponse.MetadataResponseTopic
Partition = Topic.MetadataResponsePartition
RequestedTopic = MetadataRequest.MetadataRequestTopic

_CACHE_TOPICS_MAX = 20000
TOPICS_PER_STEP = 64
PARTITIONS_PER_STEP = 64
_SHOWN = slice(PartitionRegistration._fields.index("partition_epoch"))
"""The slice of a PartitionRegistration's fields that Metadata responses depend on.

It excludes the partition epoch and the eligible leader replicas, which come later in the tuple.
"""
_INDEX = struct.Struct(">i").pack
_INDEX_AT = 2  # after the error code, in every version


def handle(broker: Broker, context: RequestContext, request: MetadataRequest) -> Work[MetadataResponse]:
    requested = request.topics
    if requested is None or (context.api_version == 0 and not requested):
        image = broker.metadata.image
        return (yield from _respond(broker, context, request, image, image.topics.by_name.values()))
    if context.api_version < 12 and any(t.name is None or t.topic_id != ZERO for t in requested):
        failed = [
            Topic(error_code=errors.INVALID_REQUEST, name=t.name or "", topic_id=t.topic_id, partitions=[])
            for t in requested
        ]
        return MetadataResponse(brokers=[], topics=failed)
    image = broker.metadata.image
    cases = None
    if request.allow_auto_topic_creation and broker.topics.auto_create:
        missing = yield from _to_create(image, requested)
        if missing:
            image = yield from broker.topics.create(missing, waits=broker.is_lenient)
            cases = CaseCollisions(image)
            if broker.is_lenient and len(image.cluster.brokers) > 1:
                from klamm.server.new_topics import served

                yield from served(broker, {name: 1 for name in missing if name in image.topics.by_name})
    # If any topic is requested by id, names are ignored. Each topic appears once in the response.
    requested = [a for a in requested if a.topic_id != ZERO] or requested
    topics: dict[tuple[str | None, bytes], TopicImage | Topic] = {}
    for number, entry in enumerate(requested, 1):
        topic = _find(image, entry, cases)
        topics[topic.name, topic.topic_id] = topic
        if number % TOPICS_PER_STEP == 0:
            yield
    if context.lookups is not None:
        context.lookups.found_topics(context, topics.values())
    return (yield from _respond(broker, context, request, image, topics.values()))


def _to_create(image: MetadataImage, requested: list[RequestedTopic]) -> Work[list[str]]:
    """Return the requested topic names that are valid but do not exist."""
    known = image.topics.by_name
    missing: dict[str, None] = {}
    for number, topic in enumerate(requested, 1):
        if topic.name is not None and topic.name not in known and invalid_name_reason(topic.name) is None:
            missing[topic.name] = None
        if number % TOPICS_PER_STEP == 0:
            yield
    return list(missing)


def _respond(
    broker: Broker,
    context: RequestContext,
    request: MetadataRequest,
    image: MetadataImage,
    requested: Collection[TopicImage | Topic],
) -> Work[MetadataResponse]:
    cluster, version, listener = image.cluster, context.api_version, context.listener_name
    if broker.is_lenient and request.topics and broker.replicas.is_behind(image):
        yield from broker.replicas.leading(image, (topic for topic in requested if isinstance(topic, TopicImage)))
    operations = request.include_topic_authorized_operations
    topics: list[Any] = []  # each is a Topic or an encoded Topic
    for number, topic in enumerate(requested, 1):
        if isinstance(topic, TopicImage):
            key = topic.name, version, listener, operations
            cached_topic, cached_cluster, encoded = broker.encoded_topics.get(key, (None, None, b""))
            if cached_topic is topic and cached_cluster is cluster:
                topics.append(encoded)
            else:
                topics.append((yield from _encoded(broker, topic, cluster, version, listener, operations)))
        else:
            if operations and topic.error_code != errors.UNKNOWN_TOPIC_ID:
                topic.topic_authorized_operations = authorized.TOPIC
            topics.append(topic)
        if number % TOPICS_PER_STEP == 0:
            yield
    addresses = broker_addresses(cluster, listener, context.reached)
    if not addresses and broker.is_lenient:
        # The last broker is fenced while it shuts down. librdkafka forgets each broker that a response does not list,
        # and never connects again if none is left.
        registered = broker_addresses(cluster, listener, context.reached, include_fenced=True)
        addresses = [address for address in registered if address.broker_id == broker.node_id]
    response = MetadataResponse(
        brokers=[
            MetadataResponse.MetadataResponseBroker(node_id=b.broker_id, host=b.host, port=b.port, rack=b.rack)
            for b in addresses
        ],
        cluster_id=broker.cluster_id,
        controller_id=controller_for_clients(cluster, listener, broker.metadata.controller_id, broker.node_id),
        topics=topics,
    )
    if request.include_cluster_authorized_operations:
        response.cluster_authorized_operations = authorized.CLUSTER
    return response


def _find(image: MetadataImage, requested: RequestedTopic, cases: CaseCollisions | None) -> TopicImage | Topic:
    name = requested.name
    if name is None or requested.topic_id != ZERO:
        topic = image.topics.by_id.get(requested.topic_id)
        if topic is not None:
            return topic
        return Topic(error_code=errors.UNKNOWN_TOPIC_ID, name=None, topic_id=requested.topic_id, partitions=[])
    topic = image.topics.by_name.get(name)
    if topic is not None:
        return topic
    is_valid = invalid_name_reason(name) is None and (cases is None or cases.reason(name) is None)
    code = errors.UNKNOWN_TOPIC_OR_PARTITION if is_valid else errors.INVALID_TOPIC_EXCEPTION
    return Topic(error_code=code, name=name, is_internal=name in INTERNAL_TOPICS, partitions=[])


def _encoded(
    broker: Broker, topic: TopicImage, cluster: ClusterImage, version: int, listener: str, operations: bool
) -> Work[bytes]:
    described = yield from _describe(topic, cluster, version, listener, operations)
    cache = broker.encoded_topics
    if len(cache) >= _CACHE_TOPICS_MAX:
        cache.clear()
    data = encode_struct(MetadataResponse, described, version)
    cache[topic.name, version, listener, operations] = topic, cluster, data
    return data


def _describe(topic: TopicImage, cluster: ClusterImage, version: int, listener: str, operations: bool) -> Work[Topic]:
    described = Topic(
        error_code=0,
        name=topic.name,
        topic_id=topic.topic_id,
        is_internal=topic.name in INTERNAL_TOPICS,
        partitions=[],
    )
    if operations:
        described.topic_authorized_operations = authorized.TOPIC
    described.partitions = yield from _encode_partitions(topic, cluster, version, listener)
    return described


def _encode_partitions(topic: TopicImage, cluster: ClusterImage, version: int, listener: str) -> Work[list[Any]]:
    """Return each partition's encoded bytes, in index order.

    Many partitions of a topic differ only in their index, so their other fields are encoded once and reused.
    """
    encoded: list[Any] = []
    known: dict[object, tuple[bytes, bytes]] = {}
    for part in in_parts(sorted(topic.partitions.items()), PARTITIONS_PER_STEP):
        for index, partition in part:
            shown = partition[_SHOWN]
            pieces = known.get(shown)
            if pieces is None:
                data = encode_struct(MetadataResponse, _partition(partition, cluster, version, listener), version)
                pieces = known[shown] = data[:_INDEX_AT], data[_INDEX_AT + 4 :]
            before_index, after_index = pieces
            encoded.append(before_index + _INDEX(index) + after_index)
        if len(part) == PARTITIONS_PER_STEP:
            yield
    return encoded


def _partition(partition: PartitionRegistration, cluster: ClusterImage, version: int, listener: str) -> Partition:
    code = leader_error(cluster, partition, listener)
    if code == errors.LISTENER_NOT_FOUND and version < 6:
        code = errors.LEADER_NOT_AVAILABLE
    leader_id = -1 if code else partition.leader
    replicas, isr = list(partition.replicas), list(partition.isr)
    if version == 0:
        # v0 clients accept only replicas that are in the broker list, and expect an error if some are left out.
        alive, alive_isr = on_listener(cluster, replicas, listener), on_listener(cluster, isr, listener)
        if not code and (len(alive) < len(replicas) or len(alive_isr) < len(isr)):
            code = errors.REPLICA_NOT_AVAILABLE
        replicas, isr = alive, alive_isr
    return Partition(
        error_code=code,
        partition_index=0,
        leader_id=leader_id,
        leader_epoch=partition.leader_epoch,
        replica_nodes=replicas,
        isr_nodes=isr,
        offline_replicas=offline_replicas(cluster, partition),
    )
