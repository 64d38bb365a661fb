"""The base of all simulated clients: broker connections, leader lookup and retries."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from klamm.client.channel import Channel, Channels
from klamm.coordinators.runtime.partitioner import partition_for
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.schema import Message
from klamm.runtime.entropy import SeededEntropy
from tests.sim.checks.history import History, Key
from tests.sim.machines.loop import Owner, SimClock

if TYPE_CHECKING:
    from klamm.client.sasl_login import Login
    from klamm.metadata.image.image import MetadataImage
    from tests.sim.machines.cluster import SimCluster

REQUEST_TIMEOUT_MS = 3000
RETRY_MS = 100

Address = tuple[str, int]


class RetriableFailure(Exception):
    """Worth trying again: no leader, no broker that answers."""


class Client:
    """A process on a host of its own. `ask` raises KafkaError for what the connection does to a request."""

    def __init__(self, cluster: SimCluster, history: History, name: str, login: Login | None = None) -> None:
        self.cluster, self.history, self.name = cluster, history, name
        self.random = SeededEntropy(cluster.seed * 7919 + sum(name.encode()))
        self.slowness = 1.0
        """A factor for all its rests."""
        self.work_ms = 0
        """How long its application works after each write, while the transaction is open."""
        self.owner = Owner(cluster.loop, name)
        host = cluster.network.host(name)
        host.owner = self.owner
        self._channels = Channels(cluster.network.of(name), SimClock(cluster.loop), login)
        self._open: dict[tuple[Address, object], Channel] = {}
        self._brokers: dict[int, Address] = {}
        self._leaders: dict[Key, int] = {}
        self.epochs: dict[Key, int] = {}
        """The newest leader epoch known; who leads in an older one refuses to be asked."""
        self.topic_names: dict[bytes, str] = {}

    async def ask(self, address: Address, request: Message, version: int | None = None, own: object = None) -> Any:
        """The answer. Raises KafkaError. `own`: who has a connection of its own, as a JoinGroup holds up all others."""
        channel = self._open.get((address, own))
        if channel is None:
            channel = self._open[address, own] = Channel(
                self._channels, *address, client_id=self.name, request_timeout_ms=REQUEST_TIMEOUT_MS
            )
        return await channel.send(request, version).future()

    async def rest(self, ms: float = RETRY_MS) -> None:
        await asyncio.sleep(self.slowness * ms * (0.5 + self.random.random()) / 1000)

    def any_broker(self) -> Address:
        """One of all brokers, alive or not."""
        addresses = self.cluster.addresses
        return addresses[self.random.randrange(len(addresses))]

    async def refresh(self, topic: str) -> None:
        """Ask somebody who leads the partitions of a topic. Raises RetriableFailure."""
        try:
            row = MetadataRequest.MetadataRequestTopic(name=topic)
            answer = await self.ask(
                self.any_broker(), MetadataRequest(topics=[row], allow_auto_topic_creation=False), 12
            )
        except KafkaError as error:
            raise RetriableFailure(str(error)) from None
        self._brokers = {broker.node_id: (broker.host, broker.port) for broker in answer.brokers}
        for found in answer.topics:
            self.topic_names[found.topic_id] = found.name or ""
            for partition in found.partitions:
                key = found.name, partition.partition_index
                # Clients do not believe a broker that is behind what another one has told (KIP-320).
                if partition.leader_epoch >= self.epochs.get(key, -1):
                    self.epochs[key] = partition.leader_epoch
                    self._leaders[key] = partition.leader_id

    async def leader(self, key: Key) -> Address:
        """The broker that leads a partition, as far as is known. Raises RetriableFailure."""
        if key not in self._leaders:
            await self.refresh(key[0])
        address = self._brokers.get(self._leaders.get(key, -1))
        if address is None:
            self._leaders.pop(key, None)
            raise RetriableFailure(f"nobody leads {key}")
        return address

    def forget_leader(self, key: Key) -> None:
        self._leaders.pop(key, None)

    async def ask_leader(self, key: Key, address: Address, request: Message, version: int) -> Any:
        """The answer of who is taken for the partition's leader. Raises RetriableFailure."""
        try:
            return await self.ask(address, request, version)
        except KafkaError as error:
            self.forget_leader(key)
            raise RetriableFailure(str(error)) from None

    async def coordinator(self, group: str) -> Address:
        """The coordinator of a group. Raises RetriableFailure."""
        try:
            answer = await self.ask(self.any_broker(), FindCoordinatorRequest(key=group), 3)
        except KafkaError as error:
            raise RetriableFailure(str(error)) from None
        if answer.error_code:
            raise RetriableFailure(errors.name_of(answer.error_code))
        return answer.host, answer.port

    def unexpected(self, what: str) -> None:
        """A thing that no client should meet."""
        self.cluster.fail(f"{self.name}: {what}")


class Coordinator:
    """The coordinator of one group or transactional id, looked up again after each failure."""

    def __init__(self, client: Client, key: str, *, is_group: bool, address: Address | None = None) -> None:
        self._client, self._key, self._key_type = client, key, 0 if is_group else 1
        self._address = address
        self._sent_image: MetadataImage | None = None
        """The metadata of the node that was asked last, when the request was sent; None if it did not run."""

    async def ask(self, request: Message, version: int) -> Any:
        """The response. Raises RetriableFailure."""
        client = self._client
        try:
            if self._address is None:
                lookup = FindCoordinatorRequest(key_type=self._key_type, key=self._key)
                found = await client.ask(client.any_broker(), lookup, 3)
                if found.error_code:
                    raise RetriableFailure(errors.name_of(found.error_code))
                self._address = found.host, found.port
            self.note_sending()
            return await client.ask(self._address, request, version, None if self._key_type else self)
        except KafkaError as error:
            self.forget()
            raise RetriableFailure(str(error)) from None

    def note_sending(self) -> None:
        node = next(m.node for m in self._client.cluster.machines.values() if m.name == self._address[0])
        self._sent_image = None if node is None else node.metadata.image

    def forget(self) -> None:
        self._address = None

    def is_replaced(self) -> bool:
        """Whether the node that was asked last has a successor, and did not know it when the request was sent."""
        if self._address is None or self._sent_image is None:
            return False
        images = [m.node.metadata.image for m in self._client.cluster.machines.values() if m.node is not None]
        newest = max(images, key=lambda image: image.offset, default=self._sent_image)  # all may be down
        return self._host_in(self._sent_image) == self._address[0] != self._host_in(newest)

    def _host_in(self, image: MetadataImage) -> str | None:
        topic = image.topics.by_name.get("__transaction_state" if self._key_type else "__consumer_offsets")
        return None if topic is None else f"n{topic.partitions[partition_for(self._key, len(topic.partitions))].leader}"
