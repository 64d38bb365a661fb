"""Followers' fetch sessions: which one gets new records when the same follower has several."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest

from compat.harness.waiting import eventually
from klamm.kproto import apis, errors
from klamm.kproto.messages.fetch import FetchRequest, FetchResponse
from klamm.runtime.reply import Reply
from klamm.server.handlers import fetch
from tests.server.replication.replication_harness import TOPIC_ID, ReplicationHarness

_VERSION = 17


class FollowerConnection:
    """Plays broker 2 on one connection to its leader. The first fetch opens a session."""

    def __init__(self, harness: ReplicationHarness) -> None:
        self.harness = harness
        self.session_id = self.session_epoch = 0
        self.offset = self.leader_epoch = 0
        self.high_watermark = -1

    def send(self, *, wait_ms: int = 10_000) -> asyncio.Future[FetchResponse]:
        """Fetch from the offset that the responses have reached. The position is sent only when it has changed."""
        asked = FetchRequest.FetchTopic.FetchPartition(
            partition=0, current_leader_epoch=self.leader_epoch, fetch_offset=self.offset, partition_max_bytes=1 << 20
        )
        request = FetchRequest(
            replica_state=FetchRequest.ReplicaState(replica_id=2, replica_epoch=self.harness[2].epoch),
            max_wait_ms=wait_ms,
            min_bytes=1,
            session_id=self.session_id,
            session_epoch=self.session_epoch,
            topics=[FetchRequest.FetchTopic(topic_id=TOPIC_ID, partitions=[asked])] if self.is_moved else [],
        )
        leader = self.harness[1]
        answer: Any = fetch.handle(leader.broker, leader.context(apis.FETCH, _VERSION), request)
        leader.replicas.read_done()
        if isinstance(answer, Reply):
            return answer.future()
        future: asyncio.Future[FetchResponse] = asyncio.get_running_loop().create_future()
        future.set_result(answer)
        return future

    is_moved = True

    async def take(self, answer: asyncio.Future[FetchResponse]) -> int:
        """Wait for a response, and return the size of its records."""
        response = await asyncio.wait_for(answer, 5)
        assert response.error_code == errors.NONE
        self.session_id, self.session_epoch = response.session_id, self.session_epoch + 1
        rows = [row for topic in response.responses for row in topic.partitions]
        size = sum(len(row.records or b"") for row in rows)
        self.is_moved = size > 0
        if size:
            self.offset = self.harness[1].log().log_end_offset
        return size

    async def settle(self) -> None:
        """Fetch until the leader has nothing more to report."""
        while await self.take(self.send(wait_ms=0)):
            pass
        await self.take(self.send(wait_ms=0))


@pytest.fixture
async def harness() -> AsyncIterator[ReplicationHarness]:
    harness = ReplicationHarness()
    try:
        await harness.start(2)
        harness.create([1, 2])
        await eventually(lambda: harness[1].replicas.get("t", 0).followers)
        await harness[2].stop()  # from here on the test plays broker 2
        yield harness
    finally:
        await harness.stop()


async def test_what_an_older_connection_still_waits_for_ends_nothing(harness: ReplicationHarness) -> None:
    """After a quick restart, the broker's old fetch still waits at the leader until it times out.

    The old incarnation was removed from the ISR, so its session keeps reading the partition until then.
    """
    harness.fence(2)
    harness.change(isr=[1])
    old, new = FollowerConnection(harness), FollowerConnection(harness)
    await old.settle()
    waiting = old.send(wait_ms=100)
    harness.fence(2, -1)
    await new.settle()
    await eventually(lambda: 2 in harness[1].replicas.get("t", 0).isr)
    await new.settle()
    await waiting
    following = new.send()
    harness[1].produce()
    assert await new.take(following) > 0


async def test_a_fetch_that_comes_late_ends_nothing(harness: ReplicationHarness) -> None:
    """A request from a lost connection may arrive after those of its successor.

    The live session must still get new records, at the latest with its next fetch.
    """
    old, new = FollowerConnection(harness), FollowerConnection(harness)
    await old.settle()
    await new.settle()
    late = FollowerConnection(harness)
    for connection in (old, late):
        await connection.take(connection.send(wait_ms=0))
        await new.take(new.send(wait_ms=0))
        following = new.send()
        harness[1].produce()
        assert await new.take(following) > 0
        await new.settle()


async def test_two_sessions_that_both_fetch_are_both_told(harness: ReplicationHarness) -> None:
    one, other = FollowerConnection(harness), FollowerConnection(harness)
    await one.settle()
    await other.settle()
    for _ in range(3):
        harness[1].produce()
        assert await one.take(one.send()) > 0
        assert await other.take(other.send()) > 0
        await one.settle()
        await other.settle()


async def test_the_high_watermark_is_reported_again_in_a_new_leader_epoch(harness: ReplicationHarness) -> None:
    """A follower discards the response that is on its way when the leader epoch changes."""
    follower = FollowerConnection(harness)
    harness[1].produce()
    await follower.settle()
    harness.change(leader=1)
    await eventually(lambda: harness[1].replicas.get("t", 0).leader_epoch == 1)
    follower.leader_epoch, follower.is_moved = 1, True
    response = await asyncio.wait_for(follower.send(wait_ms=0), 5)
    rows = [(row.error_code, row.high_watermark) for topic in response.responses for row in topic.partitions]
    assert rows == [(errors.NONE, 1)]
