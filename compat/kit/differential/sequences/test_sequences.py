"""Runs a few sequences of each kind, including the seeds that once found a difference."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from compat.kit.differential.sequences.running import KINDS, play_all, play_with_restarts
from compat.kit.differential.sequences.sequence import RESTARTS
from compat.kit.differential.sequences.sides import Servers, started

pytestmark = pytest.mark.not_in_ci("starts real Kafka")

SEEDS = {
    "classic": [2, 3, 6],  # requests behind a waiting one
    "consumer": [0, 1, 15, 24],  # refused joins; classic members that sync while an assignment waits
    # gaps, a request behind a waiting fetch, an added partition, an old epoch, another member's record
    "share": [4, 12, 13, 15, 19, 22, 312],
    "share-state": [0, 2, 5],  # a lower count of delivered records; a count without a start offset; version 0
    "streams": [5, 9, 17, 59, 77],  # static members that come back; two requests for a shutdown
    "transactions": [2, 3],  # a request behind a waiting Fetch
}
SEEDS_WITH_RESTARTS = {
    "classic": [4, 5, 28],  # members that have changed their subscriptions
    "consumer": [0, 1, 2],
    "share": [0, 1, 2],
    "share-state": [0, 1, 2],
    "streams": [0, 1, 2],
    "transactions": [1, 3, 16, 37],  # DeleteRecords before a kill; a forgotten producer; a compacted abort
}


@pytest.fixture(scope="module")
def servers() -> Iterator[Servers]:
    with started(pair_count=3) as running:
        yield running


@pytest.mark.parametrize("kind", SEEDS)
def test_klamm_responds_like_kafka(servers: Servers, kind: str) -> None:
    for seed, outcome in play_all(servers, kind, SEEDS[kind]):
        assert not outcome.difference, "\n".join(
            [f"--kind {kind} --seed {seed}", *outcome.steps[-20:], outcome.difference]
        )
        assert outcome.compared > 10


@pytest.mark.soak("restarts real Kafka")
@pytest.mark.parametrize("kind", KINDS)
def test_klamm_responds_like_kafka_across_restarts(kind: str) -> None:
    seeds = SEEDS_WITH_RESTARTS[kind]
    with started(len(seeds), has_restarts=True) as servers:
        outcomes = dict(play_with_restarts(servers, kind, seeds, jobs=3))
    assert {seed: outcome.difference for seed, outcome in outcomes.items() if outcome.difference} == {}
    restarts = [sum(step.startswith("both servers restart") for step in one.steps) for one in outcomes.values()]
    assert max(restarts) == len(RESTARTS)
