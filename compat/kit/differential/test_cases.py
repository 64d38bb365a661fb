"""Runs every case on both brokers. Each difference must be listed in `known.py`."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from compat.kit.case_comparison import CaseResult
from compat.kit.differential.card import Card
from compat.kit.differential.cases import all_cases
from compat.kit.differential.recording import failure
from tests.kit.short_cases import SHORT_CASES

CASES = all_cases()
REPLAYED = pytest.mark.only_in_all("tests/kit/test_kafka_responses.py compares the same case")


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=[REPLAYED] if name in SHORT_CASES else []) for name in CASES]
)
def test_case(name: str, compared: Callable[[str], CaseResult], card: Card) -> None:
    ran = compared(name)
    unexplained = card.add(name, ran.left, ran.differences, ran.cut, ran.skipped)
    unexplained += card.texts.add(name, ran.left, ran.right)
    assert not ran.broken, f"the case itself is wrong: {ran.broken}"
    if unexplained:
        pytest.fail(failure(name, unexplained), pytrace=False)


@pytest.mark.only_in_all("each case is still compared, and this only finds unused entries after all cases in one run")
def test_every_known_difference_is_met(request: pytest.FixtureRequest, card: Card) -> None:
    if card.cases < len(CASES) or request.config.getoption("--pair", "") not in ("", "klamm,kafka"):
        pytest.skip("only after all cases have run on klamm and Kafka")
    # What a random request runs into may depend on the state that Kafka's order of threads has left.
    assert [place for place in card.unused() if not str(place.case).startswith("random_requests.")] == []
