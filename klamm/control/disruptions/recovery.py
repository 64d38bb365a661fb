"""The `recover` control, which ends pauses and isolations, and replaces an expired certificate.

`reset`, `restore` and the end of a test use it too. A failure that a shared fixture has caused is meant for several
tests, so it is marked as kept, and the end of a test leaves it alone.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from klamm.control.disruptions.certificates import Rotations, end_expiry

if TYPE_CHECKING:
    from klamm.control import results
    from klamm.control.call import ControlCall


async def recover(call: ControlCall, *, spares_kept: bool = False) -> results.Recovered:
    cluster = call.cluster
    rotations = cluster.singleton(Rotations)
    replaces_certificate = rotations.is_expired and not (spares_kept and rotations.is_kept)
    if replaces_certificate:
        await end_expiry(cluster)
    node_ids = [
        node_id
        for node_id, disturbance in cluster.disturbed.items()
        if cluster.nodes[node_id].is_ready and not (spares_kept and disturbance.is_kept)
    ]
    if node_ids:
        from klamm.control.disruptions.disturbances import bring_back

        # They return together, because none can catch up without a majority.
        await asyncio.gather(*(bring_back(call, cluster.nodes[node_id]) for node_id in node_ids))
    return {"nodes": sorted(node_ids), "has_replaced_certificate": replaces_certificate}


async def end_test(call: ControlCall, **_: object) -> None:
    """Undo the failures that are not kept."""
    await recover(call, spares_kept=True)


async def keep_failures(call: ControlCall, **_: object) -> None:
    """Mark the current failures as kept."""
    call.cluster.singleton(Rotations).is_kept = True
    for disturbance in call.cluster.disturbed.values():
        disturbance.is_kept = True
