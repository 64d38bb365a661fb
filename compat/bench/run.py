"""Runs the benchmarks. Servers alternate (A B C, then C B A), so that a slow period of the machine affects
all of them.
"""

from __future__ import annotations

import statistics
import subprocess
import sys
import time
import traceback
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from compat.bench import goals, protection
from compat.bench.brokers import Make
from compat.bench.measure import load_average, machine_speed
from compat.bench.metrics import MORE_IS_BETTER
from compat.bench.side import Side
from compat.bench.spread import ROUNDS_FACTOR_MAX, is_noisy, trimmed_mean
from compat.bench.subject import Figures, Length, Subject
from compat.bench.warming import COLD_SHARE, compiler_share, warm, warm_new_broker

_TRIES_MAX: Final = 3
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
    """The sides with one kind of protection. A server starts when a subject first needs it, and ends with `close`."""

    def __init__(self, makers: Mapping[str, Make], loadgen: Path, kind: str | None, warm_s: float) -> None:
        """`warm_s` limits the time for which a new Kafka is warmed up."""
        self._makers, self._loadgen, self._kind, self._warm_s = makers, loadgen, kind, warm_s
        self._running = ExitStack()
        self.started: dict[str, Side] = {}

    def side(self, name: str, subject: Subject) -> Side:
        if not subject.has_own_brokers and name in self.started:
            return self.started[name]
        target = self._makers[name]()
        self._running.callback(target.remove)
        tls_port = protection.protect(target, self._kind) if self._kind else None
        side = Side(target, self._loadgen, tls_port, self._makers[name])
        if not subject.has_own_brokers:
            target.start()
            if self._kind == protection.ACLS:
                protection.add_acls(side)
            self.started[name] = side
            if name == "kafka":
                note("warming Kafka")
                warm_new_broker(side, self._warm_s)
        return side

    def close(self) -> None:
        self._running.close()


@dataclass
class _Series:
    """The counted rounds of one subject on one side."""

    subject: Subject
    side: Side
    rounds: list[Figures] = field(default_factory=list)
    compiler_shares: list[float] = field(default_factory=list)
    is_warm: bool = True

    @property
    def name(self) -> str:
        return f"{self.subject.name} {self.side.name}"

    @property
    def is_jvm(self) -> bool:
        """Whether the side is a Kafka that must be warmed up for the subject."""
        return self.side.name == "kafka" and self.subject.is_warmed

    @property
    def is_compiling(self) -> bool:
        return statistics.median(self.compiler_shares or [0]) > COLD_SHARE

    @property
    def is_noisy_jvm(self) -> bool:
        return self.is_jvm and self.is_warm and is_noisy([_main_figure(figures)[1] for figures in self.rounds])


class Run:
    """The samples and the failures of a run. A side that fails in a subject has no figures there; the others go on."""

    def __init__(
        self, rounds: int, length: Length, warm_s: float = 0, busy: int = 0, *, is_thorough: bool = False
    ) -> None:
        """`warm_s` limits the rounds of a subject that only warm Kafka up. `busy`: processes beside the others.

        A thorough run adds rounds while a result is uncertain. If Kafka was compiling, it repeats all rounds.
        """
        self._is_thorough = is_thorough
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
        self.measure_together({subject: sides})

    def measure_together(self, subjects: Mapping[Subject, Sequence[Side]]) -> None:
        """Measure subjects in the same rounds, so that their results can be compared with each other."""
        all_series = [_Series(subject, side) for subject, sides in subjects.items() for side in sides]
        rounds = min(self._rounds, *(subject.rounds_min or self._rounds for subject in subjects))
        self._each(all_series, lambda series: series.subject.prepare(series.side, self._length))
        for _ in range(_TRIES_MAX if self._is_thorough else 1):
            all_series = [_Series(series.subject, series.side) for series in all_series]
            self._each(all_series, self._warm)
            machine_speeds = self._count_rounds(all_series, rounds)
            compiling = [series.name for series in self._working(all_series) if series.is_warm and series.is_compiling]
            if not compiling:
                break
            note(f"still compiling: {', '.join(compiling)}")
        self._keep(self._working(all_series), machine_speeds)
        for series in all_series:
            with self.attempt(series.name):
                series.subject.clean(series.side)

    def warm_up(self, subject: Subject, sides: Sequence[Side]) -> None:
        """Warm up the servers with a subject that is not measured."""
        for side in sides:
            subject.prepare(side, self._length)
            self._warm(_Series(subject, side))
            subject.clean(side)

    def _working(self, all_series: Sequence[_Series]) -> list[_Series]:
        return [series for series in all_series if series.name not in self.failed]

    def _each(self, all_series: Sequence[_Series], action: Callable[[_Series], object]) -> None:
        for series in self._working(all_series):
            with self.attempt(series.name):
                action(series)

    def _warm(self, series: _Series) -> None:
        """Run the rounds that do not count."""
        subject, side = series.subject, series.side
        if self._warm_s and series.is_jvm:
            series.is_warm = warm(
                side, lambda: _speed(subject.measure(side, self._length)), self._warm_s, subject.warm_least_s
            )
        elif subject.warms_itself or (self._warm_s and subject.is_warmed):
            subject.measure(side, self._length)

    def _count_rounds(self, all_series: Sequence[_Series], rounds: int) -> list[float]:
        """Run the rounds that count. Return the machine's speed before each turn."""
        machine_speeds: list[float] = []

        def turn(series: _Series) -> None:
            def load() -> None:
                series.rounds.append(series.subject.measure(series.side, self._length))

            machine_speeds.append(machine_speed())
            if self._warm_s and series.is_jvm:
                series.compiler_shares.append(compiler_share(series.side, load))
            else:
                load()

        with busy_processes(self._busy):
            for number in range(int(rounds * ROUNDS_FACTOR_MAX) if self._is_thorough else rounds):
                if number >= rounds and not _is_uncertain(self._working(all_series)):
                    break
                self._each(all_series[::-1] if number % 2 else all_series, turn)
        return machine_speeds

    def _keep(self, working: Sequence[_Series], machine_speeds: Sequence[float]) -> None:
        for key, sides in _samples(working).items():
            self.samples.setdefault(key, {}).update(sides)
            self.machine_speeds[key] = trimmed_mean(machine_speeds)
        for series in working:
            if series.compiler_shares:
                self.compiler_shares[series.subject.name] = series.compiler_shares
            if not series.is_warm:
                self.cold |= dict.fromkeys(_samples([series]), f"was still warming up after {self._warm_s:.0f} s")
            elif series.is_compiling:
                self.cold |= dict.fromkeys(_samples([series]), "was still compiling")


def _samples(all_series: Iterable[_Series]) -> dict[str, dict[str, list[float]]]:
    samples: dict[str, dict[str, list[float]]] = {}
    for series in all_series:
        for figures in series.rounds:
            for key, value in figures.items():
                samples.setdefault(key, {}).setdefault(series.side.name, []).append(value)
    return samples


def _is_uncertain(working: Sequence[_Series]) -> bool:
    """Return whether more rounds would help. They would not while Kafka is compiling."""
    if any(series.is_compiling for series in working):
        return False
    return any(series.is_noisy_jvm for series in working) or goals.needs_more_rounds(_samples(working))


def _main_figure(figures: Figures) -> tuple[str, float]:
    return next(iter(figures.items()))


def _speed(figures: Figures) -> float:
    """Return the first figure, or its inverse if less is better."""
    key, value = _main_figure(figures)
    return value if MORE_IS_BETTER[key] else 1 / max(value, 1e-9)
