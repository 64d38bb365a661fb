"""Adds and removes quorum voters, and unregisters brokers and controllers."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from klamm.client.operation import ANY_BROKER, Operation, Send, check
from klamm.kproto import errors
from klamm.kproto.messages.add_raft_voter import AddRaftVoterRequest
from klamm.kproto.messages.remove_raft_voter import RemoveRaftVoterRequest
from klamm.kproto.messages.unregister_broker import UnregisterBrokerRequest
from klamm.kproto.messages.unregister_controller import UnregisterControllerRequest
from klamm.kproto.schema import Message
from klamm.kproto.uuids import uuid_bytes

_ADD_TIMEOUT_MS: Final = 10_000


def add_voter(cluster_id: str, node_id: int, directory_id: str, listener: tuple[str, str, int]) -> Operation[None]:
    """Add a caught-up controller to the voters, unless it is one already. `listener` is (name, host, port)."""
    name, host, port = listener
    request = AddRaftVoterRequest(
        cluster_id=cluster_id,
        timeout_ms=_ADD_TIMEOUT_MS,
        voter_id=node_id,
        voter_directory_id=uuid_bytes(directory_id),
        listeners=[AddRaftVoterRequest.Listener(name=name, host=host, port=port)],
    )
    yield from _change(request, [errors.DUPLICATE_VOTER])


def remove_voter(cluster_id: str, node_id: int, directory_id: str) -> Operation[bool]:
    """Remove a voter. Returns False if it was removed already."""
    request = RemoveRaftVoterRequest(
        cluster_id=cluster_id, voter_id=node_id, voter_directory_id=uuid_bytes(directory_id)
    )
    return (yield from _change(request, [errors.VOTER_NOT_FOUND]))


def unregister_broker(node_id: int) -> Operation[None]:
    """Unregister a broker, unless it is unregistered already. Its replicas stay assigned to it."""
    yield from _change(UnregisterBrokerRequest(broker_id=node_id), [errors.BROKER_ID_NOT_REGISTERED])


def unregister_controller(node_id: int) -> Operation[None]:
    """Unregister a controller, unless it is unregistered already. Requires metadata.version 4.4-IV2."""
    yield from _change(UnregisterControllerRequest(controller_id=node_id), [errors.CONTROLLER_ID_NOT_REGISTERED])


def _change(request: Message, if_done: Collection[int]) -> Operation[bool]:
    response = yield Send(ANY_BROKER, request)
    if response.error_code in if_done:
        return False
    check(response)
    return True
