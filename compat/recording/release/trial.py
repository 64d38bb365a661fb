"""Step 4: report what still differs. Runs the tests that compare klamm's tables with the corpus, then the kit's cases.

A difference from the new release counts only if klamm also differs from the older release. Otherwise klamm just behaves
like the older release, and the page from step 2 shows why.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Final

from compat.harness import providers
from compat.harness.kafka_jars import ROOT
from compat.harness.releases import Release, ReleaseTarget
from compat.kit import pairs
from compat.kit.case_comparison import run_case
from compat.kit.differential.card import Card
from compat.kit.differential.cases import SPECIAL, CaseFunction, all_cases
from compat.kit.differential.comparing import Difference, describe
from compat.recording.release import record

_TESTS: Final = ("tests/kproto", "tests/metadata/test_features.py", "tests/server/config")
_SHOWN_TESTS: Final = 60
_LINES_A_CASE: Final = 12
_COLUMNS: Final = "300"
"""pytest cuts the reason of a failure at the width of the terminal."""


def failed_tests(tests: Sequence[str] = _TESTS) -> list[str]:
    """The names of the tests that fail on the present tree, each with its reason."""
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "--tb=line", "-rfE", *tests],
        cwd=ROOT, env={**os.environ, "COLUMNS": _COLUMNS}, capture_output=True, text=True, check=False,
    )  # fmt: skip
    failed = [line for line in done.stdout.splitlines() if line.startswith(("FAILED ", "ERROR "))]
    return failed or ([] if done.returncode == 0 else [(done.stdout + done.stderr)[-2000:]])


def run(version: str, older: str, only: Sequence[str] = ()) -> int:
    """Print what fails and what differs; 1 if there is anything. `only`: patterns for the names of cases."""
    for release in (version, older):
        record.jars(release)
    failed = failed_tests()
    print("".join(f"{line}\n" for line in failed[:_SHOWN_TESTS]) + f"{len(failed)} failed tests", flush=True)
    cases = {name: case for name, case in all_cases().items() if name not in SPECIAL and _is_named(name, only)}
    new = _differences(version, cases)
    old = _differences(older, {name: cases[name] for name in new})
    differing = {name: [*shared(found, old.get(name, ()))] for name, found in new.items()}
    for name, found in differing.items():
        if found:
            print(f"{name}\n" + "".join(f"  {line}\n" for line in describe(found)[:_LINES_A_CASE]))
    followers = [name for name, found in differing.items() if not found]
    print(f"{len(cases)} cases: klamm differs from {version} and {older} in {len(new) - len(followers)}")
    if followers:
        print(f"klamm does as {older}, not as {version}, in: {', '.join(followers)}")
    return 1 if failed or new else 0


def _is_named(name: str, only: Sequence[str]) -> bool:
    return not only or any(fnmatchcase(name, pattern) for pattern in only)


def _differences(version: str, cases: Mapping[str, CaseFunction]) -> dict[str, list[Difference]]:
    """The cases in which klamm differs from a release without a known reason."""
    if not cases:
        return {}
    right = ReleaseTarget(Release(version, f"kafka-{version}"), pairs.SETTINGS)
    card = Card()
    found = {}
    with pairs.started(providers.make("klamm", pairs.SETTINGS), right, ends={}) as pair:
        plan = pair.plan(is_short=True)
        for name, case in cases.items():
            ran = run_case(pair, name, case, plan)
            if unexplained := card.add(name, ran.left, ran.differences, ran.cut):
                found[name] = unexplained
    return found


def shared(found: Sequence[Difference], other: Sequence[Difference]) -> Iterator[Difference]:
    """The differences at places where klamm differs from the other release, too."""
    places = {(row.api, row.version, row.note, row.path) for row in other}
    return (row for row in found if (row.api, row.version, row.note, row.path) in places)
