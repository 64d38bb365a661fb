"""A node finds its own login in the settings of the listener, and tokens and keys behind HTTPS."""

from __future__ import annotations

import json
import ssl
import threading
import time
from base64 import b64decode
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from compat.features.security.credentials import Client
from compat.features.security.restrictions import PACKAGE, PLAIN_MODULE, TOKEN_MODULE, VALIDATOR
from compat.harness.ports import free_port
from klamm.client.channel import Channel
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.create_delegation_token import CreateDelegationTokenRequest
from klamm.log.disk.memory_disk import MemoryDisk
from klamm.runtime.network import TcpNetwork
from klamm.runtime.runtime import Runtime
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.values import ConfigError
from klamm.server.node import Node
from klamm.server.security.outgoing import channels_to_brokers
from tests.clock import FakeClock

OWN = "listener.name.sasl_plaintext.oauthbearer."
LOGIN_HANDLER = f"{PACKAGE}.oauthbearer.OAuthBearerLoginCallbackHandler"


def config_with(mechanism, settings, environ=(), voter=1):
    port = free_port()
    node = {
        "process.roles": "broker,controller",
        "node.id": "1",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": f"1@127.0.0.1:{port}" + ("" if voter == 1 else f",{voter}@127.0.0.1:{free_port()}"),
        "listeners": f"SASL_PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:{port}",
        "listener.security.protocol.map": "SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "security.inter.broker.protocol": "SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": mechanism,
        "sasl.mechanism.inter.broker.protocol": mechanism,
        "delegation.token.secret.key": "key",
    }
    return BrokerConfig.load(profile="test", overrides=node | settings, environ=dict(environ))


async def own_names(config, count=1):
    """Return the principals that a node gets on its own listener, over several connections."""
    node, names = Node(config, disk=MemoryDisk()), []
    await node.start()
    try:
        for _ in range(count):
            port = int(node.bootstrap_servers.rpartition(":")[2])
            channel = Channel(node.broker.channels, "127.0.0.1", port, client_id="", request_timeout_ms=9000)
            request = CreateDelegationTokenRequest(renewers=[], max_lifetime_ms=-1)
            names.append((await channel.send(request).future()).principal_name)
    finally:
        await node.stop()
    return names


@pytest.fixture
def issuer(credentials):
    """Run a token issuer. Yield its URL, and the credentials and form of each token request."""
    requests = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n" + (credentials.folder / "all.json").read_bytes())

        def do_POST(self):
            form = self.rfile.read(int(self.headers["Content-Length"]))
            requests.append((b64decode(self.headers["Authorization"].split()[1]), form))
            token = credentials.token(Client(claims={"sub": "node"}))
            self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n" + json.dumps({"access_token": token}).encode())

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(credentials.folder / "broker.pem")
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield f"https://127.0.0.1:{server.server_port}", requests
        server.shutdown()


@pytest.mark.settings("sasl.jaas.config")
@pytest.mark.settings("sasl.oauthbearer.client.credentials.client.id")
@pytest.mark.settings("sasl.oauthbearer.client.credentials.client.secret")
@pytest.mark.settings("sasl.oauthbearer.scope", "sasl.oauthbearer.token.endpoint.url")
@pytest.mark.settings("sasl.login.callback.handler.class", "sasl.oauthbearer.jwt.retriever.class")
async def test_a_node_gets_its_token_from_the_issuer(credentials, issuer):
    url, requests = issuer
    trust = f'ssl.truststore.type="PEM" ssl.truststore.location="{credentials.folder.as_posix()}/ca.crt"'
    own = {
        "sasl.jaas.config": f"{TOKEN_MODULE} {trust};",
        "sasl.server.callback.handler.class": VALIDATOR,
        "sasl.login.callback.handler.class": LOGIN_HANDLER,
        "sasl.oauthbearer.jwt.retriever.class": f"{PACKAGE}.oauthbearer.ClientCredentialsJwtRetriever",
        "sasl.oauthbearer.jwks.endpoint.url": f"{url}/keys",
        "sasl.oauthbearer.token.endpoint.url": f"{url}/token",
        "sasl.oauthbearer.client.credentials.client.id": "node",
        "sasl.oauthbearer.client.credentials.client.secret": "secret",
        "sasl.oauthbearer.scope": "kafka",
        "sasl.oauthbearer.expected.audience": "kafka",
        "sasl.oauthbearer.expected.issuer": "idp",
    }
    settings = {OWN + name: value for name, value in own.items()}
    config = config_with("OAUTHBEARER", settings)
    assert config.warnings == ()
    assert await own_names(config, 2) == ["node", "node"]
    assert requests == [(b"node:secret", b"grant_type=client_credentials&scope=kafka")]

    untrusting = settings | {f"{OWN}sasl.jaas.config": f"{TOKEN_MODULE};"}
    with pytest.raises(KafkaError, match="CERTIFICATE_VERIFY_FAILED"):
        await own_names(config_with("OAUTHBEARER", untrusting))
    of_java = {"KAFKA_OPTS": f"-Djavax.net.ssl.trustStore={credentials.folder}/missing.p12"}
    with pytest.raises(ConfigError, match=r"javax\.net\.ssl\.trustStore.*readable"):
        await own_names(config_with("OAUTHBEARER", untrusting, of_java))

    clock = FakeClock()
    clock.time_ms = lambda: now_ms
    login = channels_to_brokers(config, TcpNetwork(), Runtime(clock)).login
    started_ms, counts = time.time() * 1000, []
    for now_ms in (started_ms, started_ms + 400_000, started_ms + 550_000):  # noqa: B007
        await login.token()
        counts.append(len(requests))
    assert counts == [2, 2, 3]


async def test_a_node_makes_an_unsecured_token():
    module = f'{TOKEN_MODULE} unsecuredLoginStringClaim_sub="admin" unsecuredLoginExtension_trace="1";'
    assert await own_names(config_with("OAUTHBEARER", {f"{OWN}sasl.jaas.config": module})) == ["admin"]


async def test_the_first_user_of_a_section_is_that_of_the_node(tmp_path):
    file = tmp_path / "jaas.conf"
    file.write_text(f'KafkaServer {{ {TOKEN_MODULE}; {PLAIN_MODULE} username=node password="${{pw}}" user_node=pw; }};')
    environ = {"KAFKA_OPTS": f"-Djava.security.auth.login.config={file.as_uri()} -Dpw=pw"}
    assert await own_names(config_with("PLAIN", {}, environ)) == ["node"]


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({}, "unsecuredLoginStringClaim_sub"),
        ({f"{OWN}sasl.login.callback.handler.class": "com.example.Login"}, "com.example.Login"),
        ({f"{OWN}sasl.login.callback.handler.class": LOGIN_HANDLER}, "token.endpoint.url"),
    ],
)
def test_only_a_single_voter_starts_without_a_login(settings, reason, caplog):
    settings = {f"{OWN}sasl.jaas.config": f"{TOKEN_MODULE};", **settings}
    assert channels_to_brokers(config_with("OAUTHBEARER", settings), TcpNetwork(), Runtime(FakeClock())).login is None
    assert reason in caplog.text
    with pytest.raises(ConfigError, match=reason):
        channels_to_brokers(config_with("OAUTHBEARER", settings, voter=2), TcpNetwork(), Runtime(FakeClock()))
