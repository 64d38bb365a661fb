"""Bipartite matching that tests as few pairs as possible, because each test is a schema comparison."""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable, Sequence
from itertools import chain


def matches_all(guesses: Sequence[Sequence[int]], count: int, fits: Callable[[int, int], bool]) -> bool:
    """Return whether each left item can be matched with a different one of the `count` right items.

    `fits(left, right)` tests a pair. The right items in `guesses[left]` are tried first.
    """
    free = OrderedDict.fromkeys(range(count))
    owners: dict[int, int] = {}
    for start in range(len(guesses)):
        # Breadth-first search for an augmenting path.
        wanted_by: dict[int, tuple[int, int]] = {}
        """Right item -> (the left item that would take it, the right item which that left item would give up)."""
        waiting, found = deque([(start, -1)]), None
        while waiting:
            left, own = waiting.popleft()
            likely = (right for right in guesses[left] if right in free)
            found = next((right for right in chain(likely, free) if fits(left, right)), None)
            if found is not None:
                wanted_by[found] = left, own
                break
            for right, owner in owners.items():
                if fits(left, right) and right not in wanted_by:
                    wanted_by[right] = left, own
                    waiting.append((owner, right))
        if found is None:
            return False
        del free[found]
        while found != -1:
            left, own = wanted_by[found]
            owners[found], found = left, own
    return True
