"""`expire_sessions` and `expire_tokens`."""

import asyncio
import contextlib
import json
import time
from base64 import b64encode, urlsafe_b64encode
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest
from confluent_kafka import KafkaError
from kafka import KafkaProducer
from kafka.net.sasl.oauth import AbstractTokenProvider

from compat.harness.waiting import eventually, wait_until
from klamm.client import users
from klamm.client.blocking import Client
from klamm.client.sasl_login import SaslLogin
from klamm.kproto import apis, errors
from klamm.kproto.messages.list_groups import ListGroupsRequest, ListGroupsResponse
from klamm.kproto.messages.produce import ProduceResponse
from klamm.kproto.messages.sasl_authenticate import SaslAuthenticateRequest, SaslAuthenticateResponse
from klamm.kproto.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse
from klamm.launch.node import NodeInProcess
from klamm.testing import Cluster, ControlError
from klamm.testing.wire import WireClient
from tests.cluster_settings import LONG_TIMEOUTS
from tests.control.fault_probes import delivers, is_served
from tests.control.members import producer_of
from tests.proxy.item_requests import produce


def log_in(client, mechanism, message):
    """Return whether the broker accepts a login that takes one message."""
    client.ask(SaslHandshakeRequest(mechanism=mechanism), 1, SaslHandshakeResponse)
    response = client.ask(SaslAuthenticateRequest(auth_bytes=message.encode()), 1, SaslAuthenticateResponse)
    return not response.error_code and not response.auth_bytes


def with_password(client, user):
    return log_in(client, "PLAIN", f"\0{user}\0{user}-secret")


def with_token(client, token):
    return log_in(client, "OAUTHBEARER", f"n,,\x01auth=Bearer {token}\x01\x01")


def accepts(node, token):
    with WireClient(node.bootstrap_servers) as client:
        return with_token(client, token)


def new_token(cluster, user):
    form = f"grant_type=client_credentials&client_id={user}&client_secret={user}-secret"
    with urlopen(cluster.client_config["sasl.oauthbearer.token.endpoint.url"], form.encode()) as response:
        return json.load(response)["access_token"]


@pytest.fixture(scope="module")
def plain():
    with Cluster(secure="plain", topics=["t:1"]) as running:
        yield running


def test_an_expired_session_is_closed_at_its_next_request_unless_it_logs_in_again(plain):
    address = plain.bootstrap_servers
    with WireClient(address, client_id="a") as closed, WireClient(address, client_id="a") as renewed:  # noqa: SIM117
        with WireClient(address, client_id="b") as other_client, WireClient(address, client_id="a") as other_user:
            assert all(with_password(each, "alice") for each in (closed, renewed, other_client))
            assert with_password(other_user, "bob")
            for _ in range(2):  # the second request can take the native path
                closed.ask(produce(("t", 0)), 9, ProduceResponse)
            assert plain.expire_sessions("alice", client_id="a") == {"sessions": 2}
            with pytest.raises(ConnectionError):
                closed.ask(produce(("t", 0)), 9, ProduceResponse)
            assert with_password(renewed, "alice")
            assert all(map(is_served, (renewed, other_client, other_user)))
            with pytest.raises(ControlError, match="User:alice from b; User:bob from a") as raised:
                plain.expire_sessions("carol")
    assert raised.value.status == 404


@pytest.mark.parametrize("process", [False, True])
def test_a_real_producer_logs_in_again_and_nodes_keep_their_sessions(process):
    with Cluster(
        secure="scram", brokers=2, controllers=1, topics=["t:1:2"], process=process, config=LONG_TIMEOUTS
    ) as cluster:
        with pytest.raises(ControlError, match="no client is logged in"):
            cluster.expire_sessions()
        producer = producer_of(cluster, **{"reconnect.backoff.ms": 1, "retry.backoff.ms": 1})
        for _ in range(2):
            assert delivers(producer)
            assert cluster.expire_sessions()["sessions"] >= 1
        assert delivers(producer)


def test_a_cluster_without_sessions_or_tokens_says_what_it_has(plain):
    with pytest.raises(ControlError, match="no tokens, only PLAIN") as raised:
        plain.expire_tokens()
    assert raised.value.status == 409
    with Cluster() as cluster:
        for control in (cluster.expire_sessions, cluster.expire_tokens):
            with pytest.raises(ControlError, match="no SASL listener, only PLAINTEXT") as raised:
                control()
            assert raised.value.status == 409


