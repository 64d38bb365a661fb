"""Lets the requests that brokers are still passing to the controller take effect before a reset deletes anything.

As in Kafka, a broker retries such a request until its own timeout, even if the client has given up. It could therefore
create a topic or change a setting after the reset. Cancelling it would not be enough, because the controller may have
received it already. A restore needs none of this, because it kills the nodes.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.control.errors import NotYet
from klamm.kproto import apis
from klamm.server.network.injected_fault import faults_of

if TYPE_CHECKING:
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext

_VOTER_CHANGES: Final = {apis.ADD_RAFT_VOTER, apis.REMOVE_RAFT_VOTER}
"""These can wait long for a node, and a reset does not undo them."""
_AWAITED: Final = {
    key for key, api in apis.APIS.items() if api.forwardable and api.listeners & apis.BROKER
} - _VOTER_CHANGES
_QUEUED_MS: Final = 1000
"""The time limit for queued requests. It is needed because a running client can keep sending more."""


async def await_queued_requests(call: ControlCall) -> None:
    """Wait for the admin requests that are queued behind others on their connections.

    Call this before client requests are paused. Otherwise the queued ones would continue after the reset.
    """
    clock = call.cluster.clock
    deadline_ms = clock.monotonic_ms() + min(_QUEUED_MS, call.remaining_ms / 4)

    async def attempt() -> None:
        if clock.monotonic_ms() < deadline_ms and any(await call.run_on_brokers(_has_queued_request)):
            raise NotYet("admin requests of clients are pending")

    await call.retry(attempt)


async def await_forwarded_requests(call: ControlCall) -> None:
    """Wait until the controller has answered all that brokers have sent for clients. Client requests must be paused."""
    await call.retry(lambda: call.run_on_brokers(_check_answered))


# -- inside a broker --


def _has_queued_request(context: NodeContext) -> bool:
    broker = context.broker
    if not _AWAITED.isdisjoint(broker.controller.pending_apis):  # further requests may be unread behind it
        return True
    queued = {each for _, each in broker.listeners.connections() if not _AWAITED.isdisjoint(each.postponed_apis)}
    return bool(queued and queued - faults_of(broker).stalled_connections(apis.APIS))


def _check_answered(context: NodeContext) -> None:
    for api_key in sorted(_AWAITED.intersection(context.broker.controller.pending_apis)):
        raise NotYet(
            f"broker {context.broker.node_id} waits for the controller to answer an earlier {apis.APIS[api_key].name} "
            "request: a majority of the controllers must be running"
        )
