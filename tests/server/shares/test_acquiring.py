"""The limits of one share fetch: locks, records, delivery batches, and throttled redelivery."""

from __future__ import annotations

import pytest

from klamm.coordinators.shares.state_batches import ACKNOWLEDGED, AVAILABLE, StateBatch
from klamm.server.shares.acquiring import acquire, last_needed
from klamm.server.shares.delivery import RELEASE, Acknowledgement, Delivery
from tests.server.shares.test_delivery import limits, log_from


def released(*counts: int, first: int = 100) -> Delivery:
    """Return one delivery batch from `first` on, whose records are available and have these delivery counts."""
    delivery = Delivery(first, [StateBatch(first, first + len(counts) - 1, AVAILABLE, 0)])
    for offset in range(1, len(counts)):
        if counts[offset] != counts[offset - 1]:
            delivery.divide(first + offset)
    for span in delivery.spans:
        span.count = counts[span.first - first]
    return delivery


@pytest.mark.parametrize(
    ("limit", "counts", "expected"),
    [
        (10, [4] * 16, [(100, 115, 5), (116, 119, 1)]),
        (10, [5] * 16, [(100, 107, 6)]),
        (10, [6] * 16, [(100, 103, 7)]),
        (10, [8] * 4, [(100, 100, 9)]),
        (5, [2] * 16, [(100, 115, 3), (116, 119, 1)]),
        (5, [3] * 16, [(100, 107, 4)]),
        (5, [4] * 16, [(100, 100, 5)]),
        (2, [1] * 16, [(100, 115, 2), (116, 119, 1)]),
        # The last delivery is alone, and the number of throttled records counts those before them.
        (5, [1, 1, 4, 1], [(100, 101, 2)]),
        (10, [1] * 3 + [5] * 2 + [6] * 11, [(100, 102, 2), (103, 104, 6), (105, 107, 7)]),
        (10, [5] + [6] * 15, [(100, 100, 6), (101, 107, 7)]),
        (10, [1] * 8 + [5] * 8, [(100, 107, 2), (108, 115, 6)]),
    ],
)
def test_records_that_fail_often_come_in_smaller_numbers(
    limit: int, counts: list[int], expected: list[tuple[int, int, int]]
) -> None:
    assert acquire(released(*counts), "a", log_from(100, 20), limits(delivery_limit=limit)) == expected


def test_throttled_records_do_not_follow_another_portion() -> None:
    delivery = Delivery(0, [StateBatch(0, 3, AVAILABLE, 1), StateBatch(4, 7, AVAILABLE, 3)])
    assert acquire(delivery, "a", log_from(0, 20), limits(delivery_limit=5)) == [(0, 3, 2)]


def test_a_strict_limit_is_for_all_parts_of_a_portion() -> None:
    found = acquire(released(1, 1, 0, 0, 0, 1), "a", log_from(100, 20), limits(is_strict=True, max_records=4))
    assert found == [(100, 101, 2), (102, 103, 1)]


def test_released_neighbours_are_one_range() -> None:
    delivery = Delivery(0)
    acquire(delivery, "a", log_from(0, 4), limits())
    rows = [Acknowledgement(offset, offset, RELEASE) for offset in range(4)]
    delivery.settle(delivery.acknowledge("a", rows, 5, 0), is_stored=True)
    assert acquire(delivery, "a", log_from(0, 4), limits()) == [(0, 3, 2)]


def test_no_more_records_than_locks_but_the_rest_of_a_batch() -> None:
    delivery, few = Delivery(0), limits(max_locks=10, max_records=6)
    assert acquire(delivery, "a", log_from(0, *[2] * 10), few) == [(0, 5, 1)]
    assert last_needed(delivery, 6, few) == 9
    assert acquire(delivery, "b", log_from(6, *[2] * 10), few) == [(6, 9, 1)]
    delivery.settle(delivery.acknowledge("a", [Acknowledgement(0, 1, RELEASE)], 5, 0), is_stored=True)
    assert last_needed(delivery, 0, few) == 9
    assert acquire(delivery, "a", log_from(0, *[2] * 10), few) == [(0, 1, 2)]


