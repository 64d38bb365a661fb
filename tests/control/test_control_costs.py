"""A wait must not repeat its work for each record."""

import pytest

from klamm.client.reading import Reader
from klamm.testing import Cluster, ControlTimeoutError, ExpectationError

VALUES = [str(number) for number in range(300)]
READ_COUNT = 2 * len(VALUES)
"""The report of a timeout counts the records too."""


@pytest.fixture
def read_counts(monkeypatch):
    counts, read = [], Reader.read

    def counting(self, *arguments, **options):
        records = yield from read(self, *arguments, **options)
        counts.append(len(records))
        return records

    monkeypatch.setattr(Reader, "read", counting)
    return counts


def test_a_waiting_predicate_reads_and_judges_each_record_once(read_counts):
    with Cluster() as cluster:
        cluster.produce("t", values=VALUES)
        judged = []
        with pytest.raises(ControlTimeoutError):
            cluster.records("t", where=judged.append, timeout=0.2)
        assert len(judged) == len(VALUES)
        assert sum(read_counts) == READ_COUNT


def test_a_waiting_expect_reads_each_record_once(read_counts):
    with Cluster() as cluster:
        cluster.produce("t", values=VALUES)
        with pytest.raises(ExpectationError, match="300 of 301"):
            cluster.expect("t", [{"value": value} for value in [*VALUES, "missing"]], timeout=0.2)
        assert sum(read_counts) == READ_COUNT
