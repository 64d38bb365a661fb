"""Measures what each test costs, and keeps the recorded costs in `.ci/times.tsv`. No test fails because of its time.

`pytest --times=FILE` writes the costs of its tests to that file. A test's CPU time includes that of the processes which
end during it. So a server that a whole file shares counts for the file's last test.
"""

import os
import time
from collections import defaultdict
from pathlib import Path
from typing import NamedTuple

import pytest

RECORDED = Path(__file__).parents[1] / ".ci/times.tsv"
OWN_ROW_MIN_S = 0.5
"""A cheaper test is added to its file's row, which also has the time of importing the file."""
HEADER = "wall_s\tcpu_s\tcases\trun\ttest"
LANDING, ALL = "landing", "all"
"""The values of the column `run`: LANDING for the cases that `.ci/run` runs, and ALL for the others."""
_NOT_FOR_LANDING = ("only_in_all", "not_in_ci", "soak")
_times, _monotonic = os.times, time.monotonic  # a test may replace the clocks


class Row(NamedTuple):
    test: str
    """The node id of a test function, or the path of a file."""
    run: str

    @property
    def file(self):
        return self.test.partition("::")[0]


class Cost(NamedTuple):
    wall_s: float = 0.0
    cpu_s: float = 0.0
    cases: int = 0

    def plus(self, other):
        return Cost(self.wall_s + other.wall_s, self.cpu_s + other.cpu_s, self.cases + other.cases)


def _clocks():
    now = _times()
    return _monotonic(), now.user + now.system + now.children_user + now.children_system


class Recorder:
    """The pytest plugin. It adds up the cases of each test function."""

    def __init__(self, path):
        self._path = path
        self._costs = defaultdict(Cost)

    def _measure(self, row, cases):
        wall_before_s, cpu_before_s = _clocks()
        try:
            return (yield)
        finally:
            wall_s, cpu_s = _clocks()
            self._costs[row] = self._costs[row].plus(Cost(wall_s - wall_before_s, cpu_s - cpu_before_s, cases))

    @pytest.hookimpl(wrapper=True)
    def pytest_make_collect_report(self, collector):
        if not isinstance(collector, pytest.Module):
            return (yield)
        return (yield from self._measure(Row(collector.nodeid, LANDING), cases=0))

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item):
        run = ALL if any(mark.name in _NOT_FOR_LANDING for mark in item.iter_markers()) else LANDING
        return (yield from self._measure(Row(item.nodeid.partition("[")[0], run), cases=1))

    def pytest_sessionfinish(self):
        write(self._path, _with_cheap_tests_merged(self._costs))


def _with_cheap_tests_merged(costs):
    merged = defaultdict(Cost)
    for row, cost in costs.items():
        is_cheap = max(cost.wall_s, cost.cpu_s) < OWN_ROW_MIN_S
        target = Row(row.file, row.run) if is_cheap else row
        merged[target] = merged[target].plus(cost)
    return merged


def table(rows):
    lines = [f"{cost.wall_s:.1f}\t{cost.cpu_s:.1f}\t{cost.cases}\t{row.run}\t{row.test}" for row, cost in rows]
    return "\n".join([HEADER, *lines])


def write(path, costs):
    path.write_text(f"{table(sorted(costs.items()))}\n", "utf-8", newline="\n")


def read(path):
    """Return a table's costs by row. A missing table is empty."""
    if not path.exists():
        return {}
    costs = {}
    for number, line in enumerate(path.read_text("utf-8").splitlines()[1:], start=2):
        try:
            wall_s, cpu_s, cases, run, test = line.split("\t")
            costs[Row(test, run)] = Cost(float(wall_s), float(cpu_s), int(cases))
        except ValueError:
            raise pytest.UsageError(f"{path}:{number} is not a row of the table; is a merge unfinished?") from None
    return costs


def by_file(costs, runs=(LANDING, ALL)):
    totals = {}
    for row, cost in costs.items():
        if row.run in runs:
            totals[row.file] = totals.get(row.file, Cost()).plus(cost)
    return totals


def record(measured, runs):
    """Replace the recorded rows of the measured files and runs, and drop those of files that no longer exist."""
    files = by_file(measured)
    kept = {}
    for row, cost in read(RECORDED).items():
        is_replaced = row.file in files and row.run in runs
        if not is_replaced and Path(row.file).exists():
            kept[row] = cost
    write(RECORDED, kept | measured)
