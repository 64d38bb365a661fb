"""The time that tests have added to the age of a cluster's state, with the control `advance`.

No clock moves, so all stored times are real ones. What has a time from before an advance is older by its span.
"""

from __future__ import annotations

from bisect import bisect_left

from klamm.tuples import NamedTuple


class Advances(NamedTuple):
    """`times_ms`: the wall time of each advance, ascending. `sums_ms`: the sum of the spans before each, and of all."""

    times_ms: tuple[int, ...] = ()
    sums_ms: tuple[int, ...] = (0,)

    def with_another(self, time_ms: int, span_ms: int) -> Advances:
        time_ms = max((time_ms, *self.times_ms[-1:]))  # wall time can go back
        return Advances((*self.times_ms, time_ms), (*self.sums_ms, self.sums_ms[-1] + span_ms))

    def added_ms(self, time_ms: int) -> int:
        """By how much something from that time is older than its time shows."""
        return self.sums_ms[-1] - self.sums_ms[bisect_left(self.times_ms, time_ms)]
