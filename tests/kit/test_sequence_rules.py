"""Tests which differences end a random request sequence without a verdict. No server runs."""

import pytest

from compat.kit.differential.sequences.sequence import Difference, Undecided
from compat.kit.differential.sequences.sides import Side
from compat.kit.differential.sequences.transactions import TransactionSequence


def described(*producer_ids):
    rows = [{"producer_id": each} for each in producer_ids]
    return {"topics": [{"partitions": [{"partition_index": 0, "active_producers": rows}]}]}


@pytest.mark.parametrize(
    ("has_deleted", "has_restarted", "klamm", "kafka", "ending"),
    [
        (True, True, described("a", "b"), described("a"), Undecided),
        (True, True, described("a"), described("a", "b"), Difference),
        (True, False, described("a", "b"), described("a"), Difference),
        (False, True, described("a", "b"), described("a"), Difference),
    ],
)
def test_only_kafka_may_forget_a_producer_of_deleted_records(has_deleted, has_restarted, klamm, kafka, ending):
    sequence = TransactionSequence((Side("klamm", ""), Side("kafka", "")), "name", seed=0)
    sequence._has_deleted, sequence.has_restarted = has_deleted, has_restarted
    with pytest.raises(ending):
        sequence.compare("DescribeProducers", klamm, kafka)
