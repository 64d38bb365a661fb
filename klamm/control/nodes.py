"""The `node` control: kills, stops, starts or restarts a node."""

from __future__ import annotations

from klamm.control import results
from klamm.control.call import ControlCall
from klamm.control.declarations import NodeAction
from klamm.control.errors import CONFLICT, ControlError


async def node(call: ControlCall, *, id: int, do: NodeAction) -> results.NodeState:
    chosen = call.node(id)
    if chosen.is_ready == (do == "start"):
        raise ControlError(CONFLICT, f"node {id} is {'already running' if chosen.is_ready else 'not running'}")
    if do != "start":
        await call.cluster.end_node(chosen, is_clean=do != "kill")
    if do in ("start", "restart"):
        call.waits_for(f"node {id} does not serve yet: a majority of the controllers must be running")
        try:
            await call.cluster.start_node(chosen)
        except BaseException as error:
            await chosen.kill()
            if isinstance(error, Exception):
                raise ControlError(CONFLICT, f"node {id} did not start: {error}") from None
            raise
    return {"id": id, "is_running": chosen.is_ready}
