"""Tests that the comparison detects injected bugs, and finds no difference between two real Kafka brokers."""

from __future__ import annotations

from itertools import count

import pytest

from compat.harness.providers import OwnedTarget, PlainKlamm, klamm_defaults
from compat.kit.bug_list import FAULTS
from compat.kit.case_comparison import CaseResult, run_case
from compat.kit.differential.card import Card
from compat.kit.differential.cases import all_cases
from compat.kit.differential.known import KNOWN
from compat.kit.injected_bugs import BuggyKlamm
from compat.kit.pairs import SETTINGS, pair_of

CASES = all_cases()
pytestmark = [pytest.mark.not_in_ci("starts real Kafka"), pytest.mark.needs("java", "mvn")]


_RUNS = count()


def _ran(left: OwnedTarget, right: OwnedTarget, case: str) -> CaseResult:
    """Run the case with new names of topics and groups, because the brokers are shared."""
    pair = pair_of(left, right)
    ran = run_case(pair, case, CASES[case], pair.plan()._replace(token=f"kit-{next(_RUNS):06x}-"))
    assert not ran.broken
    return ran


def _unexplained(left: OwnedTarget, right: OwnedTarget, case: str) -> list[str]:
    ran = _ran(left, right, case)
    return [found.path for found in Card(KNOWN).add(case, ran.left, ran.differences)]


@pytest.mark.parametrize("name", FAULTS)
def test_injected_fault_is_found(name: str, kafka: OwnedTarget) -> None:
    settings = {**klamm_defaults(), **SETTINGS}
    for klamm, has_fault in ((PlainKlamm(settings), False), (BuggyKlamm(name, settings), True)):
        try:
            with klamm:
                assert bool(_unexplained(klamm, kafka, FAULTS[name].case)) == has_fault
        finally:
            klamm.remove()


@pytest.mark.parametrize("case", sorted({fault.case for fault in FAULTS.values()}))
def test_kafka_equals_itself(case: str, kafka: OwnedTarget, other_kafka: OwnedTarget) -> None:
    ran = _ran(other_kafka, kafka, case)
    assert ran.differences == []
    assert len(ran.left) > 1
