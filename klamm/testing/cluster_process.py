"""A whole cluster in one child process, if it cannot share the test's: `ClusterProcess` in the parent, and `main` in
the child.

The child has the `ClusterThread`, with its ports, its temporary directories and its data in memory. The parent needs no
thread and no event loop, which gevent does not leave it. Each line on the pipes is a numbered call or its result. The
child also stops when its input closes, so it ends with its parent. It logs to the parent's standard error.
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

from klamm.control.errors import ClusterError
from klamm.launch.spec import ClusterSpec
from klamm.system import processes
from klamm.system.calls import SYSTEM
from klamm.testing.cluster_thread import TIMEOUT_S, ClusterThread, NodeStatus
from klamm.testing.threads import Cancellation, on_cancel

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from klamm.engine.choice import KafkaChoice
    from klamm.presets.preset import Preset

_ARGUMENTS: Final = ("-P", "-m", "klamm.testing.cluster_process")
"""-P: a module in the user's folder must not replace one of Python's."""
_MARK: Final = b"klamm "
"""Lines without it were printed while Python started, such as by a sitecustomize.py."""
_POLL_S: Final = 0.005


class ClusterProcess:
    """The methods of `ClusterThread`, for one in a child process. Several threads can call them."""

    def __init__(self, spec: ClusterSpec, *, as_processes: bool, kafka: KafkaChoice | None = None) -> None:
        """Return when all nodes serve. Raises ClusterError."""
        try:
            self._process = SYSTEM.spawn_python(_ARGUMENTS, os.environ)
        except OSError as error:
            raise ClusterError(f"the cluster did not start: cannot start its process: {error}") from error
        assert self._process.stdin is not None and self._process.stdout is not None
        self._calls, self._responses = self._process.stdin, self._process.stdout
        self._parent = os.getpid()
        self._numbers, self._results = itertools.count(), dict[int, Any]()
        self._writing, self._reading = threading.Lock(), threading.Lock()
        try:
            # Not the class: pickle refuses it if pyfakefs has unloaded its module.
            started: tuple[Preset | None, str] = self._call("start", tuple(spec), as_processes, kafka and tuple(kafka))
            self.preset, self.control_url = started
            self._nodes: dict[int, NodeStatus] = self._call("nodes")
        except BaseException:
            self._close()
            raise

    def stop(self) -> None:
        try:
            with contextlib.suppress(ClusterError):  # it has ended already
                self._call("stop")
        finally:
            self._close()

    def nodes(self) -> dict[int, NodeStatus]:
        """In a forked child, which must not use the pipes, as they were at the fork."""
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

    def control(self, name: str, arguments: Mapping[str, Any]) -> Any:
        return self._call("control", name, arguments)

    def open_private_port(self, timeout_s: float) -> str:
        return str(self._call("open_private_port", timeout_s))

    def _change(self, method: str, node_id: int) -> None:
        self._call(method, node_id)
        self.nodes()  # for a child that is forked next

    def _call(self, method: str, *arguments: object) -> Any:
        """Raises what the method raises, and ClusterError if the child has ended."""
        with self._writing:
            number = next(self._numbers)
            _write(self._calls, (number, method, arguments))
        if method == "control":
            on_cancel(lambda: self._cancel(number))
        # One of the waiting threads reads for all.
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
        """Ask the child to end a call. It then responds to that call with an error."""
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
        """End the child. A forked child may have its input open, so it is also told to stop."""
        import subprocess

        _write(self._calls, None)
        with contextlib.suppress(OSError):
            self._calls.close()
        try:
            self._process.wait(TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        self._responses.close()


def _write(pipe: IO[bytes], message: object) -> None:
    # The other side may have ended, or this one may have closed the pipe.
    with SYSTEM.without_sigpipe(), contextlib.suppress(OSError, ValueError):
        pipe.write(b"\n" + _MARK + b64encode(pickle.dumps(message)) + b"\n")
        pipe.flush()


def _read(pipe: IO[bytes]) -> Any:
    """The next message; None at the end."""
    while line := pipe.readline():
        if line.startswith(_MARK) and line.endswith(b"\n"):
            return pickle.loads(b64decode(line[len(_MARK) :]))  # safe: the pipe has only data from this module
    return None


def _start(spec: tuple[Any, ...], as_processes: bool, kafka: Any, *, on_begin: Callable[[ClusterThread], None]) -> None:
    if kafka is not None:
        from klamm.engine.choice import KafkaChoice

        kafka = KafkaChoice(*kafka)
    ClusterThread(ClusterSpec(*spec), as_processes=as_processes, kafka=kafka, on_begin=on_begin)


def main() -> None:
    """The child."""
    writing, started = threading.Lock(), list[ClusterThread]()
    running: dict[int, Cancellation] = {}

    def execute(number: int, method: str, arguments: tuple[Any, ...]) -> None:
        result: object
        try:
            if method == "start":
                _start(*arguments, on_begin=started.append)
                result = started[0].preset, started[0].control_url
            else:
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
                else:  # on a thread, as the start of one node can wait for that of another
                    running[number] = Cancellation()
                    threading.Thread(target=execute, args=call, daemon=True).start()
        finally:
            for background in started:
                with contextlib.suppress(Exception):  # the parent has got the error of its start
                    background.stop()


if __name__ == "__main__":
    main()
