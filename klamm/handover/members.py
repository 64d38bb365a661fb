"""Finds out which software each node of a cluster runs, and which nodes a hand-over has marked as leaving."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import TYPE_CHECKING, Final

from klamm.client import configs
from klamm.client.cluster import BROKER, ClusterState, PartitionState
from klamm.client.operation import ANY_BROKER, Operation, Send, check
from klamm.handover.options import KAFKA, KLAMM
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.api_versions import ApiVersionsRequest
from klamm.kproto.release import KAFKA_VERSION
from klamm.metadata import features
from klamm.system.addresses import split_address
from klamm.system.humanize import noun_for
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.client.blocking import Client
    from klamm.kproto.messages.api_versions import ApiVersionsResponse

ENGINE_NAMES: Final = {KAFKA: "Kafka", KLAMM: "klamm"}
OTHER: Final = "other"
"""The engine name for a node that reports neither klamm's feature nor a metadata.version."""
_REQUEST: Final = ApiVersionsRequest(client_software_name=features.ASKING_SOFTWARE, client_software_version="1")


class Software(NamedTuple):
    engine: str
    name: str
    """The software's name for messages, such as "klamm" or "Kafka 4.4"."""


def software_of(client: Client, state: ClusterState, timeout_s: float) -> dict[int, Software]:
    """Return the software of each node that responds. Raises KafkaError.

    klamm identifies itself with a feature in ApiVersions. Any other node with a metadata.version counts as Kafka.
    """
    responses = {}
    for node in state.nodes:
        if len(state.nodes) == 1:  # works even if its advertised address is unreachable
            responses[node.node_id] = client.run(_versions())
        elif node.address and not node.is_fenced and not node.is_silent:
            responses[node.node_id] = client.probe(node.address, _REQUEST, timeout_s, is_broker=BROKER in node.roles)
    return {node_id: _software(one) for node_id, one in responses.items() if one is not None and not one.error_code}


def _software(response: ApiVersionsResponse) -> Software:
    highest = {row.name: row.max_version for row in response.supported_features}
    if features.KLAMM_FEATURE in highest:
        return Software(KLAMM, "klamm")
    if features.METADATA_VERSION not in highest:  # ApiVersions has no features before v3, so this may be klamm too
        return Software(OTHER, "unknown")
    level = highest[features.METADATA_VERSION]
    if level > features.METADATA_VERSION_LATEST:
        return Software(KAFKA, f"Kafka after {KAFKA_VERSION.rpartition('.')[0]}")
    return Software(KAFKA, f"Kafka {release_of(level)}".strip())


def release_of(metadata_version: int) -> str:
    """Return the first Kafka release with this metadata.version, such as "4.1", or "" if the level is unknown."""
    return features.VERSION_NAMES.get(metadata_version, "").partition("-")[0]


def _versions() -> Operation[ApiVersionsResponse]:
    response: ApiVersionsResponse = yield Send(ANY_BROKER, _REQUEST)
    check(response)
    return response


def feature_levels() -> Operation[dict[str, int]]:
    """Return the cluster's finalized feature levels. Features at level 0 are omitted."""
    return {row.name: row.max_version_level for row in (yield from _versions()).finalized_features}


def default_settings() -> Operation[dict[str, str | None]]:
    """Return the cluster-wide dynamic broker configs. A hand-over also records its own state in these configs."""
    return {row.name: row.value for row in (yield from configs.describe_configs(configs.BROKER, [""]))[""]}


def partitions_on(state: ClusterState, node_ids: Collection[int]) -> list[PartitionState]:
    """Return the partitions that have a replica on one of the nodes."""
    return [one for one in state.partitions if any(node_id in node_ids for node_id in one.replicas)]


def voter_ids(state: ClusterState) -> set[int]:
    return {voter.node_id for voter in state.quorum.voters}


class Remainder(NamedTuple):
    """What is still on a set of nodes, usually the nodes that are leaving.

    It has the node ids, the number of partitions with a replica on these nodes, and the ids of the nodes that are
    voters.
    """

    nodes: list[int]
    partitions: int
    voters: list[int]


def held_by(state: ClusterState, node_ids: set[int]) -> Remainder:
    """Return how many partitions have a replica on these nodes, and which of the nodes are voters."""
    return Remainder(sorted(node_ids), len(partitions_on(state, node_ids)), sorted(node_ids & voter_ids(state)))


def remainder(state: ClusterState) -> Operation[Remainder | None]:
    """Return the partitions and voters that are still on the leaving nodes.

    Returns None if no hand-over is running, or if the broker configs cannot be read.
    """
    try:
        old = features.leaving_ids((yield from default_settings()))
    except KafkaError:
        return None
    return held_by(state, old) if old else None


def nodes_text(node_ids: Iterable[int], software: Mapping[int, Software] | None = None) -> str:
    """Format node ids for a message, such as "node 1" or "nodes 4, 5, 6 (Kafka 4.4)"."""
    ids = sorted(node_ids)
    text = f"{noun_for(len(ids), 'node')} {', '.join(map(str, ids))}"
    known = software or {}
    if names := {known[node_id].name for node_id in ids if node_id in known}:
        text += f" ({', '.join(sorted(names))})"
    return text


def host_of(address: str) -> str:
    """Return the host of a `host:port` address, without the brackets of an IPv6 address."""
    return split_address(address)[0] if address else ""


def serving_brokers(state: ClusterState) -> list[int]:
    return [node.node_id for node in state.nodes if BROKER in node.roles and not node.is_fenced]
