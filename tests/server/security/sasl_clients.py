"""A broker with a SASL listener, and clients that log in to it."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from klamm.client.channel import Channel, Channels
from klamm.client.sasl_login import Login
from klamm.kproto.schema import Message
from klamm.launch.spec import ClusterSpec
from klamm.runtime.clock import Clock, SystemClock
from klamm.runtime.network import TcpNetwork
from klamm.server.node import Node
from tests.served_node import started_node

PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
SETTINGS = {
    "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
    "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
    "listener.name.sasl_plaintext.plain.sasl.jaas.config": (f'{PLAIN} user_admin="secret" user_alice="pw";'),
    "listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config": SCRAM,
    "connection.failed.authentication.delay.ms": "0",
}


class Client:
    def __init__(self, node: Node, login: Login | None, clock: Clock | None = None) -> None:
        host, _, port = node.bootstrap_servers.rpartition(":")
        channels = Channels(TcpNetwork(), clock or SystemClock(asyncio.get_running_loop()), login)
        self._channel = Channel(channels, host, int(port), client_id="test", request_timeout_ms=5000)

    async def ask(self, request: Message) -> Any:
        return await self._channel.send(request).future()


@asynccontextmanager
async def broker(**settings: str) -> AsyncIterator[Node]:
    async with started_node(ClusterSpec(settings={**SETTINGS, **settings})) as started:
        yield started.node


def trusting(authority: Path, *certificate: Path) -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=str(authority))
    if certificate:
        context.load_cert_chain(*certificate)
    return context
