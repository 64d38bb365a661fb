"""Checks the results of a client library's own tests against lists of expected results.

`tests.allow` lists the tests that must pass on klamm. Tests are never removed from it. Three other files list the tests
that may fail, each with a reason after `#`:

- `tests.later`: the test needs a feature that klamm does not have yet.
- `tests.explained`: the test shows a known difference (docs/reference/differences.md).
- `tests.unfit`: the test fails or is flaky on real Kafka too.

Real Kafka must pass every test that is not in `tests.unfit`. That confirms that the tests are set up correctly.
"""

from __future__ import annotations

import json
import sys
import time
from collections import Counter
from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from typing import NamedTuple

from compat.clients.suites import Result, read_list

Run = Callable[[Collection[str] | None], Result]
"""A function that runs the named tests, or all tests if it is given None."""


class Lists(NamedTuple):
    """The `tests.*` lists of one suite. Each maps a test name to the reason why it is listed."""

    allow: Mapping[str, str]
    later: Mapping[str, str]
    explained: Mapping[str, str]
    unfit: Mapping[str, str]

    @classmethod
    def of(cls, folder: Path) -> Lists:
        """Read the `tests.*` files in a folder. Raises ValueError if a test is on two lists."""
        files = [folder / f"tests.{name}" for name in cls._fields]
        lists = cls(*(read_list(file) if file.exists() else {} for file in files))
        counted = Counter(name for one in lists for name in one)
        if twice := sorted(name for name, count in counted.items() if count > 1):
            raise ValueError(f"on two lists of {folder.name}: {', '.join(twice)}")
        return lists

    def required(self, target: str) -> set[str]:
        """Return the tests that must pass on `target`, which is "klamm" or "kafka"."""
        return {*self.allow, *self.later, *self.explained} if target == "kafka" else {*self.allow}

    def reason(self, test: str) -> str:
        """Return why a test need not pass on klamm, or "" if no list gives a reason."""
        return self.later.get(test) or self.explained.get(test) or self.unfit.get(test) or ""

    def sorted_out(self, target: str, result: Result) -> Result:
        """Return a copy of `result` in which a failed test counts as skipped if it is not required to pass.

        `target` is "klamm" or "kafka", and determines which tests are required.
        """
        known = {name for name in result.failed if name not in self.required(target)}
        return Result(
            result.passed,
            {name: why for name, why in result.failed.items() if name not in known},
            {**result.skipped, **{name: f"{self.reason(name)} [{result.failed[name]}]" for name in known}},
        )


def merged(first: Result, second: Result) -> Result:
    """Combine two runs. If a test ran in both, its second result counts."""
    again = {*second.passed, *second.failed, *second.skipped}
    return Result(
        [name for name in first.passed if name not in again] + list(second.passed),
        {name: why for name, why in first.failed.items() if name not in again} | dict(second.failed),
        {name: why for name, why in first.skipped.items() if name not in again} | dict(second.skipped),
    )


def run_and_check(
    suite: str, version: str, target: str, lists: Lists, run: Run, wanted: Collection[str] | None = None
) -> int:
    """Run the tests, print all results other than expected passes, and then print the totals as a line of JSON.

    Returns the exit status, which is 1 if a required test did not pass or if no test passed. Required tests that did
    not pass are retried once without the others, because clients' own tests have timeouts of a second or two that a
    busy machine can miss.
    """
    began = time.monotonic()
    required = lists.required(target) if wanted is None else lists.required(target) & set(wanted)
    result = run(wanted)
    reasons = {**result.skipped, **result.failed}
    if again := sorted(required & reasons.keys()):
        for name in again:
            print(f"once more, alone: {name}: {reasons[name]}", flush=True)
        result = merged(result, run(again))
    lost = required - set(result.passed)
    _tell(lists, target, result, lost)
    summary = {
        "suite": suite, "version": version, "target": target, "seconds": round(time.monotonic() - began, 1),
        "passed": len(result.passed), "failed": len(result.failed), "skipped": len(result.skipped),
        "required": len(required), "required_but_not_passed": len(lost),
    }  # fmt: skip
    print(json.dumps(summary))
    sys.stdout.flush()
    return 1 if lost or not result.passed else 0


def _tell(lists: Lists, target: str, result: Result, lost: set[str]) -> None:
    for verdict, reasons in (("failed", result.failed), ("skipped", result.skipped)):
        for name in sorted(reasons.keys() - lost):
            known = lists.reason(name)
            print(f"{verdict:8} {name}: {f'{known} [{reasons[name]}]' if known else reasons[name]}")
    for name in sorted(set(result.passed) - lists.required(target) - lists.unfit.keys()):
        print(f"passes now, belongs into tests.allow: {name}")
    reasons = {**result.skipped, **result.failed}
    for name in sorted(lost):
        print(f"MUST PASS {name}: {reasons.get(name, 'did not run')}")
