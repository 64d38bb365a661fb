"""Runs a cluster's event loop on a thread of this process. The nodes run in that loop or as child processes."""

from __future__ import annotations

import asyncio
import contextlib
import os
import threading
import weakref
from collections.abc import Callable, Coroutine, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm.control.declarations import CONTROLS
from klamm.control.errors import ClusterError
from klamm.launch.node import NodeInfo, NodeInProcess, NodeRunner
from klamm.launch.plan import ClusterPlan, NodePlan, nodes_in, plan_cluster
from klamm.launch.ports import Ports
from klamm.launch.runner import NO_LIMIT_S, NodeExited, Runner, error_text
from klamm.metadata.features import KRAFT_VERSION
from klamm.runtime.clock import SystemClock
from klamm.runtime.running_clock import RunningClock
from klamm.server.config.sources.profiles import DEFAULT_HOST
from klamm.server.network.event_loop import new_event_loop
from klamm.system.shared_process import sharing_process
from klamm.testing.logs import THREAD_NAME, separate_log
from klamm.testing.threads import on_cancel
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.call import ControlledCluster
    from klamm.control.dispatch import Implementation
    from klamm.control.disruptions.nodes import NodeStarts
    from klamm.engine.choice import KafkaChoice
    from klamm.launch.spec import ClusterSpec

_real_lock: Final = threading.Lock
TIMEOUT_S: Final = 120.0
"""The default time limit for starting a cluster or a node. The packages for other languages have the same default."""
STOP_S: Final = 30.0
"""How long a clean stop may take before the nodes are killed, unless the user has allowed more for a startup."""
_SLOW_START: Final = (
    "it has a quorum, but log recovery can delay a startup, and a killed broker must wait for broker.session.timeout.ms"
)
_QUICK: Final[Mapping[str, str]] = {
    # Kafka's default timeouts allow for a network, but these nodes share a machine.
    "controller.quorum.election.timeout.ms": "60",
    "controller.quorum.election.backoff.max.ms": "60",
    "controller.quorum.fetch.timeout.ms": "500",
    "broker.heartbeat.interval.ms": "100",
    "broker.session.timeout.ms": "1000",
    "replica.lag.time.max.ms": "1000",
    "initial.broker.registration.timeout.ms": str(2**31 - 1),  # whoever starts a node has a timeout of their own
}
"""Default settings for multi-node clusters, so that a stopped node is detected quickly."""
_FOR_PROCESSES: Final[Mapping[str, str]] = {"controller.quorum.election.timeout.ms": "300"}
"""Nodes in separate processes stall one by one, so on a busy machine a vote takes longer than 60 ms to arrive."""


class NodeStatus(NamedTuple):
    """A node's plan and state. `serving` has its id, address and URLs from the latest startup."""

    plan: NodePlan
    serving: NodeInfo
    is_running: bool
    is_disturbed: bool = False
    """Whether it is paused or isolated."""

    @property
    def is_available(self) -> bool:
        return self.is_running and not self.is_disturbed


