"""The settings and the world with which tests run the timer scenarios through `advance`."""

from tests.control.timer_scenarios import World, settings

MINUTE_MS = 60_000
CONFIG = settings(MINUTE_MS)


def world_of(cluster):
    return World(cluster.bootstrap_servers, MINUTE_MS, lambda _, span_ms: cluster.advance(span_ms / 1000))
