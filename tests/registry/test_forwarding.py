"""Requests to a registry that is not the primary."""

from __future__ import annotations

import json
from typing import Any

import pytest

from klamm.http.client import NotSentError
from klamm.http.message import Request, Response
from klamm.registry.api import error_response
from klamm.registry.forwarding import ABSENT_MS, HERE, RETRY_MS, WAIT_MS, Forwarding
from klamm.runtime.reply import Reply
from klamm.system.addresses import Address
from tests.clock import FakeClock

OTHER = Address("other", 8081)
LOCAL = Response(200, b"here")


class Client:
    """Keeps requests and their replies."""

    def __init__(self) -> None:
        self.sent: list[tuple[str, int, Request, Reply[Response]]] = []

    def send(self, host: str, port: int, request: Request) -> Reply[Response]:
        self.sent.append((host, port, request, Reply()))
        return self.sent[-1][3]


class Node:
    def __init__(self, primary: Address | None) -> None:
        self.primary, self.clock = primary, FakeClock()
        self.epoch = 0
        self.client: Any = Client()
        self.step = Forwarding(1, lambda: self.primary, lambda: self.epoch, self.client, self.clock)

    def request(self, method: str = "POST", **headers: str) -> Response | Reply[Response]:
        return self.step(Request(method, "/subjects", headers=headers), lambda request: LOCAL)


def code(response: Response) -> int:
    return int(json.loads(response.body)["error_code"])


def test_the_primary_responds_itself() -> None:
    assert Node(HERE).request() == LOCAL


def test_others_forward() -> None:
    node = Node(OTHER)
    response = node.request(accept="a")
    ((host, port, request, reply),) = node.client.sent
    assert (host, port, request.headers) == ("other", 8081, {"accept": "a", "x-forward": "true", "x-klamm-sender": "1"})
    reply.resolve(Response(409, b"from there"))
    assert isinstance(response, Reply)
    assert response.result() == Response(409, b"from there")


def test_forwarded_requests_are_not_forwarded_again() -> None:
    node = Node(OTHER)
    response = node.request(**{"x-forward": "true"})
    assert isinstance(response, Response)
    assert code(response) == 50004
    assert node.client.sent == []


def test_a_request_without_effect_is_sent_to_the_next_primary() -> None:
    node = Node(OTHER)
    response = node.request()
    node.epoch += 1
    node.client.sent[0][3].resolve(NotSentError("refused"))
    node.client.sent[1][3].resolve(error_response(50004, "not the primary"))
    node.primary = HERE
    node.clock.advance(RETRY_MS)
    assert isinstance(response, Reply)
    assert response.result() == LOCAL
    assert len(node.client.sent) == 2


@pytest.mark.parametrize("is_own_port", [False, True])
def test_a_node_serves_requests_itself_while_the_leader_has_no_registry(is_own_port: bool) -> None:
    node = Node(OTHER)
    first = node.request("DELETE")
    ((_, _, request, reply),) = node.client.sent
    reply.resolve(node.request(**request.headers) if is_own_port else NotSentError("refused"))
    assert isinstance(first, Reply)
    assert (first.result(), node.request(), len(node.client.sent)) == (LOCAL, LOCAL, 1)
    node.clock.advance(ABSENT_MS)
    node.request()
    node.client.sent[1][3].resolve(NotSentError("refused"))
    node.epoch += 1
    node.request()
    assert len(node.client.sent) == 3


def test_requests_wait_for_a_leader() -> None:
    node = Node(None)
    first = node.request()
    node.clock.advance(WAIT_MS)
    second = node.request()
    node.primary = HERE
    node.clock.advance(RETRY_MS)
    assert isinstance(first, Reply) and isinstance(second, Reply)
    assert code(first.result()) == 50004
    assert second.result() == LOCAL


@pytest.mark.parametrize("method", ["POST", "DELETE"])
def test_only_idempotent_requests_are_repeated_after_a_lost_connection(method: str) -> None:
    node = Node(OTHER)
    response = node.request(method)
    node.client.sent[0][3].resolve(ConnectionError("closed"))
    node.primary = HERE
    node.clock.advance(RETRY_MS)
    assert isinstance(response, Reply)
    if method == "DELETE":
        assert code(response.result()) == 50003
    else:
        assert response.result() == LOCAL


def test_an_unreachable_primary_is_an_error_in_the_end() -> None:
    node = Node(OTHER)
    response = node.request()
    assert isinstance(response, Reply)
    while not response.is_resolved:
        assert node.clock.monotonic_ms() <= WAIT_MS
        node.client.sent[-1][3].resolve(ConnectionError("closed"))
        node.clock.advance(RETRY_MS)
    assert code(response.result()) == 50003


@pytest.mark.parametrize(
    ("method", "failure", "is_repeated"),
    [("POST", 50004, True), ("DELETE", 50004, True), ("POST", 50003, True), ("DELETE", 50003, False)],
)
def test_a_primary_that_loses_the_topic_forwards_its_requests(method: str, failure: int, is_repeated: bool) -> None:
    node = Node(HERE)
    pending: Reply[Response] = Reply()
    response = node.step(Request(method, "/subjects/a"), lambda request: pending)
    node.primary = OTHER
    pending.resolve(error_response(failure, "the leader has changed"))
    node.clock.advance(RETRY_MS)
    assert isinstance(response, Reply)
    if is_repeated:
        node.client.sent[0][3].resolve(LOCAL)
        assert response.result() == LOCAL
    else:
        assert code(response.result()) == failure
        assert node.client.sent == []


def test_an_internal_error_after_the_wait_reaches_the_client() -> None:
    def fail(request: Request) -> Response:
        raise KeyError("x")

    node = Node(None)
    response = node.step(Request("GET", "/subjects"), fail)
    node.primary = HERE
    node.clock.advance(RETRY_MS)
    assert isinstance(response, Reply)
    with pytest.raises(KeyError):
        response.result()
