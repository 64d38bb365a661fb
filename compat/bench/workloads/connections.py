"""Measures how fast connections are accepted (each sends ApiVersions and is reset), and the cost of idle
connections.
"""

from __future__ import annotations

from compat.bench.brokers import ON_DISK
from compat.bench.measure import memory
from compat.bench.side import Side
from compat.bench.subject import Figures, Length, Subject

IDLE = 2000


class Connections(Subject):
    """32 at a time."""

    name = "connections"

    def measure(self, side: Side, length: Length) -> Figures:
        return {"connections_per_s": side.load("conns", "-conns", 32, seconds=length.seconds)["requests_per_s"]}


class IdleConnections(Subject):
    """What the broker's anonymous memory grows by. A JVM's memory is its heap's, whatever happens in it."""

    name = "idle-connections"
    sides = ON_DISK
    has_own_brokers = True

    def measure(self, side: Side, length: Length) -> Figures:
        with side.make() as target:
            before = memory(target.pid).anonymous_mb
            with side.beside(target).held("conns", "-conns", 8, "-total", IDLE):
                return {"idle_connections_mb": memory(target.pid).anonymous_mb - before}
