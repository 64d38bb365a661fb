"""Measures a broker's startup time and idle memory. Each round starts new brokers.

Kafka's time excludes `kafka-storage format`. klamm's includes formatting, which it does during startup.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager

from compat.bench import first_record
from compat.bench.brokers import Klamm
from compat.bench.measure import memory
from compat.bench.side import Side
from compat.bench.subject import Figures, Length, Subject
from compat.harness.targets import ProcessTarget
from klamm.client.wire_client import WireClient

REST_S = 2.0


@contextmanager
def started(target: ProcessTarget) -> Iterator[ProcessTarget]:
    """A server that is killed in the end: Kafka takes seconds to stop."""
    try:
        target.start()
        yield target
    finally:
        target.remove()


class Startup(Subject):
    """To the first response, acknowledged record, and record of a new group: postponed work shows in the later ones."""

    name = "startup"
    sides = (*Subject.sides, "asyncio")
    has_own_brokers = True
    rounds_min = 5  # each takes Kafka about ten seconds

    def prepare(self, side: Side, length: Length) -> None:
        # This process compiles its codecs, and the files of klamm come into the page cache.
        self._until_first_record(side.make() if isinstance(side.target, Klamm) else Klamm())

    def measure(self, side: Side, length: Length) -> Figures:
        if side.name != "asyncio":
            return self._until_first_record(side.make())
        with started(side.make()) as target:
            return {"start_fresh_s": target.started_in_s}

    def _until_first_record(self, target: ProcessTarget) -> Figures:
        with started(target):
            began = time.monotonic() - target.started_in_s
            with WireClient(target.bootstrap) as client:
                first_record.produce(client)
                acknowledged = time.monotonic()
                first_record.consume(client)
                read = time.monotonic()
            return {
                "start_fresh_s": target.started_in_s,
                "start_acknowledged_s": acknowledged - began,
                "start_group_s": read - began,
                "group_resident_mb": memory(target.pid).resident_mb,
            }


class IdleMemory(Subject):
    name = "rest"
    sides = Startup.sides
    has_own_brokers = True
    rounds_min = 3

    def measure(self, side: Side, length: Length) -> Figures:
        with started(side.make()) as target:
            time.sleep(REST_S)
            rest = memory(target.pid)
        return {"rest_resident_mb": rest.resident_mb, "rest_anonymous_mb": rest.anonymous_mb}


class Restart(Subject):
    """After a clean stop, with what a second of batches has left in six partitions."""

    name = "restart"
    has_own_brokers = True

    def measure(self, side: Side, length: Length) -> Figures:
        with started(side.make()) as target:
            own = side.beside(target)
            own.load(
                "produce", "-topic", own.create(6), "-partitions", 6, "-conns", 2, "-batch-bytes", 16384, seconds=1
            )
            target.restart()
            return {"start_again_s": target.started_in_s}
