"""A request from inside a node reaches the same handler as one from a socket, and times out like one.

The tests go over the API table, so they cover a new API without a change. The nodes run on virtual time.
"""

from __future__ import annotations

import asyncio
from unittest import mock

import pytest

from klamm.client import topics
from klamm.client.operation import Send
from klamm.control.node_context import NodeContext
from klamm.http.message import Request
from klamm.kproto import apis, errors
from klamm.kproto.errors import KafkaError
from klamm.runtime.reply import Reply
from klamm.server.cluster_client import ClusterClient
from klamm.server.network.api_table import served_apis
from klamm.server.network.routes import find_route
from tests.sim.faults.restarts import until
from tests.sim.machines.cluster import BROKER, COMBINED, CONTROLLER, SimCluster


def run(scenario, layout=None, **settings):
    """Call `scenario(broker)` with the last node of a running cluster."""
    cluster = SimCluster(1, layout or {1: COMBINED}, {"metadata.max.idle.interval.ms": "0", **settings})
    machines = list(cluster.machines.values())

    async def whole():
        for machine in machines:
            machine.start()
        await until(lambda: all(machine.is_serving for machine in machines))
        await scenario(machines[-1].node.broker)

    try:
        cluster.loop.run_until_complete(whole())
    finally:
        cluster.loop.close()
    assert not cluster.failures and not cluster.loop.errors


def by_operation(client_of):
    def send(broker, request):
        def operation():
            return (yield Send(broker.node_id, request))

        return broker.runtime.steps.begin(client_of(broker).run(operation()))

    return send


def http_user(broker):
    return ClusterClient(broker, "klamm-rest", 1000).for_user(Request("GET", "/", "", {}, b"", peer="127.0.0.1"))


def control(broker):
    return NodeContext(broker, {})


def to_broker(broker, request):
    return broker.brokers.open(broker.node_id, "klamm-node-test", 1000).send(request)


def to_controller(broker, request):
    return broker.controller.send(request, timeout_ms=1000)


SENDERS = {
    "REST and the console": (by_operation(http_user), apis.BROKER),
    "a control": (by_operation(control), apis.BROKER),
    "a broker to itself": (to_broker, apis.BROKER),
    "a node to its own controller": (to_controller, apis.CONTROLLER),
}


@pytest.mark.parametrize("responds", [True, False], ids=["the handler responds", "the handler never responds"])
@pytest.mark.parametrize("sender", SENDERS)
def test_every_api(sender, responds):
    send, listener = SENDERS[sender]

    async def outcome(broker, api):
        route = find_route(api.key, listener)
        request, response = route.request(), route.response()
        is_forwarded = route.is_forwarded
        route = find_route(api.key, apis.CONTROLLER) if is_forwarded else route
        usual, handled = route.handle, []

        def handle(broker, context, received):
            if received is not request:  # for example one of the node's heartbeats
                return usual(broker, context, received)
            handled.append(received)
            return response if responds else Reply()

        with mock.patch.object(route, "handle", handle):
            try:
                result = await asyncio.wait_for(send(broker, request).future(), 60)
            except (KafkaError, TimeoutError) as error:
                result = error
        if not handled:
            return "not handled"
        if result is response:
            return "the handler's response"
        if isinstance(result, KafkaError):
            return errors.name_of(result.code)
        # As on a socket, the timeout of a forwarded request becomes a response with an error for each item.
        return "REQUEST_TIMED_OUT" if is_forwarded and type(result) is type(response) else repr(result)

    async def scenario(broker):
        served = served_apis(listener)
        outcomes = await asyncio.gather(*(outcome(broker, api) for api in served))
        expected = "the handler's response" if responds else "REQUEST_TIMED_OUT"
        assert len(served) > 30
        assert {api.name: each for api, each in zip(served, outcomes, strict=True) if each != expected} == {}

    run(scenario)


@pytest.mark.parametrize("layout", [{1: COMBINED}, {1: CONTROLLER, 2: BROKER}], ids=["same node", "another node"])
@pytest.mark.parametrize("client_of", [http_user, control])
def test_the_controller_protects_topics_from_requests_inside_a_broker(client_of, layout):
    async def scenario(broker):
        client = client_of(broker)
        await broker.runtime.steps.begin(client.run(topics.create_topic("t")))
        with pytest.raises(KafkaError) as raised:
            await broker.runtime.steps.begin(client.run(topics.delete_topics(["t"])))
        assert raised.value.code == errors.TOPIC_DELETION_DISABLED
        await until(lambda: "t" in broker.metadata.image.topics.by_name)

    run(scenario, layout, **{"delete.topic.enable": "false"})


def test_closing_a_channel_fails_its_requests_to_the_same_broker():
    async def scenario(broker):
        route, channel = find_route(apis.METADATA, apis.BROKER), broker.brokers.open(1, "klamm-node-test", 60_000)
        with mock.patch.object(route, "handle", return_value=Reply()) as handle:
            reply = channel.send(route.request(), 9)
            await until(lambda: handle.called)
        channel.close()
        assert (reply.error.code, handle.call_args.args[1].api_version) == (errors.NETWORK_EXCEPTION, 9)

    run(scenario)
