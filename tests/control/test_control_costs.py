"""Waits and scopes must not repeat work for each record or partition."""

import pytest

from klamm.client.reading import Reader
from klamm.control.tracking import log_ends
from klamm.testing import Cluster, ControlTimeoutError, ExpectationError, calls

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


@pytest.mark.parametrize(("brokers", "asked_count"), [(1, 0), (3, 4)])
def test_a_scope_asks_only_for_the_ends_of_other_brokers(monkeypatch, brokers, asked_count):
    asked, list_offsets = set(), log_ends.list_offsets

    def noting(partitions, *arguments, **options):
        asked.update(partitions)
        return list_offsets(partitions, *arguments, **options)

    monkeypatch.setattr(log_ends, "list_offsets", noting)
    with Cluster(brokers=brokers, topics={"t": 6}) as cluster:
        cluster.produce("t", records=[{"partition": index, "value": "earlier"} for index in range(6)])
        scope = calls.send(cluster, "begin_scope", kind="test")["scope"]
        assert len(asked) == asked_count
        cluster.produce("t", "own", partition=5)
        assert len(calls.send(cluster, "expect", scope=scope, topic="t", records=[{"value": "own"}])) == 1
