"""Version 3 of the API: clusters, brokers, topics, partitions and replicas."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.client import topics as operations
from klamm.http.message import Response
from klamm.rest.call import RestCall
from klamm.rest.errors import RestError, partition_not_found
from klamm.rest.v3_configs import setting_text
from klamm.rest.v3_resources import Links, existing_broker, existing_topic, rows_of
from klamm.rest.values import Json, as_object, optional, refuse_unused
from klamm.runtime.steps import Pace
from klamm.server.topic_listing import INTERNAL_TOPICS

if TYPE_CHECKING:
    from klamm.metadata.image.cluster import BrokerRegistration
    from klamm.metadata.image.partition import PartitionRegistration
    from klamm.metadata.image.topics import TopicImage
    from klamm.runtime.steps import Work

_NEW_TOPIC_FIELDS: Final = frozenset(
    {"topic_name", "partitions_count", "replication_factor", "replicas_assignments", "configs", "validate_only"}
)
_NO_CONTENT: Final = Response(204)


def clusters(call: RestCall) -> Work[Json]:
    yield
    links = Links(call)
    return {
        "kind": "KafkaClusterList",
        "metadata": {"self": links.root, "next": None},
        "data": [_cluster(call, links)],
    }


def cluster(call: RestCall) -> Work[Json]:
    yield
    return _cluster(call, Links(call))


def _cluster(call: RestCall, links: Links) -> Json:
    controller = call.cluster.broker.metadata.controller_id
    # In this case Kafka's Metadata response also names a broker.
    if controller not in call.cluster.image.cluster.brokers:
        controller = call.cluster.broker.node_id
    fields = {
        "controller": links.related("brokers", controller),
        "acls": links.related("acls"),
        "brokers": links.related("brokers"),
        "broker_configs": links.related("broker-configs"),
        "consumer_groups": links.related("consumer-groups"),
        "topics": links.related("topics"),
        "partition_reassignments": {"related": f"{links.url('topics')}/-/partitions/-/reassignment"},
    }
    return links.resource("KafkaCluster", (), "", fields)


def brokers(call: RestCall) -> Work[Json]:
    yield
    links, registrations = Links(call), call.cluster.image.cluster.brokers
    rows = [
        _broker(links, registrations[broker_id])
        for broker_id in sorted(registrations)
        if not registrations[broker_id].fenced
    ]
    return links.listing("KafkaBrokerList", ("brokers",), rows)


def broker(call: RestCall) -> Work[Json]:
    yield
    return _broker(Links(call), existing_broker(call))


def _broker(links: Links, registration: BrokerRegistration) -> Json:
    path, endpoint = ("brokers", registration.broker_id), next(iter(registration.listeners.values()), None)
    fields = {
        "broker_id": registration.broker_id,
        "host": None if endpoint is None else endpoint.host,
        "port": None if endpoint is None else endpoint.port,
        "rack": registration.rack,
        "configs": links.related(*path, "configs"),
        "partition_replicas": links.related(*path, "partition-replicas"),
    }
    return links.resource("KafkaBroker", path, f"/broker={registration.broker_id}", fields)


# -- topics


def topics(call: RestCall) -> Work[Json]:
    links, by_name = Links(call), call.cluster.image.topics.by_name
    rows = yield from rows_of(sorted(by_name), lambda name: _topic(links, by_name[name]))
    return links.listing("KafkaTopicList", ("topics",), rows)


def topic(call: RestCall) -> Work[Json]:
    yield
    return _topic(Links(call), existing_topic(call))


def _topic(links: Links, topic_image: TopicImage) -> Json:
    replicas = max((len(partition.replicas) for partition in topic_image.partitions.values()), default=0)
    return _described(links, topic_image.name, len(topic_image.partitions), replicas)


def _described(links: Links, name: str, partition_count: int, replica_count: int) -> Json:
    path = ("topics", name)
    fields = {
        "topic_name": name,
        "is_internal": name in INTERNAL_TOPICS,
        "replication_factor": replica_count,
        "partitions_count": partition_count,
        "partitions": links.related(*path, "partitions"),
        "configs": links.related(*path, "configs"),
        "partition_reassignments": {"related": f"{links.url(*path)}/partitions/-/reassignment"},
        "authorized_operations": [],
    }
    return links.resource("KafkaTopic", path, f"/topic={name}", fields)


def create_topic(call: RestCall) -> Work[tuple[int, Json]]:
    links, body = Links(call), (yield from call.body())
    refuse_unused(body, _NEW_TOPIC_FIELDS)
    name = optional(body, "topic_name", str, "a string")
    if not name:
        raise RestError(400, "Bad Request: topic_name is required")
    configs = []
    for number, row in enumerate(optional(body, "configs", list, "a list") or ()):
        entry = as_object(row, f"configs[{number}]")
        refuse_unused(entry, ["name", "value"], f"configs[{number}]")
        configs.append((str(entry.get("name")), setting_text(entry.get("value"))))
    count = optional(body, "partitions_count", int, "a number")
    replicas = optional(body, "replication_factor", int, "a number")
    is_checked_only = bool(optional(body, "validate_only", bool, "true or false"))
    creation = operations.create_topic(
        name,
        partitions=-1 if count is None else count,
        replication_factor=-1 if replicas is None else replicas,
        config=configs,
        assignments=_assignments(call, body),
        validate_only=is_checked_only,
    )
    return 200 if is_checked_only else 201, _described(links, name, *(yield from call.cluster.run(creation)))


def _assignments(call: RestCall, body: Json) -> list[tuple[int, list[int]]]:
    rows = []
    for number, entry in enumerate(optional(body, "replicas_assignments", list, "a list") or ()):
        tree = as_object(entry, f"replicas_assignments[{number}]")
        refuse_unused(tree, ["partition_id", "broker_ids"], f"replicas_assignments[{number}]")
        partition, ids = optional(tree, "partition_id", int, "a number"), optional(tree, "broker_ids", list, "a list")
        if partition is None or not ids or not all(isinstance(each, int) for each in ids):
            raise RestError(400, f"Bad Request: replicas_assignments[{number}] needs partition_id and broker_ids")
        rows.append((partition, ids))
    return rows


def update_topic(call: RestCall) -> Work[Json]:
    """Increase a topic's partition count."""
    links, topic_image = Links(call), existing_topic(call)
    body = yield from call.body()
    refuse_unused(body, ["partitions_count"])
    count = optional(body, "partitions_count", int, "a number")
    if count is None:
        raise RestError(400, "Bad Request: partitions_count is required")
    yield from call.cluster.run(operations.add_partitions(topic_image.name, count))
    return _topic(links, existing_topic(call)) | {"partitions_count": count}


