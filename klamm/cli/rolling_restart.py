"""Rolling restart: restarts a supervisor's nodes one at a time, waiting for a healthy cluster before each.

With two nodes down at once, partitions could lose their leaders and the quorum its majority. So the restart is aborted
if the cluster is unhealthy beforehand, or does not recover after a node's restart. The active controller is restarted
last, so that the quorum elects a new leader only once.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from klamm.cli.client_access import OPEN, ClientSecurity
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.runtime.tasks import spawn
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.launch.child import NodeProcess
    from klamm.system.addresses import Address

RECOVERY_TIMEOUT_S: Final = 600.0
"""How long to wait for replicas to catch up after a node's restart."""
_CHECK_S: Final = 0.25
_RESPONSE_TIMEOUT_S: Final = 10.0


class Health(NamedTuple):
    """The cluster's health, as reported by all brokers.

    `problems` describes what is wrong, and is empty if the cluster is healthy. `fetched_ms_ago` maps each voter to the
    time since it last fetched the metadata log. That time is 0 for the quorum's leader.
    """

    problems: str
    controller_id: int
    fetched_ms_ago: Mapping[int, int]


HealthCheck = Callable[[], Awaitable[Health]]


async def check_health(brokers: Sequence[Address], access: ClientSecurity = OPEN) -> Health:
    """Check the cluster's health through every broker, because one broker's metadata may be stale."""
    return await asyncio.to_thread(_check_health, brokers, access)


def _check_health(brokers: Sequence[Address], access: ClientSecurity) -> Health:
    from klamm.cli.connecting import open_client  # imported late to keep startup fast
    from klamm.client.cluster import describe_cluster

    health = Health("", -1, {})
    for address in brokers:
        try:
            with open_client([address], access, _RESPONSE_TIMEOUT_S, "klamm-cluster") as client:
                state = client.run(describe_cluster())
        except (KafkaError, ProtocolError) as error:
            return Health(str(error), -1, {})
        quorum = state.quorum
        fetched = {voter.node_id: voter.fetched_ms_ago or 0 for voter in quorum.voters}
        health = Health("; ".join(state.problems), quorum.leader_id, fetched | {quorum.leader_id: 0})
        if health.problems:
            break
    return health


class Aborted(Exception):
    """Raised when a rolling restart stops before all nodes were restarted."""


class RollingRestart:
    """Runs rolling restarts, one at a time.

    `restart` stops a node cleanly, starts it, and returns whether it is serving again. `log` receives progress
    messages, and `on_change` is called whenever `state` changes.
    """

    def __init__(
        self,
        nodes: Sequence[NodeProcess],
        restart: Callable[[NodeProcess], Awaitable[bool]],
        check_health: HealthCheck,
        log: Callable[[str], None],
        on_change: Callable[[], None],
    ) -> None:
        self._nodes = nodes
        self._restart = restart
        self._check_health = check_health
        self._log = log
        self._on_change = on_change
        self._task: asyncio.Task[None] | None = None
        self._number = 0
        self._current: NodeProcess | None = None
        self._left: list[NodeProcess] = []
        self._error: str | None = None

    @property
    def state(self) -> dict[str, Any]:
        """The progress of the rolling restart, for the state file.

        `number` counts the finished rolling restarts. `node` is the id of the node that is being restarted now.
        """
        return {
            "number": self._number,
            "node": None if self._current is None else self._current.plan.node_id,
            "left": [node.plan.node_id for node in self._left],
            "error": self._error,
        }

    def start(self) -> None:
        """Begin a rolling restart, unless one is running."""
        if self._task is None or self._task.done():
            self._task = spawn(self._run(), "restart the nodes", self._finish)

    def close(self) -> None:
        if self._task is not None:
            self._task.cancel()

    async def _run(self) -> None:
        self._error = None
        try:
            await self._restart_all()
        except Aborted as error:
            self._finish(error)
        else:
            self._finish(None)

    def _finish(self, error: Exception | None) -> None:
        if error is not None:
            self._error = str(error) or repr(error)
            self._log(f"rolling restart stopped: {self._error}")
        self._current, self._left = None, []
        self._number += 1
        self._on_change()

    async def _restart_all(self) -> None:
        if missing := [node.name for node in self._nodes if not node.is_ready]:
            raise Aborted(f"{', '.join(missing)} not running")
        health = await self._check_health()
        if health.problems:
            raise Aborted(health.problems)
        # Brokers before dedicated controllers, as when the cluster stops.
        self._left = sorted(
            self._nodes,
            key=lambda node: (node.plan.node_id == health.controller_id, not node.plan.is_broker),
        )
        while self._left:
            node = self._current = self._left.pop(0)
            self._on_change()
            stopped = time.monotonic()
            if not await self._restart(node):
                raise Aborted(f"{node.name} did not start again")
            back = time.monotonic()
            await self._await_recovery(node, back)
            recovery_s = time.monotonic() - back
            self._log(f"{node.name} was down for {back - stopped:.1f} s, cluster healthy {recovery_s:.1f} s later")

    async def _await_recovery(self, node: NodeProcess, back: float) -> None:
        """Wait until the cluster is healthy.

        If the restarted node is a voter, also wait until it has fetched from the quorum's leader.
        """
        while True:
            health = await self._check_health()
            since_ms = (time.monotonic() - back) * 1000
            if not health.problems and health.fetched_ms_ago.get(node.plan.node_id, 0) <= since_ms:
                return
            if since_ms > RECOVERY_TIMEOUT_S * 1000:
                problems = health.problems or "it does not fetch from the quorum"
                raise Aborted(f"{node.name} runs again, but the cluster did not recover: {problems}")
            await asyncio.sleep(_CHECK_S)
