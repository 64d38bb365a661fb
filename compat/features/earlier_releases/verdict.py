"""Compares the outcomes of a release's tests with the list of exceptions."""

from __future__ import annotations

import tomllib
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

KINDS = ("internals", "wrong result")
UNCHANGED = "functions unchanged in a later tree"
UNCHANGED_IN_ALL = "functions unchanged in the checkout, where only `.ci/run all` runs them"
INTERNALS = "functions that use internals"
SLOW = "functions left to --all"
SOAK_CASE = "cases left to --all"
ONLY_IN_ALL_CASE = "cases marked only_in_all"
NOT_RUN = "excepted cases"
_SKIP_REASONS = (INTERNALS, UNCHANGED, UNCHANGED_IN_ALL, SLOW, SOAK_CASE, ONLY_IN_ALL_CASE, NOT_RUN)
"""The reasons for which this check skips a test."""


@dataclass(frozen=True)
class AllowedFailure:
    """A test that may fail. `test` is a file, a test function, or one case of it; a final * stands for any text.

    `is_run` is false for a test that would not end, or that fails only by chance.
    """

    release: str
    test: str
    is_run: bool = True

    def covers(self, node_id: str) -> bool:
        if self.test.endswith("*"):
            return node_id.startswith(self.test[:-1])
        return node_id == self.test or node_id.startswith((f"{self.test}::", f"{self.test}["))


def read_exceptions(text: str, releases: Sequence[str]) -> list[AllowedFailure]:
    """Parse exceptions.toml. Raises ValueError for an entry without a valid kind, a reason, or a known release."""
    exceptions = []
    for entry in tomllib.loads(text).get("exception", ()):
        name = f"the exception for {entry.get('tests', ['no test'])[0]}"
        if entry.get("kind") not in KINDS or not entry.get("reason"):
            raise ValueError(f"{name} needs a reason, and a kind: {' or '.join(KINDS)}")
        if not entry.get("tests") or not entry.get("releases") or not set(entry["releases"]) <= set(releases):
            raise ValueError(f"{name} needs tests, and releases out of {', '.join(releases)}")
        is_run = entry.get("run", True)
        exceptions += [
            AllowedFailure(release, test, is_run) for release in entry["releases"] for test in entry["tests"]
        ]
    return exceptions


@dataclass
class Verdict:
    """The result for one release. It has passed if `problems` is empty."""

    release: str
    counts: Counter[str] = field(default_factory=Counter)
    problems: list[str] = field(default_factory=list)

    def __str__(self) -> str:
        passed, excepted, failed = (self.counts[name] for name in ("passed", "excepted", "failed"))
        text = (
            f"{self.release}: {passed + excepted + failed} ran, {passed} passed, {excepted} excepted, {failed} failed"
        )
        others = [f"{self.counts[name]} {name}" for name in (*_SKIP_REASONS, "skipped") if self.counts[name]]
        return f"{text}; not run: {', '.join(others)}" if others else text


def judge(release: str, outcomes: Mapping[str, Sequence[str]], exceptions: Sequence[AllowedFailure]) -> Verdict:
    """Count the outcomes. `outcomes` has, by node id, "passed", "failed" or "skipped", and the details."""
    verdict, own = Verdict(release), [each for each in exceptions if each.release == release]
    for node_id, (outcome, details) in sorted(outcomes.items()):
        is_excepted = any(each.covers(node_id) for each in own)
        if outcome == "skipped":
            verdict.counts[details if details in _SKIP_REASONS else outcome] += 1
            if "could not import" in details:  # the message of pytest.importorskip
                verdict.problems.append(f"{release} {node_id} lacks a package: {details}")
            continue
        verdict.counts["excepted" if is_excepted and outcome == "failed" else outcome] += 1
        if outcome == "failed" and not is_excepted:
            verdict.problems.append(f"{release} {node_id} fails:\n{details}")
        elif outcome == "passed" and is_excepted:
            verdict.problems.append(f"{release} {node_id} passes: remove its stale exception")
    for each in own:
        function = each.test.partition("[")[0]
        details_of = [outcomes[node_id][1] for node_id in outcomes if each.covers(node_id) or node_id == function]
        if not details_of:
            verdict.problems.append(f"{release} has no test {each.test}: remove its stale exception")
        elif set(details_of) == {INTERNALS}:
            verdict.problems.append(f"{release} {each.test} uses internals, so it never runs: remove its exception")
    if not verdict.counts["passed"]:
        verdict.problems.append(f"{release}: no test ran and passed")
    return verdict
