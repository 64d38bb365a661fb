"""Handlers that need the controller while it is available, slow, or unavailable, on virtual time."""

from __future__ import annotations

from collections.abc import Generator
from types import SimpleNamespace
from typing import Any

import pytest

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats import metadata_records as m
from klamm.kproto.messages.allocate_producer_ids import AllocateProducerIdsResponse
from klamm.kproto.messages.create_topics import CreateTopicsRequest, CreateTopicsResponse
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.request import RequestContext
from klamm.kproto.schema import Message
from klamm.metadata.image.image import EMPTY, MetadataDelta
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Scheduler
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.handlers import find_coordinator, init_producer_id, metadata
from klamm.server.network.controller_wait import WAIT_MS, ControllerWait
from klamm.server.producer_ids import ProducerIds
from klamm.server.topic_creation import TopicCreation
from tests.clock import FakeClock
from tests.server.handlers.group_broker import broker_record, topic_id, topic_records


class ControllerWaitHarness:
    """The parts of a broker that use the controller. `respond` handles the oldest request."""

    def __init__(self) -> None:
        self.clock = FakeClock()
        self.sent: list[tuple[Message, Reply[Message]]] = []
        self.image, self.controller_id, self._publishers = EMPTY, 9, []
        self.channels, self.metadata = SimpleNamespace(clock=self.clock), self
        self.broker: Any = SimpleNamespace(metadata=self, cluster_id="c", node_id=1, encoded_topics={})
        self.broker.is_lenient = True
        self.broker.groups = SimpleNamespace(partition_for=lambda key: 0)
        self.broker.replicas = SimpleNamespace(leads=lambda topic, index: True, is_behind=lambda image: False)
        config = BrokerConfig.load(profile="test")
        self.broker.topics = TopicCreation(config, self, self)
        self.broker.producer_ids = ProducerIds(1, self, SimpleNamespace(broker_epoch=1))
        self.apply(broker_record())

    def add_publisher(self, publisher: Any) -> None:
        self._publishers.append(publisher)

    def send(self, request: Message, *, timeout_ms: float | None = None) -> Reply[Message]:
        reply: Reply[Message] = Reply()
        self.sent.append((request, reply))
        return reply

    def apply(self, *records: Message) -> None:
        delta = MetadataDelta(self.image)
        for record in records:
            delta.apply(record)
        self.image = delta.build(self.image.offset + 1, 0)
        for publisher in self._publishers:
            publisher(delta, self.image)

    def respond(self, code: int = errors.NONE) -> None:
        request, reply = self.sent.pop(0)
        if isinstance(request, CreateTopicsRequest):
            rows = [CreateTopicsResponse.CreatableTopicResult(name=t.name, error_code=code) for t in request.topics]
            if not code:
                self.apply(*(record for topic in request.topics for record in topic_records(topic.name, 1)))
            reply.resolve(CreateTopicsResponse(topics=rows))
        else:
            start = 1000 * self.image.offset
            self.apply(m.ProducerIdsRecord(broker_id=1, broker_epoch=1, next_producer_id=start + 1000))
            reply.resolve(AllocateProducerIdsResponse(error_code=code, producer_id_start=start, producer_id_len=1000))

    def ask(self, handler: Any, version: int, request: Any) -> list[Any]:
        """Call a handler, and return a list that will receive the response."""
        context = RequestContext(request.__schema__.key, version, "me", "", "PLAINTEXT", 1)
        response, came = handler.handle(self.broker, context, request), []
        if isinstance(response, Generator):
            response = Scheduler(self.clock).begin(response)
        response.then(came.append) if isinstance(response, Reply) else came.append(response)
        return came

    def look(self, *names: str) -> list[Any]:
        topics = [MetadataRequest.MetadataRequestTopic(name=name) for name in names]
        return self.ask(metadata, 9, MetadataRequest(topics=topics))

    def find(self, version: int) -> list[Any]:
        return self.ask(find_coordinator, version, FindCoordinatorRequest(key="g", coordinator_keys=["g"]))

    def init(self) -> list[Any]:
        return self.ask(init_producer_id, 4, InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=1))


@pytest.fixture
def harness() -> ControllerWaitHarness:
    return ControllerWaitHarness()


def codes(came: list[Any]) -> dict[str, int]:
    """Return the only response's error codes by topic."""
    (response,) = came
    found = [t if isinstance(t, metadata.Topic) else read(t) for t in response.topics]
    return {topic.name: topic.error_code for topic in found}


def read(encoded: bytes) -> metadata.Topic:
    from klamm.kproto.messages.metadata import MetadataResponse

    return MetadataResponse.decode(MetadataResponse(brokers=[], topics=[encoded]).encode(9), 9).topics[0]


