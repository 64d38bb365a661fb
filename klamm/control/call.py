"""The side of a control that runs outside the nodes: `ControlledCluster`, and one `ControlCall` on it.

A node's state (`ControlledCluster.state_of`) decides what a control may do with it:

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
from collections.abc import Awaitable, Callable, Collection, Container, Coroutine, Hashable, Iterable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Concatenate, Final, Literal, ParamSpec, Protocol, TypeAlias, TypeVar, overload

from klamm.control.errors import CONFLICT, NOT_FOUND, ControlError, NotYet
from klamm.control.scopes import Lifetime, Scopes
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.runtime.reply import Reply
from klamm.system.collector import without_frames

if TYPE_CHECKING:
    from contextlib import AbstractContextManager

    from klamm.control.declarations import Declaration
    from klamm.control.node_context import NodeContext
    from klamm.control.seed import Seed
    from klamm.faults.rules import Rule
    from klamm.findings import Finding, Kind
    from klamm.presets.certificates import CertificateFiles
    from klamm.runtime.clock import Clock
    from klamm.runtime.steps import Work

R = TypeVar("R")
P = ParamSpec("P")
InNode: TypeAlias = "Callable[Concatenate[NodeContext, P], R]"
"""The type of a function that runs inside a node.

If the function waits, or does long work in steps, it is a generator, and its return type R is a `Work`.
"""

NodeState: TypeAlias = Literal["stopped", "paused", "isolated", "returning", "running"]

_POLL_FIRST_MS, _POLL_MAX_MS = 1, 20
_FINISH_MS: Final = 10_000
_SAVE_S: Final = 2.0
_ALSO_RETRIED: Final = frozenset({errors.BROKER_NOT_AVAILABLE, errors.NOT_CONTROLLER})
"""Errors that are retried in addition to Kafka's retriable ones."""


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

    `repeated` is what `ControlledCluster.repeated` had at the beginning, and so shows what the node has missed since.
    """

    def __init__(self, state: NodeState, repeated: Mapping[Hashable, object], lifetime: Lifetime) -> None:
        self.state, self.repeated, self.lifetime = state, repeated, lifetime
        self.is_released = False
        """Whether the node runs and connects again."""
        self.return_task: asyncio.Task[None] | None = None
        """Ends when the node has caught up."""


class ControlledCluster:
    """The nodes of a started cluster, and the state that controls keep between calls.

    Create it in the event loop that started the nodes.
    """

    may_have_children = True
    """Whether a broker of this cluster may run in a child process.

    Such a broker cannot share the fault rule objects.
    """
    slowness = 1
    """The factor by which the default timeout of controls is multiplied. It is higher for a Kafka cluster."""
    is_encrypted = False
    """Whether the requests of clients cannot be seen, as when they use TLS through the proxy of a Kafka broker."""
    retry_ms = 10_000
    """How long an operation inside a node retries by default."""
    run_control: Callable[[ControlledCluster, str, Mapping[str, Any]], Awaitable[Any]]
    """Runs a control for a fault rule. The cluster's creator sets it, because `dispatch.py` imports all controls."""
    plans: Callable[[], NodePlans]
    """Set by the creator of a cluster of klamm's nodes."""

    def __init__(self, nodes: Iterable[ControlledNode], clock: Clock) -> None:
        self.clock = clock
        self.nodes = {node.serving.node_id: node for node in nodes}
        self.scopes = Scopes()
        self.exclusive = asyncio.Lock()
        self.repeated: dict[Hashable, tuple[Callable[..., Any], Sequence[Any]]] = {}
        """The functions, with their arguments, to run inside every broker after it restarts."""
        self.on_reset: dict[Hashable, Callable[[ControlCall], Awaitable[None]]] = {}
        """Callbacks with which controls undo their own effects. A reset runs them first."""
        self.before_end: dict[Hashable, Callable[[ControlledNode], Awaitable[None]]] = {}
        """Callbacks that save what a running node has recorded, before the node is stopped or killed."""
        self.seed: Seed | None = None
        """The topics, records and schemas that the cluster was started with."""
        self.addresses: Callable[[], dict[str, Any]] = dict
        """Returns the fields of the cluster's ready file."""
        self.private_fields: Mapping[str, Any] = {}
        """What only a private control port adds to those fields. It can contain passwords."""
        self.fault_rules: Sequence[Rule] = ()
        """The active fault rules. The `FaultLedger` keeps this list up to date."""
        self.on_rules: Callable[[], None] = lambda: None
        """A callback that is called when fault rules are installed.

        It arranges that a restarting broker waits for the rules before it serves clients.
        """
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
        self._singletons: dict[Callable[[], Any], Any] = {}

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

    def singleton(self, kind: Callable[[], R]) -> R:
        """Return the cluster's instance of `kind`, creating it on first use."""
        if kind not in self._singletons:
            self._singletons[kind] = kind()
        kept: R = self._singletons[kind]
        return kept

    def check_offered(self, control: Declaration) -> None:
        """Raise ControlError if the cluster's engine lacks a control."""

    def offered(self, control: Declaration, function: Callable[..., Awaitable[Any]]) -> Callable[..., Awaitable[Any]]:
        """Return the coroutine that implements a control; `function` is klamm's own implementation.

        The Kafka engine overrides some controls, and raises ControlError for those it lacks.
        """
        return function

    def require_klamm(self, feature: str, reason: str) -> None:
        """Raise ControlError if the engine is Apache Kafka, which lacks `feature` for this `reason`."""

    def new_call(self, timeout_s: float) -> ControlCall:
        return ControlCall(self, timeout_s)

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