@pytest.mark.parametrize(
    ("batch_size", "is_strict", "expected"),
    [
        (4, False, [(0, 3, 1), (4, 6, 1)]),
        (0, False, [(0, 1, 1), (2, 3, 1), (4, 5, 1), (6, 6, 1)]),
        (4, True, [(0, 6, 1)]),
    ],
)
def test_portions_of_new_records(batch_size: int, is_strict: bool, expected: list[tuple[int, int, int]]) -> None:
    assert (
        acquire(Delivery(0), "a", log_from(0, 2, 2, 2, 1), limits(batch_size=batch_size, is_strict=is_strict))
        == expected
    )


def test_a_single_new_record() -> None:
    assert acquire(Delivery(7), "a", log_from(7, 1), limits()) == [(7, 7, 1)]


def test_a_strict_limit_leaves_the_rest_of_a_batch_to_others() -> None:
    delivery, fetched = Delivery(0), log_from(0, 5)
    assert acquire(delivery, "a", fetched, limits(is_strict=True, max_records=2)) == [(0, 1, 1)]
    assert acquire(delivery, "b", fetched, limits()) == [(2, 4, 1)]


def with_holes() -> Delivery:
    """Return a delivery whose stored state does not cover offsets 0 to 9 and 20 to 29."""
    return Delivery(0, [StateBatch(10, 19, ACKNOWLEDGED, 1), StateBatch(30, 39, ACKNOWLEDGED, 1)])


@pytest.mark.parametrize(
    ("max_records", "sizes", "expected"),
    [
        (10, [1] * 50, [(0, 9, 1)]),
        (13, [1] * 50, [(0, 9, 1), (20, 22, 1)]),
        (22, [1] * 50, [(0, 9, 1), (20, 29, 1), (40, 41, 1)]),
        (500, [4], [(0, 3, 1)]),
    ],
)
def test_offsets_that_the_state_leaves_out(max_records: int, sizes: list[int], expected: list[object]) -> None:
    assert acquire(with_holes(), "a", log_from(0, *sizes), limits(max_records=max_records)) == expected


def test_a_strict_limit_in_offsets_that_the_state_leaves_out() -> None:
    found = acquire(with_holes(), "a", log_from(0, 50), limits(max_records=13, is_strict=True))
    assert found == [(0, 9, 1), (20, 22, 1)]


def test_aborted_records_count_for_a_strict_limit() -> None:
    """Kafka behaves the same."""
    delivery, (one, two) = Delivery(0), log_from(0, 3, 3)
    fetched, strict = [one._replace(is_aborted=True), two], limits(is_strict=True, max_records=2)
    assert acquire(delivery, "a", fetched, strict) == []
    assert acquire(delivery, "a", fetched, strict) == [(3, 3, 1)]


@pytest.mark.parametrize(
    ("first", "max_records", "is_strict", "expected"),
    [
        (100, 4, True, 103),
        (100, 4, False, 109),
        (100, 10, True, 109),
        (100, 11, False, 110),
        (106, 6, False, 111),
        (500, 5, False, 504),
    ],
)
def test_how_far_a_fetch_reads(first: int, max_records: int, is_strict: bool, expected: int) -> None:
    assert last_needed(released(*[1] * 10), first, limits(max_records=max_records, is_strict=is_strict)) == expected


def test_how_far_a_fetch_reads_in_offsets_that_the_state_leaves_out() -> None:
    assert last_needed(with_holes(), 0, limits(max_records=13)) == 22
    assert last_needed(with_holes(), 0, limits(max_records=10)) == 9


def test_aborted_records_wait_for_a_free_lock() -> None:
    delivery, (one, two) = Delivery(0), log_from(0, 3, 3)
    acquire(delivery, "a", [one], limits())
    assert acquire(delivery, "b", [two._replace(is_aborted=True)], limits(max_locks=3)) == []
    assert delivery.next_offset == 3
