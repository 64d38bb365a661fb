"""Reads all that a client can see of a cluster without changing it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from klamm.testing import Cluster
from tests.control.like_new import changes
from tests.control.like_new.changes import AUTOMATIC, CREATED, DECLARED, DELETED, GROUPS, INTERNAL_TOPICS
from tests.control.like_new.visitor import Visitor

_TOPICS: Final = (DECLARED, CREATED, AUTOMATIC, DELETED)
_REGISTRY_PATHS: Final = (
    "/subjects?deleted=true&subjectPrefix=:*:", "/contexts", "/schemas", "/config", "/config/orders-value", "/mode",
    "/mode/orders-value",
)  # fmt: skip
_ANY_ACL: Final = {
    "resource_type_filter": 1, "resource_name_filter": None, "pattern_type_filter": 1, "principal_filter": None,
    "host_filter": None, "operation": 1, "permission_type": 1,
}  # fmt: skip
OF_EACH_NODE: Final[dict[str, dict[str, Any]]] = {
    "ApiVersions": {"client_software_name": "visitor", "client_software_version": "1"},
    "DescribeAcls": _ANY_ACL,
    "DescribeClientQuotas": {"components": []},
    "DescribeCluster": {},
    "DescribeDelegationToken": {"owners": None},
    "DescribeLogDirs": {"topics": [{"topic": name, "partitions": [0]} for name in _TOPICS]},
    "DescribeQuorum": {"topics": [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]},
    "DescribeTopicPartitions": {"topics": []},
    "DescribeUserScramCredentials": {"users": None},
    "ListConfigResources": {},
    "ListGroups": {},
    "ListPartitionReassignments": {"topics": None},
    "ListTransactions": {"state_filters": ["Ongoing"]},  # the ids of completed ones are kept
    "Metadata": {"topics": None},
}
"""The requests that every node answers from its own state."""


def _routed(visitor: Visitor) -> Iterator[tuple[str, str, dict[str, Any]]]:
    """Yield the API, subject and fields of each request that only a leader or coordinator answers."""
    for name in _TOPICS:
        for timestamp in (-1, -2):
            rows = [{"name": name, "partitions": [{"timestamp": timestamp}]}]
            yield "ListOffsets", f"{name} {timestamp}", {"replica_id": -1, "topics": rows}
        yield "DescribeProducers", name, {"leader_of": name, "topics": [{"name": name, "partition_indexes": [0]}]}
        yield "OffsetForLeaderEpoch", name, {"topics": [{"topic": name, "partitions": [{"leader_epoch": -1}]}]}
    yield "Fetch", DECLARED, changes.fetch_fields(visitor, DECLARED, 0)
    state = [{"topic_id": visitor.topic_id(DECLARED), "partitions": [{"partition": 0}]}]
    for group in GROUPS:
        yield "DescribeGroups", group, {"groups": [group]}
        for api in ("ConsumerGroupDescribe", "ShareGroupDescribe", "StreamsGroupDescribe"):
            yield api, group, {"group_ids": [group]}
        for api in ("OffsetFetch", "DescribeShareGroupOffsets"):
            yield api, group, {"groups": [{"group_id": group, "topics": None}]}
        yield "ReadShareGroupStateSummary", group, {"group_id": group, "topics": state}


def _config_resources(node_id: int) -> list[dict[str, Any]]:
    names = {
        changes.TOPIC: [*_TOPICS, *INTERNAL_TOPICS],
        changes.BROKER: ["", str(node_id)],
        changes.CLIENT_METRICS: ["subscription"],
        changes.GROUP: ["consumer", "share"],
    }
    resources: list[dict[str, Any]] = [
        {"resource_type": kind, "resource_name": name, "configuration_keys": None}
        for kind in names
        for name in names[kind]
    ]
    # The list of all loggers grows as the process imports modules.
    loggers = {"resource_name": str(node_id), "configuration_keys": list(changes.LOGGERS)}
    return [*resources, {"resource_type": changes.BROKER_LOGGER, **loggers}]


def _note_configs(visitor: Visitor, node_id: int) -> None:
    for result in visitor.ask_node(node_id, "DescribeConfigs", resources=_config_resources(node_id)).results:
        subject = f"DescribeConfigs of node {node_id}, type {result.resource_type}, {result.resource_name}"
        visitor.note(subject, result.error_code)
        for config in result.configs:
            is_static = config.config_source == 4  # such as ports and directories, which no request can change
            visitor.note(
                f"{subject}: {config.name}", "static" if is_static else f"{config.value}, {config.config_source}"
            )


def _create_internal_topics(visitor: Visitor) -> None:
    """Use each coordinator, because a reset keeps the internal topics."""
    for key_type, key in enumerate(["group", "transaction", "group:AAAAAAAAAAAAAAAAAAAAAQ:0"]):
        visitor.ask("FindCoordinator", key_type=key_type, coordinator_keys=[key])


def read_everything(cluster: Cluster) -> Visitor:
    """Return a closed visitor that has sent every reading request."""
    visitor = Visitor(cluster)
    _create_internal_topics(visitor)
    for api, subject, fields in _routed(visitor):
        visitor.note(f"{api} of {subject}", visitor.ask(api, **fields))
        visitor.sent.add(api)
    for node_id in visitor.node_ids:
        for api, fields in OF_EACH_NODE.items():
            visitor.note(f"{api} of node {node_id}", visitor.ask_node(node_id, api, **fields))
        _note_configs(visitor, node_id)
    visitor.sent.update(OF_EACH_NODE, ["DescribeConfigs"])
    for path in _REGISTRY_PATHS:
        visitor.note(f"GET {path}", visitor.registry("GET", path))
    visitor.close()
    visitor.told = {
        line for line in visitor.told if not line.startswith("DescribeQuorum") or "high_watermark" not in line
    }
    return visitor