def test_metadata_does_not_wait_for_an_unavailable_controller(harness: ControllerWaitHarness) -> None:
    harness.apply(*topic_records("there", 1))
    came = harness.look("there", "missing")
    harness.clock.advance(WAIT_MS)
    assert codes(came) == {"there": errors.NONE, "missing": errors.UNKNOWN_TOPIC_OR_PARTITION}
    assert [b.node_id for b in came[0].brokers] == [1]
    assert codes(harness.look("missing")) == {"missing": errors.UNKNOWN_TOPIC_OR_PARTITION}, "it waits a second time"
    assert codes(harness.look("other")) == {"other": errors.UNKNOWN_TOPIC_OR_PARTITION}, "it waits a second time"
    assert [[t.name for t in request.topics] for request, _ in harness.sent] == [["missing"], ["other"]]
    harness.respond()
    harness.respond()
    assert codes(harness.look("missing", "other")) == {"missing": errors.NONE, "other": errors.NONE}
    assert not harness.look("next"), "the controller is back"


def test_without_an_active_controller_there_is_no_wait(harness: ControllerWaitHarness) -> None:
    harness.controller_id = -1
    assert codes(harness.look("missing")) == {"missing": errors.UNKNOWN_TOPIC_OR_PARTITION}
    assert harness.find(4)[0].coordinators[0].error_code == errors.COORDINATOR_NOT_AVAILABLE
    assert harness.init()[0].error_code == errors.COORDINATOR_LOAD_IN_PROGRESS


def test_a_topic_created_within_a_moment_is_in_the_first_response(harness: ControllerWaitHarness) -> None:
    first, second = harness.look("new"), harness.look("new")
    assert not first and not second and len(harness.sent) == 1
    harness.respond()
    assert codes(first) == codes(second) == {"new": errors.NONE}
    assert harness.clock.pending == 0


def test_a_refused_creation_ends_the_wait(harness: ControllerWaitHarness, caplog: pytest.LogCaptureFixture) -> None:
    came = harness.look("new")
    harness.respond(errors.INVALID_REPLICATION_FACTOR)
    assert codes(came) == {"new": errors.UNKNOWN_TOPIC_OR_PARTITION}
    assert "cannot create topic new: INVALID_REPLICATION_FACTOR" in caplog.text


def test_the_first_response_after_a_deletion_has_no_topic(harness: ControllerWaitHarness) -> None:
    harness.apply(*topic_records("t", 1))
    harness.apply(m.RemoveTopicRecord(topic_id=topic_id("t")))
    assert codes(harness.look("t")) == {"t": errors.UNKNOWN_TOPIC_OR_PARTITION}
    harness.respond()  # as in Kafka, the request has created it again
    assert codes(harness.look("t")) == {"t": errors.NONE}


@pytest.mark.parametrize("version", range(7))
def test_a_coordinator_without_its_topic(harness: ControllerWaitHarness, version: int) -> None:
    came = harness.find(version)
    harness.clock.advance(WAIT_MS)
    (response,) = came
    found = response.coordinators[0] if version >= 4 else response
    assert (found.error_code, found.node_id) == (errors.COORDINATOR_NOT_AVAILABLE, -1)
    harness.respond()
    (response,) = harness.find(version)
    assert (response.coordinators[0] if version >= 4 else response).node_id == 1


def test_producer_ids_without_a_block(harness: ControllerWaitHarness) -> None:
    came = harness.init()
    harness.clock.advance(WAIT_MS)
    assert [r.error_code for r in came] == [errors.COORDINATOR_LOAD_IN_PROGRESS]
    harness.sent.pop()[1].resolve(KafkaError(errors.NETWORK_EXCEPTION))
    assert [r.error_code for r in harness.init()] == [errors.COORDINATOR_LOAD_IN_PROGRESS]
    harness.respond()
    assert [r.error_code for r in harness.init()] == [errors.NONE]


def test_the_next_block_is_allocated_early(harness: ControllerWaitHarness) -> None:
    first = harness.init()
    harness.respond()
    ids = [first[0].producer_id]
    for _ in range(2500):
        (response,) = harness.init()
        ids.append(response.producer_id)
        if harness.sent:
            harness.respond()
    assert len(set(ids)) == 2501
    assert -1 not in ids


def test_a_response_may_ask_a_controller_that_responds_at_once():
    wait = ControllerWait(ControllerWaitHarness())
    results = []

    def ask_again():
        wait.settle(lambda _: True)
        return "first"

    wait.respond(["block"], ask_again).then(results.append)
    wait.respond(["block"], lambda: "second").then(results.append)
    wait.settle(lambda _: True)
    assert results == ["first", "second"]


@pytest.mark.parametrize(("code", "automatic"), [(errors.NONE, {"t"}), (errors.TOPIC_ALREADY_EXISTS, set())])
def test_a_topic_counts_as_automatic_only_if_this_request_has_created_it(harness, code, automatic):
    harness.look("t")
    harness.respond(code)
    assert harness.broker.topics.automatic == automatic
