"""Who is what in a cluster: klamm or Kafka, and which nodes a hand-over has marked as leaving."""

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
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.client.blocking import Client
    from klamm.kproto.messages.api_versions import ApiVersionsResponse

ENGINE_NAMES: Final = {KAFKA: "Kafka", KLAMM: "klamm"}
OTHER: Final = "other"
"""The engine of a node that is not known to be Kafka, or a klamm that can take part in a hand-over."""
_REQUEST: Final = ApiVersionsRequest(client_software_name=features.ASKING_SOFTWARE, client_software_version="1")


class Software(NamedTuple):
    engine: str
    name: str
    """Such as "klamm" or "Kafka 4.4"."""


EARLIER_KLAMM: Final = Software(OTHER, "an earlier klamm")


def software_of(client: Client, state: ClusterState, timeout_s: float) -> dict[int, Software]:
    """Return what each node runs, for the nodes that respond. Raises KafkaError.

    A klamm names itself in ApiVersions. One before 0.2 does not, so a broker only counts as Kafka if it has Kafka's
    loggers. A separate controller cannot be asked for them, and counts as Kafka unless a broker is an earlier klamm.
    """
    responses = {}
    for node in state.nodes:
        if len(state.nodes) == 1:  # also behind an address that it does not advertise
            responses[node.node_id] = client.run(_versions())
        elif node.address and not node.is_fenced and not node.is_silent:
            responses[node.node_id] = client.probe(node.address, _REQUEST, timeout_s, is_broker=BROKER in node.roles)
    found = {node_id: _software(one) for node_id, one in responses.items() if one is not None and not one.error_code}
    unnamed = [node for node in state.nodes if node.node_id in found and found[node.node_id].engine == KAFKA]
    for node in sorted(unnamed, key=lambda node: BROKER not in node.roles):
        if BROKER not in node.roles:
            found[node.node_id] = EARLIER_KLAMM if EARLIER_KLAMM in found.values() else found[node.node_id]
            continue
        try:
            found[node.node_id] = client.run(_by_loggers(node.node_id, found[node.node_id]))
        except KafkaError as error:
            if error.code == errors.CLUSTER_AUTHORIZATION_FAILED:  # the name is good enough for a status
                found[node.node_id] = found[node.node_id]._replace(engine=OTHER)
            else:
                del found[node.node_id]
    return found


def _by_loggers(node_id: int, kafka: Software) -> Operation[Software]:
    described = yield from configs.describe_configs(configs.BROKER_LOGGER, [str(node_id)])
    packages = {row.name.partition(".")[0] for row in described.get(str(node_id), ())}
    return EARLIER_KLAMM if "klamm" in packages else kafka if "kafka" in packages else Software(OTHER, "unknown")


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
