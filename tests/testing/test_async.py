"""Cancelling the task of an async call leaves nothing running, and nothing half done."""

import asyncio
import contextlib
import threading

import pytest

from compat.harness.waiting import wait_until
from klamm.control.rollback.reset import abort_transactions
from klamm.testing import Cluster, ClusterError
from klamm.testing.cluster_thread import ClusterThread
from klamm.testing.threads import Cancellation


@pytest.mark.parametrize("has_host", [False, True])
def test_a_cancelled_wait_ends(monkeypatch, has_host):
    async def cancel_a_wait():
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(0.05):
                await cluster.aio.wait(topic="t", timeout="1h")

    monkeypatch.setattr("klamm.testing.hook.prefers_child", has_host)
    with Cluster(topics=["t"]) as cluster:
        # asyncio.run returns when the threads of its calls have ended.
        thread = threading.Thread(target=asyncio.run, args=[cancel_a_wait()])
        thread.start()
        thread.join(30)
        assert not thread.is_alive()
        assert cluster.records("t") == []


def test_a_cancelled_start_stops_the_cluster(monkeypatch):
    has_begun, is_cancelled, await_start = threading.Event(), threading.Event(), ClusterThread._await_start
    monkeypatch.setattr(
        ClusterThread, "_await_start", lambda self: (has_begun.set(), is_cancelled.wait(30), await_start(self))[-1]
    )

    async def cancel_the_start():
        task = asyncio.ensure_future(cluster.__aenter__())
        await asyncio.to_thread(wait_until, has_begun.is_set)
        task.cancel()
        await asyncio.wait([task])
        is_cancelled.set()

    cluster = Cluster()
    asyncio.run(cancel_the_start())
    with pytest.raises(ClusterError, match="not running"):
        cluster.topics()


def test_a_cancelled_reset_is_not_left_half_done(monkeypatch):
    async def cancel_then_abort(order):
        cancellation.cancel()
        await asyncio.sleep(0)
        await abort_transactions(order)

    cancellation = Cancellation()
    monkeypatch.setattr("klamm.control.rollback.reset.abort_transactions", cancel_then_abort)
    with Cluster(topics=["declared"], process=False) as cluster:
        cluster.create_topic("other")
        assert cancellation.run(cluster.reset)["deleted"]["topics"] == ["declared", "other"]
