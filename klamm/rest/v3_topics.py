"""Version 3 of the API: clusters, brokers, topics, partitions and settings."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from klamm.client import configs as settings
from klamm.client import topics as operations
from klamm.client.configs import SOURCES, TOPIC_SOURCE, Setting
from klamm.http.message import Response
from klamm.rest.call import Call
from klamm.rest.errors import BAD_REQUEST, RestError, partition_not_found
from klamm.rest.v3_resources import Links
from klamm.rest.values import Json, as_object, optional
from klamm.server.topic_listing import INTERNAL_TOPICS

if TYPE_CHECKING:
    from klamm.metadata.image.cluster import BrokerRegistration
    from klamm.metadata.image.partition import PartitionRegistration
    from klamm.metadata.image.topics import TopicImage
    from klamm.runtime.steps import Work

_NO_CONTENT: Final = Response(204)


def clusters(call: Call) -> Work[Json]:
    yield
    links = Links(call)
    return {
        "kind": "KafkaClusterList",
        "metadata": {"self": links.root, "next": None},
        "data": [_cluster(call, links)],
    }


def cluster(call: Call) -> Work[Json]:
    yield
    return _cluster(call, Links(call))


def _cluster(call: Call, links: Links) -> Json:
    controller = call.cluster.broker.metadata.controller_id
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


def brokers(call: Call) -> Work[Json]:
    yield
    links, found = Links(call), call.cluster.image.cluster.brokers
    rows = [_broker(links, found[broker_id]) for broker_id in sorted(found) if not found[broker_id].fenced]
    return links.listing("KafkaBrokerList", ("brokers",), rows)


def broker(call: Call) -> Work[Json]:
    yield
    links, broker_id = Links(call), call.number("broker")
    found = call.cluster.image.cluster.brokers.get(broker_id)
    if found is None:
        raise RestError(404, f"Broker {broker_id} cannot be found.")
    return _broker(links, found)


def _broker(links: Links, found: BrokerRegistration) -> Json:
    path, endpoint = ("brokers", found.broker_id), next(iter(found.listeners.values()), None)
    fields = {
        "broker_id": found.broker_id,
        "host": None if endpoint is None else endpoint.host,
        "port": None if endpoint is None else endpoint.port,
        "rack": found.rack,
        "configs": links.related(*path, "configs"),
        "partition_replicas": links.related(*path, "partition-replicas"),
    }
    return links.resource("KafkaBroker", path, f"/broker={found.broker_id}", fields)


# -- topics


def topics(call: Call) -> Work[Json]:
    links, found = Links(call), call.cluster.image.topics.by_name
    rows = []
    for number, name in enumerate(sorted(found)):
        rows.append(_topic(links, found[name]))
        if number % 100 == 99:
            yield
    return links.listing("KafkaTopicList", ("topics",), rows)


def topic(call: Call) -> Work[Json]:
    yield
    return _topic(Links(call), _existing(call))


def _existing(call: Call) -> TopicImage:
    """The topic in the path. Raises RestError, with another code than version 2."""
    found = call.find_topic()
    if found is None:
        raise RestError(40403, "This server does not host this topic-partition.")
    return found


def _topic(links: Links, found: TopicImage) -> Json:
    replicas = max((len(partition.replicas) for partition in found.partitions.values()), default=0)
    return _described(links, found.name, len(found.partitions), replicas)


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


def create_topic(call: Call) -> Work[tuple[int, Json]]:
    links, body = Links(call), call.body()
    name = optional(body, "topic_name", str, "a text")
    if not name:
        raise RestError(400, "Bad Request: topic_name is required")
    configs = []
    for number, row in enumerate(optional(body, "configs", list, "a list") or ()):
        entry = as_object(row, f"configs[{number}]")
        value = entry.get("value")
        configs.append((str(entry.get("name")), value if value is None else _text(value)))
    count = optional(body, "partitions_count", int, "a number")
    replicas = optional(body, "replication_factor", int, "a number")
    is_checked_only = bool(optional(body, "validate_only", bool, "true or false"))
    creation = operations.create_topic(
        name,
        partitions=-1 if count is None else count,
        replication_factor=-1 if replicas is None else replicas,
        config=configs,
        assignments=_assignments(body),
        validate_only=is_checked_only,
    )
    return 200 if is_checked_only else 201, _described(links, name, *(yield from call.cluster.run(creation)))


def _assignments(body: Json) -> list[tuple[int, list[int]]]:
    rows = []
    for number, entry in enumerate(optional(body, "replicas_assignments", list, "a list") or ()):
        tree = as_object(entry, f"replicas_assignments[{number}]")
        partition, ids = optional(tree, "partition_id", int, "a number"), optional(tree, "broker_ids", list, "a list")
        if partition is None or not ids or not all(isinstance(each, int) for each in ids):
            raise RestError(400, f"Bad Request: replicas_assignments[{number}] needs partition_id and broker_ids")
        rows.append((partition, ids))
    return rows


def _text(value: Any) -> str:
    """The text of a setting. Programs also send numbers and booleans."""
    return str(value).lower() if isinstance(value, bool) else str(value)


def update_topic(call: Call) -> Work[Json]:
    """Add partitions."""
    links, found = Links(call), _existing(call)
    count = optional(call.body(), "partitions_count", int, "a number")
    if count is None:
        raise RestError(400, "Bad Request: partitions_count is required")
    yield from call.cluster.run(operations.add_partitions(found.name, count))
    return _topic(links, _existing(call)) | {"partitions_count": count}


def delete_topic(call: Call) -> Work[Response]:
    Links(call)
    yield from call.cluster.run(operations.delete_topics([_existing(call).name]))
    return _NO_CONTENT


# -- partitions


def partitions(call: Call) -> Work[Json]:
    links, found = Links(call), _existing(call)
    rows = []
    for number, index in enumerate(sorted(found.partitions)):
        rows.append(_partition(links, found.name, index, found.partitions[index]))
        if number % 100 == 99:
            yield
    return links.listing("KafkaPartitionList", ("topics", found.name, "partitions"), rows)


def _registration(call: Call) -> tuple[str, int, PartitionRegistration]:
    found, index = _existing(call), call.number("partition")
    if index not in found.partitions:
        raise partition_not_found()
    return found.name, index, found.partitions[index]


def partition(call: Call) -> Work[Json]:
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


def replicas(call: Call) -> Work[Json]:
    yield
    links, (name, index, found) = Links(call), _registration(call)
    path = ("topics", name, "partitions", index, "replicas")
    rows = []
    for replica in found.replicas:
        fields = {
            "topic_name": name,
            "partition_id": index,
            "broker_id": replica,
            "is_leader": replica == found.leader,
            "is_in_sync": replica in found.isr,
            "broker": links.related("brokers", replica),
        }
        resource_name = f"/topic={name}/partition={index}/replica={replica}"
        rows.append(links.resource("KafkaReplica", (*path, replica), resource_name, fields))
    return links.listing("KafkaReplicaList", path, rows)


# -- settings


def configs(call: Call) -> Work[Json]:
    links, name = Links(call), _existing(call).name
    found = yield from call.configs(name)
    rows = [_config(links, name, row) for row in found]
    return links.listing("KafkaTopicConfigList", ("topics", name, "configs"), rows)


def config(call: Call) -> Work[Json]:
    links, name = Links(call), _existing(call).name
    for row in (yield from call.configs(name)):
        if row.name == call.path["name"]:
            return _config(links, name, row)
    raise RestError(404, f"Config {call.path['name']} cannot be found for topic {name}.")


def _config(links: Links, topic_name: str, row: Setting) -> Json:
    path = ("topics", topic_name, "configs", row.name)
    fields = {
        "topic_name": topic_name,
        "name": row.name,
        "value": row.value,
        "is_default": row.config_source != TOPIC_SOURCE,
        "is_read_only": row.read_only,
        "is_sensitive": row.is_sensitive,
        "source": SOURCES.get(row.config_source, "UNKNOWN"),
        "synonyms": [
            {"name": each.name, "value": each.value, "source": SOURCES.get(each.source, "UNKNOWN")}
            for each in row.synonyms
        ],
    }
    return links.resource("KafkaTopicConfig", path, f"/topic={topic_name}/config={row.name}", fields)


def set_config(call: Call) -> Work[Response]:
    body = call.body()
    if "value" not in body:
        raise RestError(400, "Bad Request: value is required")
    return (yield from _alter(call, [(call.path["name"], None if body["value"] is None else _text(body["value"]))]))


def reset_config(call: Call) -> Work[Response]:
    return (yield from _alter(call, [(call.path["name"], None)]))


def alter_configs(call: Call) -> Work[Response]:
    """Several settings: all or none."""
    body, changes = call.body(), []
    for number, row in enumerate(optional(body, "data", list, "a list") or ()):
        entry = as_object(row, f"data[{number}]")
        operation, value = str(entry.get("operation") or "SET").upper(), entry.get("value")
        if operation not in ("SET", "DELETE") or not entry.get("name"):
            raise RestError(400, f"Bad Request: data[{number}] needs a name, and the operation SET or DELETE")
        if operation == "SET" and value is None:
            raise RestError(BAD_REQUEST, f"data[{number}] sets {entry['name']} without a value")
        changes.append((str(entry["name"]), _text(value) if operation == "SET" else None))
    if not changes:
        raise RestError(400, "Bad Request: data must list the settings to change")
    return (yield from _alter(call, changes, bool(optional(body, "validate_only", bool, "true or false"))))


def _alter(call: Call, changes: list[tuple[str, str | None]], is_checked_only: bool = False) -> Work[Response]:
    Links(call)
    name = _existing(call).name
    yield from call.cluster.run(settings.alter_configs(settings.TOPIC, name, changes, validate_only=is_checked_only))
    return _NO_CONTENT
