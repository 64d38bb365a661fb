"""Tests the comparison of a response's broker addresses with those in Metadata."""

from typing import Any

import pytest

from compat.harness.fitting import fit
from compat.kit.guard.addresses import differing_addresses
from klamm.kproto.catalog import message_class

BROKERS = {1: ("127.0.0.1", 9092)}
BEHIND = {"host": "127.0.0.1", "port": 19092}


@pytest.mark.parametrize(
    ("api", "version", "values", "differs"),
    [
        ("FindCoordinator", 2, {"node_id": 1, **BEHIND}, True),
        ("FindCoordinator", 4, {"coordinators": [{"node_id": 1, **BEHIND}]}, True),
        ("DescribeCluster", 1, {"brokers": [{"broker_id": 1, **BEHIND}]}, True),
        ("Produce", 10, {"node_endpoints": [{"node_id": 1, **BEHIND}]}, True),
        ("Fetch", 16, {"node_endpoints": [{"node_id": 1, **BEHIND}]}, True),
        ("ShareFetch", 1, {"node_endpoints": [{"node_id": 1, **BEHIND}]}, True),
        ("FindCoordinator", 2, {"node_id": 1, "host": "localhost", "port": 9092}, False),
        ("FindCoordinator", 2, {"node_id": 2, **BEHIND}, False),
        ("DescribeCluster", 1, {"endpoint_type": 2, "brokers": [{"broker_id": 1, **BEHIND}]}, False),
        ("DescribeQuorum", 2, {"nodes": [{"node_id": 1, "listeners": [BEHIND]}]}, False),
    ],
)
def test_only_another_address_of_a_known_broker_differs(
    api: str, version: int, values: dict[str, Any], differs: bool
) -> None:
    response = fit(message_class(f"{api}Response"), version, **values)
    expected = [(api, version, 1, "127.0.0.1:19092", "127.0.0.1:9092")] if differs else []
    assert differing_addresses(response, version, BROKERS) == expected
