"""Observers see decoded requests and responses, and only requests that a policy applies to leave the fast path."""

import pytest

from klamm.faults.rules import parse_rule
from klamm.kproto import apis, errors
from klamm.kproto.messages.alter_client_quotas import AlterClientQuotasRequest
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.server.network.dispatch import Dispatcher
from klamm.server.network.injected_fault import set_rules
from tests.served_node import served_node


class Seen(list):
    def __init__(self, *keys):
        self._keys, self.pending = keys, 0

    def __eq__(self, other):
        return self is other

    def wants(self, context):
        return context.api_key in self._keys

    def began(self, call):
        self.pending += 1

    def ended(self, call, response):
        self.pending -= 1
        self.append((call.context.client_id, call.request, response))


@pytest.fixture
async def served():
    async with served_node("rest") as node:
        await node.create("t")
        yield node


@pytest.fixture
def calls(monkeypatch):
    """The API keys of the requests that have not taken the fast path."""
    keys, call = [], Dispatcher._call

    def counted(self, connection, header, *rest):
        keys.append(header.context.api_key)
        return call(self, connection, header, *rest)

    monkeypatch.setattr(Dispatcher, "_call", counted)
    return keys


async def test_each_observer_sees_what_it_wants(served):
    broker, records, topics = served.node.broker, Seen(apis.PRODUCE), Seen(apis.METADATA, apis.CREATE_TOPICS)
    broker.observe(records, True)
    broker.observe(topics, True)
    await served.produce("t", b"a")
    await served.http("POST", "/topics/t", {"records": [{"value": 1}]}, service="rest")
    await served.ask(MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name="t")]))
    await served.ask(CreateTopicsRequest(topics=[CreateTopicsRequest.CreatableTopic(name="t")]))
    offsets = [(client, response.responses[0].partition_responses[0].base_offset) for client, _, response in records]
    assert offsets == [("test", 0), ("klamm-rest", 1)]
    results = [(request.topics[0].name, response.topics[0].error_code) for _, request, response in topics]
    assert results == [("t", errors.NONE), ("t", errors.TOPIC_ALREADY_EXISTS)]
    broker.observe(topics, False)
    await served.ask(MetadataRequest())
    await served.produce("t", b"b")
    assert (len(records), len(topics), records.pending, topics.pending) == (3, 2, 0, 0)
    broker.observe(records, False)
    assert broker.policies is None


async def set_quota(served, client_id, *, remove=False):
    row = AlterClientQuotasRequest.EntryData
    entity = [row.EntityData(entity_type="client-id", entity_name=client_id)]
    entry = row(entity=entity, ops=[row.OpData(key="producer_byte_rate", value=1e9, remove=remove)])
    assert (await served.ask(AlterClientQuotasRequest(entries=[entry]))).entries[0].error_code == errors.NONE


async def test_the_shortcut_is_decided_for_each_client_and_api(served, calls):
    async def takes_shortcut():
        calls.clear()
        await served.produce("t", b"v")
        return not calls

    broker = served.node.broker
    await set_quota(served, "another")
    set_rules(broker, [parse_rule("api=Fetch,do=drop"), parse_rule("client_id=another,do=drop")])
    broker.observe(Seen(apis.FETCH), True)
    assert await takes_shortcut()
    await set_quota(served, "test")
    assert not await takes_shortcut()
    await set_quota(served, "test", remove=True)
    assert await takes_shortcut()
    set_rules(broker, [parse_rule("api=Produce,topic=other,do=drop")])
    assert not await takes_shortcut()
