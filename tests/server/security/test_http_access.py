"""HTTP services are secured by the users, certificates and ACLs of the Kafka listener."""

from __future__ import annotations

import asyncio
import threading
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from klamm.http.client import HttpClient
from klamm.http.message import Request, Response
from klamm.kproto.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from klamm.presets.certificates import certificates
from klamm.runtime.clock import SystemClock
from klamm.runtime.network import TlsClientNetwork
from klamm.runtime.reply import Reply
from klamm.server.config.authorizer_settings import STANDARD_AUTHORIZER
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.values import ConfigError
from klamm.server.http_services import http_listener
from klamm.server.network.policies import Policies
from klamm.server.security.http_access import HttpAccess
from klamm.server.security.node_secret import secret_from
from klamm.server.security.permissions import CLUSTER, Operation
from tests.served_node import ServedNode, served_node
from tests.server.security.protected_node import add_scram_user, basic
from tests.server.security.sasl_clients import SETTINGS, trusting

JSON = "application/vnd.schemaregistry.v1+json"


async def status(node: ServedNode, headers: dict[str, str], target: str = "/metrics", service: str = "metrics") -> int:
    return (await node.http("GET", target, headers=headers, service=service)).status


async def test_users_of_every_mechanism() -> None:
    async with served_node("http", **SETTINGS) as node:
        await add_scram_user(node, "bob", "pässword")
        for headers, expected in (
            ({}, 401),
            (basic("alice", "pw"), 200),
            (basic("bob", "pässword"), 200),
            (basic("bob", "pässword"), 200),
            (basic("bob", "wrong"), 401),
            (basic("nobody", "pw"), 401),
            ({"authorization": "Basic ???"}, 401),
            ({"authorization": "Bearer x"}, 401),
        ):
            assert await status(node, headers) == expected, headers
        refused = await node.http("GET", "/subjects", service="registry")
        assert refused.status == 401
    assert not [thread for thread in threading.enumerate() if thread.name == "klamm-passwords"]


async def test_rules_for_the_host_of_a_client() -> None:
    """An IPv6 socket reports an IPv4 address in mapped form."""
    hosts: list[str] = []

    def refused(context: Any, operation: Any, resources: Any) -> Any:
        hosts.append(context.client_host)
        return ()

    async with served_node("http", **SETTINGS) as node:
        broker = node.node.broker
        broker.policies = Policies(authorizer=SimpleNamespace(refused=refused))  # type: ignore[arg-type]
        service: Any = SimpleNamespace(
            needs=lambda request: [(Operation.READ, CLUSTER)], respond=lambda _: Response(200)
        )
        HttpAccess(broker).guarded(service)(Request("GET", "/", peer="::ffff:10.0.0.1"))
        assert hosts == ["10.0.0.1"]


async def test_a_failing_service_does_not_leave_a_request_without_response() -> None:
    def fail(request: Request) -> Any:
        raise ValueError("a fault")

    async with served_node("http", **SETTINGS) as node:
        await add_scram_user(node, "bob", "pw")
        reply = HttpAccess(node.node.broker).identify(Request("GET", "/", headers=basic("bob", "pw")), fail)
        assert isinstance(reply, Reply)
        with pytest.raises(ValueError, match="a fault"):
            await asyncio.wait_for(reply.future(), 10)


