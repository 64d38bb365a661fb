"""The proxy's fault rules in a broker: for requests from a socket and from the REST API alike."""

import asyncio
import json

import pytest

from compat.harness.waiting import eventually
from klamm.faults.rules import RuleError, broker_rules, parse_rule
from klamm.kproto import apis, errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.server.network.broker_channels import BrokerChannels
from klamm.server.network.injected_fault import hold_clients, set_rules
from tests.served_node import served_node


@pytest.fixture
async def served():
    async with served_node() as node:
        await node.create("t")
        await node.create("other")
        yield node


def with_rule(served, text):
    rule = parse_rule(text)
    set_rules(served.node.broker, [rule])
    return rule


def end(served, topic="t"):
    return served.node.log_dirs.get(topic, 0).log_end_offset


async def by_socket(served, topic="t"):
    try:
        return (await served.produce(topic, b"v")).responses[0].partition_responses[0].error_code
    except KafkaError as error:
        return error.code


async def by_rest(served, topic="t"):
    path = f"/v3/clusters/{served.node.broker.cluster_id}/topics/{topic}/records"
    response = await served.http("POST", path, {})
    return json.loads(response.body)


async def is_appended(served, way, topic="t"):
    if way == "socket":
        return await by_socket(served, topic) == errors.NONE
    return "offset" in await by_rest(served, topic)


@pytest.mark.parametrize("way", ["socket", "rest", "rest to another broker"])
@pytest.mark.parametrize(
    ("fault", "appended"),
    [
        ("do=error,error=NOT_ENOUGH_REPLICAS", 0),
        ("do=error,error=NOT_ENOUGH_REPLICAS,forward=true", 1),
        ("do=close,side=request", 0),
        ("do=close", 1),
        ("do=cut,bytes=9", 1),
    ],
)
async def test_the_second_record_of_a_topic_fails(served, monkeypatch, way, fault, appended):
    if way == "rest to another broker":
        monkeypatch.setattr(BrokerChannels, "local", lambda *_: None)
    rule = with_rule(served, f"api=Produce,topic=t,nth=2,{fault}")
    results = [await is_appended(served, way, topic) for topic in ("t", "other", "t")]
    assert (results, end(served)) == ([True, True, False], 1 + appended)
    assert (rule.matched, rule.applied) == (2, 1)


async def test_one_rule_counts_the_records_of_both_ways(served):
    with_rule(served, "api=Produce,nth=2-3,do=error,error=INVALID_RECORD")
    assert await by_socket(served) == errors.NONE
    assert (await by_rest(served))["message"] == errors.info(errors.INVALID_RECORD).message
    assert await by_socket(served) == errors.INVALID_RECORD
    assert end(served) == 1


@pytest.mark.parametrize(("side", "appended"), [("request", 0), ("response", 1)])
async def test_a_drop_leaves_the_connection_open(served, side, appended):
    rule = with_rule(served, f"api=Produce,do=drop,side={side}")
    assert "offset" not in await by_rest(served)
    waiting = asyncio.ensure_future(by_socket(served))
    await eventually(lambda: rule.applied == 2 and end(served) == 2 * appended)
    assert not waiting.done() and len(served.node.broker.listeners.connections()) == 1
    waiting.cancel()


@pytest.mark.parametrize("way", ["socket", "rest"])
@pytest.mark.parametrize(
    ("fault", "appended_before"),
    [("do=delay,ms=86400000", 1), ("do=delay,ms=86400000,side=request", 0), ("do=throttle,bytes_per_s=1", 1)],
)
async def test_a_delay(served, monkeypatch, way, fault, appended_before):
    clock, ends = served.node.broker.clock, []
    call_later = type(clock).call_later

    def shortened(self, delay_ms, callback):
        if self is clock and delay_ms > 40_000 and "Reply.resolve" in repr(callback):
            ends.append(end(served))
            delay_ms = 0
        return call_later(self, delay_ms, callback)

    monkeypatch.setattr(type(clock), "call_later", shortened)
    with_rule(served, f"api=Produce,{fault}")
    assert await is_appended(served, way)
    assert (ends, end(served)) == ([appended_before], 1)


async def test_a_request_for_the_controller_meets_a_rule_once(served):
    rule = with_rule(served, "api=CreateTopics,nth=1,do=error,error=POLICY_VIOLATION")
    topic = CreateTopicsRequest.CreatableTopic(name="new", num_partitions=1, replication_factor=1)
    codes = [(await served.ask(CreateTopicsRequest(topics=[topic]))).topics[0].error_code for _ in range(2)]
    assert (codes, rule.matched) == ([errors.POLICY_VIOLATION, errors.NONE], 2)


async def test_an_error_in_a_response_that_the_broker_keeps_lasts_for_one_request(served):
    with_rule(served, "api=Metadata,nth=2,do=error,error=LEADER_NOT_AVAILABLE,forward=true")
    request = MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name="t")])
    codes = [(await served.ask(request)).topics[0].partitions[0].error_code for _ in range(3)]
    assert codes == [errors.NONE, errors.LEADER_NOT_AVAILABLE, errors.NONE]


@pytest.mark.parametrize(
    ("client_id", "applied"), [("klamm-node-markers", 0), ("broker-2-fetcher-0", 0), ("klamm-rest", 1)]
)
async def test_requests_between_nodes_meet_no_rule(served, monkeypatch, client_id, applied):
    monkeypatch.setattr(BrokerChannels, "local", lambda *_: None)
    broker, rule = served.node.broker, with_rule(served, "api=Metadata,do=delay,ms=0")
    channel = broker.brokers.open(broker.node_id, client_id, 30_000)
    await channel.send(MetadataRequest()).future()
    channel.close()
    assert rule.applied == applied


@pytest.mark.parametrize("text", ["do=hold", "do=cut,bytes=1,side=request", "do=garble,bytes=1,side=request"])
def test_what_only_the_proxy_can_do(text):
    with pytest.raises(RuleError, match="klamm proxy"):
        broker_rules([text], can_release=False)


async def test_clients_are_held_until_their_release(served, monkeypatch):
    monkeypatch.setattr(BrokerChannels, "local", lambda *_: None)
    broker = served.node.broker
    release, count = hold_clients(broker), broker.request_counts.of(apis.PRODUCE, 12, "test")
    waiting = [asyncio.ensure_future(by_socket(served)) for _ in range(3)]
    await eventually(lambda: count.requests == 3)
    channel = broker.brokers.open(broker.node_id, "klamm-node-markers", 30_000)
    await channel.send(MetadataRequest()).future()
    channel.close()
    assert end(served) == 0 and not any(each.done() for each in waiting)
    release()
    assert (await asyncio.gather(*waiting), end(served), broker.policies.faults) == ([errors.NONE] * 3, 3, None)


async def test_held_requests_go_on_in_the_order_of_their_arrival(served):
    rule, waiting = with_rule(served, "api=Produce,do=hold,side=request"), []
    for _ in range(12):
        waiting.append(asyncio.ensure_future(by_rest(served)))
        await eventually(lambda: rule.applied == len(waiting))
    set_rules(served.node.broker, [])
    assert [each["offset"] for each in await asyncio.gather(*waiting)] == list(range(12))
