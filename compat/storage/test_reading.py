"""The comparison of two readings ignores only those aborted transactions that have no records left."""

from compat.harness.connection import COMMITTED
from compat.storage.reading import WITH_RECORDS, Reading, differences, has_records


def reading(aborted: list[tuple[int, int]], with_records: list[tuple[int, int]]) -> Reading:
    return {
        "t-0: committed batches": [(0, 9, 100, "digest", aborted)],
        f"t-0: from 5, {COMMITTED}": (5, 70, 123, 0, aborted),
        f"t-0: {WITH_RECORDS}": with_records,
    }


def test_only_transactions_with_records_are_compared() -> None:
    before = reading([(7, 1), (8, 4)], [(8, 4)])
    assert differences(before, reading([(8, 4)], [(8, 4)])) == []
    assert len(differences(before, reading([(7, 1)], []))) == 2
    assert len(differences(before, reading([(8, 4)], [(8, 4)]), over_restart=False)) == 2


def test_a_later_transaction_of_the_producer_does_not_count() -> None:
    batches = {7: [(3, True), (6, False), (8, True)]}
    assert [has_records(7, first_offset, batches) for first_offset in (1, 5, 9)] == [False, True, False]
