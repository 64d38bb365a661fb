"""The few requests of Redpanda's Admin API that Testcontainers' modules, health checks and setup scripts send."""

from __future__ import annotations

import asyncio
import json
import ssl
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from klamm.client.cluster import describe_cluster
from klamm.client.users import set_password
from klamm.control.node_context import NodeContext
from klamm.http.message import Request, Response
from klamm.http.server import HttpServer
from klamm.kproto.errors import KafkaError
from klamm.launch.spec import ClusterSpec
from klamm.runtime.clock import SystemClock
from klamm.runtime.network import TcpNetwork
from klamm.runtime.steps import Work
from klamm.server.config.broker_config import BrokerConfig
from klamm.testcontainers import rpk
from klamm.testcontainers.errors import Refused
from klamm.testcontainers.json_api import in_background, json_response
from klamm.testcontainers.nodes import Node

if TYPE_CHECKING:
    from klamm.testcontainers.container import Container

_PROPERTIES_FILE: Final = "cluster-properties.json"

Translate = Callable[[Mapping[str, Any]], tuple[dict[str, str], list[str]]]
"""Returns Kafka's settings for cluster properties, and the names of those without effect. Raises Refused."""


def stored_properties(data: Path) -> dict[str, Any]:
    """Return the cluster properties that were set through the Admin API. As in Redpanda, they last with the data."""
    path = data / _PROPERTIES_FILE
    return dict(json.loads(path.read_bytes())) if path.exists() else {}


class AdminApi:
    def __init__(self, container: Container, node: Node, spec: ClusterSpec, data: Path, translate: Translate) -> None:
        """Serve the broker `node`, which was made from `spec`. `data` is Redpanda's data directory."""
        self._container = container
        self._node = node
        self._spec = spec
        self._data = data
        self._translate = translate
        self._lock = asyncio.Lock()
        """Keeps requests from finding the broker in the middle of a restart."""

    async def serve(self, port: int, tls: Mapping[str, str]) -> None:
        container, context = self._container, None
        if "ssl.client.auth" in tls:
            raise Refused("klamm does not support client certificates for Redpanda's Admin API")
        if tls:
            pem = container.files.writable("/var/lib/redpanda/admin.pem")
            pem.write_text(f"{tls['ssl.keystore.key']}\n{tls['ssl.keystore.certificate.chain']}")
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(pem)
        clock = SystemClock(asyncio.get_running_loop())
        get_tls = None if context is None else lambda: context
        network = TcpNetwork()
        network.port_map = container.ports
        server = HttpServer(network, clock, partial(in_background, self._respond), tls=get_tls)
        container.resources.push_async_callback(server.close)
        await server.start("", port)

    async def create_user(self, name: str, password: str, mechanism: str) -> None:
        await self._in_node(_set_password, name, mechanism, password.encode())

    async def _in_node(self, function: Callable[..., Any], *arguments: object) -> Any:
        async with self._lock:
            return await asyncio.to_thread(self._node.cluster.run_in_node, function, *arguments)

    async def _respond(self, request: Request) -> Response:
        if (request.method, request.path) == ("POST", "/v1/security/users"):
            try:
                user = json.loads(request.body)
                await self.create_user(user["username"], user["password"], user["algorithm"])
            except (AttributeError, KeyError, TypeError, ValueError, KafkaError):
                return json_response({"message": "a user needs a username, a password and a SCRAM algorithm"}, 400)
            return json_response({})
        if (request.method, request.path) == ("PUT", rpk.CONFIG_PATH):
            async with self._lock:
                return await self._configure(request.body)
        if request.path == "/v1/status/ready":
            return json_response({"status": "ready"})
        if request.path == rpk.HEALTH_PATH:
            return json_response(await self._in_node(_health))
        if request.path == "/v1/brokers":
            return json_response(await self._in_node(_brokers))
        if request.path != "/":
            self._container.warn(f"klamm does not have {request.method} {request.path} of Redpanda's Admin API")
        return json_response({"message": "klamm does not have this part of Redpanda's Admin API"}, 404)

    async def _configure(self, body: bytes) -> Response:
        """Change cluster properties. Kafka reads most of the settings only at startup, so this restarts the broker."""
        try:
            change = json.loads(body)
            properties = stored_properties(self._data) | change.get("upsert", {})
            for name in change.get("remove", ()):
                properties.pop(name, None)
            settings, ignored = self._translate(properties)
            BrokerConfig.load(overrides=settings)
        except (AttributeError, TypeError, ValueError, Refused) as error:
            return json_response({"message": str(error)}, 400)
        for name in ignored:
            self._container.warn(f"Redpanda's {name} has no effect")
            del properties[name]
        new = self._data / f"{_PROPERTIES_FILE}.new"
        new.write_text(json.dumps(properties))
        new.replace(self._data / _PROPERTIES_FILE)
        if settings != self._spec.settings:
            self._spec = self._spec._replace(settings=settings)
            await self._container.background(self._restart())
        return json_response({})

    async def _restart(self) -> None:
        container = self._container
        await container.stop_node(self._node, is_clean=True)
        self._node = container.broker(self._spec, {})
        await container.start_node(self._node, is_first=True)


def _health(context: NodeContext) -> Work[dict[str, object]]:
    cluster = yield from context.run(describe_cluster())
    return {
        "is_healthy": cluster.is_healthy,
        "unhealthy_reasons": cluster.problems,
        "controller_id": cluster.quorum.leader_id,
        "all_nodes": [node.node_id for node in cluster.nodes],
        "nodes_down": [node.node_id for node in cluster.unavailable],
    }


def _brokers(context: NodeContext) -> list[dict[str, object]]:
    return [
        {"node_id": node_id, "num_cores": 1, "membership_status": "active", "is_alive": not broker.fenced}
        for node_id, broker in context.broker.metadata.image.cluster.brokers.items()
    ]


def _set_password(context: NodeContext, name: str, mechanism: str, password: bytes) -> Work[None]:
    yield from context.run(set_password(name, mechanism, password, context.broker.entropy.uuid(), 4096))
