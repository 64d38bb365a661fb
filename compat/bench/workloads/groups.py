"""Measures joining and leaving for each group type, and the memory use of many groups.

Members are simulated with raw requests. They send heartbeats within milliseconds instead of seconds, and revoke
partitions immediately. In the newer protocols, a group's second assignment comes 1 s after its first
(`assignment.interval.ms`), so leaving is measured after that interval.
"""

from __future__ import annotations

import subprocess
from typing import Final

from compat.bench.measure import memory
from compat.bench.side import Side
from compat.bench.subject import Figures, Length, Subject
from compat.harness.kafka_jars import program

KINDS: Final = ("classic", "consumer", "share", "streams")
SIZES: Final = (100, 1000)
GROUPS: Final = 10_000
_FIRST_GROUPS: Final = 100
_CONNECTIONS: Final = 10
_PAUSE: Final = "1100ms"


class Groups(Subject):
    """From the first request until all members have their part of an assignment for all of them; then one leaves."""

    name = "groups"

    def prepare(self, side: Side, length: Length) -> None:
        topics = side.state[self.name] = {size: f"bench-groups-{size}" for size in SIZES}
        for size, topic in topics.items():
            side.create_named(topic, size)

    def measure(self, side: Side, length: Length) -> Figures:
        figures = {}
        for size, topic in side.state[self.name].items():
            for kind in KINDS:
                options = ("-kind", kind, "-members", size, "-partitions", size, "-conns", _CONNECTIONS)
                report = side.load("group", "-topic", topic, *options, "-pause", _PAUSE, seconds=length.seconds / 3)
                figures[f"group_{kind}_{size}_join_ms"] = report["join_us"]["p50"] / 1e3
                figures[f"group_{kind}_{size}_leave_ms"] = report["leave_us"]["p50"] / 1e3
                figures[f"group_{kind}_{size}_cpu_ms"] = report["cpu_s"] / report["rounds"] * 1e3
        return figures

    def clean(self, side: Side) -> None:
        for topic in side.state[self.name].values():
            side.delete(topic)


class GroupMemory(Subject):
    """Groups with one member each. Every kind has a broker of its own, as one that has freed memory would use it again.

    The first groups do not count: what belongs to all of them is made then.
    """

    name = "group-memory"
    has_own_brokers = True

    def measure(self, side: Side, length: Length) -> Figures:
        return {f"group_memory_{kind}_mb": self._grown_mb(side, kind) for kind in KINDS}

    def _grown_mb(self, side: Side, kind: str) -> float:
        with side.make() as target:
            fresh = side.beside(target)
            options = ("-kind", kind, "-topic", fresh.create(), "-conns", _CONNECTIONS)
            with fresh.held("groups", *options, "-total", _FIRST_GROUPS):
                before = _used_mb(fresh)
                with fresh.held("groups", *options, "-total", GROUPS):
                    return _used_mb(fresh) - before


def _used_mb(side: Side) -> float:
    """Memory of the process; of a JVM, which keeps what it once had, the objects that are in use."""
    pid = side.target.pid
    if side.name != "kafka":
        return memory(pid).anonymous_mb
    # It collects the garbage first, all of it: GC.run does so in the background.
    command = [program("jcmd"), str(pid), "GC.class_histogram"]
    found = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=True, timeout=60)
    _, _, used = found.stdout.splitlines()[-1].split()
    return int(used) / 1e6
