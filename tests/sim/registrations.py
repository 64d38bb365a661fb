"""Schema registrations on whole nodes: `python -m tests.sim.registrations --seeds 1000 --from 0`.

Clients register schemas at any of three registries while the primary, other nodes and links fail. No schema that was
acknowledged may be lost, no id may belong to two schemas, and ids rise. With odd seeds, a node without the
registry leads `_schemas` most of the time, as Kafka does during a hand-over.
"""

from __future__ import annotations

import asyncio
import json
import sys
from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from klamm.http.client import HttpClient
from klamm.http.cors import OriginPolicy
from klamm.http.message import Request
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.alter_partition_reassignments import AlterPartitionReassignmentsRequest
from klamm.metadata.controller.topic_names import SCHEMAS_TOPIC
from klamm.registry.service import RegistryService
from klamm.server.http_services import HttpPort
from klamm.system.addresses import Address
from tests.sim.checks.history import Violation
from tests.sim.clients.client import Client, RetriableFailure
from tests.sim.machines.loop import SimClock
from tests.sim.transactions import main
from tests.sim.world import LAYOUTS, SETTLED_MS, World

if TYPE_CHECKING:
    from klamm.runtime.network import Network
    from klamm.server.broker import Broker
    from klamm.server.service import Service

PORT = 8081
SUBJECTS = ("a", "b", "c")
REQUEST_MS = 20_000.0
_UNAVAILABLE = frozenset({50001, 50002, 50003, 50004})
"""Errors after which a client asks again: the store failed, timed out, could not be reached or has no primary."""


def registry(broker: Broker, network: Network) -> list[Service]:
    """The services of each node."""
    service = RegistryService(broker, network, {})
    return [service, HttpPort(broker, network, Address(f"n{broker.node_id}", PORT), [service], OriginPolicy())]


def schema(name: str) -> str:
    """Every two of them are compatible."""
    field = {"name": name, "type": "int", "default": 0}
    return json.dumps({"type": "record", "name": "R", "fields": [field]}, separators=(",", ":"))


class RegistryClient:
    """Sends requests to any of the registries."""

    def __init__(self, client: Client) -> None:
        self.client = client
        network = client.cluster.network.of(client.name)
        self._http = HttpClient(network, SimClock(client.cluster.loop), REQUEST_MS)

    async def ask(self, host: str, method: str, path: str, body: Any = None) -> Any:
        """The JSON of a response with status 200. Raises RetriableFailure."""
        content = b"" if body is None else json.dumps(body).encode()
        try:
            response = await self._http.send(host, PORT, Request(method, path, body=content)).future()
        except OSError as error:
            raise RetriableFailure(str(error)) from None
        found = json.loads(response.body)
        if response.status == 200:
            return found
        if found["error_code"] in _UNAVAILABLE:
            raise RetriableFailure(found["message"])
        raise Violation(f"R1: {method} {path} returns {response.status} {found}")


class Registrar:
    """Registers schemas one after the other, each until it gets an id."""

    def __init__(self, world: RegistryWorld, client: Client, name: str) -> None:
        self._world, self._client, self._http, self._name = world, client, RegistryClient(client), name
        self.is_ending = False

    async def run(self) -> None:
        world, draw = self._world, self._client.random
        for name in self._names():
            if self.is_ending:
                return
            subject, is_new = SUBJECTS[draw.randrange(len(SUBJECTS))], name not in world.ids
            last_id = max(world.ids.values(), default=0)
            schema_id = await self._register(subject, schema(name))
            if world.ids.setdefault(name, schema_id) != schema_id:
                raise Violation(f"R2: {name} has the ids {world.ids[name]} and {schema_id}")
            if is_new and name.startswith(self._name) and schema_id <= last_id:
                raise Violation(f"R3: {name} gets the id {schema_id} after {last_id}")
            world.registered.add((subject, name))
            self._client.history.counts["registered"] += 1
            await self._client.rest(draw.randrange(300))

    def _names(self) -> Iterator[str]:
        """Schemas of its own, and such that others register as well."""
        count = 0
        while True:
            count += 1
            yield f"{self._name}_{count}" if self._client.random.random() < 0.7 else f"shared_{count}"

    async def _register(self, subject: str, text: str) -> int:
        while True:
            host, _ = self._client.any_broker()
            try:
                response = await self._http.ask(host, "POST", f"/subjects/{subject}/versions", {"schema": text})
                return int(response["id"])
            except RetriableFailure:
                self._client.history.counts["not registered yet"] += 1
                await self._client.rest()


