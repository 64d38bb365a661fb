"""The `recover` control, which ends pauses and isolations, and replaces an expired certificate.

`reset`, `restore` and the pytest plugin use it too. A failure that a shared fixture has caused is meant for several
tests, so it lasts until that fixture ends. The plugin identifies a fixture by the time at which its setup began.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from klamm.control.disruptions.certificates import Rotations, end_expiry

if TYPE_CHECKING:
    from klamm.control import results
    from klamm.control.call import ControlCall, Lifetime


async def recover(call: ControlCall) -> results.Recovered:
    return await _undo(call, lambda _: True)


async def end_failures(call: ControlCall, *, since: int | None) -> None:
    """Undo the failures of the fixture that began at `since`. With None, undo those of no shared fixture."""
    await _undo(call, lambda lifetime: lifetime.fixture_began_ms == since)


async def claim_failures(call: ControlCall, *, since: int) -> bool:
    """Attribute the new failures to the fixture that began at `since`, and return whether there are any."""
    lifetimes = [each.lifetime for each in call.cluster.disturbed.values()]
    if (expiry := call.cluster.singleton(Rotations).expiry) is not None:
        lifetimes.append(expiry)
    claimed = [each for each in lifetimes if each.fixture_began_ms is None and each.began_ms >= since]
    for each in claimed:
        each.fixture_began_ms = since
    return bool(claimed)


async def _undo(call: ControlCall, is_chosen: Callable[[Lifetime], bool]) -> results.Recovered:
    cluster = call.cluster
    expiry = cluster.singleton(Rotations).expiry
    replaces_certificate = expiry is not None and is_chosen(expiry)
    if replaces_certificate:
        await end_expiry(cluster)
    node_ids = [
        node_id
        for node_id, disturbance in cluster.disturbed.items()
        if cluster.nodes[node_id].is_ready and is_chosen(disturbance.lifetime)
    ]
    if node_ids:
        from klamm.control.disruptions.disturbances import bring_back

        await bring_back(call, [cluster.nodes[node_id] for node_id in node_ids])
    return {"nodes": sorted(node_ids), "has_replaced_certificate": replaces_certificate}
