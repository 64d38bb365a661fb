"""Mutation testing: injects one-line bugs into a subject's source files, and lists those that its tests miss.

`subjects.toml` has the sources and tests of each subject. `SUBJECT.toml` lists the accepted surviving mutants with
reasons, and any other survivor fails the run. The tests are collected once. Each mutant is a fork of that process with
one function replaced, and runs only the tests that reach its line, quickest first.
"""

import argparse
import functools
import gc
import os
import resource
import signal
import sys
import time
import tomllib
from importlib import import_module
from pathlib import Path
from types import FunctionType

import coverage
import pytest
from _pytest.runner import runtestprotocol

from tests.mutants.changes import mutants_of

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
SUBJECTS = tomllib.loads((HERE / "subjects.toml").read_text())
_CACHE = type(functools.cache(len))
MEMORY_BYTES = 4 << 30
"""For a mutant, whose loop may never end."""


class Trial:
    """A plugin of pytest that takes the place of its loop over the tests."""

    def __init__(self, sources, mutants, options):
        self.sources, self.mutants, self.options = sources, mutants, options
        self.seconds, self.tests_at, self.survivors = {}, {}, []

    def pytest_runtestloop(self, session):
        self._measure(session.items)
        paths = set(map(str, self.sources))
        gc.unfreeze()  # frozen objects are not listed
        for each in gc.get_objects():
            if type(each) is _CACHE and getattr(each.__wrapped__, "__module__", "").startswith("klamm."):
                each.cache_clear()  # or a mutant would get the results of the function without the bug
        live = [each for each in gc.get_objects() if type(each) is FunctionType and each.__code__.co_filename in paths]
        gc.freeze()
        running = {}
        for mutant in self.mutants:
            if len(running) >= self.options.jobs:
                self._wait(running)
            if pid := os.fork():
                running[pid] = mutant
                continue
            try:
                os._exit(0 if self._survives(mutant, live) else 1)
            finally:
                os._exit(2)
        while running:
            self._wait(running)
        return True

    def _measure(self, items):
        """Run the tests without a bug, for their times and the lines that they reach."""
        measured = coverage.Coverage(data_file=None, config_file=False, include=list(map(str, self.sources)))
        with measured.collect():
            for at, item in enumerate(items):
                measured.switch_context(str(at))
                began = time.perf_counter()
                if not _passes(item, items[at + 1] if at + 1 < len(items) else None):
                    pytest.exit(f"{item.nodeid} fails without a mutant", 2)
                self.seconds[item] = time.perf_counter() - began
        for path in map(str, self.sources):
            for line, contexts in measured.get_data().contexts_by_lineno(path).items():
                self.tests_at[path, line] = {items[int(at)] for at in contexts if at}

    def _survives(self, mutant, live):
        for descriptor in (1, 2):
            os.dup2(os.open(os.devnull, os.O_WRONLY), descriptor)
        resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES, MEMORY_BYTES))
        code = mutant.code()
        (function, *_) = (each for each in live if _place(each.__code__) == _place(code))
        function.__code__ = code
        reached = {item for line in mutant.lines for item in self.tests_at.get((mutant.path, line), ())}
        left_s, tests = self.options.seconds, []
        for item in sorted(reached, key=self.seconds.get):
            if left_s > 0:
                tests.append(item)
                left_s -= self.seconds[item]
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        for item, following in zip(tests, [*tests[1:], None], strict=False):
            # A loop without an end is found by its CPU time, as a busy machine must not count as a test.
            signal.setitimer(signal.ITIMER_PROF, 10 * self.seconds[item] + 3)
            signal.alarm(int(10 * self.seconds[item]) + 30)
            if not _passes(item, following):
                return False
        return True

    def _wait(self, running):
        pid, status = os.wait()
        mutant = running.pop(pid, None)
        if mutant is not None and os.waitstatus_to_exitcode(status) == 2:
            pytest.exit(f"the mutant cannot be made: {mutant.name}", 2)
        if mutant is not None and status == 0:
            self.survivors.append(mutant)


def _place(code):
    return code.co_filename, code.co_qualname, code.co_firstlineno


def _passes(item, following):
    return not any(report.failed for report in runtestprotocol(item, log=False, nextitem=following))


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.mutants", description=__doc__)
    parser.add_argument("subject", choices=SUBJECTS)
    parser.add_argument("--only", type=Path, metavar="FILE", help="the mutants that an earlier output in FILE names")
    parser.add_argument("--seconds", type=float, default=8, help="the time for the tests of one mutant (default: 8)")
    parser.add_argument("--jobs", type=int, default=2, help="mutants at a time (default: 2)")
    options = parser.parse_args()
    subject, file = SUBJECTS[options.subject], HERE / f"{options.subject}.toml"
    reasons = tomllib.loads(file.read_text()) if file.exists() else {}
    left = {name for names in reasons.values() for name in names}
    sources = [ROOT / source for source in subject["sources"]]
    for source in subject["sources"]:
        import_module(source.removesuffix(".py").replace("/", "."))
    mutants = [mutant for source in sources for mutant in mutants_of(source)]
    if stale := left - {mutant.name for mutant in mutants}:
        parser.error(f"{file.name} lists mutants that no longer exist:\n" + "\n".join(sorted(stale)))
    if options.only:
        named = {line.partition("  ")[2] for line in options.only.read_text().splitlines()}
        mutants = [mutant for mutant in mutants if mutant.name in named]
    if not mutants:
        parser.error("there is no mutant to try" + (f": {options.only} names none" if options.only else ""))
    trial = Trial(sources, [mutant for mutant in mutants if mutant.name not in left], options)
    tests = [str(path) for pattern in subject["tests"] for path in sorted(ROOT.glob(pattern))]
    if status := pytest.main(["-qq", "--assert=plain", "--tb=no", "-p", "no:cacheprovider", *tests], [trial]):
        return status
    for mutant in sorted(trial.survivors, key=lambda mutant: (mutant.path, mutant.lines[0])):
        print(f"{mutant.lines[0]}  {mutant.name}")
    alive, tried = len(trial.survivors), len(trial.mutants)
    print(f"{len(mutants)} mutants: {tried - alive} caught, {len(mutants) - tried} left with a reason, {alive} survive")
    return 1 if alive else 0


if __name__ == "__main__":
    sys.exit(main())