@pytest.mark.parametrize(
    "process", [False, pytest.param(True, marks=pytest.mark.soak("a slower variant of a case that CI runs"))]
)
def test_an_older_token_is_refused_on_all_brokers_until_a_reset(process):
    with Cluster(secure="oauth", brokers=2, controllers=1, registry=True, process=process) as cluster:
        nodes = [cluster.nodes[1], cluster.nodes[2]]
        used, unused, of_bob = (new_token(cluster, user) for user in ("alice", "alice", "bob"))
        with WireClient(nodes[0].bootstrap_servers) as alice, WireClient(nodes[0].bootstrap_servers) as bob:
            assert with_token(alice, used) and with_token(bob, of_bob)
            assert cluster.expire_tokens("alice") == {"sessions": 1, "delegation_tokens": 0}
            new = new_token(cluster, "alice")
            assert (is_served(alice), is_served(bob)) == (False, True)
        nodes[1].restart()
        for node in nodes:
            assert [accepts(node, token) for token in (used, unused, of_bob, new)] == [False, False, True, True]
        with pytest.raises(HTTPError, match="401") as raised:
            urlopen(Request(f"{nodes[0].urls['registry']}/subjects", headers={"Authorization": f"Bearer {used}"}))
        raised.value.close()
        cluster.reset()
        assert accepts(nodes[1], used)


def test_a_login_that_is_faster_than_a_restarted_broker_gets_no_response(monkeypatch):
    with Cluster(secure="oauth") as cluster, contextlib.ExitStack() as stack:
        start, token, clients = NodeInProcess.start, new_token(cluster, "alice"), []

        async def start_with_a_client(node):
            await start(node)
            clients.append(stack.enter_context(WireClient(node.serving.address)))
            assert await asyncio.to_thread(with_token, clients[0], token)
            clients.append(clients[0].send(ListGroupsRequest(), 4))
            await eventually(lambda: node.node.broker.request_counts.of(apis.LIST_GROUPS, 4, "app").requests)

        cluster.expire_tokens()
        monkeypatch.setattr(NodeInProcess, "start", start_with_a_client)
        cluster.nodes[1].restart()
        with pytest.raises(ConnectionError):
            clients[0].receive(ListGroupsResponse, 4, clients[1])


def test_real_clients_recover_once_they_fetch_a_new_token():
    with Cluster(secure="oauth", topics=["t:1"]) as cluster:

        class Tokens(AbstractTokenProvider):
            def token(self):
                return new_token(cluster, "alice")

        login = {"security_protocol": "SASL_PLAINTEXT", "sasl_mechanism": "OAUTHBEARER"}
        renewing = KafkaProducer(
            bootstrap_servers=cluster.bootstrap_servers, sasl_oauth_token_provider=Tokens(), **login
        )
        failures = []
        caching = producer_of(cluster, error_cb=lambda error: failures.append(error.code()))
        try:
            assert renewing.send("t", b"v").get(30).offset == 0 and delivers(caching)
            assert cluster.expire_tokens()["sessions"] >= 2
            assert renewing.send("t", b"v").get(30).offset == 2
            caching.produce("t", b"v")
            wait_until(lambda: caching.poll(0.01) and KafkaError._AUTHENTICATION in failures)
            assert delivers(producer_of(cluster))
        finally:
            renewing.close()
            caching.purge()


def test_a_token_without_an_issue_time_is_recognized_by_its_session():
    def unsecured(lifetime_s):
        parts = {"alg": "none"}, {"sub": "alice", "exp": int(time.time()) + lifetime_s}
        return "".join(urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=") + "." for part in parts)

    handler = "listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class"
    validator = (
        "org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler"
    )
    with (
        Cluster(secure="oauth", config={handler: validator}) as cluster,
        WireClient(cluster.bootstrap_servers) as client,
    ):
        assert with_token(client, old := unsecured(600))
        assert cluster.expire_tokens()["sessions"] == 1
        assert [accepts(cluster.nodes[1], token) for token in (old, unsecured(700))] == [False, True]


def test_delegation_tokens_are_removed_with_their_sessions():
    with Cluster(secure="scram", brokers=2, controllers=1, config={"delegation.token.secret.key": "key"}) as cluster:

        def connect(*login, is_token=False):
            login = SaslLogin("SCRAM-SHA-512", *login, is_token=is_token)
            return Client([cluster.nodes[2].bootstrap_servers], time, timeout_s=10, login=login)

        with connect("admin", "admin-secret") as admin:
            token, _ = (admin.run(users.create_token(f"User:{name}", [], -1)) for name in ("alice", "bob"))
            wait_until(lambda: len(admin.run(users.list_tokens([]))) == 2)
            credentials = token.token_id, b64encode(token.hmac).decode()
            with connect(*credentials, is_token=True) as delegate, connect("alice", "alice-secret") as alice:
                delegate.metadata(), alice.metadata()
                assert cluster.expire_tokens("alice") == {"sessions": 1, "delegation_tokens": 1}
            assert [each.owner for each in admin.run(users.list_tokens([]))] == ["User:bob"]
        with (
            pytest.raises(errors.KafkaError, match="Authentication failed"),
            connect(*credentials, is_token=True) as late,
        ):
            late.metadata()
