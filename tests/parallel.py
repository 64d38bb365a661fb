"""Runs test files in parallel pytest processes, and prints one summary.

pytest-xdist would take an extra minute of CPU time, because each of its workers collects all tests and reports each
result to a controller.
"""

import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from tests import times
from tests.tiers import UNRECORDED, shares_of

WORKERS = min((os.cpu_count() or 1) + 3, 8)
"""How many processes run at a time. They are more than the cores, because tests wait for about 60 % of their time."""
PRINTED_TESTS = 10
NO_TESTS = 5
"""The status of pytest if its options select none of these files' tests."""
OUTCOMES = ("passed", "failed", "error", "skipped", "xfailed", "xpassed", "deselected", "warning")
PASSED, FAILED, NOTHING = "OK", "FAILED", "NO TEST HAS RUN"
SILENT_OPTIONS = {"--many-descriptors", "--ci", "--landing", "-x", "--exitfirst"}
"""Any other option of pytest may ask for output, as `-rs` and `--durations` do."""


class Result(NamedTuple):
    """What one pytest process has done."""

    share: tuple
    status: int
    output: str
    costs: dict

    @property
    def summary(self):
        """The last line, such as "3 passed, 1 skipped", or "" if pytest has printed none."""
        summaries = re.findall(r"^[= ]*(\d.*) in \d+\.\d+s", self.output, re.MULTILINE)
        return summaries[-1] if summaries else ""

    @property
    def outcomes(self):
        counts = re.findall(rf"(\d+) ({'|'.join(OUTCOMES)})", self.summary)
        return Counter({name: int(count) for count, name in counts})

    @property
    def failures(self):
        """The lines that name what has failed."""
        # Code under test can end the process with status 0, by os._exit or pytest.exit.
        has_ended_early = not self.summary or "! _pytest.outcomes.Exit" in self.output
        if self.status == 0 and has_ended_early:
            return [f"{self._process} exited without a summary, or before it had run all its tests"]
        if self.status in (0, NO_TESTS):
            return []
        lines = self.output.rpartition(" short test summary info ")[2].splitlines()
        named = [line for line in lines if re.match(r"(FAILED|ERROR) (tests|compat|tools)", line)]
        return named or [f"{self._process} exited with status {self.status}"]

    @property
    def _process(self):
        return f"the pytest process of {' '.join(self.share)}"


class Processes:
    """Runs each share in a pytest process. With pytest's `-x`, the first failure interrupts the other processes."""

    def __init__(self, options):
        self.percentages = {}
        self._options = options
        self._stops_early = "-x" in options or "--exitfirst" in options
        self._lock = threading.Lock()
        self._started = []
        self._is_stopped = False

    def run(self, share):
        """Return the share's result, or None if another share's failure has stopped it."""
        with ExitStack() as cleanup:
            folder = tempfile.mkdtemp()
            cleanup.callback(shutil.rmtree, folder, ignore_errors=True)
            table = Path(folder, "times.tsv")
            process = self._start([*self._options, f"--times={table}", *share], folder)
            if process is None:
                return None
            with process:
                output = "".join(self._lines_with_progress(process, share))
            result = Result(share, process.returncode, re.sub(r"\x1b\[[0-9;]*m", "", output), times.read(table))
            if result.failures and not self._is_stopped:
                cleanup.pop_all()
                print(f"The files of the failed tests are kept in {folder}.")
        self.percentages[share] = 100
        if self._is_stopped:
            return None
        if result.failures or result.outcomes["warning"] or set(self._options) - SILENT_OPTIONS:
            print(f"\n{output}", flush=True)
        if result.failures and self._stops_early:
            self.interrupt_all()
        return result

    def start_no_more(self):
        with self._lock:
            self._is_stopped = True

    def _start(self, arguments, folder):
        command = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", *arguments]
        with self._lock:
            if self._is_stopped:
                return None
            process = subprocess.Popen(
                command,
                # Processes with the same root fail when they remove the same old folder there.
                env={**os.environ, "PYTEST_DEBUG_TEMPROOT": folder},
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                errors="replace",
            )
            self._started.append(process)
            return process

    def _lines_with_progress(self, process, share):
        for line in process.stdout:
            if progress := re.search(r"\[ *(\d+)%\]\S*$", line):
                self.percentages[share] = int(progress[1])
            yield line

    def interrupt_all(self):
        self.start_no_more()
        for process in self._started:
            # After SIGINT, pytest still stops the servers of its fixtures. Windows cannot send that to one process.
            process.send_signal(signal.SIGTERM if sys.platform == "win32" else signal.SIGINT)


