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
        """The search tree for an augmenting path.

        It maps a right item to a pair: the left item that would take it, and the right item that this left item would
        give up in exchange.
        """
        waiting, partner = deque([(start, -1)]), None
        while waiting:
            left, own = waiting.popleft()
            likely = (right for right in guesses[left] if right in free)
            partner = next((right for right in chain(likely, free) if fits(left, right)), None)
            if partner is not None:
                wanted_by[partner] = left, own
                break
            for right, owner in owners.items():
                if fits(left, right) and right not in wanted_by:
                    wanted_by[right] = left, own
                    waiting.append((owner, right))
        if partner is None:
            return False
        del free[partner]
        while partner != -1:
            left, own = wanted_by[partner]
            owners[partner], partner = left, own
    return True
