"""Runs a whole cluster in one child process: `ClusterProcess` is the parent's side, and `main` is the child's.

This is for tests whose process cannot host a cluster, for example under gevent. The child owns the `ClusterThread`,
with its ports, temporary directories and in-memory data, so the parent needs no thread and no event loop.

Each line on the pipes is a numbered call or its result. The child stops when its input closes, so it exits with its
parent. It logs to the parent's standard error.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import pickle
import sys
import threading
from base64 import b64decode, b64encode
from typing import IO, TYPE_CHECKING, Any, Final

from klamm.control.errors import BAD_ARGUMENT, ClusterError, ControlError
from klamm.launch.spec import ClusterSpec
from klamm.system import processes
from klamm.system.calls import SYSTEM
from klamm.testing.cluster_thread import ClusterThread, NodeStatus, stop_limit_s
from klamm.testing.threads import Cancellation, on_cancel

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from klamm.control.dispatch import Implementation
    from klamm.engine.choice import KafkaChoice
    from klamm.presets.preset import Preset

_ARGUMENTS: Final = ("-P", "-m", "klamm.testing.cluster_process")
"""The Python command-line arguments that start the child process.

-P keeps modules in the user's working directory from shadowing Python's own.
"""
_MARK: Final = b"klamm "
"""The prefix of each message line between parent and child.

