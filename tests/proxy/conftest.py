"""A proxy on its own thread, for blocking clients."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import pytest

from klamm.faults.rules import Rule
from klamm.kproto.message_summary import TopicNames
from klamm.proxy.faults import Faults
from klamm.proxy.printer import Printer
from klamm.proxy.proxy import Proxy
from klamm.proxy.trace import TraceWriter
from klamm.proxy.watcher import Watchers
from klamm.runtime.clock import SystemClock
from klamm.runtime.entropy import SeededEntropy
from klamm.runtime.network import TcpNetwork
from klamm.testing import Cluster


class Running:
    """A proxy in front of `to`. `shown` has its output, `recorded` its trace, as lines."""

    def __init__(self, to: str, rules: Sequence[Rule] = (), *, seed: int = 1, **more: Any) -> None:
        self.shown: list[str] = []
        self.recorded: list[str] = []
        host, _, port = to.rpartition(":")
        self._to = (host, int(port))
        self._rules, self._seed, self._more = rules, seed, more
        self._ready = threading.Event()
        self._thread = threading.Thread(target=lambda: asyncio.run(self._serve()), daemon=True)
        self._thread.start()
        assert self._ready.wait(20)

    async def _serve(self) -> None:
        self._loop, self._stop = asyncio.get_running_loop(), asyncio.Event()
        clock, names = SystemClock(self._loop), TopicNames()
        self.faults = Faults(self._rules, SeededEntropy(self._seed), names)
        self.proxy = Proxy(
            ("127.0.0.1", 0),
            self._to,
            network=TcpNetwork(),
            clock=clock,
            watcher=Watchers(
                Printer(self.shown.append, clock, names, **self._more),
                TraceWriter(self.recorded.append, clock, f"{self._to[0]}:{self._to[1]}"),
            ),
            faults=self.faults,
            names=names,
        )
        await self.proxy.start()
        self._ready.set()
        await self._stop.wait()
        await self.proxy.stop()

    @property
    def address(self) -> str:
        return self.proxy.address

    def call(self, function: Callable[[], Any]) -> Any:
        """Call a function on the proxy's thread, and return its result."""

        async def called() -> Any:
            return function()

        return asyncio.run_coroutine_threadsafe(called(), self._loop).result(20)

    def stop(self) -> None:
        self._loop.call_soon_threadsafe(self._stop.set)
        self._thread.join(20)


Starting = Callable[..., Running]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster() as running:
        yield running


@pytest.fixture
def proxied(cluster: Cluster) -> Iterator[Starting]:
    """Return a function that starts a proxy with the given rules in front of the cluster."""
    started: list[Running] = []

    def start(*rules: Rule, **more: Any) -> Running:
        started.append(Running(cluster.bootstrap_servers, rules, **more))
        return started[-1]

    yield start
    for one in started:
        one.stop()
