"""Shortens the waits that keep timing out on a server, so that one broken API does not stall the whole run."""

from __future__ import annotations

from collections import Counter
from typing import Final

HOPELESS_S: Final = 4.0
"""The shorter timeout for a wait that will probably fail, because earlier waits timed out or a request was skipped.

It is still longer than Kafka's default `group.initial.rebalance.delay.ms` of 3 s.
"""
_SHORT_S: Final = 0.5
_SHORTEST_S: Final = 0.05
_TIMEOUTS_MAX: Final = 2


class WaitHistory:
    """Tracks which waits have succeeded or timed out on one server.

    Waits are grouped by `what`, their failure message, such as "a new topic gets no leader".
    """

    def __init__(self) -> None:
        self.timeouts: Counter[str] = Counter()
        """The number of consecutive timeouts for each condition that tests wait for, keyed by its failure message."""
        self._succeeded: set[str] = set()

    def limit_s(self, what: str, timeout_s: float, in_this_case: Counter[str]) -> float:
        """Return the timeout for the next wait: `timeout_s`, or less if earlier waits have timed out.

        `what` is the wait's failure message, which identifies its kind. `in_this_case` counts the timeouts of each kind
        in the current test case.
        """
        is_repeated = self.timeouts[what] >= _TIMEOUTS_MAX
        if what not in self._succeeded and (is_repeated or in_this_case[what]):
            return _SHORTEST_S
        if in_this_case[what] >= _TIMEOUTS_MAX:  # it works elsewhere, for example in other API versions
            return _SHORT_S
        # One failure leads to others. For example, without FindCoordinator, no group request finds its coordinator.
        return min(timeout_s, HOPELESS_S) if is_repeated or in_this_case else timeout_s

    def add_success(self, what: str) -> None:
        self._succeeded.add(what)
        self.timeouts.pop(what, None)

    def add_timeout(self, what: str) -> None:
        self.timeouts[what] += 1
