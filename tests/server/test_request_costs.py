"""Bytecode counts of hot requests, measured over whole read events. They depend only on the Python version.

Each bound is a little above the actual count. Lower it after an optimization. Raise it only for work that every such
request needs.
"""

from __future__ import annotations

import asyncio
import logging
import sys
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest

from klamm import native
from klamm.server.config.authorizer_settings import STANDARD_AUTHORIZER
from tests.counting import Meter
from tests.server.hot_requests import Scenarios
from tests.server.read_events import plain_node

BOUNDS = {
    ("fetch", 4): (1050, 1900),
    ("fetch", 17): (1050, 1900),
    ("fetch", 17, 12): (2350, 10050),
    ("session_fetch", 17, 12): (1100, 3150),
    ("long_poll", 16): (2000, 5400),
    ("long_poll", 17, 12, True): (2700, 8350),
    ("heartbeat", 4): (1100, 1100),
    ("consumer_heartbeat", 1): (2400, 2400),
    ("commit", 2): (2500, 3050),
    ("commit", 9): (2500, 3100),
    ("commit", 9, 12): (10000, 10600),
    ("rebalance", 9, 5, 10): (45700, 46300),
}
"""Bounds with and without native code, by (scenario, versions, number of partitions or members)."""
GROWING = [("fetch", 17), ("session_fetch", 17), ("long_poll", 16), ("commit", 9), ("rebalance", 9, 5)]


async def costs(data_dir: Path | None, rounds: int, scenarios: Any, **settings: str) -> dict[Any, int]:
    """Return each scenario's count for its cheapest round. An unmetered run comes first, to import and compile."""
    counts = {}
    async with plain_node(data_dir, **{"offsets.topic.num.partitions": "1"}, **settings) as served:
        for name, *arguments in scenarios:
            await getattr(Scenarios(served, nullcontext(), 1), name)(*arguments)
            meter = Meter()
            await getattr(Scenarios(served, meter, rounds), name)(*arguments)
            each = len(meter.counts) // rounds
            counts[name, *arguments] = min(
                sum(meter.counts[at : at + each]) for at in range(0, len(meter.counts), each)
            )
    return counts


@pytest.mark.skipif(sys.version_info[:2] != (3, 11), reason="not applicable: the bounds are counted with Python 3.11")
def test_hot_requests_stay_cheap(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.WARNING, "klamm")
    counts = asyncio.run(costs(tmp_path / "data", 3, BOUNDS))
    assert {scenario: count for scenario, count in counts.items() if count > BOUNDS[scenario][not native.IS_ON]} == {}


def test_acls_add_little_to_a_fetch() -> None:
    scenarios = [("fetch", 4), ("fetch", 17, 12), ("session_fetch", 17, 12)]
    if native.IS_ON:  # a long poll ends with a Produce request, for which only native code has a shortcut for ACLs
        scenarios.append(("long_poll", 16))
    acls = {"authorizer.class.name": STANDARD_AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}
    plain, checked = (asyncio.run(costs(None, 3, scenarios, **settings)) for settings in ({}, acls))
    assert {scenario: added for scenario in scenarios if (added := checked[scenario] - plain[scenario]) > 270} == {}


def test_ten_times_the_size_costs_at_most_twelve_times_as_much() -> None:
    """Each request is served in one step, so that no periodic work of the node is counted."""
    counts = asyncio.run(costs(None, 2, [(*scenario, size) for scenario in GROWING for size in (12, 120)]))
    assert [scenario for scenario in GROWING if counts[*scenario, 120] > 12 * counts[*scenario, 12]] == [], counts
