"""`Cluster.aio`: the blocking methods of a cluster as coroutines. `python -m tools.docs` generates `aio.pyi`."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Generator
from functools import partial, wraps
from typing import Any, Final

from klamm.control.declarations import CONTROLS
from klamm.control.errors import ClusterError
from klamm.testing.conditions import until_async
from klamm.testing.faults import Fault
from klamm.testing.threads import in_background

METHODS: Final = (*CONTROLS, "control", "topics", "leader")


class AsyncControls:
    """The controls of a cluster as coroutines, with the same arguments and results.

    `until`, `topics` and `leader` are available too. If the awaiting task is cancelled, a wait ends. A control that
    changes the cluster in several steps, such as `reset`, is not interrupted, but finishes in the background.
    """

    def __init__(self, cluster: Any) -> None:
        for name in METHODS:
            setattr(self, name, _as_coroutine(getattr(cluster, name)))
        self.until = partial(until_async, cluster)
        self.fault = _as_pending_fault(self.fault)


class PendingFault(Coroutine[Any, Any, Fault]):
    """The result of `aio.fault`. Await it to get the `Fault`, or use it directly with `async with`."""

    def __init__(self, adding: Coroutine[Any, Any, Fault]) -> None:
        self._adding = adding

    def __await__(self) -> Generator[Any, None, Fault]:
        return self._adding.__await__()

    def send(self, value: Any, /) -> Any:
        return self._adding.send(value)

    def throw(self, *error: Any) -> Any:
        return self._adding.throw(*error)

    def close(self) -> None:
        self._adding.close()

    async def __aenter__(self) -> Fault:
        self._fault = await self._adding
        return await self._fault.__aenter__()

    async def __aexit__(self, *error: Any) -> None:
        __tracebackhide__ = True
        await self._fault.__aexit__(*error)


def _as_pending_fault(add_rule: Callable[..., Coroutine[Any, Any, Fault]]) -> Callable[..., PendingFault]:
    @wraps(add_rule)
    def call(*positional: Any, **named: Any) -> PendingFault:
        return PendingFault(add_rule(*positional, **named))

    return call


def _as_coroutine(function: Callable[..., Any]) -> Callable[..., Coroutine[Any, Any, Any]]:
    @wraps(function)
    async def call(*positional: Any, **named: Any) -> Any:
        __tracebackhide__ = True
        try:
            return await in_background(partial(function, *positional, **named))
        except ClusterError as error:
            raise error.with_traceback(None) from error.__cause__  # klamm's frames would not help the user

    return call
