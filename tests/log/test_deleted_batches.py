"""Sequence checks for a producer whose batches the `reset` or `restore` control has deleted."""

from __future__ import annotations

import pytest

from klamm.kproto import errors
from klamm.log.producers.producer_state import ProducerState
from tests.log.test_producer_state import PID, state, verdict

ACCEPTED = None
OUT_OF_ORDER = "error", errors.OUT_OF_ORDER_SEQUENCE_NUMBER
DUPLICATE = "error", errors.DUPLICATE_SEQUENCE_NUMBER
Batch = tuple[int, int, int]
"""An epoch, a first sequence number and a record count."""


@pytest.mark.parametrize(
    ("stored", "batch", "expected"),
    [
        ([], (1, 10, 1), ACCEPTED),
        ([], (1, 8, 2), ACCEPTED),  # the retry of a deleted batch
        ([], (1, 11, 1), OUT_OF_ORDER),  # it has overtaken the batch with sequence number 10
        ([], (2, 0, 1), ACCEPTED),
        ([], (2, 10, 1), OUT_OF_ORDER),  # the deleted batches had another epoch
        ([(1, 3, 2)], (1, 10, 1), ACCEPTED),
        ([(1, 3, 2)], (1, 11, 1), OUT_OF_ORDER),
        ([(0, 0, 20)], (1, 10, 1), ACCEPTED),
        ([(0, 0, 20)], (1, 11, 1), OUT_OF_ORDER),
        ([(1, 5, 2)], (1, 6, 1), DUPLICATE),
        ([(1, 10, 2)], (1, 8, 2), DUPLICATE),
        ([(1, 10, 2)], (1, 9, 2), OUT_OF_ORDER),  # no deleted batch had sequence number 10
        ([(1, 10, 2)], (1, 0, 2), OUT_OF_ORDER),  # it may have new records, which a success would lose
    ],
)
def test_a_producer_continues_after_its_deleted_batches(stored: list[Batch], batch: Batch, expected: object) -> None:
    producers = state(*stored)
    producers.former = {PID: (1, 9)}
    assert verdict(producers, *batch) == expected


@pytest.mark.parametrize(
    ("former", "restored_offset", "batch", "expected"),
    [
        ({}, 5, (0, 20, 1), ACCEPTED),  # the number of deleted batches is unknown
        ({}, 4, (0, 20, 1), OUT_OF_ORDER),  # the producer has written since the restore
        ({PID: (0, 9)}, 5, (0, 10, 1), ACCEPTED),
        ({PID: (0, 9)}, 5, (0, 11, 1), OUT_OF_ORDER),
        ({PID: (0, 9)}, 5, (0, 0, 1), ACCEPTED),
    ],
)
def test_a_gap_after_a_restored_batch(
    former: dict[int, tuple[int, int]], restored_offset: int, batch: Batch, expected: object
) -> None:
    producers = state((0, 0, 5))
    producers.former, producers.restored_offset = former, restored_offset
    assert verdict(producers, *batch) == expected


def test_a_producer_continues_after_a_marker_for_deleted_batches() -> None:
    producers = ProducerState()
    producers.former = {PID: (1, 9)}
    producers.append_marker(PID, 1, 0, 0, 1000, False)
    assert [verdict(producers, 1, sequence, 1) for sequence in (10, 11)] == [ACCEPTED, OUT_OF_ORDER]


@pytest.mark.parametrize(("last_sequence", "expected"), [(1, OUT_OF_ORDER), (4, ACCEPTED)])
def test_deleted_batches_explain_no_gap_once_the_producer_counts_from_zero(
    last_sequence: int, expected: object
) -> None:
    producers = ProducerState()
    producers.former = {PID: (0, 9)}
    producers.append(PID, 0, last_sequence, 5, 6, 1000, False)
    assert verdict(producers, 0, 10, 1) == expected


def test_an_expired_producer_may_continue_with_any_sequence_number() -> None:
    producers = state((0, 10, 5))
    producers.former = {PID: (0, 9)}
    producers.remove_expired(2000)
    assert verdict(producers, 0, 15, 1) == ACCEPTED
