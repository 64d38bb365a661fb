"""Who is what in a cluster: klamm or Kafka, and which nodes a hand-over has marked as leaving."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import TYPE_CHECKING, Final

from klamm.client import configs
from klamm.client.cluster import BROKER, ClusterState, PartitionState
from klamm.client.operation import ANY_BROKER, Operation, Send, check
from klamm.handover.wishes import KAFKA, KLAMM
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.api_versions import ApiVersionsRequest
from klamm.kproto.release import KAFKA_VERSION
from klamm.metadata import features
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.client.blocking import Client
    from klamm.kproto.messages.api_versions import ApiVersionsResponse

ENGINE_NAMES: Final = {KAFKA: "Kafka", KLAMM: "klamm"}
_REQUEST: Final = ApiVersionsRequest(client_software_name=features.ASKING_SOFTWARE, client_software_version="1")


class Software(NamedTuple):
    engine: str
    name: str
    """Such as "klamm" or "Kafka 4.4"."""


def software_of(client: Client, state: ClusterState, timeout_s: float) -> dict[int, Software]:
    """Node -> what it runs, for the nodes that respond. Raises KafkaError."""
    responses = {}
    for node in state.nodes:
        if len(state.nodes) == 1:  # also behind an address that it does not advertise
            responses[node.node_id] = client.run(_versions())
        elif node.address and not node.is_fenced and not node.is_silent:
            responses[node.node_id] = client.probe(node.address, _REQUEST, timeout_s, is_broker=BROKER in node.roles)
    return {node_id: _software(one) for node_id, one in responses.items() if one is not None and not one.error_code}


def _software(response: ApiVersionsResponse) -> Software:
    highest = {row.name: row.max_version for row in response.supported_features}
    if features.KLAMM_FEATURE in highest:
        return Software(KLAMM, "klamm")
    level = highest.get(features.METADATA_VERSION, 0)
    if level > features.METADATA_VERSION_LATEST:
        return Software(KAFKA, f"Kafka after {KAFKA_VERSION.rpartition('.')[0]}")
    return Software(KAFKA, f"Kafka {release_of(level)}".strip())


def release_of(metadata_version: int) -> str:
    """The first release of Kafka with that level, such as "4.1"; empty if klamm does not know the level."""
    return features.VERSION_NAMES.get(metadata_version, "").partition("-")[0]


def _versions() -> Operation[ApiVersionsResponse]:
    response: ApiVersionsResponse = yield Send(ANY_BROKER, _REQUEST)
    check(response)
    return response


def feature_levels() -> Operation[dict[str, int]]:
    """The levels of the cluster's features, except those at level 0."""
    return {row.name: row.max_version_level for row in (yield from _versions()).finalized_features}


def default_settings() -> Operation[dict[str, str | None]]:
    """The dynamic defaults of all brokers. A hand-over keeps its marks among them."""
    return {row.name: row.value for row in (yield from configs.describe_configs(configs.BROKER, [""]))[""]}


def partitions_on(state: ClusterState, node_ids: Collection[int]) -> list[PartitionState]:
    """Those with a replica on one of the nodes."""
    return [one for one in state.partitions if any(node_id in node_ids for node_id in one.replicas)]


def voter_ids(state: ClusterState) -> set[int]:
    return {voter.node_id for voter in state.quorum.voters}


class Remainder(NamedTuple):
    """What the nodes that are marked as leaving still have."""

    nodes: list[int]
    partitions: int
    voters: list[int]


def remainder(state: ClusterState) -> Operation[Remainder | None]:
    """None without a hand-over, and for a user who may not read the brokers' settings."""
    try:
        old = features.leaving_ids((yield from default_settings()))
    except KafkaError:
        return None
    return Remainder(sorted(old), len(partitions_on(state, old)), sorted(old & voter_ids(state))) if old else None


def nodes_text(node_ids: Iterable[int], software: Mapping[int, Software] | None = None) -> str:
    """Such as "node 1" or "nodes 4, 5, 6 (Kafka 4.4)"."""
    ids = sorted(node_ids)
    names = sorted({software[node_id].name for node_id in ids if node_id in software}) if software else []
    return f"node{'s' * (len(ids) != 1)} {', '.join(map(str, ids))}" + (f" ({', '.join(names)})" if names else "")


def counted(count: int, noun: str) -> str:
    return f"{count:,} {noun}{'s' * (count != 1)}"


def serving_brokers(state: ClusterState) -> list[int]:
    return [node.node_id for node in state.nodes if BROKER in node.roles and not node.is_fenced]
