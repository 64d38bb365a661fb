"""The health of a container, by Docker's rules."""

from __future__ import annotations

from collections import deque
from enum import StrEnum, auto
from typing import Final

from klamm.testcontainers.docker_requests import HealthCheck
from klamm.tuples import NamedTuple

_PROBES_KEPT: Final = 5


class HealthStatus(StrEnum):
    STARTING = auto()
    HEALTHY = auto()
    UNHEALTHY = auto()


class Probe(NamedTuple):
    """One run of a health check."""

    began_s: float
    ended_s: float
    exit_code: int
    output: str


class Health:
    def __init__(self, check: HealthCheck, started_s: float) -> None:
        self.check = check
        self.status = HealthStatus.STARTING
        self.failures = 0
        self.probes = deque[Probe](maxlen=_PROBES_KEPT)
        self.due_s = started_s + check.interval_s
        """When Docker would run the next probe."""
        self._grace_end_s = started_s + check.start_period_s

    def add(self, probe: Probe) -> None:
        """Count a probe. klamm also probes early, to be healthy sooner. A failure of such a probe does not count."""
        self.probes.append(probe)
        if probe.exit_code != 0 and probe.began_s < self.due_s:
            return
        self.due_s = probe.ended_s + self.check.interval_s
        is_in_start_period = self.status is HealthStatus.STARTING and probe.began_s < self._grace_end_s
        if probe.exit_code == 0:
            self.failures = 0
            self.status = HealthStatus.HEALTHY
        elif not is_in_start_period:
            self.failures += 1
            if self.failures >= self.check.retries:
                self.status = HealthStatus.UNHEALTHY

    def give_up(self, probe: Probe) -> None:
        """Count a probe that klamm could not run."""
        self.probes.append(probe)
        self.due_s = probe.ended_s + self.check.interval_s
        self.status = HealthStatus.UNHEALTHY