class ClusterThread:
    """Runs a cluster in an event loop on a daemon thread. Call its methods from the test's threads."""

    _runner: Runner

    def __init__(
        self,
        spec: ClusterSpec,
        *,
        as_processes: bool,
        kafka: KafkaChoice | None = None,
        on_begin: Callable[[ClusterThread], None] | None = None,
        environ: Mapping[str, str] | None = None,
        timeout_s: float | None = None,
        stop_timeout_s: float | None = None,
        plan: Callable[[], ClusterPlan] | None = None,
    ) -> None:
        """Start the cluster, and wait until all nodes serve. Raises ClusterError.

        `on_begin` gets this object before the wait, so that another thread can stop a slow startup. `environ` replaces
        this process's environment variables for klamm's nodes. `timeout_s` limits this startup and `start_node`.
        `stop_timeout_s` raises the limit of a clean stop, and defaults to `timeout_s`. `plan` is called on the
        cluster's thread, and replaces the usual planning of `spec`, which chooses free ports.
        """
        self._plan = plan
        self._spec, self._as_processes, self._kafka = spec, as_processes, kafka
        self._environ, self._is_killed, self._given_timeout_s = environ, False, timeout_s
        self._stop_timeout_s = stop_timeout_s or timeout_s
        self._loop: asyncio.AbstractEventLoop | None = None
        self._stopping, self._is_stopped = asyncio.Event(), False
        self._is_settled = threading.Event()
        self._error: BaseException | None = None
        self._starts: NodeStarts | None = None
        self._has_stop_timed_out = False
        self.stop_failures: list[str] = []
        """Why the shutdown was not clean. `stop` raises no error for that, because a test may have broken the disk."""
        self._thread = threading.Thread(target=self._run, name=THREAD_NAME, daemon=True)
        self._thread.start()
        try:
            if on_begin is not None:
                on_begin(self)
            if not self._await_start():
                raise _timed_out("the cluster", self._timeout_s, self._startup_state())
        except BaseException:
            self._end(STOP_S)  # a thread stuck in a system call cleans up when the call returns
            raise
        if self._error is not None:
            self._thread.join()
            raise _not_started("the cluster", self._error) from self._error
        if self._is_stopped:
            self._thread.join()
            raise ClusterError("the cluster was stopped during its startup")
        self.preset, self.control_url = self._runner.preset, self._runner.control_url

    @property
    def thread(self) -> threading.Thread:
        return self._thread

    @property
    def _timeout_s(self) -> float:
        return TIMEOUT_S if self._given_timeout_s is None else min(self._given_timeout_s, NO_LIMIT_S)

    def _await_start(self) -> bool:
        # Downloading Kafka can take long, so its runner applies the limit to the later steps only.
        return self._is_settled.wait(None if self._kafka else self._timeout_s)

    def _startup_state(self) -> str:
        if not hasattr(self, "_runner"):
            return "it was still reading its settings and files"
        if waiting := [str(node.plan.node_id) for node in self._runner.nodes if not node.is_ready]:
            return f"node {', '.join(waiting)} did not serve yet"
        return "its nodes served, but its controls and initial topics were not ready"

    def stop(self) -> None:
        self._end(None)
        if self._error is not None:
            raise self._error
        if self._has_stop_timed_out:
            _warn_of_kill("the cluster", stop_limit_s(self._stop_timeout_s))

    def begin_stop(self) -> None:
        """Ask the cluster to stop or to cancel its startup, without waiting for that."""
        self._end(0)

    def begin_kill(self) -> None:
        """Ask the cluster to stop as in a crash, without a controlled shutdown. `stop` then waits for that."""
        self._is_killed = True
        self._end(0)

    def block_until(self, event: threading.Event, on_frozen: Callable[[], None] = lambda: None) -> None:
        """Freeze the cluster's event loop until `event` is set, as SIGSTOP freezes a process."""
        assert self._loop is not None
        self._loop.call_soon_threadsafe(self._block_until, event, on_frozen)

    def _block_until(self, event: threading.Event, on_frozen: Callable[[], None]) -> None:
        from klamm.server.network.injected_fault import hold_clients

        on_frozen()
        event.wait()
        if self._is_killed:  # the kill takes several turns of the loop, which must not serve the waiting requests
            for node in self._runner.nodes:
                if isinstance(node, NodeInProcess) and node.is_ready:
                    hold_clients(node.node.broker)

    def nodes(self) -> dict[int, NodeStatus]:
        disturbed = {} if self._runner.controlled is None else self._runner.controlled.disturbed
        return {
            node.serving.node_id: NodeStatus(node.plan, node.serving, node.is_ready, node.serving.node_id in disturbed)
            for node in self._runner.nodes
        }

    def ready(self) -> dict[str, Any]:
        """Return the cluster's addresses and nodes, in the JSON format of `klamm start --ready-file`."""
        return self._runner.ready()

    def report_pid(self, pid: int) -> None:
        """Make `ready` and the control ports report `pid` as the process id of all nodes."""
        self._runner.stand_in_pid = pid

    def open_private_port(self, timeout_s: float = -1, *, fields: Mapping[str, Any] | None = None) -> str:
        """Open a control port that needs neither TLS nor a login, and return its URL. Raises OSError or ValueError.

        The port adds `fields`, such as the client settings, to its description of the cluster.
        """
        if fields is not None:
            self._controlled.private_fields = fields
        return str(self._call(self._runner.open_private_port(), timeout_s=timeout_s))

    def start_node(self, node_id: int) -> None:
        """Start a stopped node, and wait until it serves, unless it lacks a quorum. Raises ClusterError."""
        try:
            self._call(asyncio.wait_for(self._start_node(self._node(node_id)), self._timeout_s))
        except Exception as error:
            self._call(self._node(node_id).kill())
            voters = [node for node in self._runner.nodes if node.plan.is_controller]
            running = sum(node.is_ready or node.serving.node_id == node_id for node in voters)
            if not isinstance(error, TimeoutError):
                raise _not_started(f"node {node_id}", error) from error
            if 2 * running > len(voters):
                raise _timed_out(f"node {node_id}", self._timeout_s, _SLOW_START) from error
            raise ClusterError(
                f"node {node_id} did not start within {self._timeout_s:g} s: a quorum needs a majority, "
                "so start most of the controllers"
            ) from error

    async def _start_node(self, node: NodeRunner) -> None:
        from klamm.control.disruptions.nodes import NodeStarts

        cluster = self._controlled
        self._list_in_timeline(node, "start")
        self._starts = cluster.singleton(NodeStarts)
        self._starts.begin(cluster, node)
        await self._starts.finish_with_quorum(cluster, node)

    def stop_node(self, node_id: int) -> None:
        limit_s = stop_limit_s(self._stop_timeout_s, self._controlled.slowness)
        try:
            self._call(asyncio.wait_for(self._end_node(self._node(node_id), is_clean=True), limit_s))
        except TimeoutError:
            self.kill_node(node_id)
            _warn_of_kill(f"node {node_id}", limit_s)

    def kill_node(self, node_id: int) -> None:
        self._call(self._end_node(self._node(node_id), is_clean=False))

    async def _end_node(self, node: NodeRunner, *, is_clean: bool) -> None:
        self._list_in_timeline(node, "stop" if is_clean else "kill")
        await self._controlled.end_node(node, is_clean=is_clean)

    def _list_in_timeline(self, node: NodeRunner, action: str) -> None:
        from klamm.control.tracking.timeline import add_control

        add_control(self._controlled.new_call(0), CONTROLS["node"], {"id": node.serving.node_id, "do": action})

    def run_control(self, name: str, arguments: Mapping[str, Any]) -> Any:
        """Run a control in the cluster's event loop, and return its result. Raises ControlError."""
        from klamm.control.dispatch import declaration_of, run_control

        is_cancellable = declaration_of(name).is_cancellable
        return self._call(run_control(self._controlled, name, arguments), is_cancellable=is_cancellable)

    def run_unlisted(self, function: Implementation, arguments: Mapping[str, Any]) -> Any:
        """Run a function of `klamm.control` like a control. See `dispatch.run_unlisted`."""
        from klamm.control.dispatch import run_unlisted

        return self._call(run_unlisted(self._controlled, function, arguments), is_cancellable=True)

    def run_in_node(self, function: Callable[..., Any], *arguments: object) -> Any:
        """Run a function inside the first node, as a control does, and return its result. Raises KafkaError."""
        return self._call(self._runner.nodes[0].call(function, arguments))

    @property
    def _controlled(self) -> ControlledCluster:
        if self._is_stopped:
            raise ClusterError("the cluster has been stopped")
        assert self._runner.controlled is not None
        return self._runner.controlled

    def _node(self, node_id: int) -> NodeRunner:
        if self._is_stopped:
            raise ClusterError(f"the cluster of node {node_id} has been stopped")
        return next(node for node in self._runner.nodes if node.serving.node_id == node_id)

    def _call(self, work: Coroutine[Any, Any, Any], *, is_cancellable: bool = False, timeout_s: float = -1) -> Any:
        """Run a coroutine in the cluster's event loop, and wait for its result. A timeout of -1 means none."""
        assert self._loop is not None
        running = _real_lock()
        running.acquire()
        done = asyncio.run_coroutine_threadsafe(work, self._loop)
        done.add_done_callback(lambda _: running.release())
        if is_cancellable:
            on_cancel(done.cancel)
        # Wait on a real lock: if gevent has patched the process since startup, `result` would wait for a greenlet.
        if not running.acquire(timeout=timeout_s):
            raise ClusterError(f"the cluster did not respond within {timeout_s:g} s")
        if done.cancelled():
            raise ClusterError("the cluster has been stopped" if self._is_stopped else "the control was cancelled")
        return done.result()

    def _end(self, timeout_s: float | None) -> None:
        self._is_stopped = True
        if self._loop is not None:
            with contextlib.suppress(RuntimeError):  # the loop has already failed
                self._loop.call_soon_threadsafe(self._stopping.set)
        self._thread.join(timeout_s)

    def _run(self) -> None:
        try:
            # The loop is created on this thread: on the main thread of Windows it would take over the test's signals.
            with (
                separate_log(self._is_settled),
                sharing_process(uses_files=not self._spec.memory),
                contextlib.ExitStack() as resources,
                asyncio.Runner(loop_factory=new_event_loop) as runner,
            ):
                self._loop = runner.get_loop()
                if not self._is_stopped:
                    runner.run(self._serve(resources))
        except BaseException as error:
            self._error = error
        finally:
            self._is_settled.set()

    async def _serve(self, resources: contextlib.ExitStack) -> None:
        ports = Ports(is_for_test=True)
        resources.callback(ports.release)
        if self._plan is not None:
            plan = self._plan()
            runner = self._runner = Runner(plan, map(NodeInProcess, plan.nodes), has_controls=True)
        elif self._kafka is None:
            runner = self._runner = self._own_runner(ports, resources)
        else:
            from klamm.engine.runner import KafkaRunner

            runner = self._runner = KafkaRunner(self._spec, self._kafka, ports, self._temporary_directory(resources))
        runner.timeout_s, runner.ports = self._timeout_s, ports
        try:
            if await runner.start_unless(self._stopping):
                ports.nodes_listen()
                self._is_settled.set()
                await self._stopping.wait()
                if self._starts is not None:
                    await self._starts.cancel()
                # An in-memory cluster is simply killed: its data is lost anyway, so it needs no new leaders or indexes.
                if not self._spec.memory and not self._is_killed:
                    await self._stop_cleanly()
        finally:
            await runner.kill()

    async def _stop_cleanly(self) -> None:
        running, limit_s = [node for node in self._runner.nodes if node.is_ready], stop_limit_s(self._stop_timeout_s)
        try:
            await asyncio.wait_for(self._runner.stop(), limit_s)
        except TimeoutError:
            self._has_stop_timed_out = True
            self.stop_failures.append(f"the cluster did not stop cleanly within {limit_s:g} s")
        else:
            self.stop_failures += filter(None, [node.ended.result() for node in running if node.ended.done()])

    def _own_runner(self, ports: Ports, resources: contextlib.ExitStack) -> Runner:
        spec = _completed(self._spec, as_processes=self._as_processes)
        if spec.secure is not None:
            spec = spec._replace(secure_dir=self._temporary_directory(resources))
        new_node: Callable[..., NodeRunner] = NodeInProcess
        if self._as_processes:
            from klamm.launch.child import NodeProcess

            new_node = NodeProcess
            if spec.memory:  # a restarted process must find its data
                spec = spec._replace(memory=False, data_dir=self._temporary_directory(resources))
        # These variables are meant for the user's other brokers, not for a test cluster.
        given = os.environ if self._environ is None else self._environ
        environ = {name: given[name] for name in given if not name.startswith("KAFKA_") and name != "CLUSTER_ID"}
        plan = plan_cluster(spec, environ, ports)
        if not self._as_processes and len(plan.nodes) > 1:  # a test that holds the GIL stalls all nodes at once
            new_node = partial(NodeInProcess, clock=RunningClock(SystemClock(asyncio.get_running_loop())))
        return Runner(plan, map(new_node, plan.nodes), has_controls=True)

    def _temporary_directory(self, resources: contextlib.ExitStack) -> str:
        import shutil
        import tempfile

        path, owner = tempfile.mkdtemp(prefix="klamm-"), os.getpid()

        def remove() -> None:
            if os.getpid() == owner:  # the finalizer also runs when a forked child exits
                shutil.rmtree(path, ignore_errors=True)

        resources.callback(weakref.finalize(self, remove))  # also runs when Python exits
        return path


