"""Runs the benchmarks. Servers alternate (A B C, then C B A), so that a slow period of the machine affects
all of them.
"""

from __future__ import annotations

import statistics
import subprocess
import sys
import time
import traceback
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from compat.bench import protection
from compat.bench.brokers import Make
from compat.bench.measure import load_average, machine_speed
from compat.bench.metrics import MORE_IS_BETTER
from compat.bench.side import Side
from compat.bench.spread import NOISE_MAX, noise, trimmed_mean
from compat.bench.subject import Length, Subject
from compat.bench.warming import COLD_SHARE, compiler_share, warm, warm_new_broker

_BUSY = "import os\nparent = os.getppid()\nwhile os.getppid() == parent: sum(range(1_000_000))"


def note(what: str) -> None:
    print(f"{time.strftime('%H:%M:%S')} load {load_average():.1f}  {what}", file=sys.stderr, flush=True)


@contextmanager
def busy_processes(count: int) -> Iterator[None]:
    """Processes that compute until the end of the context, or of this process."""
    processes = [subprocess.Popen([sys.executable, "-c", _BUSY], stdin=subprocess.DEVNULL) for _ in range(count)]
    try:
        yield
    finally:
        for process in processes:
            process.kill()
            process.wait()


class Servers:
    """The sides of a run. A server is started when a subject first needs it, and ends with `running`."""

    def __init__(self, makers: Mapping[str, Make], loadgen: Path, running: ExitStack, warm_s: float) -> None:
        """`warm_s` limits the time for which a new Kafka is warmed up."""
        self._makers, self._loadgen, self._running, self._warm_s = makers, loadgen, running, warm_s
        self.started: dict[tuple[str, str | None], Side] = {}
        """By name and protection."""

    def side(self, name: str, subject: Subject, kind: str | None) -> Side:
        """`kind` is the protection of the whole run, if any."""
        kind = subject.protection or kind
        if not subject.has_own_brokers and (name, kind) in self.started:
            return self.started[name, kind]
        target = self._makers[name]()
        self._running.callback(target.remove)
        side = Side(target, self._loadgen, protection.protect(target, kind) if kind else None, self._makers[name])
        if not subject.has_own_brokers:
            target.start()
            if kind == protection.ACLS:
                protection.add_acls(side)
            self.started[name, kind] = side
            if name == "kafka":
                note("warming Kafka")
                warm_new_broker(side, self._warm_s)
        return side


class Run:
    """The samples and the failures of a run. A side that fails in a subject has no figures there; the others go on."""

    def __init__(self, rounds: int, length: Length, warm_s: float = 0, busy: int = 0, tries: int = 1) -> None:
        """`warm_s` limits the rounds of a subject that only warm Kafka up. `busy`: processes beside the others.

        While Kafka is not steady in a subject's rounds, all sides repeat them, up to `tries` times in all.
        """
        self._tries = tries
        self._rounds, self._length, self._warm_s, self._busy = rounds, length, warm_s, busy
        self.samples: dict[str, dict[str, list[float]]] = {}
        """Metric -> side -> one value a round."""
        self.failed: dict[str, str] = {}
        self.compiler_shares: dict[str, list[float]] = {}
        """Subject -> `compiler_share` of each of Kafka's rounds."""
        self.cold: dict[str, str] = {}
        """Metric -> why Kafka does not count as warm in it."""
        self.machine_speeds: dict[str, float] = {}
        """Metric -> `machine_speed` during its counted rounds."""

    @contextmanager
    def attempt(self, what: str) -> Iterator[None]:
        """Record an error and go on: the other figures are worth having."""
        try:
            yield
        except Exception as error:
            traceback.print_exc()
            self.failed.setdefault(what, f"{type(error).__name__}: {error}")

    def measure(self, subject: Subject, sides: Sequence[Side]) -> None:
        """All rounds of one subject."""
        rounds: dict[Side, list[Mapping[str, float]]] = {side: [] for side in sides}
        machine_speeds: list[float] = []

        def each(action: Callable[[Side], object], order: Sequence[Side] = sides) -> None:
            for side in order:
                if f"{subject.name} {side.name}" not in self.failed:
                    with self.attempt(f"{subject.name} {side.name}"):
                        action(side)

        def turn(side: Side) -> None:
            def load() -> None:
                rounds[side].append(subject.measure(side, self._length))

            machine_speeds.append(machine_speed())
            if self._warm_s and _is_jvm(subject, side):
                self.compiler_shares.setdefault(subject.name, []).append(compiler_share(side, load))
            else:
                load()

        each(partial(subject.prepare, length=self._length))
        is_warm: dict[Side, bool] = {}
        for _ in range(self._tries):
            self.compiler_shares.pop(subject.name, None)
            rounds.update({side: [] for side in sides})
            is_warm.clear()
            machine_speeds.clear()
            each(lambda side: is_warm.setdefault(side, self._warm(subject, side)))
            with busy_processes(self._busy):
                for number in range(min(self._rounds, subject.rounds_max or self._rounds)):
                    each(turn, sides[::-1] if number % 2 else sides)
            jvms = [rounds[side] for side in sides if _is_jvm(subject, side) and is_warm.get(side) and rounds[side]]
            if not any(self._is_compiling(subject) or noise(list(map(_speed, own))) > NOISE_MAX for own in jvms):
                break
            note(f"{subject.name}: Kafka was not steady")
        for side in sides:
            for figures in rounds[side] if f"{subject.name} {side.name}" not in self.failed else ():
                for key, value in figures.items():
                    self.samples.setdefault(key, {}).setdefault(side.name, []).append(value)
                    self.machine_speeds[key] = trimmed_mean(machine_speeds)
                    if not is_warm[side]:
                        self.cold[key] = f"was still warming up after {self._warm_s:.0f} s"
                    elif _is_jvm(subject, side) and self._is_compiling(subject):
                        self.cold[key] = "was still compiling"
            with self.attempt(f"{subject.name} {side.name}"):
                subject.clean(side)

    def warm_up(self, subject: Subject, sides: Sequence[Side]) -> None:
        """Warm up the servers with a subject that is not measured."""
        for side in sides:
            subject.prepare(side, self._length)
            self._warm(subject, side)
            subject.clean(side)

    def _warm(self, subject: Subject, side: Side) -> bool:
        """Run the rounds that do not count. Return False if a JVM's time is up before it is warm."""
        if self._warm_s and _is_jvm(subject, side):
            return warm(side, lambda: _speed(subject.measure(side, self._length)), self._warm_s, subject.warm_least_s)
        if subject.warms_itself or (self._warm_s and subject.is_warmed):
            subject.measure(side, self._length)
        return True

    def _is_compiling(self, subject: Subject) -> bool:
        return statistics.median(self.compiler_shares.get(subject.name, [0])) > COLD_SHARE


def _speed(figures: Mapping[str, float]) -> float:
    """Return the first figure, or its inverse if less is better."""
    key, value = next(iter(figures.items()))
    return value if MORE_IS_BETTER[key] else 1 / max(value, 1e-9)


def _is_jvm(subject: Subject, side: Side) -> bool:
    """Whether the subject measures a Kafka that must be warmed up."""
    return side.name == "kafka" and subject.is_warmed
