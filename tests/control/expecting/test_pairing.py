"""The pairing of records with an expected list agrees with trying every permutation."""

from itertools import combinations, permutations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from klamm.control.expecting.pairing import Arrival, pair


def paired(chains, table, count, earlier=(), likely=None, partitions=None):
    """Pair records, each of which matches the entries in its row of `table`. Also count the comparisons."""
    comparisons = []

    def matches(record, entry):
        comparisons.append(entry)
        yield
        return entry in table[record]

    arrivals = [
        Arrival(chain, likely[index] if likely else (), partitions[index] if partitions else 0)
        for index, chain in enumerate(chains)
    ]
    work = pair(arrivals, count, matches, earlier)
    while True:
        try:
            next(work)
        except StopIteration as done:
            return done.value, len(comparisons)


def is_valid(entries, chains, table):
    pairs = combinations(range(len(chains)), 2)
    is_ordered = all(entries[a] < entries[b] for a, b in pairs if chains[a] is not None and chains[a] == chains[b])
    is_matched = all(entry in row for entry, row in zip(entries, table, strict=True))
    return is_ordered and is_matched and len(set(entries)) == len(entries)


RECORDS = st.lists(st.tuples(st.sampled_from([None, "a", "b"]), st.sets(st.integers(0, 5), min_size=1)), max_size=6)


@given(RECORDS, st.integers(0, 6))
def test_a_pairing_is_found_if_one_exists(records, known):
    chains, table = [chain for chain, _ in records], [row for _, row in records]
    first, _ = paired(chains[:known], table, 6)
    result, _ = paired(chains, table, 6, first.entries)
    assert (not result.problem) == any(is_valid(each, chains, table) for each in permutations(range(6), len(chains)))
    assert result.problem or is_valid(result.entries, chains, table)


@pytest.mark.parametrize(
    ("chains", "table", "problem"),
    [
        ("ab", [{0, 1}, {0}], ""),
        ("aa", [{0, 1}, {0}], "order"),
        ("ab", [{0}, {0}], "surplus"),
        ("ab", [{0}, set()], "unexpected"),
    ],
)
def test_the_problem_is_named(chains, table, problem):
    result, _ = paired(chains, table, 2)
    assert result == ([0] if problem else [1, 0], problem)


def test_a_long_list_with_keys_needs_one_comparison_for_each_record():
    table = [[entry] for entry in reversed(range(1000))]
    assert paired(range(1000), table, 1000, likely=table)[1] == 1000


def test_a_long_list_without_keys_needs_a_few_comparisons_for_each_record():
    entries = sorted(range(999), key=lambda entry: entry % 3)
    table, partitions = [[entry] for entry in entries], [entry % 3 for entry in entries]
    assert paired([None] * 999, table, 999, partitions=partitions)[1] < 3 * 999
