"""Event streams that are read by polling."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.console.errors import ConsoleError
from klamm.console.parameters import Parameters
from klamm.console.polls import BUFFERED_BYTES, IDLE_MS, OPEN_MAX, Polls
from klamm.http.message import Request
from klamm.http.streamed_body import StreamedBody
from klamm.runtime.entropy import SeededEntropy
from tests.clock import FakeClock
from tests.console.running import Console


class Streams:
    def __init__(self) -> None:
        self.clock = FakeClock()
        self.polls = Polls(self.clock, SeededEntropy(1))
        self.bodies: list[StreamedBody] = []

    def begin(self) -> str:
        return str(self.polls.begin("User:ann", self.bodies.append)["id"])

    def next(self, key: str, user: str = "User:ann") -> dict[str, Any]:
        return self.polls.next(Parameters({"id": key}, Request("POST", "/", principal=user)))


def test_a_stream_waits_for_its_reader_and_loses_nothing() -> None:
    streams = Streams()
    key, (body,) = streams.begin(), streams.bodies
    pieces = [letter * (BUFFERED_BYTES // 2) for letter in "abcde"]
    for piece in pieces:
        body.write(piece.encode())
    drained = body.drained()
    assert drained is not None
    first = streams.next(key)
    assert not drained.is_resolved
    second = streams.next(key)
    assert drained.is_resolved
    body.close()
    polls = [first, second, streams.next(key)]
    assert ["".join(poll["events"] for poll in polls)] == ["".join(pieces)]
    assert [poll["done"] for poll in polls] == [False, False, True]


def test_a_stream_belongs_to_its_user() -> None:
    streams = Streams()
    key = streams.begin()
    streams.bodies[0].write(b"secret")
    with pytest.raises(ConsoleError):
        streams.next(key, "User:bob")
    assert streams.next(key)["events"] == "secret"


def test_streams_without_a_reader_end() -> None:
    streams = Streams()
    keys = [streams.begin() for _ in range(OPEN_MAX)]
    streams.next(keys[0])
    streams.begin()
    assert [index for index, body in enumerate(streams.bodies) if not body.is_open] == [1]
    streams.clock.advance(IDLE_MS - 1)
    streams.next(keys[5])
    streams.clock.advance(1)
    assert [index for index, body in enumerate(streams.bodies) if body.is_open] == [5]


def test_requests(console: Console) -> None:
    assert console.refusal("polls", path="/api/topics")[0] == 400
    key = console.post("polls", path="/api/activity")["id"]
    assert console.post("polls/next", id=key)["done"] is False
    console.post("polls/end", id=key)
    assert console.refusal("polls/next", id=key)[0] == 404
