"""A fake broker with only a group coordinator, whose handlers are called through the codec."""

from __future__ import annotations

import asyncio
from collections.abc import Generator
from typing import Any, cast

from klamm.coordinators.groups.group_coordinator import GroupCoordinator
from klamm.coordinators.groups.group_settings import GroupSettings
from klamm.coordinators.transactions.transaction_coordinator import CoordinatorDependencies, TransactionCoordinator
from klamm.coordinators.transactions.transaction_settings import TransactionSettings
from klamm.kproto import apis
from klamm.kproto.apis import APIS
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats import metadata_records as m
from klamm.kproto.request import RequestContext
from klamm.kproto.schema import Message
from klamm.metadata.image.image import EMPTY, MetadataDelta, MetadataImage
from klamm.runtime.entropy import SeededEntropy
from klamm.runtime.reply import Reply
from klamm.runtime.runtime import Runtime
from klamm.runtime.steps import Scheduler, Work
from klamm.server.broker import Broker
from klamm.server.network.routes import find_route
from tests.clock import FakeClock
from tests.coordinators.group_harness import FakePartition

PARTITIONS = 3
SETTINGS = GroupSettings(max_size=4, min_session_timeout_ms=10, initial_rebalance_delay_ms=0)
NO_TOPIC = b"\x01" * 16


def topic_id(name: str) -> bytes:
    return name.encode().ljust(16, b"\x00")


def topic_records(name: str, partitions: int) -> list[Message]:
    """Return the metadata records of a topic whose leader is broker 1."""
    found = [
        m.PartitionRecord(
            partition_id=index,
            topic_id=topic_id(name),
            replicas=[1],
            isr=[1],
            removing_replicas=[],
            adding_replicas=[],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
            directories=[b"\x07" * 16],
        )
        for index in range(partitions)
    ]
    return [m.TopicRecord(name=name, topic_id=topic_id(name)), *found]


def broker_record() -> Message:
    endpoint = m.RegisterBrokerRecord.BrokerEndpoint(name="PLAINTEXT", host="127.0.0.1", port=9092, security_protocol=0)
    return m.RegisterBrokerRecord(
        broker_id=1,
        incarnation_id=b"\x05" * 16,
        broker_epoch=1,
        end_points=[endpoint],
        features=[],
        rack=None,
        fenced=False,
    )


class _Metadata:
    def __init__(self) -> None:
        self.image: MetadataImage = EMPTY

    def apply(self, *records: Message) -> None:
        delta = MetadataDelta(self.image)
        for record in records:
            delta.apply(record)
        self.image = delta.build(self.image.offset + 1, 0)


class _Topics:
    """Creates an internal topic as the controller would. `fails` simulates having too few brokers."""

    def __init__(self, metadata: _Metadata) -> None:
        self._metadata = metadata
        self.fails = False
        self.created: list[str] = []

    def create(self, names: list[str], waits: bool = True) -> Work[MetadataImage]:
        if not self.fails:
            self.created += names
            self._metadata.apply(*(record for name in names for record in topic_records(name, PARTITIONS)))
        return self._metadata.image
        yield


class _Replicas:
    """Fake replicas that are open immediately, unless `opening` is set."""

    def __init__(self) -> None:
        self.opening: Reply[None] | None = None

    def leads(self, topic: str, index: int) -> bool:
        return self.opening is None or self.opening.is_resolved

    def applied(self) -> Reply[None]:
        assert self.opening is not None
        return self.opening


def _no_channel(broker_id: int) -> Any:
    raise AssertionError("no transaction ends here")


class GroupBroker:
    """The dependencies that the group handlers use, and their clock."""

    def __init__(self, topics: dict[str, int]) -> None:
        self.clock = self.kafka_clock = FakeClock()
        self.metadata = _Metadata()
        self.metadata.apply(broker_record())
        for name, partitions in topics.items():
            self.metadata.apply(*topic_records(name, partitions))
        self.topics = _Topics(self.metadata)
        self.node_id, self.is_lenient = 1, True
        self.replicas = _Replicas()
        self.groups = GroupCoordinator(SETTINGS, Runtime(self.clock), SeededEntropy(1), lambda: PARTITIONS)
        ports = CoordinatorDependencies(lambda: PARTITIONS, lambda: self.metadata.image, lambda: 1, _no_channel)
        self.transactions = TransactionCoordinator(TransactionSettings(), Runtime(self.clock), ports)
        self.partitions = [FakePartition() for _ in range(PARTITIONS)]
        for index, partition in enumerate(self.partitions):
            self.groups.on_leadership(index, partition)

    def call(self, version: int, request: Message, client_id: str | None = "c") -> Any:
        """Encode and decode a request, call its handler, and return the response or an awaitable for it."""
        key = request.__schema__.key
        route = find_route(key, apis.BROKER)
        assert route is not None and APIS[key].low <= version <= APIS[key].high
        decoded = type(request).decode(request.encode(version), version)
        context = RequestContext(key, version, client_id, "127.0.0.1", "PLAINTEXT", 1)
        try:
            answer = route.handle(cast(Broker, self), context, decoded)
            if isinstance(answer, Generator):
                answer = Scheduler(self.clock).begin(answer)
            return answer.future() if isinstance(answer, Reply) else answer
        except KafkaError as error:
            return route.response(error_code=error.code)  # as dispatch does

    async def ask(self, version: int, request: Message, client_id: str | None = "c") -> Any:
        """Return the response after encoding and decoding it, advancing the clock as far as necessary."""
        return await self.finish(version, self.call(version, request, client_id))

    async def finish(self, version: int, answer: Any) -> Any:
        if not isinstance(answer, Message):
            waiting = asyncio.ensure_future(answer)
            for _ in range(10000):
                for _ in range(5):
                    await asyncio.sleep(0)
                if waiting.done():
                    break
                self.clock.advance(10)
            answer = waiting.result()
        return type(answer).decode(answer.encode(version), version)
