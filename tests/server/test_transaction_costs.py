"""Bytecode counts of whole transactions on one broker, from the first request to the last marker.

Each bound is a little above the actual count. See `test_request_costs.py`.
"""

from __future__ import annotations

import logging
import math
import sys
from contextlib import nullcontext
from pathlib import Path

import pytest

from klamm import native
from klamm.kproto import apis
from klamm.runtime import steps
from tests.counting import Meter
from tests.server.read_events import plain_node
from tests.server.transaction_requests import TransactionScenarios

SETTINGS = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}
ROUNDS = 10
BOUNDS = {
    ("version_2", 10): (7400, 35000),
    ("version_2", 10, True): (12700, 43000),
    ("librdkafka", 10): (14000, 47500),
    ("librdkafka", 10, True): (20300, 56000),
}
"""Bounds with and without native code, by (scenario, number of partitions, whether offsets are committed)."""


@pytest.mark.skipif(sys.version_info[:2] != (3, 11), reason="not applicable: the bounds are counted with Python 3.11")
async def test_transactions_stay_cheap(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.WARNING, "klamm")
    counts = {}
    async with plain_node(tmp_path / "data", **SETTINGS) as served:
        for name, *arguments in BOUNDS:
            await getattr(TransactionScenarios(served, nullcontext(), 1), name)(*arguments)
            await getattr(TransactionScenarios(served, meter := Meter(), ROUNDS), name)(*arguments)
            each = len(meter.counts) // ROUNDS
            # The node's timers add to some requests in any round, so each request counts with its cheapest round.
            counts[name, *arguments] = sum(min(meter.counts[at::each]) for at in range(each))
    assert {scenario: count for scenario, count in counts.items() if count > BOUNDS[scenario][not native.IS_ON]} == {}


@pytest.mark.parametrize("partitions", [10, 127, 200])
async def test_a_transaction_has_three_records_and_counts_as_two_own_requests(partitions: int, monkeypatch) -> None:
    """With 127 partitions, Produce is no small request. With 200, the partitions are not verified in one step."""
    monkeypatch.setattr(steps, "MS_PER_TURN", math.inf)  # each further loop iteration would ask the coordinator again
    async with plain_node(None, **SETTINGS) as served:
        await TransactionScenarios(served, nullcontext(), ROUNDS).version_2(partitions)
        broker = served.node.broker
        assert broker.replicas.get("__transaction_state", 0).log.log_end_offset == 1 + 3 * ROUNDS
        counts = {key: count.requests for (key, _, _), count in broker.request_counts.by_key.items()}
        assert (counts[apis.ADD_PARTITIONS_TO_TXN], counts[apis.WRITE_TXN_MARKERS]) == (ROUNDS, ROUNDS)
