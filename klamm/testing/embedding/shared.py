"""`klamm embed --shared`: starts and stops independent clusters in one process, on request.

The main thread only reads requests. Each cluster has a thread that waits for its startup and shutdown, so a slow
cluster delays no other. Stopping a cluster that is still starting cancels its startup, and both requests then get one
error together. docs/reference/packages.md describes the messages.
"""

from __future__ import annotations

import contextlib
import gc
import json
import logging
import os
import re
import sys
import threading
import time
import traceback
from collections import deque
from collections.abc import Iterable, Mapping
from typing import Any, Final, TextIO
from weakref import WeakKeyDictionary

from klamm import __version__
from klamm.launch.runner import NO_LIMIT_S
from klamm.launch.spec import ClusterSpec
from klamm.runtime.io_thread import owner_thread
from klamm.schemas.exact_json import Number, write_exact
from klamm.system.collector import PERIOD_MIN_S, collect_fully, collector_paused
from klamm.system.stand_in import StandIn, allow_waiting
from klamm.testing.cluster_thread import ClusterThread, stop_limit_s
from klamm.testing.embedding.starting import (
    START_ERRORS,
    describe_failure,
    open_to_program,
    parse_options,
    parse_stop_timeout,
)
from klamm.testing.embedding.surroundings import NeedsNewProcess, Surroundings

_KILL_S: Final = 5
"""After the input has closed, how long to wait beyond the stop limit, so that the nodes can be killed."""
_COLLECTION_PAUSE: Final = 20
"""The pause after a garbage collection, as a multiple of its duration."""
_WARNINGS_MAX: Final = 1000
_FORMS: Final = 'a request must be a JSON object such as {"id": 1, "start": {}} or {"id": 1, "stop": true}'
_KEYS: Final[Mapping[str, Mapping[str, type]]] = {
    "start": {"id": int, "start": dict, "directory": str, "environment": dict},
    "stop": {"id": int, "stop": bool},
}


def serve(lines: Iterable[bytes], output: TextIO) -> list[str]:
    """Respond to requests until the input ends or the process is asked to exit. Then stop all clusters.

    Return the reasons of all shutdowns that have failed.
    """
    allow_waiting()
    clusters = _Clusters(output)
    clusters.send({"version": __version__})
    _warm_up()
    sys.setswitchinterval(0.001)  # after each system call, a cluster can wait this long for a busy one
    gc.set_threshold(15_000, 1, 4000)  # as in a node's own process
    threading.Thread(target=clusters.collect_garbage, name="klamm-collector", daemon=True).start()
    try:
        with contextlib.suppress(KeyboardInterrupt):
            for line in lines:
                if line.strip():
                    clusters.handle(line)
    finally:
        clusters.stop_all()
    return clusters.stop_failures


def _warm_up() -> None:
    """Start and stop a cluster, so that its modules are imported once, and garbage collection can skip them."""
    with collector_paused(), contextlib.suppress(*START_ERRORS), contextlib.ExitStack() as running:
        host = ClusterThread(parse_options("{}"), as_processes=False)
        running.callback(host.stop)
        open_to_program(host)
    gc.freeze()


def _parse(line: bytes) -> dict[str, Any]:
    """Parse a request, and check its keys. Raises ValueError."""
    try:
        request = json.loads(line, parse_float=Number, parse_constant=Number)
    except (ValueError, RecursionError):
        raise ValueError(_FORMS) from None
    if not isinstance(request, dict) or "id" not in request or not ("start" in request or request.get("stop")):
        raise ValueError(_FORMS)
    types = _KEYS["start" if "start" in request else "stop"]
    for name, value in request.items():
        if type(value) is not types.get(name):
            raise ValueError(f"{'invalid' if name in types else 'unknown'} key {name!r}: {_FORMS}")
    if not all(isinstance(text, str) for text in request.get("environment", {}).values()):
        raise ValueError("environment must be a mapping of names to strings")
    return request


def _id_in(line: bytes) -> int | None:
    """Return the id of a request that may be invalid, so that the error reaches the caller who is waiting."""
    with contextlib.suppress(ValueError, RecursionError, TypeError, KeyError):
        return number if type(number := json.loads(line)["id"]) is int else None
    found = re.match(rb'\s*\{\s*"id"\s*:\s*(\d{1,18})\s*,', line)
    return int(found[1]) if found else None


class _StartupWarnings(logging.Handler):
    """Keeps each cluster's warnings, by the cluster's thread. `klamm.testing.logs` passes on only those of startup."""

    def __init__(self) -> None:
        super().__init__(logging.WARNING)
        self.texts = WeakKeyDictionary[threading.Thread, deque[str]]()

    def emit(self, record: logging.LogRecord) -> None:
        self.texts.setdefault(owner_thread(), deque(maxlen=_WARNINGS_MAX)).append(self.format(record))


