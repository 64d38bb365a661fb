"""Asks a cluster for signs of schemas, and sends only requests that the user's ACLs allow."""

from __future__ import annotations

from collections import deque
from typing import Final
from urllib.parse import urlsplit

from klamm.client.configs import BROKER, describe_configs
from klamm.client.offsets import EARLIEST, LATEST, list_offsets
from klamm.client.operation import ANY_BROKER, Operation, Send
from klamm.client.permissions import MAY_READ, with_permissions
from klamm.client.reading import fetch_marked, open_batch
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.kproto.records import Record
from klamm.system.addresses import address_text
from klamm.tuples import NamedTuple

_URL: Final = "klamm.registry.url"
_IS_OPEN: Final = "klamm.registry.open"
_WITH_CLUSTER_OPERATIONS: Final = 10
"""The last Metadata version that lists the user's permissions on the cluster."""
_MAY_DESCRIBE_CONFIGS: Final = 1 << 10


class NamedRegistry(NamedTuple):
    """What a klamm broker says about its Schema Registry.

    `url` is "" if the broker runs none. `is_open` means that the registry has no TLS, login or ACLs.
    """

    url: str
    is_open: bool
    cluster_id: str


def named_registry(bootstrap_host: str) -> Operation[NamedRegistry | None]:
    """Ask a broker for its registry. Returns None if it is Apache Kafka, or if the user may not ask.

    The URL has the host at which this client reaches the broker, because the registry may listen on all interfaces.
    """
    cluster = yield from _cluster_with_permissions()
    if not cluster.brokers or not cluster.cluster_authorized_operations & _MAY_DESCRIBE_CONFIGS:
        return None
    broker = min(cluster.brokers, key=lambda each: each.node_id)
    described = yield from describe_configs(BROKER, [str(broker.node_id)], keys=(_URL, _IS_OPEN))
    settings = {row.name: row.value or "" for rows in described.values() for row in rows}
    if _URL not in settings:
        return None
    named = urlsplit(settings[_URL])
    host = bootstrap_host if len(cluster.brokers) == 1 else broker.host
    url = f"{named.scheme}://{address_text(host, named.port)}" if named.port else ""
    return NamedRegistry(url, settings.get(_IS_OPEN) == "true", cluster.cluster_id or "")


def may_ask_for_registry() -> Operation[bool]:
    """Return whether the user has the permission that `named_registry` needs: DESCRIBE_CONFIGS on the cluster."""
    cluster = yield from _cluster_with_permissions()
    return bool(cluster.cluster_authorized_operations & _MAY_DESCRIBE_CONFIGS)


def _cluster_with_permissions() -> Operation[MetadataResponse]:
    request = MetadataRequest(topics=[], include_cluster_authorized_operations=True)
    response: MetadataResponse = yield Send(ANY_BROKER, request, _WITH_CLUSTER_OPERATIONS)
    return response


def last_record(topic: str) -> Operation[Record | None]:
    """Return one of the last records of a partition, or None if there is none or the user may not read the topic."""
    described = yield from with_permissions(topic)
    if not described.topic_authorized_operations & MAY_READ:
        return None
    partitions = [(topic, row.partition_index) for row in described.partitions if row.leader_id >= 0]
    starts = yield from list_offsets(partitions, EARLIEST)
    ends = yield from list_offsets(partitions, LATEST)
    partition = next((each for each in partitions if starts[each].offset < ends[each].offset), None)
    if partition is None:
        return None
    offset = max(starts[partition].offset, ends[partition].offset - 2)  # the last offset may be a transaction marker
    last: deque[Record] = deque(maxlen=1)
    for batch, _ in (yield from fetch_marked(partition, offset, 1)).batches():
        if not batch.is_control:
            last.extend((yield from open_batch(batch)))
    return last[0] if last else None
