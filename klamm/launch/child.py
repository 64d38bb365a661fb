"""Runs a node as a child process: `NodeProcess` is the parent's side, and `main` is the child's.

The first line on the child's standard input is its plan as JSON, because a command line would show passwords to all
users. Later lines are the commands `leave`, `stop` and `call`. `call` runs a function inside the node for the control
API, for example during `reset`. The child also stops when the pipe closes, so it exits with its parent.

The child writes the events `serving`, `left`, `result` and `handed-over` to its standard output, and logs to its
standard error.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import logging
import sys
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.launch.logs import configure
from klamm.launch.node import NodeInfo, NodeInProcess, not_running, result_unless_ended
from klamm.launch.plan import ClusterPlan, NodePlan
from klamm.launch.runner import SHORT_LEAVE_TIMEOUT_S, NodeExited, Runner, leave, run_main, serve
from klamm.launch.spec import ClusterSpec
from klamm.runtime.tasks import spawn
from klamm.system import processes
from klamm.system.properties import Property

if TYPE_CHECKING:
    from klamm.control.node_context import NodeContext

log = logging.getLogger("klamm.launch.child")  # in the child, __name__ is "__main__"

ARGUMENTS: Final = ("-P", "-m", "klamm.launch.child")
"""The Python command-line arguments that start a child node.

-P keeps modules in the user's working directory from shadowing Python's own.
"""
_OUTPUT_LINES: Final = 40
_CONNECTIONS_PER_RUN: Final = 10**9
"""Each run of a child gets its own range of connection ids, because one that crashes cannot say which it has used."""
_PARENT_EXITED: Final = b"parent exited"
"""The line that the child adds to its own commands when the parent's pipe closes."""
_LAST_LINES: Final = (b"stop", _PARENT_EXITED)


class NodeProcess:
    """The `NodeRunner` for a child process. Create it in the event loop that will use it.

    `on_output(name, line)` is called on another thread for each line that the child logs.
    """

    serving: NodeInfo

    def __init__(
        self,
        plan: NodePlan,
        on_output: Callable[[str, str], None] | None = None,
        log_format: str = "text",
        log_level: str = "info",
    ) -> None:
        self.plan, self._on_output = plan, on_output
        self.name = f"node-{plan.node_id}"
        self._logs = log_format, log_level
        self._loop = asyncio.get_running_loop()
        self.is_ready = self.is_handed_over = False
        self.has_registered = False
        """Whether the controller has registered the broker, which happens shortly before it is ready."""
        self.ready_event = asyncio.Event()
        """Set while `is_ready` is true."""
        self.ended: asyncio.Future[str] = self._loop.create_future()
        self.process: processes.ChildProcess | None = None
        """The child process, or None while it is not running."""
        self.status = 0
        """The exit status of the child's last run."""
        self._output = deque[str](maxlen=_OUTPUT_LINES)
        self._response: asyncio.Future[None] = self._loop.create_future()
        self._numbers, self._calls = itertools.count(), dict[int, asyncio.Future[Any]]()
        self._last_connections = itertools.count(0, _CONNECTIONS_PER_RUN)

    async def start(self) -> None:
        """Start the child, and wait until it serves. Raises NodeExited or OSError.

        After a cancellation, call `stop` or `kill`.
        """
        if self.ended.done():
            self.ended = self._loop.create_future()
        self._output.clear()
        # The name only makes the process recognizable in `ps`.
        arguments = [*ARGUMENTS, self.name]
        self.process = processes.ChildProcess(arguments, self._on_message, self._on_line, self._on_exit)
        plan = self.plan._replace(last_connection=next(self._last_connections))
        await self._request(json.dumps({"plan": plan._asdict(), "logs": self._logs, "reports_registration": True}))
        if not self.is_ready:
            message = f"{self.name} ended with {processes.status_text(self.status)} before it was ready"
            raise NodeExited(message, "\n".join(self._output))

    async def call(self, function: Callable[..., Any], arguments: Sequence[Any]) -> Any:
        if self.process is None or not self.is_ready:
            raise not_running(self)
        number = next(self._numbers)
        result = self._calls[number] = self._loop.create_future()
        try:
            self.process.send(f"call {_pickled((number, function, arguments))}", resumes=False)
            value = await result_unless_ended(result, self)
        finally:
            del self._calls[number]
        if isinstance(value, Exception):
            raise value
        return value

    async def leave(self) -> None:
        if self.is_ready:
            await self._request("leave")

    async def stop(self) -> None:
        if self.process is not None:
            self.process.send("stop")
            await asyncio.shield(self.ended)

    async def kill(self) -> None:
        if self.process is not None:
            self.process.kill()
            await asyncio.shield(self.ended)

    async def _request(self, line: str) -> None:
        """Send a line to the child, and wait until it responds or exits."""
        assert self.process is not None
        self._response = self._loop.create_future()
        self.process.send(line)
        waited: list[asyncio.Future[Any]] = [self._response, self.ended]
        await asyncio.wait(waited, return_when=asyncio.FIRST_COMPLETED)

    def _on_message(self, line: bytes) -> None:
        if not line.startswith(b'{"event": '):  # other output, for example from a sitecustomize.py
            return
        message = json.loads(line)
        if message["event"] == "result":
            if (waiting := self._calls.get(message["number"])) is not None and not waiting.done():
                try:
                    waiting.set_result(_unpickled(message["value"]))
                except Exception as error:
                    log.exception("cannot read a result from %s", self.name)
                    waiting.set_result(RuntimeError(f"cannot read the result from {self.name}: {error!r}"))
            return
        if message["event"] == "registered":
            self.has_registered = True
            return
        self.is_handed_over |= message["event"] == "handed-over"
        if message["event"] == "serving":
            self.serving, self.is_ready = NodeInfo(**message["serving"]), True
            self.ready_event.set()
        if not self._response.done():
            self._response.set_result(None)

    def _on_line(self, line: bytes) -> None:
        self._output.append(line.decode(errors="replace"))
        if self._on_output is not None:
            self._on_output(self.name, self._output[-1])

    def _on_exit(self, status: int) -> None:
        self.process, self.is_ready, self.status = None, False, status
        self.ready_event.clear()
        is_clean = status in (0, processes.STOPPED_BEFORE_ITS_HANDLER)
        self.ended.set_result("" if is_clean else f"{self.name} ended with {processes.status_text(status)}")


