"""Settings that several tests pass to `Cluster`."""

LONG_TIMEOUTS = {
    "broker.session.timeout.ms": 60_000,
    "controller.quorum.fetch.timeout.ms": 60_000,
    "replica.lag.time.max.ms": 60_000,
}
"""Timeouts that keep a slow or killed node from being fenced. By default, that happens after one second."""