def _run_shares(shares, costs, options):
    """Run the shares side by side, and print their progress until all are done."""
    began = time.monotonic()
    # 0.1 s for each file keeps the sum above zero.
    weights = {share: sum(costs.get(file, UNRECORDED).wall_s + 0.1 for file in share) for share in shares}
    processes = Processes(options)
    is_terminal = sys.stdout.isatty()

    def pass_on(_number, _frame):
        processes.interrupt_all()
        raise KeyboardInterrupt

    signal.signal(signal.SIGTERM, pass_on)
    # A shell starts a background job with SIGINT ignored. The pytest processes would inherit that, and not stop.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    with ThreadPoolExecutor(WORKERS) as workers:
        running = [workers.submit(processes.run, share) for share in shares]
        try:
            while wait(running, 1 if is_terminal else 15).not_done:
                done = sum(weights[share] * processes.percentages.get(share, 0) for share in shares)
                percent = done / sum(weights.values())
                state = f"about {percent:.0f} % of the tests are done" if done else "the first tests are running"
                print(f"{time.monotonic() - began:3.0f} s: {state:35}", end="\r" if is_terminal else "\n", flush=True)
        except KeyboardInterrupt:
            processes.start_no_more()  # the terminal has interrupted those that run
            raise
        finally:
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
    if is_terminal:
        print(" " * 45, end="\r")
    return [result for each in running if (result := each.result()) is not None]


def _costs_of(results):
    return {row: cost for result in results for row, cost in result.costs.items()}


def _print_most_expensive(costs):
    by_wall_time = sorted(costs.items(), key=lambda item: item[1].wall_s, reverse=True)
    print("The most expensive tests:")
    for row, cost in by_wall_time[:PRINTED_TESTS]:
        name = f"{row.file}: its import and its cheap tests" if row.test == row.file else row.test
        print(f"{cost.wall_s:6.1f} s, {cost.cpu_s:5.1f} s of CPU  {name}")


def _verdict(results):
    if any(result.failures for result in results):
        return FAILED
    return PASSED if any(result.status == 0 for result in results) else NOTHING


def run_files(files, options, *, records_times=False, failures_file=None):
    """Run the files with these options of pytest. Return PASSED, FAILED or NOTHING."""
    runs = (times.LANDING,) if "--landing" in options else (times.LANDING, times.ALL)
    recorded = times.by_file(times.read(times.RECORDED), runs)
    shares = shares_of(files, recorded, WORKERS)
    expected_s = sum(recorded.get(file, UNRECORDED).wall_s for file in files) / WORKERS
    print(f"test files: {len(files)}; processes at a time: {WORKERS}; expected: {expected_s:.0f} s or more", flush=True)
    began = time.monotonic()
    results = _run_shares(shares, recorded, options)
    if measured := _costs_of(results):
        _print_most_expensive(measured)
    if records_times:
        times.record(_costs_of(result for result in results if not result.failures), runs)
    failures = sorted(line for result in results for line in result.failures)
    for line in failures:  # the output of later processes has scrolled these away
        print(line)
    if failures_file:
        with open(failures_file, "a", encoding="utf-8") as file:
            file.writelines(f"{line}\n" for line in failures)
    if len(results) < len(shares):
        print("The run was stopped at its first failure.")
    verdict = _verdict(results)
    if verdict == NOTHING:
        print("The paths have no test files, or marks and options have deselected or skipped all their tests.")
    totals = sum((result.outcomes for result in results), Counter())
    counts = ", ".join(f"{totals[name]} {name}" for name in OUTCOMES if totals[name] or name == "passed")
    print(f"{verdict}: {counts} in {time.monotonic() - began:.0f} s", flush=True)
    return verdict
