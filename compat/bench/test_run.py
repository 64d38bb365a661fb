"""Tests the order of a benchmark run, and the servers and clients that it measures."""

from __future__ import annotations

import itertools
import os
import signal
from collections.abc import Iterator, Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest
from confluent_kafka import Consumer, TopicPartition

from compat.bench import brokers, first_record, report
from compat.bench.__main__ import _one_node, parse
from compat.bench.measure import cpu_s
from compat.bench.metrics import SENDERS
from compat.bench.run import Run
from compat.bench.sets import PUBLISHED, SUBJECTS, in_groups
from compat.bench.side import Side, loadgen
from compat.bench.subject import TURN, Figures, Length, Subject
from compat.bench.workloads.client_transactions import ExactlyOnce, LibrdkafkaTransactions
from compat.bench.workloads.clients import ClientSends, SenderProcess, sent_by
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


def sides(names: Sequence[str]) -> list[Side]:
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


class Jvm(Subject):
    """Both a subject and its side. Each turn takes the next speed and the next CPU time of the compilers."""

    name = "kafka"
    warm_least_s = 0

    def __init__(self, speeds: Sequence[float], compiling: Sequence[float]) -> None:
        self.speeds, self.compiling, self.turns = speeds, compiling, 0

    def cpu_s(self) -> float:
        return self.turns

    def compiler_cpu_s(self) -> float:
        return sum(self.compiling[: self.turns])

    def measure(self, side: Side, length: Length) -> Figures:
        self.turns += 1
        speed = self.speeds[self.turns - 1] if self.turns <= len(self.speeds) else 2.0**self.turns
        return {self.metric: speed if self.metric.endswith("per_s") else 100 / speed}

    def measured(self, metric: str = "tiny_per_s", warm_s: float = 60, is_thorough: bool = False) -> Run:
        self.metric, run = metric, Run(2, TURN, warm_s, is_thorough=is_thorough)
        run.measure(self, [cast(Side, self)])
        return run


@pytest.mark.parametrize(("metric", "counted"), [("tiny_per_s", [20, 25]), ("rebalance_p50_ms", [5, 4])])
def test_a_jvm_is_warmed_until_its_speed_has_stopped_rising(metric: str, counted: list[float]) -> None:
    run = Jvm([1, 2, 3, 4, 6, 8, *[10] * 9, 20, 25], []).measured(metric)
    assert run.samples == {metric: {"kafka": counted}} and run.cold == {}


def test_a_jvm_is_warmed_until_its_compilers_rest() -> None:
    run = Jvm([10] * 12 + [20, 25], [0.5] * 7).measured()
    assert run.samples["tiny_per_s"] == {"kafka": [20, 25]} and run.cold == {}


