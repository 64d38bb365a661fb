"""Runs a few sequences of each kind, including the seeds that once found a difference."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from compat.kit.differential.sequences.running import play_all
from compat.kit.differential.sequences.sides import Side, started

pytestmark = pytest.mark.not_in_ci("starts real Kafka")

SEEDS = {
    "classic": [2, 3, 6],  # requests behind a waiting one
    "consumer": [0, 1, 15, 24],  # refused joins; classic members that sync while an assignment waits
    "share": [4, 12, 13, 15, 19, 22],  # gaps, a request behind a waiting fetch, an added partition, an old epoch
    "streams": [5, 9, 17, 59, 77],  # static members that come back; two requests for a shutdown
    "transactions": [2, 3],  # a request behind a waiting Fetch
}


@pytest.fixture(scope="module")
def pairs() -> Iterator[list[tuple[Side, Side]]]:
    with started(jobs=3) as running:
        yield running


@pytest.mark.parametrize("kind", SEEDS)
def test_klamm_responds_like_kafka(pairs: list[tuple[Side, Side]], kind: str) -> None:
    for seed, outcome in play_all(pairs, kind, SEEDS[kind]):
        assert not outcome.difference, "\n".join(
            [f"--kind {kind} --seed {seed}", *outcome.steps[-20:], outcome.difference]
        )
        assert outcome.compared > 10
