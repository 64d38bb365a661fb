"""Requests for the state of share partitions, with brokers that fail, lose the coordinator or do not respond."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from klamm.client.channel import response_class
from klamm.coordinators.runtime.partitioner import partition_for
from klamm.coordinators.shares.share_state import SharePartitionKey
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.metadata_records import PartitionRecord, TopicRecord
from klamm.kproto.messages.delete_share_group_state import DeleteShareGroupStateRequest
from klamm.metadata.image.image import EMPTY, MetadataDelta
from klamm.runtime.reply import Reply
from klamm.server.shares.state_client import ShareStateClient
from tests.clock import FakeClock

TOPIC_ID = b"\x07" * 16
STATE_ID = b"\x01" * 16
COORDINATORS = 3
PARTITIONS = 12
Respond = Callable[[int, Any], Any]


class Brokers:
    """Brokers 1 to 3 coordinate a partition of `__share_group_state` each. `respond(broker, request)`: see `send`."""

    def __init__(self, respond: Respond) -> None:
        self.clock = FakeClock()
        self.image = EMPTY
        self.requests: list[tuple[int, Any]] = []
        self.created = 0
        self._respond = respond
        self.client = ShareStateClient(self, lambda: self.image, self.create, 1000)  # type: ignore[arg-type]

    def create(self) -> None:
        self.created += 1
        self.lead(1, 2, 3)

    def lead(self, *leaders: int) -> None:
        delta = MetadataDelta(self.image)
        delta.apply(TopicRecord(name="__share_group_state", topic_id=STATE_ID))
        for index, leader in enumerate(leaders):
            row = PartitionRecord(partition_id=index, topic_id=STATE_ID, replicas=[1, 2, 3], isr=[1], leader=leader)
            delta.apply(row)
        self.image = delta.build(self.image.offset + 1, 1)

    def endpoint(self, broker_id: int) -> str:
        return f"broker {broker_id}"

    def open(self, broker_id: int, client_id: str, request_timeout_ms: float) -> Channel:
        return Channel(self, broker_id)

    def send(self, broker_id: int, request: Any) -> Any:
        self.requests.append((broker_id, request))
        return self._respond(broker_id, request)

    def request(self) -> Any:
        """Delete the state of 12 partitions."""
        topic = DeleteShareGroupStateRequest.DeleteStateData
        rows = [topic.PartitionData(partition=index) for index in range(PARTITIONS)]
        return DeleteShareGroupStateRequest(group_id="g", topics=[topic(topic_id=TOPIC_ID, partitions=rows)])

    def ask(self) -> Reply[Any]:
        return self.client.send(self.request())


class Channel:
    def __init__(self, brokers: Brokers, broker_id: int) -> None:
        self._brokers, self._broker_id = brokers, broker_id

    def send(self, request: Any) -> Reply[Any]:
        reply: Reply[Any] = Reply()
        response = self._brokers.send(self._broker_id, request)
        if response is not None:
            reply.resolve(response)
        return reply

    def close(self) -> None:
        return None


def answer(request: Any, code: int = errors.NONE) -> Any:
    """Return a response with the same error code for all partitions."""
    response: Any = response_class(request.__schema__.key)
    topic = next(field.struct for field in response.__schema__.fields if field.name == "results")
    results = [
        topic(
            topic_id=found.topic_id,
            partitions=[topic.PartitionResult(partition=row.partition, error_code=code) for row in found.partitions],
        )
        for found in request.topics
    ]
    return response(results=results)


def codes(reply: Reply[Any]) -> dict[int, int]:
    (topic,) = reply.result().results
    return {row.partition: row.error_code for row in topic.partitions}


def test_each_coordinator_gets_its_partitions() -> None:
    brokers = Brokers(lambda _, request: answer(request))
    brokers.lead(1, 2, 3)
    assert codes(brokers.ask()) == dict.fromkeys(range(PARTITIONS), errors.NONE)
    assert brokers.created == 0
    sent = {row.partition: broker for broker, request in brokers.requests for row in request.topics[0].partitions}
    keys = [SharePartitionKey("g", TOPIC_ID, index).text() for index in range(PARTITIONS)]
    assert sent == {index: partition_for(key, COORDINATORS) + 1 for index, key in enumerate(keys)}
    assert len(brokers.requests) == COORDINATORS


def test_the_first_request_creates_the_topic() -> None:
    brokers = Brokers(lambda _, request: answer(request))
    reply = brokers.ask()
    brokers.clock.advance(1000)
    assert codes(reply) == dict.fromkeys(range(PARTITIONS), errors.NONE)
    assert brokers.created == 1


@pytest.mark.parametrize(
    "failure",
    [errors.NOT_COORDINATOR, errors.COORDINATOR_LOAD_IN_PROGRESS, errors.COORDINATOR_NOT_AVAILABLE, None],
    ids=lambda code: errors.name_of(code) if code else "lost connection",
)
def test_only_what_has_failed_is_sent_again(failure: int | None) -> None:
    """Broker 2 fails until broker 3 takes over."""

    def respond(broker_id: int, request: Any) -> Any:
        if broker_id != 2:
            return answer(request)
        return KafkaError(errors.NETWORK_EXCEPTION) if failure is None else answer(request, failure)

    brokers = Brokers(respond)
    brokers.lead(1, 2, 3)
    reply = brokers.ask()
    brokers.clock.advance(500)
    assert not reply.is_resolved
    assert {broker for broker, _ in brokers.requests[COORDINATORS:]} == {2}
    brokers.lead(1, 3, 3)
    brokers.clock.advance(1000)
    assert codes(reply) == dict.fromkeys(range(PARTITIONS), errors.NONE)
    assert [broker for broker, _ in brokers.requests].count(1) == 1


def test_other_errors_are_final() -> None:
    brokers = Brokers(lambda broker, request: answer(request, errors.FENCED_STATE_EPOCH if broker == 2 else 0))
    brokers.lead(1, 2, 3)
    assert set(codes(brokers.ask()).values()) == {errors.NONE, errors.FENCED_STATE_EPOCH}


def test_without_a_coordinator_the_request_fails_in_the_end() -> None:
    brokers = Brokers(lambda _, request: answer(request))
    brokers.lead(1, -1, 3)
    reply = brokers.ask()
    brokers.clock.advance(10000)
    assert not reply.is_resolved
    brokers.clock.advance(20000)
    assert set(codes(reply).values()) == {errors.NONE, errors.COORDINATOR_NOT_AVAILABLE}


def test_what_is_not_needed_any_more_is_not_repeated() -> None:
    brokers = Brokers(lambda _, request: answer(request, errors.NOT_COORDINATOR))
    brokers.lead(1, 2, 3)
    needed = dict.fromkeys(range(PARTITIONS), True)
    reply = brokers.client.send(brokers.request(), lambda key: needed[key.partition])
    needed = {index: index == 5 for index in range(PARTITIONS)}
    brokers.requests.clear()
    brokers.clock.advance(25_000)
    sent = {row.partition for _, request in brokers.requests for row in request.topics[0].partitions}
    assert sent == {5}
    assert codes(reply) == dict.fromkeys(range(PARTITIONS), errors.NOT_COORDINATOR)
