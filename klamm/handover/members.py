"""Finds out which software each node of a cluster runs, and which nodes a hand-over has marked as leaving."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import TYPE_CHECKING, Final

from klamm.client import configs
from klamm.client.cluster import BROKER, ClusterState, PartitionState
from klamm.client.operation import ANY_BROKER, Operation, Send, check
from klamm.handover.options import KAFKA, KLAMM
from klamm.kproto import errors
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
"""The engine name for a node whose software is not recognized as Kafka, or as a klamm version that supports
hand-overs.
"""
_REQUEST: Final = ApiVersionsRequest(client_software_name=features.ASKING_SOFTWARE, client_software_version="1")


class Software(NamedTuple):
    engine: str
    name: str
    """The software's name for messages, such as "klamm" or "Kafka 4.4"."""


EARLIER_KLAMM: Final = Software(OTHER, "an earlier klamm")


def software_of(client: Client, state: ClusterState, timeout_s: float) -> dict[int, Software]:
    """Return the software of each node that responds. Raises KafkaError.

    klamm identifies itself in ApiVersions, but only since version 0.2. To tell Kafka from an older klamm, this checks
    whether a broker lists Kafka's loggers. A dedicated controller cannot be asked for its loggers, so it counts as
    Kafka unless one of the brokers runs an older klamm.
    """
    responses = {}
    for node in state.nodes:
        if len(state.nodes) == 1:  # works even if its advertised address is unreachable
            responses[node.node_id] = client.run(_versions())
        elif node.address and not node.is_fenced and not node.is_silent:
            responses[node.node_id] = client.probe(node.address, _REQUEST, timeout_s, is_broker=BROKER in node.roles)
    software = {node_id: _software(one) for node_id, one in responses.items() if one is not None and not one.error_code}
    unnamed = [node for node in state.nodes if node.node_id in software and software[node.node_id].engine == KAFKA]
    for node in sorted(unnamed, key=lambda node: BROKER not in node.roles):
        if BROKER not in node.roles:
            software[node.node_id] = EARLIER_KLAMM if EARLIER_KLAMM in software.values() else software[node.node_id]
            continue
        try:
            software[node.node_id] = client.run(_by_loggers(node.node_id, software[node.node_id]))
        except KafkaError as error:
            if error.code == errors.CLUSTER_AUTHORIZATION_FAILED:  # the unverified name is good enough for a status
                software[node.node_id] = software[node.node_id]._replace(engine=OTHER)
            else:
                del software[node.node_id]
    return software


def _by_loggers(node_id: int, kafka: Software) -> Operation[Software]:
    described = yield from configs.describe_configs(configs.BROKER_LOGGER, [str(node_id)])
    packages = {row.name.partition(".")[0] for row in described.get(str(node_id), ())}
    if "klamm" in packages:
        return EARLIER_KLAMM
    if "kafka" in packages:
        return kafka
    return Software(OTHER, "unknown")


def _software(response: ApiVersionsResponse) -> Software:
    highest = {row.name: row.max_version for row in response.supported_features}
    if features.KLAMM_FEATURE in highest:
        return Software(KLAMM, "klamm")
    level = highest.get(features.METADATA_VERSION, 0)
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


def counted(count: int, noun: str) -> str:
    return f"{count:,} {noun_for(count, noun)}"


def serving_brokers(state: ClusterState) -> list[int]:
    return [node.node_id for node in state.nodes if BROKER in node.roles and not node.is_fenced]