class RegistryWorld(World):
    """One seed."""

    def __init__(self, seed: int, *, is_traced: bool = False) -> None:
        super().__init__(seed, LAYOUTS["3"], is_traced=is_traced)
        self.without_registry = 1 if seed % 2 else None
        self.cluster.optional_services = self._services
        self.cluster.controller_id = self._primary
        self.ids: dict[str, int] = {}
        """Those in the responses, by schema."""
        self.registered: set[tuple[str, str]] = set()
        """Subjects and schemas."""

    def _services(self, broker: Broker, network: Network) -> list[Service]:
        return [] if broker.node_id == self.without_registry else registry(broker, network)

    async def _create(self) -> None:
        if self.without_registry is not None:
            await self.move_schemas(self.random.choice(([1, 2], [1, 2, 3])) if self.is_synced else [1, 2, 3])
        await super()._create()

    async def move_schemas(self, replicas: list[int]) -> None:
        client = self.clients[0]
        topic = AlterPartitionReassignmentsRequest.ReassignableTopic
        moved = topic(
            name=SCHEMAS_TOPIC, partitions=[topic.ReassignablePartition(partition_index=0, replicas=replicas)]
        )
        request = AlterPartitionReassignmentsRequest(timeout_ms=5000, topics=[moved])
        while True:
            with suppress(KafkaError):
                response = await client.ask(client.any_broker(), request, 0)
                if not response.error_code and not response.responses[0].partitions[0].error_code:
                    return
            await client.rest()

    def _primary(self) -> int:
        """The node that most faults happen to."""
        for machine in self.cluster.brokers:
            if machine.is_serving and machine.node is not None and machine.node.broker is not None:
                topic = machine.node.broker.metadata.image.topics.by_name.get(SCHEMAS_TOPIC)
                if topic is not None and topic.partitions[0].leader > 0:
                    return topic.partitions[0].leader
        return 1

    def _begin(self) -> list[asyncio.Task[Any]]:
        registrars = []
        for number in range(self.random.choice((1, 2, 4))):
            client = self.random.choice(self.clients)
            registrar = Registrar(self, client, f"r{number}")
            registrars.append((registrar, self._spawn(client, registrar.run())))
        self.producers = [registrar for registrar, _ in registrars]
        self.admin = registrars[0][0]
        return [task for _, task in registrars]

    async def _judge(self) -> None:
        judge = RegistryClient(Client(self.cluster, self.history, "judge"))
        for host, _ in self.cluster.addresses:
            if host != f"n{self.without_registry}":
                comparing = self.guarded(self._compare(judge, host))
                await self._within(SETTLED_MS, f"{host} does not respond", comparing)
        self.watch.compare_metadata()
        self._check()

    async def _compare(self, judge: RegistryClient, host: str) -> None:
        while True:
            try:
                found = [
                    row
                    for subject in await judge.ask(host, "GET", "/subjects")
                    for version in await judge.ask(host, "GET", f"/subjects/{subject}/versions")
                    for row in [await judge.ask(host, "GET", f"/subjects/{subject}/versions/{version}")]
                ]
                break
            except RetriableFailure:
                await judge.client.rest()
        names = {(row["subject"], json.loads(row["schema"])["fields"][0]["name"]): row["id"] for row in found}
        if len(names) != len(found):
            raise Violation(f"R4: a subject has a schema twice, {host} returns {found}")
        if lost := self.registered - names.keys():
            raise Violation(f"R5: {host} has lost {sorted(lost)}")
        by_id: dict[int, str] = {}
        for (_, name), schema_id in names.items():
            if by_id.setdefault(schema_id, name) != name:
                raise Violation(f"R6: {name} and {by_id[schema_id]} have the id {schema_id}")
            if self.ids.get(name, schema_id) != schema_id:
                raise Violation(f"R7: {name} has the id {schema_id}, and a client got {self.ids[name]}")


if __name__ == "__main__":
    sys.exit(main("registrations", RegistryWorld))
