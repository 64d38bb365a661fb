"""Rejects the offset commits of members that `reset` or `restore` has expelled, until these members have rejoined.

The coordinator rejects a commit that has an old generation. But a client that has noticed its removal drops its
generation, and may then commit its old position with generation -1, as aiokafka does before it rejoins. The coordinator
would accept that as the commit of an admin client, and the group would skip new records.

Only the connection tells such a commit from an admin client's, so the fence applies to the members' connections
(`MemberConnections`). A former member that has switched to `assign` sends the same commit legitimately, so the fence
spares the clients that are known not to commit an old position on their own.

On Kafka with TLS, klamm cannot read commits, so there is no fence. Turn off aiokafka's auto-commit there, or create a
new consumer for each test.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm.control.node_context import per_engine
from klamm.control.tracking.member_tracker import MemberConnections, MemberKey, tracker_of
from klamm.faults.rules import Rule
from klamm.kproto import apis
from klamm.server.network.injected_fault import faults_of

if TYPE_CHECKING:
    from collections.abc import Collection

    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.server.broker import Broker
    from klamm.server.network.connection import Connection

_REJECTION: Final = Rule({"name": "commit of an expelled member", "do": "error", "error": "UNKNOWN_MEMBER_ID"})
_SPARED_LIBRARIES: Final = ("java", "kafka-python", "librdkafka")
"""The client libraries whose commits are never rejected."""
_EARLIER_MEMBERS_MAX: Final = 1000
"""How many members of earlier resets and restores are remembered, in addition to those of the latest one."""


class ExpelledMembers:
    """The members that a cluster's resets and restores have expelled, oldest first."""

    def __init__(self) -> None:
        self.members: list[MemberKey] = []


async def fence_commits(call: ControlCall, expelled: Collection[MemberKey]) -> None:
    """Make all brokers reject commits with generation -1 from each group member, until that member has rejoined.

    `expelled` has the members that the control expels. Client requests must be paused.
    """
    known = call.cluster.singleton(ExpelledMembers)
    known.members = list(dict.fromkeys([*known.members[-_EARLIER_MEMBERS_MAX:], *sorted(expelled)]))
    await call.cluster.repeat("commit fence", _fence_commits, frozenset(known.members))


@per_engine(lambda engine: engine.fence_commits)
def _fence_commits(context: NodeContext, expelled: Collection[MemberKey]) -> None:
    tracker_of(context.broker).connections.fence_all(expelled)
    enforce_fence(context.broker)


def enforce_fence(broker: Broker) -> None:
    """Make a broker check commits against the fence. If no member was ever fenced, commits keep their fast path."""
    if (connections := tracker_of(broker).connections).may_be_fenced:
        faults_of(broker).check_requests(apis.OFFSET_COMMIT, partial(_rejection_in_broker, connections))


def _rejection_in_broker(connections: MemberConnections, connection: Connection, commit: Any) -> Rule | None:
    from klamm.server.handlers.api_versions import client_library

    return rejection_of(connections, connection, client_library(connection.greeting), commit)


def rejection_of(connections: MemberConnections, connection: object, library: str, commit: Any) -> Rule | None:
    """Return the fault rule that rejects an OffsetCommit, or None if the coordinator should decide."""
    if library in _SPARED_LIBRARIES:
        return None
    connections.fence_if_expelled(connection, commit)
    is_stale = commit.generation_id_or_member_epoch < 0 and connections.is_fenced(connection, commit.group_id)
    return _REJECTION if is_stale else None