class _Cluster:
    """A cluster from its start request until it has stopped."""

    def __init__(self, stop_timeout_s: float | None = None) -> None:
        self.host: ClusterThread | None = None
        self.stop_timeout_s = stop_timeout_s
        self.stopping = threading.Event()
        self._lock = threading.Lock()
        self._is_starting = True
        self._stand_in: StandIn | None = None

    def start(self, spec: ClusterSpec, environ: Mapping[str, str]) -> dict[str, Any]:
        """Start the cluster, and return its description. Raises one of `START_ERRORS`."""
        # The program has its own time limit, and sends a stop request when that is over.
        host = ClusterThread(
            spec,
            as_processes=False,
            environ=environ,
            on_begin=self._begin,
            timeout_s=NO_LIMIT_S,
            stop_timeout_s=self.stop_timeout_s,
        )
        try:
            with self._lock:
                self._is_starting = False
                if self.stopping.is_set():
                    raise ValueError("the cluster was stopped during its startup")
                self._stand_in = StandIn()
            host.report_pid(self._stand_in.pid)
            return open_to_program(host)
        except BaseException:
            if self._stand_in is not None:
                self._stand_in.close()
            host.stop()
            raise

    def serve(self) -> None:
        """Pause and stop the started cluster together with its stand-in. Return when the program has stopped it."""
        assert self.host is not None and self._stand_in is not None
        running = threading.Event()
        for is_paused in self._stand_in.pauses():
            if is_paused:
                running.clear()
                self.host.block_until(running)
            else:
                running.set()
        if self._stand_in.has_crashed:
            self.host.begin_kill()
        running.set()
        try:
            self.host.stop()
        finally:
            self._stand_in.close()
        self.stopping.wait()  # after a signal, the id stays in use until the stop request

    def _begin(self, host: ClusterThread) -> None:
        self.host = host
        if self.stopping.is_set():
            host.begin_stop()

    def begin_stop(self) -> None:
        with self._lock:
            self.stopping.set()
            if self._is_starting and self.host is not None:
                self.host.begin_stop()
            if self._stand_in is not None:
                self._stand_in.end()


class _Clusters:
    """The clusters of this process, by the ids that the program has chosen."""

    def __init__(self, output: TextIO) -> None:
        self._output, self._writing = output, threading.Lock()
        self._clusters: dict[int, _Cluster] = {}
        self._changed = threading.Condition()
        self._has_garbage = False
        self.stop_failures: list[str] = []
        self._surroundings, self._warnings = Surroundings(), _StartupWarnings()
        logging.root.addHandler(self._warnings)
        logging.lastResort = None  # later warnings are in each cluster's report

    def send(self, response: Mapping[str, Any]) -> None:
        with self._writing, contextlib.suppress(OSError, ValueError):  # the program has exited
            print(json.dumps(response), file=self._output, flush=True)

    def handle(self, line: bytes) -> None:
        try:
            request = _parse(line)
            with self._changed:
                if "start" in request:
                    self._start(request)
                elif request["id"] in self._clusters:
                    self._clusters[request["id"]].begin_stop()
                else:
                    raise ValueError(f"no cluster has the id {request['id']}")
        except NeedsNewProcess as error:
            self.send({"id": _id_in(line), "error": str(error), "needs_new_process": True})
        except (ValueError, RuntimeError) as error:  # RuntimeError: the process cannot start another thread
            self.send({"id": _id_in(line), "error": str(error)})

    def _start(self, request: Mapping[str, Any]) -> None:
        number, cluster = request["id"], _Cluster(parse_stop_timeout(os.environ | request.get("environment", {})))
        if number in self._clusters:
            raise ValueError(f"the id {number} belongs to a running cluster: choose another one")
        environ = self._surroundings.environment(request.get("environment"))
        self._surroundings.enter(request.get("directory"), is_idle=not self._clusters)
        arguments = number, cluster, request["start"], environ
        threading.Thread(target=self._run, args=arguments, name="klamm-embed", daemon=True).start()
        self._clusters[number] = cluster

    def _run(self, number: int, cluster: _Cluster, options: Mapping[str, Any], environ: Mapping[str, str]) -> None:
        last: dict[str, Any] = {"stopped": True}
        try:
            try:
                ready = cluster.start(parse_options(write_exact(options)), environ)
            except START_ERRORS as error:
                last = {**describe_failure(error), "warnings": self._take_warnings(cluster)}
            else:
                self.send({"id": number, "ready": ready, "warnings": self._take_warnings(cluster)})
                cluster.serve()
        except Exception as error:
            last = {"error": f"klamm has failed: {error!r}", "warnings": [traceback.format_exc().rstrip()]}
        if cluster.host is not None:
            self.stop_failures += cluster.host.stop_failures
        cluster.host = None
        with self._changed:
            del self._clusters[number]
            if not self._clusters:
                self._surroundings.leave()
            self.send({"id": number, **last})
            self._has_garbage = True
            self._changed.notify_all()

    def _take_warnings(self, cluster: _Cluster) -> list[str]:
        return [] if cluster.host is None else list(self._warnings.texts.pop(cluster.host.thread, ()))

    def collect_garbage(self) -> None:
        """Run a full collection periodically, and whenever a cluster has stopped. Never returns.

        The reference cycles of a stopped cluster can hold all its records.
        """
        period_s = PERIOD_MIN_S
        while True:
            with self._changed:
                has_stopped = self._changed.wait_for(lambda: self._has_garbage, period_s)
                self._has_garbage = False
            began_s = time.thread_time()
            period_s = collect_fully()
            with self._changed:
                if has_stopped and not self._clusters and not self._has_garbage:
                    gc.freeze()  # only modules and caches are left, so later collections can skip them
            time.sleep(_COLLECTION_PAUSE * (time.thread_time() - began_s))

    def stop_all(self) -> None:
        with self._changed:
            for cluster in self._clusters.values():
                cluster.begin_stop()
            limit_s = max((stop_limit_s(each.stop_timeout_s) for each in self._clusters.values()), default=0)
            self._changed.wait_for(lambda: not self._clusters, limit_s + _KILL_S)
