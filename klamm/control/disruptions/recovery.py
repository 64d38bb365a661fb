"""The `recover` control, which ends pauses and isolations, and replaces an expired certificate.

`reset` and `restore` use it too, and also end an outage. A wider scope's failures are caused again afterwards.
The end of a scope undoes only that scope's failures.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING

from klamm.control.disruptions.certificates import Rotations, end_expiry
from klamm.control.scopes import Lifetime, Scope, outlasts_reset
from klamm.findings import Kind
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    import asyncio

    from klamm.control import results
    from klamm.control.call import ControlCall, ControlledCluster
    from klamm.control.controlled_nodes import ControlledNode


class _Failure(NamedTuple):
    """A failure, and the control that causes it."""

    name: str
    lifetime: Lifetime
    control: str
    arguments: dict[str, object]


class Outage:
    """A cluster's latest outage."""

    def __init__(self) -> None:
        self.lifetime: Lifetime | None = None
        self.starting: Sequence[ControlledNode] = ()
        """The nodes that a control has begun to start, and has not seen serving."""
        self._restarts: dict[ControlledNode, asyncio.Future[None] | None] = {}

    def begin(self, call: ControlCall, killed: Sequence[ControlledNode]) -> None:
        self.lifetime, self.starting = Lifetime(call.scope, call.cluster.clock.time_ms()), ()
        self._restarts = {node: call.cluster.down.get(node.serving.node_id) for node in killed}

    def nodes_to_start(self, cluster: ControlledCluster) -> list[ControlledNode]:
        """Return the nodes that are down since the outage, unless the test has started enough others to go on."""
        voters = [node for node in cluster.nodes.values() if node.serving.is_controller]
        has_majority = not voters or 2 * sum(node.is_ready for node in voters) > len(voters)
        if has_majority and any(node.is_ready for node in cluster.brokers) and not self.starting:
            return []
        return [node for node, restart in self._restarts.items() if restart is not None and not restart.done()]


async def recover(call: ControlCall) -> results.Recovered:
    return await _undo(call, lambda _: True)


async def release_all(call: ControlCall) -> None:
    """End what `recover` ends, but do not wait for the nodes. A cluster does this before it stops."""
    if call.cluster.singleton(Rotations).expiry is not None:
        await end_expiry(call.cluster)
    await call.cluster.release_disturbed()


def keep_wider_failures(call: ControlCall, control: str) -> None:
    """Have the failures of a wider scope caused again after `control`. Only warn of a run's, which may be left over."""
    for name, lifetime, cause, arguments in _failures(call.cluster):
        if not is_relied_on(lifetime, call.scope, call.cluster.scopes.test_ended_ms):
            continue
        if lifetime.scope.kind == "run":
            text = f"{control} has ended {name}, which was set up outside this test, so the tests go on without it"
            call.add_finding(Kind.ENDED_FAILURE, f"{text}. Cause the failure after each {control}")
        else:
            call.afterwards.append((cause, {**arguments, "scope": lifetime.scope.id}))


def is_relied_on(failure: Lifetime, resetting: Scope, test_ended_ms: int) -> bool:
    """Return whether tests seem to need a failure that the scope `resetting` is about to end."""
    owner = failure.scope
    if not outlasts_reset(owner, resetting):
        return False
    # A run cannot say which tests its failure is for. It is for the next one, but a later suite may be cleaning up.
    return owner.kind != "run" or test_ended_ms <= failure.began_ms <= resetting.began_ms


async def recover_scope(call: ControlCall) -> None:
    """Undo the pauses, isolations and expired certificates of the call's scope."""
    await _undo(call, lambda lifetime: lifetime.scope.is_within(call.scope))


def _failures(cluster: ControlledCluster) -> Iterator[_Failure]:
    """Yield the failures that are in force, in an order in which they can be caused."""
    if (expiry := cluster.singleton(Rotations).expiry) is not None:
        yield _Failure("the expiry of the certificate", expiry, "rotate_certificates", {"expired": True})
    for node_id, disturbance in cluster.disturbed.items():
        if action := {"paused": "pause", "isolated": "isolate"}.get(cluster.state_of(cluster.nodes[node_id])):
            name = f"the {'pause' if action == 'pause' else 'isolation'} of node {node_id}"
            arguments = {"id": node_id, "do": action, "failover": disturbance.failover}
            yield _Failure(name, disturbance.lifetime, "node", arguments)
    if (outage := cluster.singleton(Outage)).nodes_to_start(cluster) and outage.lifetime:
        yield _Failure("the outage", outage.lifetime, "outage", {})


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