def delete_topic(call: RestCall) -> Work[Response]:
    Links(call)
    yield from call.cluster.run(operations.delete_topics([existing_topic(call).name]))
    return _NO_CONTENT


# -- partitions


def partitions(call: RestCall) -> Work[Json]:
    links, topic_image = Links(call), existing_topic(call)
    indexes = sorted(topic_image.partitions)
    rows = yield from rows_of(
        indexes, lambda index: _partition(links, topic_image.name, index, topic_image.partitions[index])
    )
    return links.listing("KafkaPartitionList", ("topics", topic_image.name, "partitions"), rows)


def _registration(call: RestCall) -> tuple[str, int, PartitionRegistration]:
    topic_image, index = existing_topic(call), call.number("partition")
    if index not in topic_image.partitions:
        raise partition_not_found()
    return topic_image.name, index, topic_image.partitions[index]


def partition(call: RestCall) -> Work[Json]:
    yield
    return _partition(Links(call), *_registration(call))


def _partition(links: Links, name: str, index: int, registration: PartitionRegistration) -> Json:
    path = ("topics", name, "partitions", index)
    fields = {
        "topic_name": name,
        "partition_id": index,
        "leader": links.related(*path, "replicas", registration.leader) if registration.has_leader else None,
        "replicas": links.related(*path, "replicas"),
        "reassignment": links.related(*path, "reassignment"),
    }
    return links.resource("KafkaPartition", path, f"/topic={name}/partition={index}", fields)


# -- replicas


def replicas(call: RestCall) -> Work[Json]:
    yield
    links, (name, index, registration) = Links(call), _registration(call)
    rows = [_replica(links, name, index, registration, broker_id) for broker_id in registration.replicas]
    return links.listing("KafkaReplicaList", ("topics", name, "partitions", index, "replicas"), rows)


def replica(call: RestCall) -> Work[Json]:
    yield
    links, (name, index, registration), broker_id = Links(call), _registration(call), call.number("broker")
    if broker_id not in registration.replicas:
        raise RestError(404, f"Broker {broker_id} has no replica of {name}-{index}.")
    return _replica(links, name, index, registration, broker_id)


def broker_replicas(call: RestCall) -> Work[Json]:
    links, broker_id, known = Links(call), existing_broker(call).broker_id, call.cluster.image.topics.by_name
    rows, pace = [], Pace(100)
    for name in sorted(known):
        for index, registration in sorted(known[name].partitions.items()):
            if broker_id in registration.replicas:
                rows.append(_replica(links, name, index, registration, broker_id))
            if pace.is_over():
                yield
    return links.listing("KafkaReplicaList", ("brokers", broker_id, "partition-replicas"), rows)


def _replica(links: Links, name: str, index: int, registration: PartitionRegistration, broker_id: int) -> Json:
    fields = {
        "topic_name": name,
        "partition_id": index,
        "broker_id": broker_id,
        "is_leader": broker_id == registration.leader,
        "is_in_sync": broker_id in registration.isr,
        "broker": links.related("brokers", broker_id),
    }
    path = ("topics", name, "partitions", index, "replicas", broker_id)
    return links.resource("KafkaReplica", path, f"/topic={name}/partition={index}/replica={broker_id}", fields)


def reassignments(call: RestCall) -> Work[Json]:
    """List the ongoing reassignments of the topic named in the path, or of all topics."""
    links, name = Links(call), existing_topic(call).name if "topic" in call.path else None
    moving = yield from call.cluster.run(operations.list_reassignments())
    chosen = sorted(each for each in moving if name in (None, each[0]))
    rows = yield from rows_of(chosen, lambda each: _reassignment(links, *each, *moving[each]))
    return links.listing("KafkaReassignmentList", ("topics", name or "-", "partitions", "-", "reassignment"), rows)


def reassignment(call: RestCall) -> Work[Json]:
    links, (name, index, _) = Links(call), _registration(call)
    moving = yield from call.cluster.run(operations.list_reassignments())
    if (name, index) not in moving:
        raise RestError(404, f"No reassignment of {name}-{index} is in progress.")
    return _reassignment(links, name, index, *moving[name, index])


def _reassignment(links: Links, name: str, index: int, adding: list[int], removing: list[int]) -> Json:
    path = ("topics", name, "partitions", index)
    fields = {
        "topic_name": name,
        "partition_id": index,
        "adding_replicas": adding,
        "removing_replicas": removing,
        "replicas": links.related(*path, "replicas"),
    }
    resource_name = f"/topic={name}/partition={index}/reassignment"
    return links.resource("KafkaReassignment", (*path, "reassignment"), resource_name, fields)
