"""Tests the order of a benchmark run, and the servers and clients that it measures."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from compat.bench import brokers, first_record, report
from compat.bench.measure import cpu_s
from compat.bench.metrics import SENDERS
from compat.bench.run import Run, warm
from compat.bench.side import Side, loadgen
from compat.bench.subject import TURN, Figures, Length, Subject
from compat.bench.workloads.clients import sent_by
from compat.bench.workloads.startup import started
from klamm.client.wire_client import WireClient


def children() -> set[str]:
    return {pid for path in Path("/proc/self/task").glob("*/children") for pid in path.read_text().split()}


class Noting(Subject):
    """The side `b` fails in its second turn."""

    name = "noting"

    def __init__(self) -> None:
        self.turns, self.cleaned, self._children = "", "", children()

    def measure(self, side: Side, length: Length) -> Figures:
        self.turns += side.name
        if self.turns == "abccb":
            raise RuntimeError("gone")
        return {"turn": len(self.turns), "busy": len(children() - self._children)}

    def clean(self, side: Side) -> None:
        self.cleaned += side.name


def sides(names: str) -> list[Side]:
    targets: list[Any] = [SimpleNamespace(name=name, bootstrap="") for name in names]
    return [Side(target, Path()) for target in targets]


def test_sides_take_turns_and_a_failure_costs_only_the_figures_of_its_side() -> None:
    run, subject = Run(3, TURN), Noting()
    run.measure(subject, sides("abc"))
    assert (subject.turns, subject.cleaned) == ("abc" + "cba" + "ac", "abc")
    assert run.samples["turn"] == {"a": [1, 6, 7], "c": [3, 4, 8]}
    assert run.failed == {"noting b": "RuntimeError: gone"}


def test_busy_processes_run_during_the_rounds_and_end_with_them() -> None:
    before, run = children(), Run(2, TURN, busy=2)
    run.measure(Noting(), sides("a"))
    assert run.samples["busy"] == {"a": [2, 2]} and children() == before


def test_a_jvm_is_warmed_until_its_compilers_have_rested_twice_in_a_row() -> None:
    compiling = [0.5, 0.01, 0.2, 0.01, 0.01, 0.5]
    used: list[float] = []
    jvm: Any = SimpleNamespace(cpu_s=lambda: len(used), compiler_cpu_s=lambda: sum(used))
    warm(jvm, lambda: used.append(compiling.pop(0)), limit_s=60)
    assert compiling == [0.5]


@pytest.mark.needs("cc")
def test_cpu_time_is_the_count_of_the_scheduler() -> None:
    with started(brokers.Floor()) as floor:
        os.kill(floor.pid, signal.SIGSTOP)
        os.waitid(os.P_PID, floor.pid, os.WSTOPPED)
        # The scheduler may still add the last moment before the stop.
        least, used_ns, most = cpu_s(floor.pid), Path(f"/proc/{floor.pid}/schedstat").read_text(), cpu_s(floor.pid)
    assert 0 < round(least * 1e9) <= int(used_ns.split()[0]) <= round(most * 1e9)


@pytest.mark.needs("cc", "go")
@pytest.mark.parametrize("batch_bytes", [0, 16384, 1_000_000])
def test_the_floor_writes_every_batch(batch_bytes: int) -> None:
    with started(brokers.Floor()) as floor:
        load = ("-topic", "t", "-conns", 3, "-in-flight", 5, "-total", 12, "-batch-bytes", batch_bytes)
        sent = Side(floor, loadgen()).load("produce", *load, seconds=60)
        written, size = floor.data_dir.read_bytes(), sent["batch_bytes"]
    assert sent["requests"] == 36 and written == written[:size] * 36
    assert 12 + int.from_bytes(written[8:12]) == size


@pytest.fixture(scope="module")
def pure() -> Iterator[brokers.Klamm]:
    with started(target := brokers.Klamm("pure-memory")):
        yield target


def test_the_first_record_comes_back_from_a_side_without_native_code_and_files(pure: brokers.Klamm) -> None:
    with WireClient(pure.bootstrap) as client:
        first_record.produce(client)
        first_record.consume(client)
    assert pure.native_modules() == [] and not pure.data_dir.exists()


WITH_GOALS = {"librdkafka_lz4": "v10, acks=all, lz4", "aiokafka_12": "v7, acks=all, producer id"}


@pytest.mark.needs("go")
@pytest.mark.parametrize("key", WITH_GOALS)
def test_a_client_sends_what_its_row_says(pure: brokers.Klamm, key: str) -> None:
    """In particular, it really compresses, and really puts 12 partitions into one request."""
    (sender,) = (sender for sender in SENDERS if sender.key == key)
    side = Side(pure, loadgen())
    assert report.form(sent_by(sender, side)) == WITH_GOALS[key]
