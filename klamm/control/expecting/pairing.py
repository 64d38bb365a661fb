"""Pairs the received records with the expected ones. Both are known only by their index.

A record may match several entries of the expected list, so the first choice can be wrong: `[{}, {"key": "a"}]` must
accept the keys `a`, `b`. Records of one *chain*, which have the same key and partition, must keep the list's order.

Taking the next free entry nearly always works, and needs one comparison for each record. If it gets stuck, the records
that compete for the same entries are paired anew, by a search for a bipartite matching that respects the chains.
"""

from __future__ import annotations

from collections import deque
from itertools import chain, pairwise
from typing import TYPE_CHECKING, Literal, TypeAlias

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Hashable, Mapping, Sequence

    from klamm.runtime.steps import Work

_Choices: TypeAlias = "Mapping[int, Sequence[int]]"
"""The entries that each record may be paired with, in ascending order."""


class Arrival(NamedTuple):
    """A received record. `chain` is None if it has no key. `likely` has the entries to try first, in order."""

    chain: Hashable | None
    likely: Sequence[int] = ()
    partition: int = 0


class Pairing(NamedTuple):
    """`entries` has the entry of each record. With a `problem`, it ends before the record that has none."""

    entries: list[int]
    problem: Literal["", "unexpected", "surplus", "order"] = ""


def pair(
    arrivals: Sequence[Arrival], count: int, matches: Callable[[int, int], Work[bool]], earlier: Sequence[int] = ()
) -> Work[Pairing]:
    """Pair records with `count` entries. `earlier` is the result for the first records, if there is one."""
    entries, free = list(earlier), set(range(count)).difference(earlier)
    last = {each.chain: entry for each, entry in zip(arrivals, entries, strict=False)}
    latest = {each.partition: entry for each, entry in zip(arrivals, entries, strict=False)}
    for record, arrival in enumerate(arrivals[len(entries) :], len(entries)):
        least = 0 if arrival.chain is None else last.get(arrival.chain, -1) + 1
        after = latest.get(arrival.partition, -1) + 1  # a partition usually keeps the list's order, even without keys
        for entry in chain(arrival.likely, range(after, count), range(after)):
            if entry >= least and entry in free and (yield from matches(record, entry)):
                entries.append(entry)
                last[arrival.chain] = latest[arrival.partition] = entry
                free.remove(entry)
                break
        else:
            anew = yield from _pair_anew(arrivals[: record + 1], count, matches, entries)
            if anew.problem:
                return anew
            entries, free = anew.entries, set(range(count)).difference(anew.entries)
            last = {each.chain: entry for each, entry in zip(arrivals, entries, strict=False)}
    return Pairing(entries)


def _pair_anew(
    arrivals: Sequence[Arrival], count: int, matches: Callable[[int, int], Work[bool]], entries: list[int]
) -> Work[Pairing]:
    """Make room for the last record, which is the only one without an entry."""
    newest, holders = len(entries), {entry: record for record, entry in enumerate(entries)}
    chains: dict[Hashable, list[int]] = {}
    for record, arrival in enumerate(arrivals):
        if arrival.chain is not None:
            chains.setdefault(arrival.chain, []).append(record)
    choices: dict[int, list[int]] = {}
    neighbours: list[tuple[int, int]] = []
    pending = [newest]
    while pending:  # the other records keep their entries, which none of these matches
        if (record := pending.pop()) in choices:
            continue
        choices[record] = []
        for entry in range(count):
            if (yield from matches(record, entry)):
                choices[record].append(entry)
        if not choices[newest]:
            return Pairing(entries, "unexpected")
        mates = chains.pop(arrivals[record].chain, [])
        neighbours += pairwise(mates)
        pending += [*mates, *(holders[entry] for entry in choices[record] if entry in holders)]
    if (yield from _matching(choices)) is None:
        return Pairing(entries, "surplus")
    if (found := (yield from _ordered_matching(choices, neighbours))) is None:
        return Pairing(entries, "order")
    return Pairing([found[record] if record in found else entries[record] for record in range(newest + 1)])


def _ordered_matching(choices: _Choices, neighbours: Sequence[tuple[int, int]]) -> Work[dict[int, int] | None]:
    """Find a matching in which the first record of each of the `neighbours` has a lower entry than the second."""
    branches = [choices]
    while branches:
        narrowed = yield from _narrowed(branches.pop(), neighbours)
        if (found := (yield from _matching(narrowed))) is None:
            continue
        if (record := next((one for one, two in neighbours if found[one] > found[two]), None)) is None:
            return found
        # Both halves exclude this matching: in the upper one, narrowing moves the next record beyond this entry.
        lower = [entry for entry in narrowed[record] if entry < found[record]]
        branches += [{**narrowed, record: narrowed[record][len(lower) :]}, {**narrowed, record: lower}]
    return None


def _narrowed(choices: _Choices, neighbours: Sequence[tuple[int, int]]) -> Work[_Choices]:
    """Remove the entries that would leave no room for a record's predecessors or successors."""
    result = dict(choices)
    for one, two in neighbours:
        result[two] = [entry for entry in result[two] if result[one] and entry > result[one][0]]
        yield
    for one, two in reversed(neighbours):
        result[one] = [entry for entry in result[one] if result[two] and entry < result[two][-1]]
        yield
    return result


def _matching(choices: _Choices) -> Work[dict[int, int] | None]:
    """Give each record an entry of its own, along augmenting paths. Returns None if that is impossible."""
    entry_of: dict[int, int] = {}
    holders: dict[int, int] = {}
    for start in sorted(choices):
        wanted_by: dict[int, int] = {}
        queue, entry = deque([start]), None
        while entry is None:
            if not queue:
                return None
            record = queue.popleft()
            new = [each for each in choices[record] if each not in wanted_by]
            wanted_by.update(dict.fromkeys(new, record))
            entry = next((each for each in new if each not in holders), None)
            queue.extend(holders[each] for each in new if each in holders)
            yield
        while entry is not None:
            record = holders[entry] = wanted_by[entry]
            entry_of[record], entry = entry, entry_of.get(record)
    return entry_of
