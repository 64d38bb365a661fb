"""Share fetches on partitions that cannot be read."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.share_fetch import ShareFetchRequest
from klamm.server.shares.share_sessions import ConnectionKey, Member, ShareSession
from klamm.server.shares.waiting_share_fetch import WaitingShareFetch
from tests.clock import FakeClock

TOPIC_ID = b"\x01" * 16


class Partition:
    """A share partition that is loaded, without records."""

    is_loaded = True
    failure = None

    def __init__(self, error: Exception | None = None) -> None:
        self.error = error
        self.waiters: list[Any] = []

    def wait(self, waiter: Any) -> None:
        self.waiters.append(waiter)

    def forget(self, waiter: Any) -> None:
        self.waiters.remove(waiter)

    def readable_bytes(self, is_counted: bool) -> int:
        if self.error is not None:
            raise self.error
        return 0


class Partitions:
    def __init__(self, *partitions: Partition) -> None:
        self._partitions = partitions

    def get(self, key: Any) -> Partition:
        return self._partitions[key.partition]


def fetch(clock: FakeClock, *partitions: Partition) -> list[Any]:
    """Begin a fetch; returns a list that gets its results."""
    session = ShareSession(Member("g", "m"), ConnectionKey("CLIENTS", 1))
    session.partitions = {(TOPIC_ID, index): False for index in range(len(partitions))}
    request = ShareFetchRequest(
        group_id="g", member_id="m", share_session_epoch=1, max_wait_ms=500, min_bytes=1, max_records=10, batch_size=10,
        topics=[], forgotten_topics_data=[],
    )  # fmt: skip
    found: list[Any] = []
    shares: Any = Partitions(*partitions)
    WaitingShareFetch(shares, session, request, 1 << 20, clock, found.append)
    return found


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (KafkaError(errors.KAFKA_STORAGE_ERROR), errors.KAFKA_STORAGE_ERROR),
        (ValueError("a damaged batch"), errors.UNKNOWN_SERVER_ERROR),
    ],
)
def test_an_error_ends_the_wait(error: Exception, code: int) -> None:
    clock = FakeClock()
    good, bad = Partition(), Partition()
    found = fetch(clock, good, bad)
    assert found == []
    bad.error = error
    bad.waiters[0]()
    ((results),) = found
    assert {key[1]: result.code for key, result in results.items()} == {1: code}
    assert (good.waiters, bad.waiters, clock.pending) == ([], [], 0)


def test_a_fetch_without_records_ends_in_time() -> None:
    clock = FakeClock()
    partition = Partition()
    found = fetch(clock, partition)
    clock.advance(499)
    assert found == []
    clock.advance(1)
    assert found == [{}]
    assert partition.waiters == []


def test_a_failed_partition_is_not_tried_again() -> None:
    """The fetch keeps waiting, because another partition is still loading."""
    clock = FakeClock()
    loading, failing = Partition(), Partition(KafkaError(errors.OFFSET_NOT_AVAILABLE))
    loading.is_loaded = False
    found = fetch(clock, loading, failing)
    failing.error = AssertionError("tried again")
    loading.waiters[0]()
    assert found == []
    loading.is_loaded = True
    loading.waiters[0]()
    ((results),) = found
    assert {key[1]: result.code for key, result in results.items()} == {1: errors.OFFSET_NOT_AVAILABLE}
