"""The side of a control that runs inside a node."""

from __future__ import annotations

from collections.abc import Callable, Collection, Generator, Sequence
from copy import copy
from functools import cached_property, wraps
from typing import TYPE_CHECKING, Any, Concatenate, Final, ParamSpec, Self, TypeVar

from klamm.control.errors import NotYet
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Scope

if TYPE_CHECKING:
    from collections.abc import Mapping

    from klamm.client.operation import Operation
    from klamm.control.engine_interface import Engine
    from klamm.coordinators.runtime.coordinator_runtime import CoordinatorRuntime
    from klamm.runtime.steps import Work
    from klamm.schemas.lookup import Schemas
    from klamm.server.broker import Broker
    from klamm.server.cluster_client import ClusterClient
    from klamm.server.http_services import HttpService

R = TypeVar("R")
P = ParamSpec("P")

CLIENT_ID: Final = "klamm-node-control"
"""The client id in the requests that the control API sends, for example during `reset`.

The broker treats requests with this id as its own, and so applies no fault rules to them.
"""
TRANSACTIONAL_ID_PREFIX: Final = "klamm-produce-"
"""The prefix of the transactional ids that the `produce` control uses."""
_REQUEST_MS: Final = 10_000


class NodeContext:
    """The first argument of the functions that a control runs inside a node. A restarted node has a new context.

    `services` has the enabled HTTP services by name. On a controller-only node, most attributes of `broker` are unset.
    """

    def __init__(self, broker: Broker, services: Mapping[str, HttpService]) -> None:
        self.broker, self.services = broker, services
        self.clock = broker.clock
        self._singletons: dict[Callable[..., Any], Any] = {}
        self._origin: NodeContext | None = None
        self._retry_ms = 0.0
        self._clients: list[ClusterClient] = []
        self._idle_clients: list[ClusterClient] = []
        self.avoided: set[int] = set()
        """The nodes that are paused or isolated. Operations treat them as if they were down."""
        self._steps = Scope(broker.runtime.steps)
        self._pending: dict[Reply[Any], None] = {}

    def retrying_for(self, time_ms: float) -> Self:
        """Return a context whose operations retry for `time_ms` while a leader or coordinator is not available."""
        context = copy(self)
        context._origin, context._retry_ms = self._origin or self, time_ms
        return context

    def singleton(self, kind: Callable[[Broker], R]) -> R:
        """Return this node's instance of `kind`, creating it from the broker on first use."""
        if kind not in self._singletons:
            self._singletons[kind] = kind(self.broker)
        kept: R = self._singletons[kind]
        return kept

    @cached_property
    def schemas(self) -> Schemas:
        """The registry's client. It keeps the compiled schemas, because Protobuf's classes are reference cycles."""
        if self._origin is not None:  # a copy from `retrying_for` lasts for only one call
            return self._origin.schemas
        from klamm.schemas.lookup import Schemas

        return Schemas(self.services["registry"].respond, self.broker.runtime)

    def run(self, operation: Operation[R]) -> Work[R]:
        """Run an operation of `klamm.client` as a super user, and return its result. Raises KafkaError.

        Concurrent operations use separate connections. Otherwise one that waits for a held follower would block all
        later ones, even after its control has timed out.
        """
        client = self._idle_clients.pop() if self._idle_clients else self._new_client()
        retrying = client if self._origin is None else client.retrying_for(self._retry_ms)
        try:
            return (yield from retrying.run(operation))
        finally:
            self._idle_clients.append(client)

    def _new_client(self) -> ClusterClient:
        from klamm.server.cluster_client import ClusterClient

        self._clients.append(ClusterClient(self.broker, CLIENT_ID, _REQUEST_MS, self.avoided))
        return self._clients[-1]

    def execute(self, function: Callable[..., Any], arguments: Sequence[Any]) -> Reply[Any]:
        """Schedule `function(self, *arguments)`, and return the reply for its result.

        If the node stops first, the reply never resolves. In a paused node the function runs too, but it must then
        wait for nothing, and must make the node answer no request.
        """
        runtime = self.broker.runtime

        def work() -> Work[Any]:
            yield  # so that even an immediate error arrives through the reply
            result = function(self, *arguments)
            if not isinstance(result, Generator):
                return result
            if runtime.pause is None or runtime.pause.is_on:
                return (yield from result)
            return (yield from self._until_interrupted(result))

        steps = runtime.steps if runtime.pause is None else runtime.pause.steps
        reply = steps.begin(work())
        assert isinstance(reply, Reply)
        return reply

    def _until_interrupted(self, work: Work[R]) -> Work[R]:
        """Run `work` in the node's own scheduler, unless `interrupt_calls` ends it."""
        result = self._steps.begin(work)
        if not isinstance(result, Reply):
            return result
        self._pending[result] = None
        try:
            finished: R = yield result
            return finished
        finally:
            del self._pending[result]
            del result  # it can hold the error that is being raised

    def interrupt_calls(self, reason: str) -> None:
        """Abandon the functions that are running, and fail their calls as if the node had stopped."""
        self._steps.close()
        origin = self._origin or self
        origin._steps = Scope(self.broker.runtime.steps)
        for reply in list(self._pending):
            reply.resolve(KafkaError(errors.BROKER_NOT_AVAILABLE, reason))

    def avoid(self, node_ids: Collection[int]) -> None:
        """Set `avoided`, and fail the pending requests to those nodes."""
        self.avoided.clear()
        self.avoided.update(node_ids)
        for client in self._clients:
            client.disconnect_avoided()

    def close(self) -> None:
        for client in self._clients:
            client.close()


def per_engine(
    method_of: Callable[[Engine], Callable[P, R]],
) -> Callable[[Callable[Concatenate[NodeContext, P], R]], Callable[Concatenate[NodeContext, P], R]]:
    """Mark a function that reads the internals of klamm's broker, and name its replacement on another engine.

    For example: `@per_engine(lambda engine: engine.placement)`. See `engine_interface.py`.
    """

    def decorate(function: Callable[Concatenate[NodeContext, P], R]) -> Callable[Concatenate[NodeContext, P], R]:
        @wraps(function)
        def dispatch(context: NodeContext, /, *arguments: P.args, **named: P.kwargs) -> R:
            if isinstance(context, NodeContext):
                return function(context, *arguments, **named)
            return method_of(context)(*arguments, **named)

        return dispatch

    return decorate


def coordinators(broker: Broker) -> list[CoordinatorRuntime[Any]]:
    """Return the runtimes of the coordinators that the broker has started."""
    runtimes: list[CoordinatorRuntime[Any]] = [broker.groups.runtime] if broker.has_groups else []
    if broker.has_transactions:
        runtimes.append(broker.transactions.runtime)
    if broker.has_share_coordinator:
        runtimes.append(broker.share_coordinator.runtime)
    return runtimes


@per_engine(lambda engine: engine.check_loaded)
def check_loaded(context: NodeContext) -> Work[None]:
    yield
    if any(runtime.is_loading for runtime in coordinators(context.broker)):
        raise NotYet(f"broker {context.broker.node_id} is loading its groups or transactions")
