"""The bytecodes of hot requests, as whole read events. They do not depend on the machine, but on Python's version.

A bound is a little above the count. Lower it with a gain; raise it only for work that every such request needs.
"""

from __future__ import annotations

import sys

import pytest

from tests.counting import Meter
from tests.server.hot_requests import Scenarios
from tests.server.read_events import plain_node

BOUNDS = {
    ("fetch", 4): 2100,
    ("fetch", 17): 2200,
    ("long_poll", 16): 4700,
    ("heartbeat", 4): 1250,
    ("consumer_heartbeat", 1): 2850,
    ("commit", 9): 4200,
}
"""The scenario with its arguments, of which the first is the version."""


@pytest.mark.skipif(sys.version_info[:2] != (3, 11), reason="the bounds are counted with Python 3.11")
async def test_hot_requests_stay_cheap(tmp_path) -> None:
    too_dear = {}
    async with plain_node(tmp_path / "data", **{"offsets.topic.num.partitions": "1"}) as served:
        for (name, *arguments), bound in BOUNDS.items():
            meter = Meter()
            await getattr(Scenarios(served, meter), name)(*arguments)
            if min(meter.counts) > bound:
                too_dear[name, *arguments] = min(meter.counts), bound
    assert too_dear == {}
