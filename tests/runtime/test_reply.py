"""Pending responses: results, errors, combinations, and their order on a connection."""

from __future__ import annotations

import asyncio
import gc
import socket
import struct

import pytest

from compat.harness.waiting import eventually
from klamm.kproto.errors import ProtocolError
from klamm.runtime.reply import Reply, gather, mapped
from klamm.server.network.responses import Encoded
from tests.server.network.fake_server import PRODUCE, FakeServer, frame, listening


def test_the_first_result_counts_whenever_one_waits() -> None:
    for wait_first in (True, False):
        reply: Reply[int] = Reply()
        found: list[int | Exception] = []
        if wait_first:
            reply.then(found.append)
        reply.resolve(1)
        reply.resolve(ProtocolError("too late"))
        if not wait_first:
            reply.then(found.append)
        assert found == [1] and reply.is_resolved


def test_every_callback_is_called() -> None:
    reply: Reply[int] = Reply()
    found: list[int | Exception] = []
    for _ in range(3):
        reply.then(found.append)
    reply.resolve(1)
    reply.then(found.append)
    assert found == [1] * 4


def test_map_changes_the_result_and_keeps_the_error() -> None:
    for wait_first in (True, False):
        results: list[Reply[int]] = [Reply(), Reply(), Reply()]
        outcomes: list[int | Exception] = [2, ProtocolError("damaged"), 0]
        if not wait_first:
            for reply, outcome in zip(results, outcomes, strict=True):
                reply.resolve(outcome)
        changed = [reply.map(lambda number: 10 // number) for reply in results]
        if wait_first:
            for reply, outcome in zip(results, outcomes, strict=True):
                reply.resolve(outcome)
        assert changed[0].result() == 5
        with pytest.raises(ProtocolError, match="damaged"):
            changed[1].result()
        with pytest.raises(ZeroDivisionError):
            changed[2].result()


def test_mapped_and_gather_take_results_that_are_there() -> None:
    assert mapped(2, str) == "2"
    assert gather([1, 2]) == [1, 2]


def test_gather_keeps_the_order_and_waits_for_the_last() -> None:
    first: Reply[int] = Reply()
    last: Reply[int] = Reply()
    gathered = gather([first, 2, last])
    assert isinstance(gathered, Reply)
    last.resolve(3)
    assert not gathered.is_resolved
    first.resolve(1)
    assert gathered.result() == [1, 2, 3]


def test_gather_waits_for_all_before_it_fails() -> None:
    first: Reply[int] = Reply()
    last: Reply[int] = Reply()
    gathered = gather([first, last])
    assert isinstance(gathered, Reply)
    last.resolve(ProtocolError("last"))
    assert not gathered.is_resolved
    first.resolve(ProtocolError("first"))
    with pytest.raises(ProtocolError, match="first"):
        gathered.result()


async def test_an_error_that_is_never_read_is_not_logged(caplog: pytest.LogCaptureFixture) -> None:
    reply: Reply[int] = Reply()
    changed = reply.map(str)
    reply.resolve(ProtocolError("dropped"))
    del reply, changed
    gc.collect()
    assert caplog.records == []


class Waiting:
    """A handler that answers `wait…` requests with a reply that the test resolves, and others immediately."""

    def __init__(self) -> None:
        self.replies: dict[bytes, Reply[Encoded]] = {}

    def __call__(self, data: memoryview) -> Encoded | Reply[Encoded]:
        name = bytes(data).removeprefix(PRODUCE)
        return self.replies.setdefault(name, Reply()) if name[:4] == b"wait" else [frame(name)]


async def test_responses_are_sent_in_the_order_of_the_requests() -> None:
    waiting = Waiting()
    async with listening(FakeServer(waiting)) as (_, port):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"".join(frame(PRODUCE + name) for name in (b"wait1", b"second", b"wait2", b"third")))
        await eventually(lambda: len(waiting.replies) == 2)
        waiting.replies[b"wait2"].resolve([frame(b"two")])
        waiting.replies[b"wait1"].resolve([frame(b"one")])
        expected = b"".join(map(frame, [b"one", b"second", b"two", b"third"]))
        assert await reader.readexactly(len(expected)) == expected
        writer.close()


async def test_a_reply_that_is_already_resolved() -> None:
    def handler(data: memoryview) -> Encoded | Reply[Encoded]:
        reply: Reply[Encoded] = Reply()
        reply.resolve([frame(bytes(data))])
        return reply

    async with listening(FakeServer(handler)) as (_, port):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        sent = frame(b"a") + frame(b"b")
        writer.write(sent)
        assert await reader.readexactly(len(sent)) == sent
        writer.close()


async def test_an_error_closes_the_connection_after_the_earlier_responses() -> None:
    waiting = Waiting()
    async with listening(FakeServer(waiting)) as (listener, port):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"".join(map(frame, [b"first", b"wait1"])))
        await eventually(lambda: len(waiting.replies) == 1)
        waiting.replies[b"wait1"].resolve(ProtocolError("no"))
        assert await reader.read() == frame(b"first")
        await eventually(lambda: listener.connection_count == 0)
        writer.close()


async def test_a_reply_for_a_closed_connection() -> None:
    waiting = Waiting()
    async with listening(FakeServer(waiting)) as (listener, port):
        peer = socket.create_connection(("127.0.0.1", port))
        peer.sendall(frame(b"wait1"))
        await eventually(lambda: len(waiting.replies) == 1)
        peer.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # close with a reset
        peer.close()
        await eventually(lambda: listener.connection_count == 0)
        waiting.replies[b"wait1"].resolve([frame(b"one")])


async def test_a_peer_that_has_closed_only_its_side_gets_the_response() -> None:
    waiting = Waiting()
    async with listening(FakeServer(waiting)) as (listener, port):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(frame(b"wait1"))
        writer.write_eof()
        await eventually(lambda: len(waiting.replies) == 1)
        waiting.replies[b"wait1"].resolve([frame(b"one")])
        assert await reader.read() == frame(b"one")
        await eventually(lambda: listener.connection_count == 0)
        writer.close()


async def test_a_reply_can_be_awaited() -> None:
    async def wait(reply: Reply[int]) -> int:
        return await reply

    reply, failed, error = Reply[int](), Reply[int](), OSError(5, "EIO")
    waiting = asyncio.ensure_future(wait(reply))
    await asyncio.sleep(0)
    assert not waiting.done() and reply.error is None
    reply.resolve(7)
    assert await waiting == 7 and reply.error is None
    failed.resolve(error)
    assert failed.error is error
    with pytest.raises(OSError):
        await failed