async def test_rules_decide_what_a_user_may_do() -> None:
    rules = {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:admin"}
    async with served_node("http", **SETTINGS, **rules) as node:
        alice, admin = basic("alice", "pw"), basic("admin", "secret")
        for target, service in (("/metrics", "metrics"), ("/subjects", "registry"), ("/v3/clusters", "rest")):
            assert await status(node, alice, target, service) == 403
            assert await status(node, admin, target, service) == 200
        answer = await node.http("POST", "/topics/t", {"records": []}, headers=alice, service="rest")
        assert (answer.status, b"WRITE on TOPIC t" in answer.body) == (403, True)


@pytest.mark.parametrize(
    ("auth", "rules", "expected"),
    [
        ("none", "DEFAULT", (403, 403)),
        ("required", "DEFAULT", (200, 0)),
        ("requested", "RULE:^CN=bob$/admin/", (403, 200)),
    ],
)
async def test_https_with_the_certificates_of_the_listener(
    tmp_path: Path, auth: str, rules: str, expected: tuple[int, int]
) -> None:
    """`expected` holds the status with and without a certificate. A certificate that no rule matches is rejected."""
    files = certificates(tmp_path, "127.0.0.1", "alice")
    settings = {
        "listeners": "SSL://127.0.0.1:0",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(files.server),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(files.authority),
        "ssl.client.auth": auth,
        "ssl.principal.mapping.rules": rules,
        "authorizer.class.name": STANDARD_AUTHORIZER,
        "super.users": "User:CN=alice" + (";User:ANONYMOUS" if auth == "requested" else ""),
    }
    async with served_node("http", **settings) as node:
        assert node.addresses["metrics"].startswith("https://")
        port = int(node.addresses["metrics"].split("/")[2].rpartition(":")[2])

        async def get(*certificate: Path) -> int:
            network = TlsClientNetwork(trusting(files.authority, *certificate))
            client = HttpClient(network, SystemClock(asyncio.get_running_loop()), 10_000)
            try:
                return (await client.send("127.0.0.1", port, Request("GET", "/metrics")).future()).status
            except OSError:
                return 0

        assert (await get(files.client, files.client_key), await get()) == expected


async def test_other_nodes_have_the_secret(monkeypatch: pytest.MonkeyPatch) -> None:
    rules = {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:admin"}
    async with served_node("http", **SETTINGS, **rules) as node:
        assert await status(node, {"x-klamm-node": ""}) == 401
    monkeypatch.setenv("KLAMM_NODE_SECRET", "0123456789abcdef")
    async with served_node("http", **SETTINGS, **rules) as node:
        assert await status(node, {"x-klamm-node": "0123456789abcdef"}) == 200
        assert await status(node, {"x-klamm-node": "0123456789abcdeä"}) == 401
        assert await status(node, {"x-klamm-node": "wrong", **basic("alice", "pw")}) == 403
    with pytest.raises(ConfigError, match=r"KLAMM_NODE_SECRET.*at least 16") as caught:
        secret_from({"KLAMM_NODE_SECRET": "tiny"})
    assert "tiny" not in str(caught.value)


@pytest.mark.parametrize(
    ("protocols", "expected"),
    [
        ("PLAINTEXT PLAINTEXT", "A"),
        ("PLAINTEXT SSL", "B"),
        ("SSL SASL_SSL", "B"),
        ("SASL_PLAINTEXT SASL_SSL", "A"),
        ("SASL_SSL PLAINTEXT", "A"),
    ],
)
def test_the_services_are_as_closed_as_the_listeners(protocols: str, expected: str) -> None:
    first, second = protocols.split()
    settings = {"listeners": "A://:1,B://:2", "listener.security.protocol.map": f"A:{first},B:{second}"}
    assert http_listener(BrokerConfig.load(overrides=settings)).name == expected


async def test_changed_stores_apply_to_https_in_both_directions(tmp_path, monkeypatch):
    old, new = (certificates(tmp_path / name, "127.0.0.1", "alice") for name in ("old", "new"))
    settings = {
        "listeners": "PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0",
        "ssl.client.auth": "required",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(old.server),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(old.authority),
    }
    to_others = []
    monkeypatch.setattr("klamm.registry.service.Forwarding", lambda *given: to_others.append(given[3]))
    async with served_node("http", **settings) as node:
        port, clock = int(node.addresses["rest"].rpartition(":")[2]), node.node.clock
        clients = [
            HttpClient(TlsClientNetwork(trusting(files.authority, files.client, files.client_key)), clock, 10_000)
            for files in (old, new)
        ]

        async def is_served(client):
            with suppress(OSError):
                return (await client.send("127.0.0.1", port, Request("GET", "/metrics")).future()).status == 200
            return False

        assert [await is_served(client) for client in (*clients, *to_others)] == [True, False, True]
        row = IncrementalAlterConfigsRequest.AlterConfigsResource
        changes = [
            row.AlterableConfig(name=f"listener.name.ssl.ssl.{store}.location", config_operation=0, value=str(path))
            for store, path in (("keystore", new.server), ("truststore", new.authority))
        ]
        request = IncrementalAlterConfigsRequest(resources=[row(resource_type=4, resource_name="1", configs=changes)])
        assert (await node.ask(request)).responses[0].error_code == 0
        assert [await is_served(client) for client in (*clients, *to_others)] == [False, True, True]