def test_rounds_in_which_a_jvm_compiles_are_replaced_by_those_of_the_next_try(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("compat.bench.run.machine_speed", iter([1, 2, 30, 40]).__next__)
    warming = [10] * 9
    run = Jvm([*warming, 10, 20, *warming, 20, 21], [0] * 9 + [0.5] * 2).measured(is_thorough=True)
    assert run.samples["tiny_per_s"] == {"kafka": [20, 21]} and run.cold == {}
    assert run.machine_speeds == {"tiny_per_s": 35}


def test_a_noisy_jvm_gets_more_rounds() -> None:
    run = Jvm([*[10] * 9, 10, 20, 19, 21, 20], []).measured(is_thorough=True)
    assert run.samples["tiny_per_s"] == {"kafka": [10, 20, 19, 21]}


class Replaying(Subject):
    """Each side repeats its list of results. `turns` records the order of all turns."""

    needs_warming = False

    def __init__(self, metric: str, turns: list[str] | None = None, **results: Sequence[float]) -> None:
        self.name, self.turns = metric, [] if turns is None else turns
        self._results = {name: itertools.cycle(values) for name, values in results.items()}

    def measure(self, side: Side, length: Length) -> Figures:
        self.turns.append(f"{self.name} {side.name}")
        return {self.name: next(self._results[side.name])}


@pytest.mark.parametrize(
    ("metric", "klamm", "kafka", "rounds"),
    [
        pytest.param("tiny_per_s", [20, 21], [10], 4, id="steady"),
        pytest.param("tiny_per_s", [24, *[20] * 9], [10], 5, id="one more is enough"),
        pytest.param("tiny_per_s", [10, 30], [10], 10, id="never certain"),
        pytest.param("tiny_per_s", [20, 40], [10, 20], 10, id="steady ratio to a noisy baseline"),
        pytest.param("many_connections_p99_ms", [10, 30], [10], 4, id="no ratio is published"),
    ],
)
def test_a_thorough_run_adds_rounds_while_a_ratio_is_uncertain(
    metric: str, klamm: list[float], kafka: list[float], rounds: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("compat.bench.run.machine_speed", lambda: 1.0)  # measuring it before each turn takes seconds
    for is_thorough, expected in (True, rounds), (False, 4):
        run = Run(4, TURN, is_thorough=is_thorough)
        run.measure(Replaying(metric, klamm=klamm, kafka=kafka), sides(["klamm", "kafka"]))
        assert [len(values) for values in run.samples[metric].values()] == [expected, expected]


def test_subjects_that_are_measured_together_share_their_rounds() -> None:
    run = Run(2, TURN)
    turns: list[str] = []
    run.measure_together({Replaying("x", turns, a=[1], b=[2]): sides("ab"), Replaying("y", turns, a=[3]): sides("a")})
    assert turns == ["x a", "x b", "y a", "y a", "x b", "x a"]
    assert run.samples == {"x": {"a": [1, 1], "b": [2, 2]}, "y": {"a": [3, 3]}}


def test_small_requests_with_and_without_tls_are_measured_together() -> None:
    groups = [[subject.name for subject in group] for group in in_groups(PUBLISHED)]
    assert [group for group in groups if len(group) > 1] == [["tls-tiny", "tiny"]]
    assert [name for group in groups for name in group] == [subject.name for subject in PUBLISHED]


def test_servers_run_only_while_their_subjects_are_measured(monkeypatch: pytest.MonkeyPatch) -> None:
    events: list[str] = []

    class Servers:
        def __init__(self, makers: object, loadgen: object, kind: str | None, warm_s: float) -> None:
            self.kind, self.started = kind or "plain", dict[str, Side]()
            events.append(f"start {self.kind}")

        def side(self, name: str, subject: Subject) -> None:
            pass

        def close(self) -> None:
            if f"stop {self.kind}" not in events:
                events.append(f"stop {self.kind}")

    monkeypatch.setattr("compat.bench.__main__.Servers", Servers)
    monkeypatch.setattr("compat.bench.__main__.loadgen", Path)
    monkeypatch.setattr(Run, "measure_together", lambda _, subjects: events.append("+".join(s.name for s in subjects)))
    options = parse([])
    options.subjects = [SUBJECTS[name] for name in ("tls-produce-16k", "tls-tiny", "tiny", "fetch")]
    _one_node(options, Run(1, TURN), 0)
    assert events == ["start tls", "tls-produce-16k", "start plain", "tls-tiny+tiny", "stop tls", "fetch", "stop plain"]


def test_a_jvm_is_cold_if_its_time_is_up_or_its_compilers_return() -> None:
    assert "still warming up" in Jvm([], []).measured(warm_s=1e-9).cold["tiny_per_s"]
    assert Jvm([10] * 11, [0] * 9 + [0.5, 0.5]).measured().cold == {"tiny_per_s": "was still compiling"}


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


@pytest.mark.only_in_all("only a benchmark uses these clients")
@pytest.mark.needs("go", "java")
@pytest.mark.parametrize("subject", [LibrdkafkaTransactions(), ExactlyOnce()], ids=lambda subject: subject.name)
def test_a_transactional_client_commits_what_it_counts(pure: brokers.Klamm, subject: ClientSends) -> None:
    side = Side(pure, loadgen())
    side.create_named(topic := subject.name, subject.sender.partitions)
    sending = SenderProcess(subject.sender, side.bootstrap, topic)
    try:
        count = sum(sending.steps(0) for _ in range(3))
    finally:
        sending.close()
    consumer = Consumer({"bootstrap.servers": pure.bootstrap, "group.id": "reader", "enable.partition.eof": True})
    consumer.assign([TopicPartition(topic, number, 0) for number in range(10)])
    read = [0, 0]  # records, and ends of partitions
    while read[1] < 10:
        message = consumer.poll(30)
        assert message is not None
        read[message.error() is not None] += 1
    consumer.close()
    assert read[0] == (1000 + count if isinstance(subject, ExactlyOnce) else 100 * count)


WITH_GOALS = {"librdkafka_lz4": "v10, acks=all, lz4", "aiokafka_12": "v7, acks=all, producer id"}


@pytest.mark.needs("go")
@pytest.mark.parametrize("key", WITH_GOALS)
def test_a_client_sends_what_its_row_says(pure: brokers.Klamm, key: str) -> None:
    """In particular, it really compresses, and really puts 12 partitions into one request."""
    (sender,) = (sender for sender in SENDERS if sender.key == key)
    side = Side(pure, loadgen())
    assert report.form(sent_by(sender, side)) == WITH_GOALS[key]
