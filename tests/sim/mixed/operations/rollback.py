"""Resets the cluster, takes snapshots and restores them."""

from copy import deepcopy

from tests.sim.mixed.model.register import ANY
from tests.sim.mixed.operations.placement import replicas_key
from tests.sim.mixed.operations.table import all_partitions, operation
from tests.sim.mixed.operations.transactions import abort_all

_RESET = ("topic", "offset", "share offset", "members", "security", "lowered feature")


@operation("reset", weight=0.2)
async def reset(worker, _):
    with worker.model.writing({(kind, ...): None for kind in _RESET}):
        await worker.control("reset", refusals=["has not joined again"])


@operation("snapshot", on=lambda world: [None] if world.choices.is_in_memory else [], weight=0.5, is_alone=True)
async def snapshot(worker, _):
    await abort_all(worker)
    result = await worker.control("snapshot")
    worker.world.snapshots[result["id"]] = deepcopy(worker.model)


@operation("restore", on=lambda world: list(world.snapshots), weight=0.5, is_alone=True)
async def restore(worker, snapshot_id):
    """Repeat the control until it succeeds, because the cluster's state is unknown after a failure."""
    world = worker.world

    async def attempt():
        await worker.control("clear")
        await abort_all(worker)
        await worker.control("restore", id=snapshot_id, timeout=30)

    began = world.model.tick()
    await world.insist(worker, attempt)
    # Faults move leaders at any time, also after the restore has restarted the brokers.
    keys = map(replicas_key, all_partitions(world))
    moved = [key for key in keys if world.model.may_have_changed(key, since=began)]
    world.begin_with(deepcopy(world.snapshots[snapshot_id]))
    with world.model.writing(dict.fromkeys(moved, ANY)):
        pass
    with world.model.writing({("transactional id", ...): ANY}):
        pass  # a restore keeps the newer producer epochs, so that connected producers can continue
