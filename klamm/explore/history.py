"""What an exploration needs of a cluster beyond its public controls, above all its history as typed data."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Final

from klamm.client import configs, topics
from klamm.client.routing import send_to_coordinator
from klamm.control.errors import ControlError
from klamm.control.reporting.report import timeline_entries
from klamm.control.requests.listing import request_facts
from klamm.control.tracking.failure_log import recorded_rows
from klamm.control.tracking.timeline import Entry, Event, note
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.describe_groups import DescribeGroupsRequest
from klamm.system import real_time
from klamm.testing.calls import send_unlisted

if TYPE_CHECKING:
    from klamm.control.call import ControlCall
    from klamm.control.requests.decoding import Request
    from klamm.testing import Cluster

_GROUP: Final = "klamm-explore"


def now_ms() -> int:
    """Return the wall time, as the timeline and the request log have it."""
    return real_time.time_ns() // 1_000_000


def timeline_of(cluster: Cluster) -> list[Entry]:
    entries: list[Entry] = send_unlisted(cluster, timeline_entries, timeout=0).result
    return entries


def requests_of(cluster: Cluster, api: str, *, since: float | None = None) -> list[Request]:
    """Return the requests of the APIs that match the pattern `api`, oldest first."""
    facts: tuple[list[Request], object] = send_unlisted(cluster, request_facts, api=api, since=since).result
    requests, _ = facts
    return requests


def has_served_schemas(cluster: Cluster) -> bool:
    """Return whether a client has looked up a record's schema in the registry."""
    requests = send_unlisted(cluster, _served_requests).result
    return any(method == "GET" and path.startswith("/schemas/") for _, method, path, _ in requests)


async def _served_requests(call: ControlCall) -> list[tuple[str, str, str, int]]:
    return [row["request"] for row in (await recorded_rows(call.cluster, 0))["served"]]


def add_event(cluster: Cluster, event: Event, text: str) -> None:
    send_unlisted(cluster, note, event=event, text=text)


def partition_counts(cluster: Cluster) -> dict[str, int]:
    with cluster._client() as client:
        return {topic.name: len(topic.partitions) for topic in client.run(topics.list_topics())}


def default_partition_count(cluster: Cluster, topic: str) -> int:
    """Return the partition count that the brokers would give a new topic. Raises KafkaError if they would refuse it."""
    with cluster._client() as client:
        return client.run(topics.create_topic(topic, validate_only=True))[0]


def topics_that_need(cluster: Cluster, broker: int) -> list[str]:
    """Return the topics that would have too few in-sync replicas for a write without this broker."""
    with cluster._client() as client:
        found = {topic.name: topic.partitions for topic in client.run(topics.list_topics())}
        rows = client.run(configs.describe_configs(configs.TOPIC, [*found], keys=["min.insync.replicas"]))
    return [
        name
        for name, partitions in found.items()
        if any(broker in each.isr and len(each.isr) <= int(rows[name][0].value or 1) for each in partitions)
    ]


def configure_topic(cluster: Cluster, topic: str, settings: Mapping[str, str]) -> dict[str, str]:
    """Change some settings of a topic, and return their former values."""
    with cluster._client() as client:
        former = client.run(configs.describe_configs(configs.TOPIC, [topic], keys=settings))[topic]
        client.run(configs.alter_configs(configs.TOPIC, topic, settings.items()))
    return {row.name: row.value or "" for row in former}


def load_coordinator(cluster: Cluster) -> None:
    """Make the cluster create and load its offsets topic, which it otherwise does when the first group is used."""
    with cluster._client() as client, contextlib.suppress(KafkaError):  # the group does not exist
        request = DescribeGroupsRequest(groups=[_GROUP])
        client.run(send_to_coordinator(_GROUP, request, lambda response: response.groups, is_creating=True))


def transactional_inits(cluster: Cluster) -> list[Request]:
    return [each for each in requests_of(cluster, "InitProducerId") if each.content.transactional_id]


def transactional_ids(cluster: Cluster) -> set[str]:
    return {each.content.transactional_id for each in transactional_inits(cluster)}


def abort_transactions(cluster: Cluster, ids: Iterable[str]) -> None:
    for transactional_id in sorted(ids):
        with contextlib.suppress(ControlError):  # it has no open transaction
            cluster.end_transaction(transactional_id, commit=False)