def _completed(spec: ClusterSpec, *, as_processes: bool) -> ClusterSpec:
    if spec.brokers is None and spec.data_dir and nodes_in(spec.data_dir):  # written by `klamm start --brokers 1`
        spec = spec._replace(brokers=1)
    if spec.brokers is not None:
        # Static voters can get other ports at each startup, so copies of a directory can run side by side.
        defaults = {**_QUICK, **(_FOR_PROCESSES if as_processes and spec.brokers + spec.controllers > 1 else {})}
        return spec._replace(settings={**defaults, **spec.settings}, features={KRAFT_VERSION: 0, **spec.features})
    if as_processes and spec.data_dir and not spec.port and spec.secure is None:
        # As with `klamm start --port 0`, a listener on port 0 reuses the last run's port if that is free.
        spec = spec._replace(settings={"listeners": f"PLAINTEXT://{DEFAULT_HOST}:0", **spec.settings})
    return spec


def stop_limit_s(start_timeout_s: float | None, slowness: float = 1) -> float:
    """Return how long a clean stop may take. A `start_timeout` raises the limit, because it declares a slow machine.

    A startup without a limit does not, because a stop without a quorum may never finish.
    """
    if start_timeout_s is None or start_timeout_s >= NO_LIMIT_S:
        return STOP_S * slowness
    return max(STOP_S * slowness, start_timeout_s)


def _warn_of_kill(what: str, limit_s: float) -> None:
    from klamm.findings import Kind
    from klamm.testing.doubts import warn

    way_out = "A clean stop needs a quorum of controllers. On a slow machine, raise start_timeout"
    warn(Kind.UNCLEAN_STOP, f"{what} did not stop cleanly within {limit_s:g} s, and was killed. {way_out}")


def _timed_out(what: str, timeout_s: float, state: str) -> ClusterError:
    return ClusterError(f"{what} did not start within {timeout_s:g} s: {state}. On a slow machine, raise start_timeout")


def _not_started(what: str, error: BaseException) -> ClusterError:
    output = f"\n{error.output}" if isinstance(error, NodeExited) else ""
    reason = error_text(error) + output
    failure = ClusterError(f"{what} did not start: {reason}")
    failure.reason = reason
    return failure
