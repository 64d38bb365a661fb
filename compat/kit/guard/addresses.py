"""Checks the broker addresses that a server gives to its clients.

A client uses the bootstrap address only for its first Metadata request. It then connects to the addresses in that
response, and to those in other responses, such as FindCoordinator. A proxy must therefore rewrite all of them.
"""

from __future__ import annotations

import socket
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from compat.kit.guard.rules import api_of
from klamm.kproto.schema import Message
from klamm.proxy.addresses import endpoints
from klamm.system.addresses import address_text

Address = tuple[str, int]

_WITH_BROKER_ADDRESSES: Final = frozenset({
    "Metadata", "FindCoordinator", "DescribeCluster", "Produce", "Fetch", "ShareFetch", "ShareAcknowledge",
})  # fmt: skip
"""The APIs whose responses contain broker addresses.

DescribeQuorum is left out: it lists controller listeners, which differ from Metadata's addresses on Kafka too.
"""
_BROKER_ENDPOINTS: Final = 1


class DifferingAddress(NamedTuple):
    """A broker's address in a response, which is not the one that Metadata gives for that broker."""

    api: str
    version: int
    node_id: int
    address: str
    in_metadata: str


def differing_addresses(response: Message, version: int, brokers: Mapping[int, Address]) -> list[DifferingAddress]:
    """Find the broker addresses in a response that contradict Metadata.

    `brokers` has Metadata's host and port for each broker id. A broker that is not in `brokers` is ignored, because it
    may have joined since. Two host names that resolve to the same address count as equal.
    """
    api = api_of(response)
    if api not in _WITH_BROKER_ADDRESSES or getattr(response, "endpoint_type", _BROKER_ENDPOINTS) != _BROKER_ENDPOINTS:
        return []
    given = {(_node_id(node), (node.host, node.port)) for node in endpoints(response)}
    return [
        DifferingAddress(api, version, node_id, address_text(*address), address_text(*brokers[node_id]))
        for node_id, address in sorted(given)
        if node_id in brokers and not is_same_address(address, brokers[node_id])
    ]


def is_same_address(one: Address, other: Address) -> bool:
    """Return whether two addresses are equal after name resolution, as localhost:9092 and 127.0.0.1:9092 are."""
    return one == other or (one[1] == other[1] and not _resolved(one[0]).isdisjoint(_resolved(other[0])))


def _node_id(node: Any) -> int:
    return int(node.node_id if hasattr(node, "node_id") else node.broker_id)


def _resolved(host: str) -> set[object]:
    try:
        return {row[4][0] for row in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)}
    except (OSError, ValueError):
        return set()
