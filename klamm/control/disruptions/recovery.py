"""The `recover` control, which ends pauses and isolations, and replaces an expired certificate.

`reset`, `restore` and the pytest plugin use it too, and the first two also end an outage. A failure that a shared
fixture has caused is meant for several tests, so it lasts until that fixture ends. The plugin identifies a fixture by
the time at which its setup began.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from klamm.control.call import Lifetime
from klamm.control.disruptions.certificates import Rotations, end_expiry
from klamm.findings import Kind

if TYPE_CHECKING:
    import asyncio

    from klamm.control import results
    from klamm.control.call import ControlCall, ControlledCluster, ControlledNode


class Outage:
    """A cluster's latest outage."""

    def __init__(self) -> None:
        self.lifetime = Lifetime(0)
        self.starting: Sequence[ControlledNode] = ()
        """The nodes that a control has begun to start, and has not seen serving."""
        self._restarts: dict[ControlledNode, asyncio.Future[None] | None] = {}

    def begin(self, cluster: ControlledCluster, killed: Sequence[ControlledNode]) -> None:
        self.lifetime, self.starting = Lifetime(cluster.clock.time_ms()), ()
        self._restarts = {node: cluster.down.get(node.serving.node_id) for node in killed}

    def nodes_to_start(self, cluster: ControlledCluster) -> list[ControlledNode]:
        """Return the nodes that are down since the outage, unless the test has started enough others to go on."""
        voters = [node for node in cluster.nodes.values() if node.serving.is_controller]
        has_majority = not voters or 2 * sum(node.is_ready for node in voters) > len(voters)
        if has_majority and any(node.is_ready for node in cluster.brokers) and not self.starting:
            return []
        return [node for node, restart in self._restarts.items() if restart is not None and not restart.done()]


async def recover(call: ControlCall) -> results.Recovered:
    return await _undo(call, lambda _: True)


async def release_all(call: ControlCall, **_: object) -> None:
    """End what `recover` ends, but do not wait for the nodes. A cluster that stops runs this in place of a control."""
    if call.cluster.singleton(Rotations).expiry is not None:
        await end_expiry(call.cluster)
    await call.cluster.release_disturbed()


def hint_at_shared_failures(call: ControlCall, control: str) -> None:
    """Say which failures of a shared fixture `control` is about to end."""
    if ended := [name for name, lifetime in _failures(call.cluster).items() if lifetime.is_needed_by_fixture]:
        call.add_finding(
            Kind.ENDED_FAILURE,
            f"{control} has ended {' and '.join(ended)}, which a class, module or session fixture has caused, so its "
            f"tests now run without that failure. Cause it in a function fixture that runs after the {control}",
        )


async def end_failures(call: ControlCall, *, since: int | None) -> None:
    """Undo the failures of the fixture that began at `since`. With None, undo those of no shared fixture."""
    await _undo(call, lambda lifetime: lifetime.fixture_began_ms == since)


async def claim_failures(call: ControlCall, *, since: int) -> bool:
    """Attribute the new failures to the fixture that began at `since`, and return whether there are any."""
    lifetimes = _failures(call.cluster).values()
    claimed = [each for each in lifetimes if each.fixture_began_ms is None and each.began_ms >= since]
    for each in claimed:
        each.fixture_began_ms, each.is_needed_by_fixture = since, True
    return bool(claimed)


async def release_failures(call: ControlCall, *, since: int) -> None:
    """Note that the teardown of the fixture that began at `since` begins, which may well reset the cluster."""
    for each in _failures(call.cluster).values():
        if each.fixture_began_ms == since:
            each.is_needed_by_fixture = False


def _failures(cluster: ControlledCluster) -> dict[str, Lifetime]:
    """Return the failures that are in force, by their description."""
    failures = {}
    for node_id, disturbance in cluster.disturbed.items():
        if kind := {"paused": "pause", "isolated": "isolation"}.get(cluster.state_of(cluster.nodes[node_id])):
            failures[f"the {kind} of node {node_id}"] = disturbance.lifetime
    if (expiry := cluster.singleton(Rotations).expiry) is not None:
        failures["the expiry of the certificate"] = expiry
    if (outage := cluster.singleton(Outage)).nodes_to_start(cluster):
        failures["the outage"] = outage.lifetime
    return failures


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
