"""Decides which tests of a release CI runs."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence, Set

from compat.features.earlier_releases.fingerprints import Function
from compat.features.earlier_releases.verdict import INTERNALS, SLOW, UNCHANGED, UNCHANGED_IN_ALL, AllowedFailure


def covered_by(current: Iterable[Function]) -> dict[str, str]:
    """Return the fingerprints of the checkout's tests that CI runs, each with the reason to skip an old twin."""
    in_ci = [each for each in current if not each.is_outside_ci]
    only_in_all = {each.fingerprint: UNCHANGED_IN_ALL for each in in_ci if each.is_only_in_all}
    return only_in_all | {each.fingerprint: UNCHANGED for each in in_ci if not each.is_only_in_all}


def of_internals(functions: Mapping[str, Function]) -> dict[str, str]:
    """Return the test functions that no run has, with the reason."""
    return {node_id: INTERNALS for node_id, function in functions.items() if function.internals}


def select(
    functions: Mapping[str, Function], covered: Mapping[str, str], slow: Set[str], exceptions: Sequence[AllowedFailure]
) -> tuple[dict[str, str], dict[str, str]]:
    """Return the reason for each skipped test function, and the fingerprints that are covered after this release.

    `covered` has the fingerprints of the tests that must pass in a later tree. `slow` has node ids.
    """
    skipped = of_internals(functions)
    now_covered = dict(covered)
    for node_id, function in functions.items():
        if node_id in skipped:
            continue
        # A test that may fail cannot find a break. `--all` runs it to see whether its exception is stale.
        may_fail = any(each.covers(node_id) for each in exceptions)
        has_excepted_case = any(each.test.startswith(f"{node_id}[") for each in exceptions)
        if reason := now_covered.get(function.fingerprint) or now_covered.get(function.fingerprint_of_all_cases):
            skipped[node_id] = reason
        elif may_fail or node_id in slow or function.is_outside_ci:
            skipped[node_id] = SLOW
        elif not has_excepted_case:
            now_covered[function.fingerprint] = UNCHANGED
    return skipped, now_covered
