"""Settings that several tests pass to `Cluster`."""

LONG_TIMEOUTS = {
    "broker.session.timeout.ms": 60_000,
    "controller.quorum.fetch.timeout.ms": 60_000,
    "replica.lag.time.max.ms": 60_000,
}
"""For nodes in child processes. With the defaults, a node counts as failed if a busy machine pauses it for a second."""
