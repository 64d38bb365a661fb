"""The nodes of the cluster, and the settings of a broker."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any, Final

from klamm.client.cluster import BROKER, CONTROLLER, Quorum, describe_quorum
from klamm.client.configs import BROKER as BROKER_RESOURCE
from klamm.client.configs import DEFAULT_SOURCE, SOURCES, describe_configs
from klamm.client.topics import log_sizes
from klamm.console.errors import ConsoleError, for_page, with_gaps
from klamm.console.overview import active_controller
from klamm.kproto.errors import KafkaError
from klamm.proxy.secrets import redact_data
from klamm.runtime.steps import in_parts
from klamm.server.config import definitions
from klamm.server.config.describe import documentation_of
from klamm.system.addresses import address_text

if TYPE_CHECKING:
    from klamm.console.cluster import Cluster
    from klamm.console.parameters import Parameters
    from klamm.metadata.image.image import MetadataImage
    from klamm.runtime.steps import Work

Json = dict[str, Any]

_PER_STEP: Final = 2000
_COUNTS: Final = ("leaders", "replicas", "out_of_sync")


def page(cluster: Cluster, parameters: Parameters) -> Work[Json]:
    """List all nodes. A broker is only up if it responds, because without a quorum nothing fences it."""
    image, controller_id = cluster.image, active_controller(cluster)
    cluster = cluster.retrying_for(0)
    quorum, problem = None, "there is no active controller"
    if controller_id >= 0:
        try:
            quorum, problem = (yield from cluster.run(describe_quorum())), ""
        except KafkaError as error:
            problem = f"the active controller does not respond: {for_page(error).message}"
    counts = yield from _counts(image)
    voters = [] if quorum is None else [voter.node_id for voter in quorum.voters]
    nodes, gaps = [], [f"the state of the controllers is unknown, because {problem}"] if problem else []
    for node_id in sorted({*image.cluster.brokers, *image.cluster.controllers, *voters}):
        row = _node(image, quorum, node_id)
        if BROKER in row["roles"]:
            row |= {name: counts[name, node_id] for name in _COUNTS}
        if BROKER in row["roles"] and row["state"] != "down":
            try:
                row["size"] = sum((yield from cluster.run(log_sizes(node_id, is_strict=True))).values())
            except KafkaError as error:
                row["state"] = "unreachable"
                gaps.append(f"the size of broker {node_id} cannot be read ({error})")
        nodes.append(row)
    result = {
        "cluster": cluster.broker.cluster_id,
        "controller": None if quorum is None else quorum.leader_id,
        "partitions": image.topics.partition_count(),
        "leaderless": counts["leaders", -1],
        "nodes": nodes,
    }
    return with_gaps(result, gaps)


def _counts(image: MetadataImage) -> Work[Counter[tuple[str, int]]]:
    """Count each broker's leaders, replicas and out-of-sync replicas. Keys are (counter name, broker id)."""
    counts: Counter[tuple[str, int]] = Counter()
    partitions = (partition for topic in image.topics.by_name.values() for partition in topic.partitions.values())
    for part in in_parts(partitions, _PER_STEP):
        for partition in part:
            counts["leaders", partition.leader] += 1
            for node_id in partition.replicas:
                counts["replicas", node_id] += 1
                counts["out_of_sync", node_id] += node_id not in partition.isr
        yield
    return counts


def _node(image: MetadataImage, quorum: Quorum | None, node_id: int) -> Json:
    broker, controller = image.cluster.brokers.get(node_id), image.cluster.controllers.get(node_id)
    voter = None if quorum is None else next((each for each in quorum.voters if each.node_id == node_id), None)
    if broker is not None:
        if broker.fenced:
            state = "down"
        else:
            state = "up" if broker.is_active else "stopping"
    elif voter is not None:
        state = "down" if voter.is_silent else "up"
    else:
        state = "unknown"
    endpoints = {name: end for node in (broker, controller) if node is not None for name, end in node.listeners.items()}
    return {
        "id": node_id,
        "roles": [role for role, known in ((BROKER, broker), (CONTROLLER, controller or voter)) if known is not None],
        "state": state,
        "rack": None if broker is None else broker.rack,
        "listeners": {name: address_text(end.host, end.port) for name, end in endpoints.items()},
        **dict.fromkeys((*_COUNTS, "size")),
    }


def settings(cluster: Cluster, parameters: Parameters) -> Work[Json]:
    """List a broker's configs, non-default ones first. Sensitive values are omitted."""
    broker_id = parameters.number("id", high=(1 << 31) - 1)
    broker = cluster.image.cluster.brokers.get(broker_id)
    if broker is None:
        raise ConsoleError(404, f"there is no broker {broker_id}")
    if broker.fenced:
        raise ConsoleError(503, f"broker {broker_id} is down, and only it knows its settings")
    described = yield from cluster.run(describe_configs(BROKER_RESOURCE, [str(broker_id)], with_synonyms=True))
    entries = sorted(described[str(broker_id)], key=lambda entry: (entry.config_source == DEFAULT_SOURCE, entry.name))
    rows = [
        {
            "name": entry.name,
            "value": redact_data(entry.value),  # a URL may have a password
            "source": SOURCES.get(entry.config_source),
            "secret": entry.is_sensitive,
            "read_only": entry.read_only,
            "overrides": [
                {"name": other.name, "value": redact_data(other.value), "source": SOURCES.get(other.source)}
                for other in entry.synonyms[1:]
            ],
            "documentation": documentation_of(definitions.BROKER, entry.name),
        }
        for entry in entries
    ]
    return {"settings": rows}
