"""The side of a control that runs outside the nodes: one `ControlCall`, and the state that calls share.

`controlled_nodes.py` says which nodes a call may use.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Coroutine, Hashable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Concatenate, Final, ParamSpec, TypeAlias, TypeVar, overload

from klamm.control.controlled_nodes import ControlledNode, ControlledNodes, NodePlans
from klamm.control.errors import CONFLICT, NOT_FOUND, ControlError, NotYet
from klamm.control.scopes import Scopes
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.runtime.reply import elapsed
from klamm.system.collector import without_frames

if TYPE_CHECKING:
    from klamm.control.declarations import Declaration
    from klamm.control.node_context import NodeContext
    from klamm.control.seed import Seed
    from klamm.faults.rules import Rule
    from klamm.findings import Finding, Kind
    from klamm.runtime.clock import Clock
    from klamm.runtime.steps import Work

R = TypeVar("R")
P = ParamSpec("P")
InNode: TypeAlias = "Callable[Concatenate[NodeContext, P], R]"
"""The type of a function that runs inside a node.

If the function waits, or does long work in steps, it is a generator, and its return type R is a `Work`.
"""

_POLL_FIRST_MS, _POLL_MAX_MS = 1, 20
_FINISH_MS: Final = 10_000
_ALSO_RETRIED: Final = frozenset({errors.BROKER_NOT_AVAILABLE, errors.NOT_CONTROLLER})
"""Errors that are retried in addition to Kafka's retriable ones."""


class ControlledCluster(ControlledNodes):
    """A started cluster, with the state that controls keep between calls, and what its engine offers them."""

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
        super().__init__(nodes, clock)
        self.scopes, self.created_ms = Scopes(), clock.time_ms()
        self.exclusive = asyncio.Lock()
        self.on_reset: dict[Hashable, Callable[[ControlCall], Awaitable[None]]] = {}
        """Callbacks with which controls undo their own effects. A reset runs them first."""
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
        self._singletons: dict[Callable[[], Any], Any] = {}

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
        self.afterwards: list[tuple[str, Mapping[str, Any]]] = []
        """The controls to run when this one has succeeded, with their arguments."""
        self.own_allowed: frozenset[Kind] = frozenset()
        """The kinds in the call's argument `allow`."""
        self.stands_for_timeout = False
        """Whether the call only reports that a wait in the test's own process has timed out."""
        self.hard_limit: asyncio.Timeout | None = None
        """Cancels the call if a step runs far beyond the deadline. `dispatch.py` sets it."""
        self._retry_depth = 0

    def add_finding(self, kind: Kind, text: str) -> None:
        from klamm.findings import Finding  # startup does not need it

        self.findings.append(Finding(kind, text))

    @property
    def allowed(self) -> frozenset[Kind]:
        """The kinds that the call, its test or its cluster allows."""
        return self.own_allowed | self.scope.allowed

    @property
    def remaining_findings(self) -> list[Finding]:
        """The findings that are not allowed, each once."""
        return [each for each in dict.fromkeys(self.findings) if each.kind not in self.allowed]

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
        if len(brokers := self.brokers) == 1:  # a task would take longer than most functions
            return [await self._call(brokers[0], function, arguments)]
        return list(await asyncio.gather(*(self._call(node, function, arguments) for node in brokers)))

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
            await elapsed(clock, pause_ms)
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
            offsets = []
            if len(nodes := self.available) > 1:  # a single node has the newest metadata
                offsets = await asyncio.gather(*(self.run_on(node, metadata_offset) for node in nodes))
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
