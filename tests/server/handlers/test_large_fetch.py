"""A fetch of very many partitions is served in chunks, with the same response and without blocking other clients."""

from __future__ import annotations

from collections.abc import AsyncIterator
from itertools import count
from typing import Any

import pytest

from compat.harness.waiting import eventually
from klamm.kproto import apis
from klamm.kproto.messages.fetch import FetchRequest, FetchResponse
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Scheduler
from klamm.server.fetching import fetch_sessions, large_fetch
from klamm.server.handlers import fetch
from tests.server.replication.replication_harness import TOPIC_ID, ReplicationHarness, batch

Topic = FetchRequest.FetchTopic
Want = Topic.FetchPartition


@pytest.fixture
async def harness() -> AsyncIterator[ReplicationHarness]:
    harness = ReplicationHarness()
    await harness.start(1)
    harness.create([1], partitions=8)
    for index in range(0, 8, 2):
        await harness[1].produced(batch(size=1000), index=index)
    yield harness
    await harness.stop()


def topic(indexes: range, topic_id: bytes = TOPIC_ID, **more: Any) -> Topic:
    return Topic(
        topic_id=topic_id, partitions=[Want(partition=i, partition_max_bytes=1 << 20, **more) for i in indexes]
    )


async def ask(harness: ReplicationHarness, **more: Any) -> FetchResponse:
    request = FetchRequest(**{"max_wait_ms": 0, "min_bytes": 1, **more})
    answer: Any = fetch.handle(harness[1].broker, harness[1].context(apis.FETCH, 18), request)
    if not isinstance(answer, FetchResponse | Reply):
        answer = Scheduler(harness.clock).begin(answer)
    return await answer.future() if isinstance(answer, Reply) else answer


REQUESTS: list[dict[str, Any]] = [
    {"topics": [topic(range(8))]},
    {"topics": [topic(range(8))], "max_bytes": 1500},
    {"topics": [topic(range(2)), topic(range(3), b"unknown id".ljust(16)), topic(range(5, 12))]},
    {"topics": [topic(range(8), fetch_offset=9)]},
    {"topics": [topic(range(8), current_leader_epoch=5)]},
    {"topics": [topic(range(1, 8, 2))], "max_wait_ms": 20, "min_bytes": 100},
    {"topics": [topic(range(8))], "max_wait_ms": 20, "min_bytes": 1 << 20},
]


@pytest.mark.parametrize("more", REQUESTS)
async def test_the_response_is_the_same(
    harness: ReplicationHarness, monkeypatch: pytest.MonkeyPatch, more: dict[str, Any]
) -> None:
    whole = await ask(harness, session_epoch=-1, **more)
    in_parts(monkeypatch)
    assert (await ask(harness, session_epoch=-1, **more)).encode(18) == whole.encode(18)


def in_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(large_fetch, "LARGE", 2)
    monkeypatch.setattr(large_fetch, "_PART", 3)
    monkeypatch.setattr(fetch_sessions, "_PART", 3)


async def test_sessions_are_kept(harness: ReplicationHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    in_parts(monkeypatch)
    first = await ask(harness, session_epoch=0, topics=[topic(range(8))])
    assert first.session_id and [p.partition_index for t in first.responses for p in t.partitions] == list(range(8))
    forgotten = [FetchRequest.ForgottenTopic(topic_id=TOPIC_ID, partitions=list(range(4)))]
    second = await ask(
        harness,
        session_id=first.session_id,
        session_epoch=1,
        topics=[topic(range(4, 8), fetch_offset=0)],
        forgotten_topics_data=forgotten,
    )
    assert [p.partition_index for t in second.responses for p in t.partitions] == [4, 6]


async def test_it_gives_the_loop_back(harness: ReplicationHarness) -> None:
    topics = [topic(range(8 + 5000))]
    request = FetchRequest(topics=topics, max_wait_ms=0, session_epoch=-1)
    work: Any = fetch.handle(harness[1].broker, harness[1].context(apis.FETCH, 18), request)
    assert sum(1 for _ in work) > 200


async def test_an_append_between_the_steps_ends_the_wait(
    harness: ReplicationHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    in_parts(monkeypatch)
    for steps_before in range(1, 6):
        known = {1: steps_before - 1}
        partitions = [
            Want(partition=i, fetch_offset=known.get(i, 0), partition_max_bytes=1 << 20) for i in (1, 3, 5, 7)
        ]
        asked = Topic(topic_id=TOPIC_ID, partitions=partitions)
        request = FetchRequest(topics=[asked], max_wait_ms=1 << 30, min_bytes=1, session_epoch=-1)
        work: Any = fetch.handle(harness[1].broker, harness[1].context(apis.FETCH, 18), request)
        for steps in count(1):
            try:
                waits_for = next(work)
            except StopIteration as done:
                rows = done.value.responses[0].partitions
                break
            if steps == steps_before:
                await harness[1].produced(batch(), index=1)
            if waits_for is not None:
                await eventually(lambda waited=waits_for: waited.is_resolved, timeout_s=1)
        assert [row.partition_index for row in rows if row.records] == [1]
