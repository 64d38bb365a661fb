"""Nothing is served on the strength of an authorization that was skipped, or that was given to someone else."""

import asyncio
import json
import time
from base64 import urlsafe_b64encode
from copy import copy
from functools import partial

import pytest

from klamm.client.sasl_login import SaslLogin
from klamm.kproto import apis, errors
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.steps import run_to_completion
from klamm.server.handlers import fetch
from klamm.server.network.api_table import ROWS, find_row
from klamm.server.network.routes import find_route
from klamm.server.security.authorizer import Authorization
from klamm.server.security.permissions import Operation
from tests.served_node import served_node
from tests.server.network.sample_messages import sample
from tests.server.security.protected_node import RULES, TOPIC, grant, protected, topic_for_alice
from tests.server.security.sasl_clients import Client, broker
from tests.server.security.test_token_login import SETTINGS as TOKENS


def _with_id(key, topic_id):
    """Return a request of the API for partition 0 of a topic id, or None if the API has no such request."""
    route, ids = find_route(key, apis.BROKER), []

    def fill(struct):
        for field in struct.__schema__.fields:
            if not field.exists_in(route.api.high):
                continue
            if field.name == "topic_id":
                struct.topic_id = topic_id
                struct_names = [each.name for each in struct.__schema__.fields if each.exists_in(route.api.high)]
                if "name" in struct_names:
                    struct.name = None
                ids.append(struct)
            elif field.name == "forgotten_topics_data":
                struct.forgotten_topics_data = []
            elif field.array and field.struct is not None:
                for each in getattr(struct, field.name):
                    fill(each)
            elif field.name == "group_id" or (field.name == "member_id" and key != apis.OFFSET_FETCH):
                setattr(struct, field.name, "g")

    request = sample(route.request, route.api.high)
    fill(request)
    if key == apis.PRODUCE:
        request.acks = 1
    elif key == apis.FETCH:
        request.session_epoch, request.topics[0].partitions[0].partition_max_bytes = -1, 1000
    elif key == apis.SHARE_FETCH:
        request.max_records, request.topics[0].partitions[0].acknowledgement_batches = 10, []
    return request if ids else None


WITH_IDS = [
    key
    for key, row in ROWS.items()
    if find_row(key, apis.BROKER) and any(check.type is TOPIC.type for check in row.access)
    if key != apis.CONSUMER_GROUP_HEARTBEAT and _with_id(key, bytes(16))  # its ids are only acknowledged assignments
]


async def test_an_unknown_id_gets_the_same_response_as_without_acls():
    assert {apis.PRODUCE, apis.FETCH, apis.METADATA, apis.DELETE_TOPICS, apis.OFFSET_COMMIT} <= set(WITH_IDS)
    responses = []
    for settings in {}, RULES | {"super.users": "User:ANONYMOUS"}:
        async with served_node("metrics", **settings) as node:
            await node.ask(FindCoordinatorRequest(key="g"), 3)
            async with asyncio.timeout(30):
                while (await node.ask(_with_id(apis.OFFSET_FETCH, b"\7" * 16))).groups[0].error_code:
                    await asyncio.sleep(0.01)
            responses.append({key: await node.ask(_with_id(key, b"\7" * 16)) for key in WITH_IDS})
        metadata = responses[-1][apis.METADATA]
        metadata.brokers = metadata.cluster_id = None
    assert [(responses[1][key], responses[0][key]) for key in WITH_IDS if responses[1][key] != responses[0][key]] == []


@pytest.mark.parametrize("version", [10, 11])
async def test_an_id_is_invalid_in_metadata_before_version_12(version):
    async with served_node("metrics", **RULES) as node:
        request = _with_id(apis.METADATA, b"\7" * 16)
        request.allow_auto_topic_creation = True
        assert [topic.error_code for topic in (await node.ask(request, version)).topics] == [errors.INVALID_REQUEST]


@pytest.mark.parametrize("key", [apis.PRODUCE, apis.FETCH, apis.SHARE_FETCH])
async def test_an_id_that_the_authorizer_does_not_know_is_not_served(key, monkeypatch):
    """The replicas can know a topic that the node's metadata image does not."""
    async with broker(**RULES) as node:
        admin, alice = (Client(node, SaslLogin("PLAIN", *who)) for who in (("admin", "secret"), ("alice", "pw")))
        topic_id = await topic_for_alice(admin)
        by_id = node.broker.metadata.image.topics.by_id
        with monkeypatch.context() as patch:
            patch.delitem(by_id, topic_id)
            response = await alice.ask(_with_id(key, topic_id))
        (topic,) = response.responses
        rows = getattr(topic, "partitions", None) or topic.partition_responses
        assert [row.error_code for row in rows] == [errors.UNKNOWN_TOPIC_ID]


@pytest.mark.parametrize("is_by_id", [True, False])
async def test_a_known_topic_needs_no_permission_to_create_it(is_by_id):
    async with broker(**RULES) as node:
        admin, alice = (Client(node, SaslLogin("PLAIN", *who)) for who in (("admin", "secret"), ("alice", "pw")))
        request = _with_id(apis.METADATA, await topic_for_alice(admin))
        request.allow_auto_topic_creation = True
        if not is_by_id:
            request.topics[0].name, request.topics[0].topic_id = "t", bytes(16)
        assert [(topic.name, topic.error_code) for topic in (await alice.ask(request)).topics] == [("t", errors.NONE)]


