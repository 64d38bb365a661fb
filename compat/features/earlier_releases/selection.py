"""Decides which tests of a release CI runs."""

from __future__ import annotations

from collections.abc import Mapping, Sequence, Set

from compat.features.earlier_releases.verdict import SLOW, UNCHANGED, AllowedFailure


def select(
    fingerprints: Mapping[str, str], covered: Set[str], slow: Set[str], exceptions: Sequence[AllowedFailure]
) -> tuple[dict[str, str], set[str]]:
    """Return the reason for each skipped test function, and the fingerprints that are covered after this release.

    `covered` has the fingerprints of the tests that must pass in a later tree. `slow` has node ids.
    """
    skipped = {}
    now_covered = set(covered)
    for node_id, fingerprint in fingerprints.items():
        # A test that may fail cannot find a break. `--all` runs it to see whether its exception is stale.
        may_fail = any(each.covers(node_id) for each in exceptions)
        has_excepted_case = any(each.test.startswith(f"{node_id}[") for each in exceptions)
        if fingerprint in now_covered:
            skipped[node_id] = UNCHANGED
        elif may_fail or node_id in slow:
            skipped[node_id] = SLOW
        elif not has_excepted_case:
            now_covered.add(fingerprint)
    return skipped, now_covered