class ControlCall:
    """One running call of a control: its deadline, and methods to run functions inside the nodes.

    `missing` is the reason why the call is still waiting. It becomes the message if the call times out. `findings`
    are passed on to the caller if the call succeeds.
    """

    def __init__(self, cluster: ControlledCluster, timeout_s: float) -> None:
        self.cluster = cluster
        self.scope = cluster.scopes.own
        """The scope that owns what this call causes and checks."""
        self.timeout_s = timeout_s
        self.has_default_timeout = False
        self._deadline_ms = cluster.clock.monotonic_ms() + 1000 * timeout_s
        self.missing: NotYet | None = None
        self.silence = "the nodes did not respond"
        """The reason for a timeout if nothing is `missing`."""
        self.findings: list[Finding] = []
        self.stands_for_timeout = False
        """Whether the call only reports that a wait in the test's own process has timed out."""
        self.hard_limit: asyncio.Timeout | None = None
        """Cancels the call if a step runs far beyond the deadline. `dispatch.py` sets it."""
        self._retry_depth = 0

    def add_finding(self, kind: Kind, text: str) -> None:
        from klamm.findings import Finding  # startup does not need it

        self.findings.append(Finding(kind, text))

    def lengthen_default_timeout(self, time_s: float) -> None:
        """Add to the timeout for an unusually large task, unless the user has chosen the timeout."""
        if self.has_default_timeout:
            self.timeout_s += time_s
            self.extend(time_s)

    def extend(self, time_s: float) -> None:
        """Postpone the deadline."""
        self._deadline_ms += 1000 * time_s
        if self.hard_limit is not None and (when_s := self.hard_limit.when()) is not None:
            self.hard_limit.reschedule(when_s + time_s)

    @property
    def remaining_ms(self) -> float:
        """The time until the call's deadline."""
        return self._deadline_ms - self.cluster.clock.monotonic_ms()

    @property
    def started(self) -> list[ControlledNode]:
        return [node for node in self.cluster.nodes.values() if node.is_ready]

    @property
    def available(self) -> list[ControlledNode]:
        return [node for node in self.cluster.nodes.values() if self.cluster.is_available(node)]

    @property
    def brokers(self) -> list[ControlledNode]:
        """The available brokers. Raises ControlError if there are none."""
        if brokers := self.cluster.available_brokers:
            return brokers
        for node in self.cluster.brokers:
            if node.is_ready:
                state = f"broker {node.serving.node_id} is {self.cluster.state_of(node)}"
                way_out = "It needs recover, and a majority of the controllers"
                raise ControlError(CONFLICT, f"{state}, and no other broker is available. {way_out}")
        raise ControlError(CONFLICT, "no broker of the cluster is running: start one")

    def node(self, node_id: int) -> ControlledNode:
        """Return the node with that id. Raises ControlError if the cluster has none."""
        if node_id not in self.cluster.nodes:
            known = ", ".join(map(str, self.cluster.nodes))
            raise ControlError(NOT_FOUND, f"there is no node {node_id} under control; the nodes are {known}")
        return self.cluster.nodes[node_id]

    @overload
    async def run_on(
        self, node: ControlledNode, function: InNode[P, Work[R]], *arguments: P.args, **_: P.kwargs
    ) -> R: ...
    @overload
    async def run_on(self, node: ControlledNode, function: InNode[P, R], *arguments: P.args, **_: P.kwargs) -> R: ...
    async def run_on(self, node: ControlledNode, function: InNode[P, Any], *arguments: P.args, **_: P.kwargs) -> Any:
        """Run a function inside `node`, and return its result or raise its exception. Pass arguments by position."""
        return await self._call(node, function, arguments)

    @overload
    async def run_on_any_broker(self, function: InNode[P, Work[R]], *arguments: P.args, **_: P.kwargs) -> R: ...
    @overload
    async def run_on_any_broker(self, function: InNode[P, R], *arguments: P.args, **_: P.kwargs) -> R: ...
    async def run_on_any_broker(self, function: InNode[P, Any], *arguments: P.args, **_: P.kwargs) -> Any:
        """Run a function inside one available broker, and return its result."""
        return await self._call(self.brokers[0], function, arguments)

    @overload
    async def run_on_brokers(self, function: InNode[P, Work[R]], *arguments: P.args, **_: P.kwargs) -> list[R]: ...
    @overload
    async def run_on_brokers(self, function: InNode[P, R], *arguments: P.args, **_: P.kwargs) -> list[R]: ...
    async def run_on_brokers(self, function: InNode[P, Any], *arguments: P.args, **_: P.kwargs) -> list[Any]:
        """Run a function inside all available brokers concurrently, and return their results."""
        return list(await asyncio.gather(*(self._call(node, function, arguments) for node in self.brokers)))

    async def _call(self, node: ControlledNode, function: Callable[..., Any], arguments: Sequence[Any]) -> Any:
        """Run a step inside a node. If `retry` will not repeat the step, its operations retry until the deadline."""
        if self._retry_depth or self.remaining_ms <= self.cluster.retry_ms:
            return await node.call(function, arguments)
        return await node.call(_run_with_retries, (self.remaining_ms, function, arguments))

    def waits_for(self, reason: str) -> None:
        """Set the reason to report if the next step times out."""
        self.missing = NotYet(reason)

    async def retry(self, attempt: Callable[[], Awaitable[R]]) -> R:
        """Repeat `attempt` while it raises NotYet or a retriable KafkaError, and return its result.

        Raises TimeoutError at the call's deadline.
        """
        clock, pause_ms = self.cluster.clock, _POLL_FIRST_MS
        while True:
            self._retry_depth += 1
            try:
                result = await attempt()
            except NotYet as missing:
                self.missing = without_frames(missing)
            except KafkaError as error:
                if not (errors.info(error.code).retriable or error.code in _ALSO_RETRIED):
                    raise
                self.missing = NotYet(str(error), self.missing and self.missing.saw)
            else:
                self.missing = None
                return result
            finally:
                self._retry_depth -= 1
            if clock.monotonic_ms() >= self._deadline_ms:
                raise TimeoutError
            pause = Reply[None]()
            clock.call_later(pause_ms, partial(pause.resolve, None))
            await pause
            pause_ms = min(2 * pause_ms, _POLL_MAX_MS)

    async def uninterrupted(self, work: Coroutine[Any, Any, R]) -> R:
        """Run steps that must not stop half way, such as those between killing the nodes and starting them again.

        The steps may exceed the control's timeout by `_FINISH_MS`. A cancellation takes effect only after they are
        done.
        """
        deadline_ms, now_ms = self._deadline_ms, self.cluster.clock.monotonic_ms()
        self._deadline_ms = max(deadline_ms, now_ms) + _FINISH_MS
        task = asyncio.ensure_future(asyncio.wait_for(work, (self._deadline_ms - now_ms) / 1000))
        try:
            return await asyncio.shield(task)
        except asyncio.CancelledError:
            with contextlib.suppress(Exception):  # the caller gets the cancellation instead
                await task
                self.waits_for("it has replaced the state, but has not waited for the clients")
            raise
        finally:
            self._deadline_ms = deadline_ms

    async def wait_for_metadata(self) -> None:
        """Wait until all available brokers have the newest metadata that an available node has applied."""

        async def attempt() -> None:
            offsets = await asyncio.gather(*(self.run_on(node, metadata_offset) for node in self.available))
            await self.run_on_brokers(_applied, max(offsets, default=0))

        await self.retry(attempt)

    async def require_all_brokers(self, *, includes_stopped: bool = False) -> None:
        """Raise ControlError if the cluster has a broker that was started elsewhere, such as in another container.

        With `includes_stopped`, such a broker counts even while it is down. Controls that delete data need that,
        because a stopped broker still owns its partitions.
        """
        registered = await self.run_on_any_broker(_registered_brokers)
        for node_id in sorted(registered.keys() - self.cluster.nodes.keys()):
            if registered[node_id]:
                message = f"broker {node_id} was started elsewhere, and this needs all: use klamm start --brokers"
                raise ControlError(CONFLICT, message)
            if includes_stopped:
                message = (
                    f"broker {node_id} was started elsewhere and is not running, so this would delete its data too: "
                    f"use klamm start --brokers, or unregister broker {node_id} if it is gone for good"
                )
                raise ControlError(CONFLICT, message)


def admit_clients(context: NodeContext) -> Work[None]:
    """Resume the client requests that a broker has paused since its startup."""
    from klamm.server.network.injected_fault import faults_of

    faults_of(context.broker).admit_clients("")
    yield


def end_disturbance(context: NodeContext) -> None:
    context.broker.runtime.end_disturbance()


def _avoid(context: NodeContext, node_ids: Collection[int]) -> None:
    context.avoid(node_ids)


def _run_with_retries(
    context: NodeContext, time_ms: float, function: Callable[..., Any], arguments: Sequence[Any]
) -> Any:
    return function(context.retrying_for(time_ms), *arguments)


def metadata_offset(context: NodeContext) -> int:
    return context.broker.metadata.current_offset


def _applied(context: NodeContext, offset: int) -> Work[None]:
    if context.broker.metadata.current_offset < offset:
        raise NotYet(f"broker {context.broker.node_id} lacks the latest metadata")
    yield context.broker.replicas.applied()


def _registered_brokers(context: NodeContext) -> dict[int, bool]:
    """Return whether each registered broker is running, by its id."""
    cluster = context.broker.metadata.image.cluster
    return {node_id: node_id in cluster.unfenced for node_id in cluster.brokers}
