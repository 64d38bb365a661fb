"""Replication throttles (KIP-73), which limit the bytes per second for configured replicas.

As in Kafka, the rate is measured over several sampling windows. Throttles delay only replicas that are catching up,
never in-sync ones.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock

LEADER: Final = "leader.replication.throttled"
FOLLOWER: Final = "follower.replication.throttled"
"""Setting prefixes. `.rate` completes the broker setting, and `.replicas` the topic setting."""


class ReplicationQuota:
    """A broker's leader-side or follower-side throttle.

    `throttled(topic)` returns the entries of a topic's `.replicas` setting: `partition:broker` pairs, or `*`.
    """

    def __init__(
        self,
        clock: Clock,
        node_id: int,
        throttled: Callable[[str], Iterable[str]],
        *,
        window_count: int = 11,
        window_ms: float = 1000,
    ) -> None:
        self.rate_max: float = float("inf")
        """The limit in bytes per second."""
        self._clock = clock
        self._node_id = str(node_id)
        self._throttled = throttled
        self._window_count, self._window_ms = window_count, window_ms
        self._windows: deque[tuple[float, int]] = deque()  # (start time, bytes)
        self._topics: dict[str, frozenset[str]] = {}

    def reconfigure(self, rate_max: float) -> None:
        """Set a new limit, and drop the cached topic settings."""
        self.rate_max = rate_max
        self._topics.clear()

    def is_throttled(self, topic: str, index: int) -> bool:
        """Return whether this broker's replica of the partition is throttled."""
        partitions = self._topics.get(topic)
        if partitions is None:
            partitions = self._topics[topic] = self._of_this_broker(topic)
        return str(index) in partitions or "*" in partitions

    def _of_this_broker(self, topic: str) -> frozenset[str]:
        indexes = set()
        for text in self._throttled(topic):
            index, _, broker = text.strip().partition(":")
            if index == "*" or broker == self._node_id:
                indexes.add(index)
        return frozenset(indexes)

    def record(self, size_bytes: int) -> None:
        """Count bytes of throttled replicas."""
        now_ms = self._clock.monotonic_ms()
        windows = self._windows
        if windows and now_ms - windows[-1][0] < self._window_ms:
            windows[-1] = windows[-1][0], windows[-1][1] + size_bytes
        else:
            windows.append((now_ms, size_bytes))
        self._forget(now_ms)

    def _forget(self, now_ms: float) -> None:
        oldest_ms = now_ms - self._window_count * self._window_ms
        while self._windows and self._windows[0][0] <= oldest_ms:
            self._windows.popleft()

    @property
    def rate(self) -> float:
        """The current rate in bytes per second. The elapsed time counts as at least all windows but one."""
        now_ms = self._clock.monotonic_ms()
        self._forget(now_ms)
        if not self._windows:
            return 0.0
        over_ms = max(now_ms - self._windows[0][0], (self._window_count - 1) * self._window_ms)
        return sum(size for _, size in self._windows) * 1000 / over_ms

    def is_exceeded(self) -> bool:
        return self.rate > self.rate_max
