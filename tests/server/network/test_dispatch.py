"""The context that a handler gets, and responses that are already encoded."""

from __future__ import annotations

import struct
from types import SimpleNamespace
from typing import Any

import pytest

from klamm.kproto import apis, errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.create_topics import CreateTopicsRequest, CreateTopicsResponse
from klamm.kproto.messages.heartbeat import HeartbeatRequest, HeartbeatResponse
from klamm.kproto.messages.produce import ProduceRequest, ProduceResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply
from klamm.runtime.runtime import Runtime
from klamm.server.network import dispatch
from klamm.server.network.api_table import ROWS
from klamm.server.network.dispatch import Dispatcher
from klamm.server.network.request_counts import RequestCounts
from klamm.server.network.routes import KnownHeader, Route
from tests.clock import FakeClock


class FakeConnection:
    def __init__(self) -> None:
        self.principal, self.is_encrypted, self.is_token = "User:ANONYMOUS", False, False
        self.known_headers: dict[int, KnownHeader] = {}
        self.long_poll, self.request_size_max = None, 1 << 20
        self.client_host, self.id, self.is_open = "192.0.2.7", 5, True
        self.has_failed_request = False


class Served:
    """A dispatcher whose only API, Heartbeat, stores its contexts."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.contexts: list[RequestContext] = []
        self.requests: list[HeartbeatRequest] = []
        self.response: Any = HeartbeatResponse(throttle_time_ms=9, error_code=0)
        self.connection: Any = FakeConnection()
        route = Route(ROWS[apis.HEARTBEAT], apis.HEARTBEAT, apis.BROKER)
        route.handle = self._handle
        monkeypatch.setattr(dispatch, "find_route", lambda key, kind: route)
        broker: Any = SimpleNamespace(
            runtime=Runtime(FakeClock()),
            policies=None,
            request_counts=RequestCounts(),
            is_lenient=False,
            version_limits=None,
        )
        self._dispatcher = Dispatcher(broker, "PLAINTEXT", apis.BROKER)

    def _handle(self, broker: object, context: RequestContext, request: HeartbeatRequest) -> Any:
        self.contexts.append(context)
        self.requests.append(request)
        return self.response

    def send(self, version: int, client_id: bytes | None, correlation_id: int = 1, tags: bytes = b"\0") -> bytes:
        header = struct.pack(
            ">hhih", apis.HEARTBEAT, version, correlation_id, -1 if client_id is None else len(client_id)
        )
        body = HeartbeatRequest(group_id="g", generation_id=1, member_id="m").encode(version)
        frame = header + (client_id or b"") + (tags if version >= 4 else b"") + body
        answer: Any = self._dispatcher.serve(self.connection, memoryview(bytearray(frame)))
        return b"".join(answer)


def test_requests_with_the_same_header_share_their_context(monkeypatch: pytest.MonkeyPatch) -> None:
    served = Served(monkeypatch)
    for correlation_id in (1, 2):
        served.send(4, b"me", correlation_id)
    first, second = served.contexts
    assert first is second
    assert (first.client_id, first.client_host, first.connection_id) == ("me", "192.0.2.7", 5)
    assert (first.api_key, first.api_version, first.listener_name) == (apis.HEARTBEAT, 4, "PLAINTEXT")


@pytest.mark.parametrize("seen_first", [(4, b"me"), (4, b"you"), (4, None), (3, b"me"), (4, b""), (4, b"me" * 50)])
@pytest.mark.parametrize("then", [(4, b"me"), (4, b"you"), (4, None), (3, b"me"), (4, b"mo")])
def test_another_header_is_another_context(
    monkeypatch: pytest.MonkeyPatch, seen_first: tuple[int, bytes | None], then: tuple[int, bytes | None]
) -> None:
    served = Served(monkeypatch)
    for version, client_id in (seen_first, then):
        served.send(version, client_id)
        context = served.contexts[-1]
        assert context.api_version == version
        assert context.client_id == (None if client_id is None else client_id.decode())
        assert served.requests[-1] == HeartbeatRequest(group_id="g", generation_id=1, member_id="m")


def test_tagged_fields_of_the_header_belong_to_it(monkeypatch: pytest.MonkeyPatch) -> None:
    served = Served(monkeypatch)
    for tags in (b"\0", b"\1\5\2ab", b"\1\5\2cd", b"\0"):
        served.send(4, b"me", tags=tags)
        assert served.requests[-1].member_id == "m"


@pytest.mark.parametrize("version", range(5))
def test_an_encoded_response_is_sent_like_a_message(monkeypatch: pytest.MonkeyPatch, version: int) -> None:
    served = Served(monkeypatch)
    whole = served.send(version, b"me", correlation_id=77)
    served.response = served.response.encode(version)
    assert served.send(version, b"me", correlation_id=77) == whole
    assert struct.unpack_from(">ii", whole) == (len(whole) - 4, 77)


class FakeController:
    """The channel to the controller: the test makes the local call itself."""

    def __init__(self) -> None:
        self.here: Any = None
        self.reply: Reply[Any] = Reply()

    def call(self, here: Any, request: Any) -> Reply[Any]:
        self.here = here
        return self.reply


class TestRequestsForTheController:
    """CreateTopics on a broker whose process may host the active controller, and may lose it mid-request."""

    VERSION = 4

    @pytest.fixture(autouse=True)
    def _serve(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.controller = FakeController()
        route = Route(ROWS[apis.CREATE_TOPICS], apis.CREATE_TOPICS, apis.BROKER)
        route.handle = lambda *_: self.decide()
        monkeypatch.setattr(dispatch, "find_route", lambda key, kind: route)
        broker: Any = SimpleNamespace(
            controller=self.controller,
            runtime=Runtime(FakeClock()),
            policies=None,
            request_counts=RequestCounts(),
            is_lenient=False,
            version_limits=None,
        )
        row = CreateTopicsRequest.CreatableTopic
        topic = row(name="t", num_partitions=1, replication_factor=1, assignments=[], configs=[])
        body = CreateTopicsRequest(topics=[topic], timeout_ms=1).encode(self.VERSION)
        frame = struct.pack(">hhih", apis.CREATE_TOPICS, self.VERSION, 1, -1) + body
        connection: Any = FakeConnection()
        reply: Any = Dispatcher(broker, "PLAINTEXT", apis.BROKER).serve(connection, memoryview(bytearray(frame)))
        self.answers: list[Any] = []
        reply.then(self.answers.append)

    def decide(self) -> Any:
        raise KafkaError(errors.NOT_CONTROLLER)

    def code(self) -> int:
        (answer,) = self.answers
        (topic,) = CreateTopicsResponse.decode(b"".join(answer)[8:], self.VERSION).topics
        assert topic.name == "t"
        return topic.error_code

    def test_not_controller_is_raised_without_leadership(self) -> None:
        with pytest.raises(KafkaError) as raised:
            self.controller.here()
        assert raised.value.code == errors.NOT_CONTROLLER
        assert self.answers == []

    async def test_not_controller_is_raised_if_it_resigns_before_the_commit(
        self, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        deciding: Reply[Any] = Reply()
        monkeypatch.setattr(self, "decide", lambda: deciding)
        answer = self.controller.here()
        deciding.resolve(KafkaError(errors.NOT_CONTROLLER))
        with pytest.raises(KafkaError) as raised:
            answer.result()
        assert raised.value.code == errors.NOT_CONTROLLER

    @pytest.mark.parametrize("code", [errors.REQUEST_TIMED_OUT, errors.POLICY_VIOLATION])
    def test_other_errors_are_returned(self, monkeypatch: pytest.MonkeyPatch, code: int) -> None:
        def fail() -> None:
            raise KafkaError(code)

        monkeypatch.setattr(self, "decide", fail)
        self.controller.reply.resolve(self.controller.here())
        assert self.code() == code

    @pytest.mark.parametrize("code", [errors.NOT_CONTROLLER, errors.REQUEST_TIMED_OUT])
    def test_a_missing_controller_is_a_timeout(self, code: int) -> None:
        self.controller.reply.resolve(KafkaError(code))
        assert self.code() == errors.REQUEST_TIMED_OUT


class TestOrderOfProduce:
    """A producer's batches are handled in order, also after a request that is decoded in steps."""

    VERSION = 9

    @pytest.fixture(autouse=True)
    def _serve(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.clock, self.handled = FakeClock(), list[str]()
        route = Route(ROWS[apis.PRODUCE], apis.PRODUCE, apis.BROKER)
        route.handle = self.handle
        monkeypatch.setattr(dispatch, "find_route", lambda key, kind: route)
        monkeypatch.setattr(dispatch.native, "IS_ON", False)
        broker: Any = SimpleNamespace(
            clock=self.clock,
            runtime=Runtime(self.clock),
            replicas=SimpleNamespace(read_done=lambda: None),
            policies=None,
            request_counts=RequestCounts(),
            is_lenient=False,
            version_limits=None,
        )
        self.dispatcher, self.connection = Dispatcher(broker, "PLAINTEXT", apis.BROKER), FakeConnection()

    def handle(self, broker: Any, context: RequestContext, request: ProduceRequest) -> Any:
        self.handled.append(str(request.transactional_id))
        return ProduceResponse(responses=[])

    def send(self, name: str, topics: int, connection: Any = None) -> Any:
        rows = [ProduceRequest.TopicProduceData(name=f"topic-{i:06}", partition_data=[]) for i in range(topics)]
        body = ProduceRequest(transactional_id=name, acks=1, timeout_ms=1, topic_data=rows).encode(self.VERSION)
        frame = struct.pack(">hhihB", apis.PRODUCE, self.VERSION, 1, -1, 0) + body
        return self.dispatcher.serve(connection or self.connection, memoryview(bytearray(frame)))  # type: ignore[arg-type]

    def test_small_requests_wait_for_a_large_one(self) -> None:
        other = FakeConnection()
        other.id = 6
        answers = [self.send("large", 10_000), self.send("small", 1), self.send("next", 100)]
        assert self.handled == []
        self.send("other", 1, other)
        assert self.handled == ["other"]
        self.clock.advance(10)
        assert self.handled == ["other", "large", "small", "next"]
        assert all(answer.is_resolved for answer in answers)
        self.send("later", 1)
        assert self.handled[-1] == "later"