Lines without it are ignored, because other code, such as a sitecustomize.py, may print to the same pipe.
"""
_POLL_S: Final = 0.005


class ClusterProcess:
    """A proxy for a `ClusterThread` in a child process. Its methods are thread-safe."""

    def __init__(
        self, spec: ClusterSpec, *, as_processes: bool, kafka: KafkaChoice | None = None, timeout_s: float | None = None
    ) -> None:
        """Start the cluster, and wait until all nodes serve. Raises ClusterError."""
        try:
            self._process = SYSTEM.spawn_python(_ARGUMENTS, os.environ)
        except OSError as error:
            raise ClusterError(f"the cluster did not start: cannot start its process: {error}") from error
        assert self._process.stdin is not None and self._process.stdout is not None
        self._calls, self._responses = self._process.stdin, self._process.stdout
        self._parent, self._stop_s = os.getpid(), stop_limit_s(timeout_s)
        self._numbers, self._results = itertools.count(), dict[int, Any]()
        self._writing, self._reading = threading.Lock(), threading.Lock()
        try:
            # Send plain tuples: pickle refuses a class whose module pyfakefs has unloaded.
            arguments = tuple(spec), as_processes, kafka and tuple(kafka), timeout_s
            started: tuple[Preset | None, str] = self._call("start", *arguments)
            self.preset, self.control_url = started
            self._nodes: dict[int, NodeStatus] = self._call("nodes")
        except BaseException:
            self._close()
            raise

    def stop(self) -> None:
        try:
            with contextlib.suppress(ClusterError):  # it has already exited
                self._call("stop")
        finally:
            self._close()

    def nodes(self) -> dict[int, NodeStatus]:
        """Return the status of each node.

        A process that the test has forked must not use the pipes, so there this returns the status from the time of the
        fork.
        """
        if os.getpid() == self._parent:
            try:
                self._nodes = self._call("nodes")
            except ClusterError:
                self._nodes = {node_id: node._replace(is_running=False) for node_id, node in self._nodes.items()}
        return self._nodes

    def start_node(self, node_id: int) -> None:
        self._change("start_node", node_id)

    def stop_node(self, node_id: int) -> None:
        self._change("stop_node", node_id)

    def kill_node(self, node_id: int) -> None:
        self._change("kill_node", node_id)

    def run_control(self, name: str, arguments: Mapping[str, Any]) -> Any:
        try:
            pickled = pickle.dumps(dict(arguments))
        except (pickle.PicklingError, TypeError, AttributeError, RecursionError) as error:
            raise _not_plain_data(name, error) from None
        return self._call("run_control", name, pickled)

    def run_unlisted(self, function: Implementation, arguments: Mapping[str, Any]) -> Any:
        return self._call("run_unlisted", function, dict(arguments))

    def open_private_port(self, timeout_s: float) -> str:
        return str(self._call("open_private_port", timeout_s))

    def _change(self, method: str, node_id: int) -> None:
        self._call(method, node_id)
        self.nodes()  # refreshes the status that a forked child inherits

    def _call(self, method: str, *arguments: object) -> Any:
        """Call a method of the child's `ClusterThread`, and return its result.

        Raises the method's exception, or ClusterError if the child has exited.
        """
        with self._writing:
            number = next(self._numbers)
            _write(self._calls, (number, method, arguments))
        if method == "run_control":
            on_cancel(lambda: self._cancel(number))
        # One waiting thread at a time reads the responses for all threads.
        while number not in self._results:
            if self._reading.acquire(timeout=_POLL_S):
                try:
                    if number not in self._results:
                        self._receive()
                finally:
                    self._reading.release()
        if isinstance(result := self._results.pop(number), Exception):
            raise result
        return result

    def _cancel(self, number: int) -> None:
        """Ask the child to cancel a call. The child then responds to that call with an error."""
        with self._writing:
            _write(self._calls, (number, "cancel", ()))

    def _receive(self) -> None:
        if self._responses.closed or (response := _read(self._responses)) is None:
            raise ClusterError(
                f"the process of the cluster has ended with {processes.status_text(self._process.wait())}"
            )
        number, result = response
        self._results[number] = result

    def _close(self) -> None:
        """Tell the child to stop, by sending it a message.

        Closing the child's input would not be enough, because a process that the test has forked may still have the
        pipe open.
        """
        import subprocess

        _write(self._calls, None)
        with contextlib.suppress(OSError):
            self._calls.close()
        try:
            self._process.wait(self._stop_s)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        self._responses.close()


def _write(pipe: IO[bytes], message: object) -> None:
    # The other side may have exited, or this side may have closed the pipe.
    with SYSTEM.without_sigpipe(), contextlib.suppress(OSError, ValueError):
        pipe.write(b"\n" + _MARK + b64encode(pickle.dumps(message)) + b"\n")
        pipe.flush()


def _read(pipe: IO[bytes]) -> Any:
    """Return the next message, or None at the end of the stream."""
    while line := pipe.readline():
        if line.startswith(_MARK) and line.endswith(b"\n"):
            return pickle.loads(b64decode(line[len(_MARK) :]))  # safe: the pipe has only data from this module
    return None


def _start(
    spec: tuple[Any, ...],
    as_processes: bool,
    kafka: Any,
    timeout_s: float | None,
    *,
    on_begin: Callable[[ClusterThread], None],
) -> None:
    if kafka is not None:
        from klamm.engine.choice import KafkaChoice

        kafka = KafkaChoice(*kafka)
    ClusterThread(ClusterSpec(*spec), as_processes=as_processes, kafka=kafka, on_begin=on_begin, timeout_s=timeout_s)


def _unpickled(name: str, arguments: bytes) -> Any:
    try:
        return pickle.loads(arguments)
    except (ImportError, AttributeError) as error:  # an argument's class exists only in the test's process
        raise _not_plain_data(name, error) from None


def _not_plain_data(name: str, error: Exception) -> ControlError:
    return ControlError(BAD_ARGUMENT, f"the arguments of {name} must be plain data, such as strings and dicts: {error}")


def main() -> None:
    """Serve the parent's calls in the child process."""
    writing, started = threading.Lock(), list[ClusterThread]()
    running: dict[int, Cancellation] = {}

    def execute(number: int, method: str, arguments: tuple[Any, ...]) -> None:
        result: object
        try:
            if method == "start":
                _start(*arguments, on_begin=started.append)
                result = started[0].preset, started[0].control_url
            else:
                if method == "run_control":
                    name, pickled = arguments
                    arguments = name, _unpickled(name, pickled)
                result = running[number].run(lambda: getattr(started[0], method)(*arguments))
        except Exception as error:
            result = error if isinstance(error, ClusterError) else RuntimeError(f"{type(error).__name__}: {error}")
        del running[number]
        with writing:
            _write(output.buffer, (number, result))

    processes.interrupt_on_stop()
    with contextlib.suppress(OSError, KeyboardInterrupt), processes.take_standard_output() as output:
        try:
            while (call := _read(sys.stdin.buffer)) is not None:
                number, method, _ = call
                if method == "cancel":
                    running.get(number, Cancellation()).cancel()
                else:  # on a thread, because starting one node can wait for the start of another
                    running[number] = Cancellation()
                    threading.Thread(target=execute, args=call, daemon=True).start()
        finally:
            for host in started:
                with contextlib.suppress(Exception):  # the parent already has the startup error
                    host.stop()


if __name__ == "__main__":
    main()
