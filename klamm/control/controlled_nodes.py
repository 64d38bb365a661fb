"""The nodes of a cluster with controls: their states, and how controls stop and start them.

A node's state (`ControlledNodes.state_of`) decides what a control may do with it:

- *running*: anything. Only such a node is *available*, which means that controls can rely on its metadata.
- *isolated*: it serves clients, but cannot reach other nodes. A control may read or change what the broker keeps in
  memory, such as fault rules, but must not use it for Kafka requests or wait for its metadata.
- *returning*: like isolated, from the end of a pause or an isolation until the node has caught up.
- *paused*: it serves nobody, as after SIGSTOP. A control may only use what it has recorded, such as group events.
- *stopped*: nothing. A call into it raises KafkaError BROKER_NOT_AVAILABLE.

These select nodes by their state:

                                            running   isolated, returning   paused
    call.available, call.brokers            yes       no                    no
    call.run_on_brokers, run_on_any_broker  yes       no                    no
    cluster.run_unless_paused               yes       yes                   no
    cluster.run_even_if_paused              yes       yes                   yes
    call.started                            yes       yes                   yes

A change that stopped and paused brokers must get too goes through `cluster.repeat`, which runs it when they are back.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Collection, Container, Hashable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final, Literal, Protocol, TypeAlias

from klamm.control.scopes import Lifetime
from klamm.kproto.errors import KafkaError

if TYPE_CHECKING:
    from contextlib import AbstractContextManager

    from klamm.control.node_context import NodeContext
    from klamm.presets.certificates import CertificateFiles
    from klamm.runtime.clock import Clock
    from klamm.runtime.steps import Work

NodeState: TypeAlias = Literal["stopped", "paused", "isolated", "returning", "running"]

_SAVE_S: Final = 2.0


class NodeIdentity(Protocol):
    @property
    def node_id(self) -> int: ...

    @property
    def is_broker(self) -> bool: ...

    @property
    def is_controller(self) -> bool: ...

    @property
    def cluster_id(self) -> str: ...

    @property
    def address(self) -> str: ...


class ControlledNode(Protocol):
    """A node as controls see it. `klamm.launch` runs it in this process or in a child process."""

    @property
    def serving(self) -> NodeIdentity: ...

    @property
    def is_ready(self) -> bool: ...

    async def start(self) -> None: ...

    async def stop(self) -> None: ...

    async def kill(self) -> None: ...

    async def call(self, function: Callable[..., Any], arguments: Sequence[Any]) -> Any:
        """Run `function(context, *arguments)` inside the node, and return its result. See `NodeContext.execute`.

        Raises KafkaError BROKER_NOT_AVAILABLE if the node is not running, or stops during the call.
        """


class NodePlans(Protocol):
    """Changes how the nodes start next time. `klamm.launch` implements it."""

    @property
    def certificate_files(self) -> CertificateFiles | None:
        """The files of the secure preset, or None without its TLS."""

    def replace_key_stores(self, key_stores: Mapping[str, str]) -> None:
        """Make the brokers start with these PEM texts in place of the key store files that the keys name."""

    def relocating(self, node_id: int) -> AbstractContextManager[None]:
        """Give a broker other ports for clients, and restart it in the block. Raises ControlError."""


class Disturbance:
    """The pause or isolation of a node. The node is "returning" from its end until it has caught up.

    `repeated` is what `ControlledNodes.repeated` had at the beginning, and so shows what the node has missed since.
    """

    def __init__(
        self, state: NodeState, repeated: Mapping[Hashable, object], lifetime: Lifetime, *, failover: bool = True
    ) -> None:
        self.state, self.repeated, self.lifetime, self.failover = state, repeated, lifetime, failover
        self.is_released = False
        """Whether the node runs and connects again."""
        self.return_task: asyncio.Task[None] | None = None
        """Ends when the node has caught up."""


class ControlledNodes:
    """The nodes of a started cluster. Create it in the event loop that started them."""

    def __init__(self, nodes: Iterable[ControlledNode], clock: Clock) -> None:
        self.clock = clock
        self.nodes = {node.serving.node_id: node for node in nodes}
        self.repeated: dict[Hashable, tuple[Callable[..., Any], Sequence[Any]]] = {}
        """The functions, with their arguments, to run inside every broker after it restarts."""
        self.before_end: dict[Hashable, Callable[[ControlledNode], Awaitable[None]]] = {}
        """Callbacks that save what a running node has recorded, before the node is stopped or killed."""
        self.holds_restarted = False
        """Whether a restarted broker pauses client requests until the `repeated` functions have run."""
        self.down: dict[int, asyncio.Future[None]] = {}
        """The nodes that a control has stopped or killed. Each future resolves when its node is running again."""
        self.disturbed: dict[int, Disturbance] = {}
        """The nodes that are paused or isolated. An entry stays while its node is down, until the node restarts."""
        self.returned: set[int] = set()
        """The nodes that have come back from a failure, and whose replicas may still be catching up."""
        self.cancel_starts: Callable[[], Awaitable[None]] | None = None
        """Kills the nodes that are still starting after their control has timed out. Call it before a shutdown."""
        self.unsaved_ms = 0
        """When a node was last stopped without `before_end` having saved what it had recorded."""
        self._start_locks = {node_id: asyncio.Lock() for node_id in self.nodes}

    @property
    def cluster_id(self) -> str:
        return next(iter(self.nodes.values())).serving.cluster_id

    @property
    def brokers(self) -> list[ControlledNode]:
        """All broker nodes, including those that are not running."""
        return [node for node in self.nodes.values() if node.serving.is_broker]

    def state_of(self, node: ControlledNode) -> NodeState:
        if not node.is_ready:
            return "stopped"
        disturbance = self.disturbed.get(node.serving.node_id)
        return "running" if disturbance is None else disturbance.state

    def is_available(self, node: ControlledNode) -> bool:
        return self.state_of(node) == "running"

    @property
    def available_brokers(self) -> list[ControlledNode]:
        return [node for node in self.brokers if self.is_available(node)]

    @property
    def unavailable_ids(self) -> list[int]:
        return [node_id for node_id, node in self.nodes.items() if not self.is_available(node)]

    def has_quorum(self, starting: Container[ControlledNode] = ()) -> bool:
        """Return whether a majority of the controllers can take part in the quorum, or is `starting`."""
        voters = [each for each in self.nodes.values() if each.serving.is_controller]
        active = [each for each in voters if self.state_of(each) in ("running", "returning") or each in starting]
        return not voters or 2 * len(active) > len(voters)

    async def run_unless_paused(self, function: Callable[..., Any], *arguments: Any) -> list[Any]:
        """Run a function inside each broker that serves clients. Return the results of those without a KafkaError."""
        return await self._run_on(
            [each for each in self.brokers if self.state_of(each) != "paused"], function, arguments
        )

    async def run_even_if_paused(self, function: Callable[..., Any], *arguments: Any) -> list[Any]:
        """Like `run_unless_paused`, but also in paused brokers. The function must not affect any request."""
        return await self._run_on(self.brokers, function, arguments)

    async def _run_on(
        self, nodes: Sequence[ControlledNode], function: Callable[..., Any], arguments: Sequence[Any]
    ) -> list[Any]:
        async def results(node: ControlledNode) -> list[Any]:
            with contextlib.suppress(KafkaError):
                return [await node.call(function, arguments)]
            return []

        return [each for of_node in await asyncio.gather(*map(results, nodes)) for each in of_node]

    async def repeat(self, key: Hashable, function: Callable[..., Any], *arguments: Any) -> None:
        """Run a function inside the running brokers now, and inside every broker that starts or resumes later.

        The function replaces any earlier function that was registered under the same `key`.
        """
        self.repeated[key] = function, arguments
        await self.run_unless_paused(function, *arguments)

    async def announce_disturbed(self) -> None:
        """Tell the brokers which nodes the controls' operations must avoid."""
        await self.repeat("avoided nodes", _avoid, frozenset(self.disturbed))

    async def forget_disturbance(self, node: ControlledNode) -> None:
        """Rely on a node again that has caught up after a pause or an isolation, or has restarted."""
        self.returned.add(node.serving.node_id)
        if self.disturbed.pop(node.serving.node_id, None) is not None:
            await self.announce_disturbed()

    async def release_disturbed(self) -> None:
        """Let the paused and isolated nodes go on, because other nodes cannot stop cleanly without them."""
        await self._run_on([self.nodes[node_id] for node_id in self.disturbed], end_disturbance, ())

    async def end_node(self, node: ControlledNode, *, is_clean: bool) -> None:
        """Stop or kill a node.

        The node is recorded in `down`, so that its supervisor does not report the exit as a crash.
        """
        await self._prepare_end(node)
        await (node.stop() if is_clean else node.kill())

    async def kill_nodes(self, nodes: Sequence[ControlledNode]) -> None:
        """Kill several nodes at the same moment, like `end_node`."""
        await asyncio.gather(*map(self._prepare_end, nodes))
        await asyncio.gather(*(node.kill() for node in nodes))

    async def _prepare_end(self, node: ControlledNode) -> None:
        self.down.setdefault(node.serving.node_id, asyncio.get_running_loop().create_future())
        try:
            async with asyncio.timeout(_SAVE_S):
                if node.serving.is_broker:
                    for save in list(self.before_end.values()):
                        await save(node)
        except (KafkaError, TimeoutError):  # the node has exited, or hangs
            self.unsaved_ms = self.clock.time_ms()

    async def start_node(self, node: ControlledNode) -> None:
        """Start a stopped node, and run the `repeated` functions in it. Startup errors propagate.

        If the startup fails or is cancelled, the node is killed.
        If a control and `--restart` both start a node, the later one only waits for it.
        """
        async with self._start_locks[node.serving.node_id]:
            if node.is_ready:
                return
            try:
                await node.start()
            except (Exception, asyncio.CancelledError):
                await node.kill()
                raise
            if (back := self.down.pop(node.serving.node_id, None)) is not None:
                back.set_result(None)
            await asyncio.shield(self.prepare_restarted(node))  # a cancellation would leave its clients held

    async def wait_while_starting(self, *nodes: ControlledNode) -> None:
        """Wait for the running and queued `start_node` calls for these nodes.

        Also wait for later calls that launch one of them meanwhile.
        """
        awaited = locks = [self._start_locks[node.serving.node_id] for node in nodes]
        while awaited:
            for lock in awaited:
                async with lock:
                    pass
            awaited = [lock for lock in locks if lock.locked()]

    async def prepare_restarted(self, node: ControlledNode) -> None:
        """Run the `repeated` functions in a broker that has just started, and then let it serve clients."""
        await self.forget_disturbance(node)
        if not node.serving.is_broker:
            return
        with contextlib.suppress(KafkaError):  # the node has stopped again
            for key in list(self.repeated):
                if key in self.repeated:  # a control can replace or remove it during the previous call
                    await node.call(*self.repeated[key])
            if self.holds_restarted:
                await node.call(admit_clients, ())


def admit_clients(context: NodeContext) -> Work[None]:
    """Resume the client requests that a broker has paused since its startup."""
    from klamm.server.network.injected_fault import faults_of

    faults_of(context.broker).admit_clients("")
    yield


def end_disturbance(context: NodeContext) -> None:
    context.broker.runtime.end_disturbance()


def _avoid(context: NodeContext, node_ids: Collection[int]) -> None:
    context.avoid(node_ids)
