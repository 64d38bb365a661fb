"""Requests can be seen by an observer and measured by a sampler, in any order."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.runtime.network import TcpNetwork
from klamm.server.network.listener import Limits, Listener, Serve
from klamm.server.network.memory import RequestMemory
from tests.clock import FakeClock


class Calls(list[str]):
    """A server and an observer that note their calls."""

    listener_name = "L"

    def serve(self, connection: Any, frame: memoryview) -> Any:
        self.append("server")
        return []

    def connected(self, connection: object) -> bool:
        return True

    def disconnected(self, connection: Any) -> None: ...

    def around(self, serve: Serve) -> Serve:
        def observed(connection: Any, frame: memoryview) -> Any:
            self.append("observer")
            return serve(connection, frame)

        return observed


@pytest.mark.parametrize("is_observed_first", [True, False])
def test_an_observer_beside_a_sampler(is_observed_first: bool) -> None:
    calls, clock = Calls(), FakeClock()
    listener = Listener(calls, TcpNetwork(), clock, RequestMemory(1000, clock, 1000), Limits(), lambda: None)

    def sample(connection: Any, frame: memoryview) -> Any:
        calls.append("sampler")
        return listener.served_by(connection, frame)

    def served() -> list[str]:
        calls.clear()
        listener.serve(None, memoryview(b""))  # type: ignore[arg-type]
        return list(calls)

    steps = [lambda: listener.observe(calls), lambda: listener.serve_with(sample)]
    for step in steps if is_observed_first else reversed(steps):
        step()
    assert served() == ["sampler", "observer", "server"]
    listener.serve_with(None)
    assert served() == ["observer", "server"]
    listener.observe(None)
    assert served() == ["server"]
