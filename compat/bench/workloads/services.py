"""Measures the cost of klamm's HTTP services: startup time, memory, and produce performance while the
console is open.
"""

from __future__ import annotations

import json
import time
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final
from urllib.parse import urljoin

from compat.bench.brokers import Klamm
from compat.bench.measure import memory
from compat.bench.side import Side
from compat.bench.subject import Figures, Length, Subject
from compat.bench.workloads.produce import Produce16k, TinyProduce
from compat.bench.workloads.startup import REST_S
from compat.harness.background import repeating

SERVICES: Final = ("registry", "rest", "metrics", "console", "http")
"""`http` runs all of them."""
_PAGE: Final = "watch=/api/cluster&watch=/api/topics&watch=/api/connections&every=1000"
"""More than a page shows: the last one also observes each request."""


class _Serving(Klamm):
    def __init__(self, *options: str) -> None:
        super().__init__()
        self.options += options

    def _is_ready(self) -> bool:
        return self._ready_file.exists() and super()._is_ready()

    def address(self, service: str) -> str:
        return str(json.loads(self._ready_file.read_text())[service])


class ServicesStart(Subject):
    name = "services"
    sides = ("klamm",)
    has_own_brokers = warms_itself = True
    rounds_min = 3

    def measure(self, side: Side, length: Length) -> Figures:
        figures: Figures = {}
        for service in ("none", *SERVICES):
            target = _Serving(*(() if service == "none" else (f"--{service}", "0")))
            with target:
                time.sleep(REST_S)
                figures[f"services_{service}_start_s"] = target.started_in_s
                figures[f"services_{service}_anonymous_mb"] = memory(target.pid).anonymous_mb
        return figures


@contextmanager
def watching(console: str) -> Iterator[None]:
    """Receive what the console's first page shows, as an open browser does."""
    with urllib.request.urlopen(urljoin(console, f"/api/live?{_PAGE}"), timeout=30) as stream:

        def read_line() -> None:
            assert stream.readline(), "the console has ended the stream"

        with repeating(read_line):
            yield


class WatchedProduce(Subject):
    """The same load with the console open and without."""

    name = "watched"
    sides = ("klamm",)
    has_own_brokers = warms_itself = True

    def prepare(self, side: Side, length: Length) -> None:
        target = _Serving("--console", "0")
        target.start()
        side.state[self.name] = side.beside(target)

    def measure(self, side: Side, length: Length) -> Figures:
        own: Side = side.state[self.name]
        assert isinstance(own.target, _Serving)
        found = {}
        for load in (TinyProduce(), Produce16k()):
            for key, value in load.measure(own, length).items():
                found[f"alone_{key}"] = value
            with watching(own.target.address("console")):
                for key, value in load.measure(own, length).items():
                    found[f"watched_{key}"] = value
        return {key: value for key, value in found.items() if "cpu" not in key}

    def clean(self, side: Side) -> None:
        side.state.pop(self.name).target.remove()
