"""A client of a whole node, and the policies that a test sets on that node."""

from __future__ import annotations

import asyncio
import struct
from collections.abc import AsyncIterator, Collection
from typing import Any

import pytest

from klamm.kproto import apis
from klamm.kproto.apis import APIS
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.header import RequestHeader
from klamm.kproto.request import RequestContext
from klamm.kproto.schema import Message
from klamm.launch.spec import ClusterSpec
from klamm.server.network.routes import find_route
from klamm.server.node import Node
from klamm.server.security.permissions import Operation, Resource, ResourceType
from tests.served_node import started_node

TOPICS = ["open", "secret"]


class Client:
    """One connection to a node."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self._streams: Any = None

    async def send(self, request: Message, version: int) -> None:
        if self._streams is None:
            host, _, port = self.node.bootstrap_servers.rpartition(":")
            self._streams = await asyncio.open_connection(host, int(port))
        api = APIS[request.__schema__.key]
        header = RequestHeader(
            request_api_key=api.key, request_api_version=version, correlation_id=version, client_id="me"
        )
        frame = header.encode(api.request_header_version(version)) + request.encode(version)
        self._streams[1].write(struct.pack(">i", len(frame)) + frame)

    async def receive(self, key: int, version: int) -> Any:
        data = await self._streams[0].readexactly(int.from_bytes(await self._streams[0].readexactly(4)))
        assert int.from_bytes(data[:4]) == version
        route = find_route(key, apis.BROKER)
        assert route is not None
        return route.response.decode(data[4 + APIS[key].response_header_version(version) :], version)

    async def ask(self, request: Message, version: int) -> Any:
        await self.send(request, version)
        return await self.receive(request.__schema__.key, version)

    def close(self) -> None:
        if self._streams is not None:
            self._streams[1].close()


@pytest.fixture
async def client() -> AsyncIterator[Client]:
    async with started_node(ClusterSpec()) as started:
        node = started.node
        client = Client(node)
        row = CreateTopicsRequest.CreatableTopic
        topics = [row(name=name, num_partitions=1, replication_factor=1, assignments=[], configs=[]) for name in TOPICS]
        await client.ask(CreateTopicsRequest(topics=topics, timeout_ms=10_000), 7)
        async with asyncio.timeout(20):
            while len(list(node.broker.replicas)) < len(TOPICS):
                await asyncio.sleep(0)
        yield client
        client.close()


class Rules:
    """An authorizer that denies the (operation, name) pairs in `refuses`. A name of None matches every resource."""

    def __init__(self, *refuses: tuple[Operation, str | None]) -> None:
        self._refuses = set(refuses)
        self.principals: set[str] = set()

    def refused(
        self, context: RequestContext, operation: Operation, resources: Collection[Resource]
    ) -> Collection[Resource]:
        self.principals.add(context.principal)
        return {r for r in resources if (operation, r.name) in self._refuses or (operation, None) in self._refuses}

    def is_allowed_on_any(self, context: RequestContext, operation: Operation, type: ResourceType) -> bool:
        return (operation, None) not in self._refuses
