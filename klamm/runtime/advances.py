"""Tracks the time that tests have added to the age of a cluster's state with the `advance` control.

No clock is moved, so all stored timestamps are real. Instead, anything with a timestamp from before an `advance` call
counts as older by that call's duration.
"""

from __future__ import annotations

from bisect import bisect_left

from klamm.tuples import NamedTuple


class Advances(NamedTuple):
    """The calls of the `advance` control so far. `times_ms` has their wall times in ascending order.

    `sums_ms` has the prefix sums of their durations, starting with 0 and ending with the total.
    """

    times_ms: tuple[int, ...] = ()
    sums_ms: tuple[int, ...] = (0,)

    def with_another(self, time_ms: int, span_ms: int) -> Advances:
        time_ms = max((time_ms, *self.times_ms[-1:]))  # wall time can go back
        return Advances((*self.times_ms, time_ms), (*self.sums_ms, self.sums_ms[-1] + span_ms))

    def added_ms(self, time_ms: int) -> int:
        """Return how much to add to the age of the timestamp `time_ms`.

        That is the total duration of the `advance` calls that were made at or after that time.
        """
        return self.sums_ms[-1] - self.sums_ms[bisect_left(self.times_ms, time_ms)]
