"""How much a share fetch reads, when it responds, and in which order it takes the partitions."""

from __future__ import annotations

from collections import Counter
from typing import Any

import pytest

from klamm.log.partition.partition_log import PartitionLog
from klamm.server.shares.delivery import RELEASE
from tests.counting import bytecodes
from tests.server.shares.share_harness import ShareHarness, batch, batches, marker, transactional


def half_aborted(count: int) -> list[bytes]:
    pairs = (
        (transactional(range(11 * n, 11 * n + 10), 7), marker(11 * n + 10, 7, commit=n % 2 == 0)) for n in range(count)
    )
    return [one for pair in pairs for one in pair]


@pytest.mark.parametrize("has_transactions", [False, True])
def test_a_backlog_costs_linear_work(has_transactions: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    read, sizes = PartitionLog.read, []

    def counted(*args: Any, **kwargs: Any) -> Any:
        found = read(*args, **kwargs)
        sizes.append(len(found.data))
        return found

    def work(count: int) -> tuple[int, int]:
        """Return the bytecodes executed and the bytes read to fetch `count` batches."""
        harness = ShareHarness(half_aborted(count) if has_transactions else batches(0, count), isolation_level=1)
        member, acquired = harness.member(), []

        def drain() -> None:
            while results := member.begin_fetch(max_records=200)[0]:
                acquired.extend(results[0].acquired)
                member.acknowledge(results[0].acquired)

        sizes.clear()
        steps = bytecodes(drain)
        assert acquired[-1][1] == harness.leader.log.log_end_offset - 1
        assert sum(sizes) < 2 * harness.leader.log.size_bytes
        return steps, sum(sizes)

    monkeypatch.setattr(PartitionLog, "read", counted)
    small, large = work(200), work(2000)
    assert large[0] <= 11 * small[0]
    assert large[1] <= 12 * small[1]


def test_large_batches_are_read_up_to_max_records() -> None:
    harness = ShareHarness([batch([0]), *batches(1, 6, each=50, size=1000)])
    assert harness.member().fetch(max_records=200) == [(0, 200, 1)]


def test_new_records_follow_released_ones() -> None:
    harness = ShareHarness(batches(0, 100, size=1000))
    a, b = harness.member("a"), harness.member("b")
    assert a.fetch(max_records=300, batch_size=100) == [(0, 99, 1), (100, 199, 1), (200, 299, 1)]
    a.acknowledge([(0, 99)], RELEASE)
    assert b.fetch(max_records=150) == [(0, 99, 2), (300, 349, 1)]
    a.acknowledge([(100, 199)], RELEASE)
    assert b.fetch(max_records=1) == [(100, 199, 2)]


def test_max_bytes_is_for_all_partitions() -> None:
    size = len(batch(range(10)))
    harness = ShareHarness(batches(0, 2), batches(0, 9), batches(0, 9))

    def fetch(max_bytes: int) -> dict[int, Any]:
        return {index: found.acquired for index, found in member.begin_fetch(max_bytes=max_bytes)[0].items()}

    member = harness.member()
    assert fetch(3 * size) == {0: [(0, 19, 1)], 1: [(0, 9, 1)]}
    assert fetch(2 * size - 1) == {2: [(0, 9, 1)]}
    assert fetch(1) == {1: [(10, 19, 1)]}


def test_min_bytes_counts_the_logs_and_not_the_acquired_records() -> None:
    size = len(batch(range(10)))
    harness = ShareHarness(batches(0, 3), batches(0, 1))
    found = harness.member().begin_fetch(min_bytes=5 * size, max_records=10, max_wait_ms=500)
    assert found == []
    harness.leaders[1].append(batches(10, 1))
    assert {index: one.acquired for index, one in found[0].items()} == {0: [(0, 9, 1)]}
    assert harness.member("b").begin_fetch(min_bytes=4 * size + 1, max_wait_ms=500) == []


@pytest.mark.parametrize("others", range(4))
@pytest.mark.parametrize("count", [2, 3, 4])
def test_partitions_take_turns(count: int, others: int) -> None:
    """`others` is the number of requests between two fetches, which also advance the session epoch."""
    harness = ShareHarness([], *[batches(0, 20) for _ in range(count)])
    member, served = harness.member(), Counter[int]()
    for _ in range(3 * count):
        served.update(list(member.begin_fetch(max_records=10)[0]))
        member.session.epoch += 1 + others
    assert served == dict.fromkeys(range(1, count + 1), 3)
