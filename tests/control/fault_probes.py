"""Requests that show whether a fault is in force, and the hits that the report lists."""

from klamm.kproto import errors
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.list_groups import ListGroupsRequest, ListGroupsResponse
from klamm.kproto.messages.produce import ProduceResponse
from klamm.testing.wire import WireClient
from tests.proxy.item_requests import produce

FAILED = errors.COORDINATOR_LOAD_IN_PROGRESS
LISTING = {"api": "ListGroups", "error": "COORDINATOR_LOAD_IN_PROGRESS"}


def listed(cluster, node=1):
    with WireClient(cluster.nodes[node].bootstrap_servers) as client:
        return client.ask(ListGroupsRequest(), 4, ListGroupsResponse).error_code


def send(client, partition=0):
    return client.send(produce(("t", partition)), 9)


def offset(client, sent):
    return client.receive(ProduceResponse, 9, sent).responses[0].partition_responses[0].base_offset


def hits_of(cluster):
    return [row for row in cluster.report()["timeline"] if row["kind"] == "fault"]


def is_served(client):
    try:
        return not client.ask(ListGroupsRequest(), 4, ListGroupsResponse).error_code
    except ConnectionError:
        return False


def delivers(producer):
    results = []
    producer.produce("t", b"v", on_delivery=lambda error, _: results.append(error))
    producer.flush(30)
    return results == [None]


def fetch(offset):
    row = FetchRequest.FetchTopic.FetchPartition(partition=0, fetch_offset=offset, partition_max_bytes=1000)
    return FetchRequest(topics=[FetchRequest.FetchTopic(topic="t", partitions=[row])])
