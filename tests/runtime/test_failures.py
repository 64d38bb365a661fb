"""Failed background work is logged, and whatever waits for it or is queued behind it still gets a result."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from klamm.client.channel import Channel, Channels
from klamm.http.client import HttpClient
from klamm.http.message import Request
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.api_versions import ApiVersionsRequest
from klamm.runtime.io_thread import ThreadIo
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Scheduler
from klamm.runtime.tasks import spawn
from tests.clock import FakeClock


def bug(*_):
    raise RuntimeError("a bug")


async def buggy(*_):
    bug()


async def test_a_failed_task_is_logged_and_reported(caplog):
    failure = Reply()
    spawn(buggy(), "do its work", failure.resolve)
    with pytest.raises(RuntimeError):
        await failure
    assert "cannot do its work" in caplog.text and "RuntimeError: a bug" in caplog.text


async def test_a_cancelled_task_is_no_failure(caplog):
    task = spawn(asyncio.Event().wait(), "wait", bug)
    task.cancel()
    await asyncio.wait([task])
    assert not caplog.records


def test_a_callback_that_raises_does_not_stop_the_others(caplog):
    alone, shared, results = Reply(), Reply(), []
    for reply, callback in ((alone, bug), (shared, bug), (shared, results.append)):
        reply.then(callback)
    alone.resolve(1)
    shared.resolve(2)
    assert (results, caplog.text.count("RuntimeError: a bug")) == ([2], 2)


@pytest.mark.parametrize("is_awaited", [False, True])
def test_failed_steps_are_logged_unless_a_caller_gets_the_error(caplog, is_awaited):
    cause, results = Reply(), []

    def work():
        bug((yield cause))

    reply = Scheduler(FakeClock()).begin(work())
    if is_awaited:
        reply.then(results.append)
    cause.resolve(None)
    assert (len(results), len(caplog.records)) == ((1, 0) if is_awaited else (0, 1))


def test_jobs_behind_a_failed_delivery_are_delivered():
    posted, results = [], []
    io = ThreadIo("test", posted.append)
    io.submit(int, bug)
    io.submit(int, results.append)
    io.abandon()
    io._thread.join()
    posted.clear()
    with pytest.raises(RuntimeError):
        io.deliver()
    for deliver in posted:
        deliver()
    assert results == [None]


async def test_a_bug_while_connecting_fails_the_requests():
    """The clock is stopped, so the requests cannot fail by a timeout."""
    network, clock = SimpleNamespace(connect=buggy), FakeClock()
    channel = Channel(Channels(network, clock), "host", 1, client_id="c", request_timeout_ms=1000)
    async with asyncio.timeout(10):
        for _ in range(2):
            with pytest.raises(KafkaError, match="a bug") as raised:
                await channel.send(ApiVersionsRequest())
            assert raised.value.code == errors.NETWORK_EXCEPTION
        with pytest.raises(OSError, match="a bug"):
            await HttpClient(network, clock, 1000).send("host", 1, Request("GET", "/", "", {}, b""))
