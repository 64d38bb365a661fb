"""The fast path for a follower that is in step must not accept a fetch that the full checks would refuse."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest

from klamm import native
from klamm.kproto import apis, errors
from klamm.kproto.formats import metadata_records as m
from klamm.kproto.messages.fetch import FetchRequest, FetchResponse
from klamm.runtime.reply import Reply, mapped
from klamm.server.handlers import fetch
from tests.server.replication.replication_harness import TOPIC, TOPIC_ID, ReplicationHarness

VERSION, EPOCH = 17, 1


class Follower:
    """Plays broker 2 in one fetch session with its leader."""

    def __init__(self, harness: ReplicationHarness) -> None:
        self.harness, self.leader, self.broker_epoch = harness, harness[1], harness[2].epoch
        self.session_id = self.session_epoch = 0

    def fetch(self, offset: int, wait_ms: int = 0, **fields):
        """Return the rows of the response, or a `Reply` for them if the fetch waits."""
        fields = {"current_leader_epoch": EPOCH, "last_fetched_epoch": EPOCH} | fields
        row = FetchRequest.FetchTopic
        asked = row.FetchPartition(partition=0, fetch_offset=offset, partition_max_bytes=1 << 20, **fields)
        request = FetchRequest(
            replica_state=FetchRequest.ReplicaState(replica_id=2, replica_epoch=self.broker_epoch),
            max_wait_ms=wait_ms, min_bytes=1, session_id=self.session_id, session_epoch=self.session_epoch,
            topics=[row(topic_id=TOPIC_ID, partitions=[asked])],
        )  # fmt: skip
        context = self.leader.context(apis.FETCH, VERSION)
        context.may_be_native = native.IS_ON
        return mapped(fetch.handle(self.leader.broker, context, request), self._rows)

    def _rows(self, response):
        if isinstance(response, bytes):
            response = FetchResponse.decode(response, VERSION)
        assert response.error_code == errors.NONE
        self.session_id, self.session_epoch = response.session_id, self.session_epoch + 1
        return [row for topic in response.responses for row in topic.partitions]


@pytest.fixture
async def follower() -> AsyncIterator[Follower]:
    """A follower that is in step at offset 2. Offset 0 has leader epoch 0, and offset 1 has epoch 1."""
    harness = ReplicationHarness()
    try:
        await harness.start(2)
        await harness[2].stop()
        harness.create([1, 2])
        await harness[1].produced(acks=1)
        harness.change(leader=1)
        await harness[1].produced(acks=1)
        follower = Follower(harness)
        follower.fetch(1, last_fetched_epoch=0)
        follower.fetch(2)
        assert harness[1].log().high_watermark == 2
        yield follower
    finally:
        await harness.stop()


async def test_every_append_wakes_the_waiting_fetch(follower):
    for offset in range(2, 6):
        waiting = follower.fetch(offset, wait_ms=60_000)
        assert isinstance(waiting, Reply) and follower.leader.log().high_watermark == offset
        follower.leader.produce(acks=1)
        (row,) = await asyncio.wait_for(waiting.future(), 10)
        assert int.from_bytes(row.records[:8]) == offset


@pytest.mark.parametrize(
    ("offset", "fields", "code", "diverging_end"),
    [
        (3, {"current_leader_epoch": 0}, errors.FENCED_LEADER_EPOCH, -1),
        (3, {"current_leader_epoch": 0, "last_fetched_epoch": 0}, errors.FENCED_LEADER_EPOCH, -1),
        (3, {"current_leader_epoch": 2, "last_fetched_epoch": 2}, errors.UNKNOWN_LEADER_EPOCH, -1),
        (3, {"last_fetched_epoch": 0}, errors.NONE, 1),
        (4, {}, errors.NONE, 3),
    ],
)
async def test_a_follower_with_another_epoch_or_log_acknowledges_nothing(follower, offset, fields, code, diverging_end):
    produced = follower.leader.produce()
    (row,) = follower.fetch(offset, **fields)
    assert (row.error_code, row.diverging_epoch.end_offset) == (code, diverging_end)
    assert follower.leader.log().high_watermark == 2 and not produced.done()


async def test_a_fetch_from_before_a_restart_acknowledges_nothing(follower):
    follower.leader.produce()
    follower.broker_epoch -= 1
    (row,) = follower.fetch(3)
    assert (row.error_code, follower.leader.log().high_watermark) == (errors.NOT_LEADER_OR_FOLLOWER, 2)


async def test_a_waiting_fetch_ends_with_the_leadership(follower):
    waiting = follower.fetch(2, wait_ms=60_000)
    follower.harness.change(leader=2)
    (row,) = await asyncio.wait_for(waiting.future(), 10)
    assert row.error_code == errors.NOT_LEADER_OR_FOLLOWER


async def test_a_waiting_fetch_learns_of_deleted_records(follower):
    waiting = follower.fetch(2, wait_ms=60_000)
    follower.leader.replicas.get(TOPIC, 0).delete_records(1)
    (row,) = await asyncio.wait_for(waiting.future(), 10)
    assert row.log_start_offset == 1


async def test_a_follower_that_has_left_the_isr_is_throttled(follower):
    follower.harness.publish(
        m.ConfigRecord(resource_type=2, resource_name=TOPIC, name="leader.replication.throttled.replicas", value="*"),
        m.ConfigRecord(resource_type=4, resource_name="1", name="leader.replication.throttled.rate", value="1"),
    )
    follower.leader.replicas.leader_quota.record(1 << 20)
    follower.harness.change(isr=[1])
    await follower.leader.produced(acks=1)
    assert [row.records for row in follower.fetch(2) if row.records] == []