async def test_an_id_is_unauthorized_once_its_topic_is_gone_even_if_all_topics_are_allowed(monkeypatch):
    async with protected() as node:
        await grant(node, Operation.READ, TOPIC._replace(name="*"))
        served = node.node.broker
        topics = served.metadata.image.topics
        topic_id = topics.by_name["t"].topic_id

        def authorization(key):
            context = RequestContext(key, 13, "", "127.0.0.1", "SASL_PLAINTEXT", 1, "User:alice")
            return Authorization(served.policies.authorizer, served, find_route(key, apis.BROKER), context)

        def listed():
            listing = MetadataResponse(topics=[MetadataResponse.MetadataResponseTopic(name="t", topic_id=topic_id)])
            request = MetadataRequest(topics=None, allow_auto_topic_creation=False)
            response = run_to_completion(authorization(apis.METADATA).handle(request, lambda _: listing))
            return [topic.name for topic in response.topics]

        assert (authorization(apis.FETCH).allows_topic(topic_id), listed()) == (True, ["t"])
        assert authorization(apis.FETCH).allows_topic("t")
        with monkeypatch.context() as patch:
            patch.delitem(topics.by_id, topic_id)
            assert (authorization(apis.FETCH).allows_topic(topic_id), listed()) == (False, [])


async def test_an_allowed_fetch_of_several_topics_gets_a_session():
    async with protected() as node:
        await node.create("other")
        await grant(node, Operation.READ, TOPIC._replace(name="*"))
        served = node.node.broker
        request, other = (
            _with_id(apis.FETCH, served.metadata.image.topics.by_name[name].topic_id) for name in ("t", "other")
        )
        request.topics, request.session_epoch = request.topics + other.topics, 0
        context = RequestContext(apis.FETCH, 13, "", "127.0.0.1", "SASL_PLAINTEXT", 1, "User:alice")
        authorization = Authorization(served.policies.authorizer, served, find_route(apis.FETCH, apis.BROKER), context)
        assert run_to_completion(authorization.handle(request, partial(fetch.handle, served, context))).session_id


async def test_no_session_is_opened_for_an_unknown_id():
    async with broker(**RULES) as node:
        request = _with_id(apis.FETCH, b"\7" * 16)
        request.session_epoch = 0
        response = await Client(node, SaslLogin("PLAIN", "alice", "pw")).ask(request)
        assert (response.session_id, response.responses[0].partitions[0].error_code) == (0, errors.UNKNOWN_TOPIC_ID)


async def test_a_session_is_authorized_for_the_host_of_each_request():
    async with protected() as node:
        await grant(node, Operation.READ, TOPIC)
        served = node.node.broker
        here = RequestContext(apis.FETCH, 13, "", "127.0.0.1", "SASL_PLAINTEXT", 1, "User:alice")
        elsewhere = copy(here)
        elsewhere.client_host = "192.0.2.1"
        request = _with_id(apis.FETCH, served.metadata.image.topics.by_name["t"].topic_id)
        request.session_epoch = 0
        session_id = fetch.handle(served, here, request).session_id

        def fetch_from(context, epoch):
            return fetch.handle(served, context, FetchRequest(session_id=session_id, session_epoch=epoch, topics=[]))

        assert fetch_from(here, 1).error_code == errors.NONE
        await grant(node, Operation.READ, TOPIC, user="bob")
        assert fetch_from(here, 2).error_code == errors.NONE, "another user's ACL does not end the session"
        with pytest.raises(errors.KafkaError, match="FETCH_SESSION_ID_NOT_FOUND"):
            fetch_from(elsewhere, 3)


async def test_a_session_does_not_keep_a_topic_that_was_denied_while_it_was_being_added():
    """The ACLs can change between the authorization of a long request and its handler, which this test calls."""
    async with protected() as node:
        await node.create("other")
        await grant(node, Operation.READ, TOPIC._replace(name="other"))
        served = node.node.broker
        context = RequestContext(apis.FETCH, 13, "", "127.0.0.1", "SASL_PLAINTEXT", 1, "User:alice")
        opening, adding = (
            _with_id(apis.FETCH, served.metadata.image.topics.by_name[name].topic_id) for name in ("other", "t")
        )
        opening.session_epoch, adding.session_epoch = 0, 1
        adding.session_id = fetch.handle(served, context, opening).session_id
        with pytest.raises(errors.KafkaError, match="FETCH_SESSION_ID_NOT_FOUND"):
            fetch.handle(served, context, adding)
            fetch.handle(served, context, FetchRequest(session_id=adding.session_id, session_epoch=2, topics=[]))


async def test_an_http_stream_ends_with_its_token(monkeypatch):
    listeners = {"listeners": "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0"}
    async with served_node("http", **TOKENS, **listeners) as node:
        await node.create("t")
        claims = {"sub": "alice", "scope": "read", "exp": int(time.time()) + 3600}
        token = b".".join(
            urlsafe_b64encode(json.dumps(each).encode()).rstrip(b"=") for each in ({"alg": "none"}, claims)
        )
        clock = type(node.node.broker.clock)
        call_later = clock.call_later
        monkeypatch.setattr(  # the token's hour passes at once
            clock, "call_later", lambda self, ms, call: call_later(self, 0 if 3_500_000 < ms <= 3_600_000 else ms, call)
        )
        target = "/topics/t/records?follow=1&timeout_ms=5000"
        response = await node.http("GET", target, headers={"authorization": f"Bearer {token.decode()}."})
        assert b"the token has expired" in response.body
