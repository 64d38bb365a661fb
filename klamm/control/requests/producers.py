"""Finds out from the request log whether a transactional producer is still running."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.control.requests.collecting import Collector
from klamm.control.requests.listing import request_facts

if TYPE_CHECKING:
    from klamm.control.call import ControlCall

_PRODUCER_APIS: Final = "InitProducerId|Produce|AddOffsetsToTxn|TxnOffsetCommit|EndTxn"


async def is_producer_connected(call: ControlCall, transactional_id: str) -> bool:
    """Return whether the newest producer with this id has sent a request on a connection that is still open."""
    if getattr(call.cluster, "is_encrypted", False):  # Kafka's proxy cannot read the requests
        return False
    requests, _ = await request_facts(call, api=_PRODUCER_APIS, since=None)
    used: set[tuple[int, int]] = set()
    for request in requests:
        if request.content.transactional_id == transactional_id:
            if request.api == "InitProducerId":  # an earlier producer is fenced, even if it is still connected
                used.clear()
            used.add(request.connection)
    collector = call.cluster.singleton(Collector)
    for broker in call.cluster.brokers:
        for number in await collector.open_connections(broker):
            if (broker.serving.node_id, number) in used:
                return True
    return False
