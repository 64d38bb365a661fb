"""Settings that several tests pass to `Cluster`."""

LONG_TIMEOUTS = {
    "broker.session.timeout.ms": 60_000,
    "controller.quorum.fetch.timeout.ms": 60_000,
    "replica.lag.time.max.ms": 60_000,
}
"""They keep a slow or killed node from counting as failed. By default, a test cluster fences it after one second."""
