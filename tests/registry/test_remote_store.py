"""Registries whose `_schemas` leader runs no registry, like a Kafka broker during a hand-over."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable
from typing import Any

from klamm.http.client import HttpClient
from klamm.http.message import Request
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest
from tests.sim import registrations
from tests.sim.machines.loop import SimClock
from tests.sim.registrations import PORT, RegistryWorld


class Nodes(RegistryWorld):
    """Three nodes on virtual time, without faults. Node 1 has no registry, and the only replica of `_schemas`."""

    def __init__(self, scenario: Callable[[Nodes], Awaitable[None]]) -> None:
        super().__init__(1)
        self._scenario = scenario

    async def _run(self) -> None:
        for machine in self.cluster.machines.values():
            machine.start()
        await self.move_schemas([1])
        await asyncio.sleep(1)
        await self._scenario(self)
        self._check()

    async def call(self, node_id: int, method: str, path: str, body: Any = None) -> Any:
        client = HttpClient(self.cluster.network.of("c1"), SimClock(self.cluster.loop), registrations.REQUEST_MS)
        request = Request(method, path, body=b"" if body is None else json.dumps(body).encode())
        return json.loads((await client.send(f"n{node_id}", PORT, request).future()).body)

    async def register(self, node_id: int, name: str, size: int = 0) -> Any:
        schema = {"type": "fixed", "name": name, "size": 1, "doc": "x" * size}
        response = await self.call(node_id, "POST", f"/subjects/{name}/versions", {"schema": json.dumps(schema)})
        return response.get("id") or response["error_code"]


def test_no_id_is_given_twice_while_the_topic_moves_there_and_back() -> None:
    async def scenario(nodes: Nodes) -> None:
        ids: dict[str, int] = {}
        for replicas in ([1], [2, 3], [1], [3]):
            names = [f"S{len(ids) + number}" for number in range(8)]
            given = asyncio.gather(*(nodes.register(2 + number % 2, name) for number, name in enumerate(names)))
            await nodes.move_schemas(replicas)
            ids |= zip(names, await given, strict=True)
            await asyncio.sleep(1)
        assert sorted(ids.values()) == list(range(1, 33))
        await nodes.move_schemas([1])
        await asyncio.sleep(1)
        for node_id in (2, 3):
            assert {row["subject"]: row["id"] for row in await nodes.call(node_id, "GET", "/schemas")} == ids

    Nodes(scenario).run()


def test_a_node_sees_at_once_what_another_has_acknowledged() -> None:
    async def scenario(nodes: Nodes) -> None:
        assert await nodes.call(3, "GET", "/subjects") == []
        assert await nodes.register(2, "A") == 1
        assert await nodes.call(3, "DELETE", "/subjects/A") == [1]
        assert await nodes.call(2, "GET", "/subjects") == []

    Nodes(scenario).run()


def test_a_new_topic_is_read_from_its_start() -> None:
    async def scenario(nodes: Nodes) -> None:
        assert await nodes.register(2, "A") == 1
        client = nodes.clients[0]
        await client.ask(client.any_broker(), DeleteTopicsRequest(topic_names=["_schemas"], timeout_ms=5000), 5)
        await nodes.move_schemas([1])
        await asyncio.sleep(1)
        assert [await nodes.register(3, name) for name in "BC"] == [1, 2]
        assert await nodes.call(2, "GET", "/subjects") == ["B", "C"]

    Nodes(scenario).run()


def test_errors_are_those_of_a_primary() -> None:
    async def scenario(nodes: Nodes) -> None:
        assert [await nodes.register(2, "A", size) for size in (1_100_000, 3_200_000, 0)] == [42209, 42209, 1]
        assert (await nodes.call(2, "GET", "/schemas/ids/2"))["error_code"] == 40403

    Nodes(scenario).run()
