"""`RunningClock`: event loop stalls count neither for readings nor for timers."""

from klamm.runtime.running_clock import STALL_MS, RunningClock
from tests.clock import FakeClock


class Stalling(FakeClock):
    """After a stall, the timers that are due run late."""

    stalled_ms = 0.0

    def monotonic_ms(self):
        return max(super().monotonic_ms(), self.stalled_ms)


def test_a_stall_does_not_count():
    real = Stalling()
    clock, fired = RunningClock(real), []
    since_ms = clock.monotonic_ms()
    for delay_ms in (300, 1000):
        clock.call_later(delay_ms, lambda: fired.append(clock.monotonic_ms() - since_ms))
    cancelled = clock.call_later(900, lambda: fired.append("cancelled"))
    real.advance(500)
    assert fired == [300]
    real.stalled_ms = real.monotonic_ms() + 2000
    real.advance(500)
    assert (fired, clock.monotonic_ms() - since_ms) == ([300], 500 + STALL_MS)
    cancelled.cancel()
    real.advance(3000)
    assert fired == [300, 1000]
