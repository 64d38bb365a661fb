"""DescribeClientQuotas over the wire: invalid filters, and the order that Kafka 4.4.0 has shown."""

from __future__ import annotations

import pytest

from klamm.kproto import errors
from klamm.kproto.messages.alter_client_quotas import AlterClientQuotasRequest, AlterClientQuotasResponse
from klamm.kproto.messages.describe_client_quotas import DescribeClientQuotasRequest, DescribeClientQuotasResponse
from klamm.metadata.image.client_quotas import MATCH_ANY, MATCH_EXACT
from klamm.testing.wire import WireClient

CONSUMER, PRODUCER = "consumer_byte_rate", "producer_byte_rate"
REQUEST, MUTATION = "request_percentage", "controller_mutation_rate"


@pytest.mark.parametrize("version", [0, 1])
def test_a_filter_that_is_none(wire: WireClient, version: int) -> None:
    component = DescribeClientQuotasRequest.ComponentData(entity_type="topic", match_type=0, match="a")
    request = DescribeClientQuotasRequest(components=[component], strict=False)
    answer = wire.ask(request, version, DescribeClientQuotasResponse)
    assert (answer.error_code, answer.error_message) == (errors.UNSUPPORTED_VERSION, "Unsupported entity type topic")
    assert answer.entries is None


@pytest.fixture
def wire(cluster):
    """Connect to a cluster, and remove all its quotas afterwards."""
    with WireClient(cluster.bootstrap_servers, timeout_s=10) as client:
        yield client
        entities = [{part.entity_type: part.entity_name for part in entry.entity} for entry in described(client)]
        set_quotas(client, entities, [CONSUMER, PRODUCER, REQUEST, MUTATION], remove=True)


def set_quotas(wire, entities, keys, remove=False):
    row = AlterClientQuotasRequest.EntryData
    ops = [row.OpData(key=key, value=1e7, remove=remove) for key in keys]
    entries = [
        row(entity=[row.EntityData(entity_type=kind, entity_name=name) for kind, name in entity.items()], ops=ops)
        for entity in entities
    ]
    response = wire.ask(AlterClientQuotasRequest(entries=entries, validate_only=False), 1, AlterClientQuotasResponse)
    assert not any(entry.error_code for entry in response.entries)


def described(wire, *conditions):
    row = DescribeClientQuotasRequest.ComponentData
    components = [row(entity_type=kind, match_type=how, match=name) for kind, how, name in conditions]
    request = DescribeClientQuotasRequest(components=components, strict=False)
    return wire.ask(request, 1, DescribeClientQuotasResponse).entries


@pytest.mark.parametrize(
    ("requests", "expected"),
    [
        ([[PRODUCER, CONSUMER, REQUEST]], [CONSUMER, REQUEST, PRODUCER]),
        ([[PRODUCER], [REQUEST]], [PRODUCER, REQUEST]),
        ([[PRODUCER], [CONSUMER]], [CONSUMER, PRODUCER]),
        ([[CONSUMER, PRODUCER, REQUEST, MUTATION]], [PRODUCER, CONSUMER, MUTATION, REQUEST]),
    ],
)
def test_quotas_are_in_the_order_of_kafka(wire, requests, expected):
    for keys in requests:
        set_quotas(wire, [{"user": "alice"}], keys)
    (entry,) = described(wire)
    assert [value.key for value in entry.values] == expected


def test_entities_are_in_the_order_of_kafka(wire):
    def names(*conditions):
        return ["/".join(str(part.entity_name) for part in entry.entity) for entry in described(wire, *conditions)]

    users = [{"user": name} for name in ("alice", "bob", "carol", "dave", "erin")]
    set_quotas(wire, [*users, {"user": "alice", "client-id": "app"}, {"client-id": "web"}, {"user": None}], [CONSUMER])
    assert names() == ["erin", "alice", "web", "app/alice", "bob", "None", "dave", "carol"]
    assert names(("user", MATCH_ANY, None)) == ["erin", "alice", "app/alice", "bob", "None", "dave", "carol"]
    assert names(("client-id", MATCH_ANY, None)) == ["web", "app/alice"]
    assert names(("user", MATCH_EXACT, "alice")) == ["alice", "app/alice"]


def test_all_entities_are_listed_if_there_are_too_many_to_order(wire):
    users = [f"user-{number}" for number in range(201)]
    set_quotas(wire, [{"user": name} for name in users], [CONSUMER])
    assert [entry.entity[0].entity_name for entry in described(wire, ("user", MATCH_ANY, None))] == users