def _pickled(value: object) -> str:
    import pickle
    from base64 import b64encode

    return b64encode(pickle.dumps(value)).decode()


def _unpickled(text: str | bytes) -> Any:
    import pickle
    from base64 import b64decode

    return pickle.loads(b64decode(text))  # safe: the pipes have only data from this module


def _read_call(text: bytes) -> tuple[int, Callable[..., Any], Sequence[Any]]:
    """Unpickle a call from the parent process, and return its number, function and arguments.

    Functions are pickled by name. If klamm was upgraded while the parent was running, a function with that name may no
    longer exist.
    """
    try:
        call: tuple[int, Callable[..., Any], Sequence[Any]] = _unpickled(text)
        return call
    except (ImportError, AttributeError) as error:
        from base64 import b64decode
        from pickletools import genops

        number = next(value for opcode, value, _ in genops(b64decode(text)) if opcode.name.startswith("BININT"))
        return int(number or 0), _serve_without_controls, (str(error),)


def _serve_without_controls(context: NodeContext, cause: str) -> None:
    """Refuse a call from a parent process that runs another version of klamm.

    A restarted broker pauses client requests until the parent's controls have run in it. Since the controls cannot run,
    this function resumes those requests.
    """
    from klamm.server.network.injected_fault import AWAITING_RULES, faults_of

    if context.broker.config.is_broker:
        for reason in ("", AWAITING_RULES):
            faults_of(context.broker).admit_clients(reason)
    message = (
        f"node {context.broker.node_id} has restarted with another version of klamm ({cause}). It serves clients, "
        "but controls and fault rules need a restart of the whole cluster"
    )
    log.warning("%s", message)
    raise KafkaError(errors.BROKER_NOT_AVAILABLE, message)


def _outcome(call: asyncio.Future[Any]) -> str:
    """Pickle the result or the exception of a finished call.

    This function must never raise, because the parent process would keep waiting for the result.
    """
    if call.cancelled():
        return _pickled(KafkaError(errors.BROKER_NOT_AVAILABLE, "the node is stopping"))
    try:
        return _pickled(call.exception() or call.result())
    except Exception as error:
        log.exception("cannot send the result of a control")
        return _pickled(RuntimeError(f"the node cannot send its result: {call.exception() or error!r}"))


async def main() -> int:
    """Run the node in the child process, and return the exit status."""
    output = processes.take_standard_output()
    stopping, lines = asyncio.Event(), asyncio.Queue[bytes]()

    def respond(event: str, **more: object) -> None:
        with contextlib.suppress(OSError, ValueError):  # the parent has exited, or the node has stopped
            output.write(f"\n{json.dumps({'event': event, **more})}\n")
            output.flush()

    async def follow_commands() -> None:
        # Commands are not awaited, so that `stop` cannot get stuck behind one that waits for a lost quorum.
        while (line := await lines.get()) not in _LAST_LINES:
            if line == b"leave":
                spawn(node.leave(), "leave the cluster").add_done_callback(lambda _: respond("left"))
            else:
                number, function, arguments = _read_call(line.removeprefix(b"call "))
                asyncio.ensure_future(node.call(function, arguments)).add_done_callback(partial(called, number))
        if line == _PARENT_EXITED:  # all nodes stop with their parent, which could not tell them so if it was killed
            await leave([node], SHORT_LEAVE_TIMEOUT_S)

    def called(number: int, call: asyncio.Future[Any]) -> None:
        respond("result", number=number, value=_outcome(call))

    def serving() -> None:
        respond("serving", serving=node.serving._asdict())
        node.node.handed_over.add_done_callback(lambda _: respond("handed-over"))

    processes.on_stop(stopping.set)
    processes.on_user_signal(lambda: None)  # meant for the parent, which restarts the nodes
    processes.watch_parent(lines.put_nowait, lambda: lines.put_nowait(_PARENT_EXITED), line_bytes_max=None)
    if (first := await lines.get()) in _LAST_LINES:
        return 0
    message = json.loads(first)
    configure(*message["logs"])
    plan = NodePlan(**message["plan"])
    if plan.properties is not None:
        plan = plan._replace(properties=[Property(*entry) for entry in plan.properties])
    node = NodeInProcess(plan)
    if message.get("reports_registration"):  # a parent from before an upgrade would take it for a failed startup
        node.on_registered = partial(respond, "registered")
    commands = spawn(follow_commands(), "read a command from the parent process")
    commands.add_done_callback(lambda _: stopping.set())
    try:
        runner = Runner(ClusterPlan(ClusterSpec(), [plan]), [node])
        return await serve(runner, stopping, serving) or int(commands.done() and commands.exception() is not None)
    finally:
        commands.cancel()
        with contextlib.suppress(OSError):
            output.close()


if __name__ == "__main__":
    sys.exit(run_main(main()))
