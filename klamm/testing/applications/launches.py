"""One run of an application: a function on a thread, an async function as a task, or a command."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import sys
import threading
import traceback
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from klamm.control.errors import ApplicationError
from klamm.control.shutdowns import judge_command
from klamm.proxy.secrets import redact
from klamm.system import real_time
from klamm.system.process_tree import ProcessTree
from klamm.system.processes import status_text
from klamm.testing.applications import shutdowns
from klamm.testing.applications.interrupts import exception_in_thread, interrupt_event_loop, raise_in_thread
from klamm.testing.applications.output import Output
from klamm.testing.applications.shutdowns import INTERRUPTIONS, Shutdown

OnEnd = Callable[["Launch"], None]
_KILLED_STATUSES: Final = frozenset({1} if sys.platform == "win32" else {-9, 137})
_SHOWN_LINES: Final = 20
_COPIED_MAX: Final = 100_000
"""The number of characters that are copied to the test's output. A command in a failure loop prints without end."""
_POLL_S: Final = 0.01
_OUTPUT_S: Final = 1.0
"""How long to wait for a command's last output. A process that has left the group may keep the pipe open."""


class Launch(ABC):
    """A run of an application. When it is over, `on_end` is called, and then `ended` is set.

    `error` is the reason for a crash, or None. `result` is a function's result or a command's exit status. `doubts`
    has the reasons why it may have failed.
    """

    hint = "pass stop=, a function that makes it return, or run it as a command"
    """What to do if the application ignores the request to stop."""

    def __init__(self, on_end: OnEnd) -> None:
        self._on_end = on_end
        self.ended = threading.Event()
        self.is_stopping = False
        self.result: Any = None
        self.error: BaseException | None = None
        self.doubts: list[str] = []
        self.stop_status: int | None = None
        """The exit status that the test expects after the request to stop."""
        self.left_group = ""
        """A group that some consumer had left unasked before the request to stop."""

    def await_crash(self, timeout_s: float) -> None:
        """Give the application time to end by itself, if a consumer has left or while an exception is in flight."""
        error = self._exception_in_flight()
        if self.left_group:
            self.ended.wait(timeout_s)
        elif error is not None:
            deadline_s = real_time.monotonic() + timeout_s
            while self._exception_in_flight() is error and real_time.monotonic() < deadline_s:
                real_time.sleep(_POLL_S)
        if error is None or self._exception_in_flight() is not error:
            return
        if self.left_group or shutdowns.is_uncaught(error):
            self._doubt_exception(error)

    def _exception_in_flight(self) -> Exception | None:
        return None

    def _doubt_exception(self, error: BaseException) -> None:
        self.doubts.append(f"it was handling {redact(repr(error))[:1000]} when it ended")

    @abstractmethod
    def interrupt(self) -> None:
        """Ask the application to stop."""

    def insist(self) -> bool:
        """Interrupt an application that has not stopped in time more forcefully. Return False if there is no way."""
        return False

    def call_stop(self, stop: Callable[[], object]) -> None:
        """Ask the application to stop with its own function."""
        stop()

    def can_wait(self) -> bool:
        """Return whether the application can end while the calling thread is blocked."""
        return True

    def _fail(self, error: BaseException) -> None:
        """Record the exception that has ended a function, unless the function has only exited normally."""
        if (displaced := shutdowns.displaced_exception(error)) is not None:
            self._doubt_exception(displaced)
        if self.is_stopping:
            shutdown = shutdowns.of_function(error, self.stop_status)
            if shutdown is Shutdown.DOUBTFUL:
                way_out = "If its code does so on purpose, pass stop_status"
                self.doubts.append(f"it has raised {error!r} when it was interrupted. {way_out}")
            if shutdown is not Shutdown.FAILED:
                return
        elif isinstance(error, SystemExit) and error.code in (None, 0):
            return
        trace = error.__traceback__
        while trace is not None and trace.tb_frame.f_globals is globals():
            trace = trace.tb_next
        self.error = error.with_traceback(trace)
        if isinstance(error, (*INTERRUPTIONS, SystemExit)):  # these would end the test run
            self.error = ApplicationError(f"the application has raised {error!r}")
            self.error.__cause__ = error

    def _check_return(self) -> None:
        if self.stop_status and self.error is None:
            self.error = ApplicationError("the application has returned instead of exiting with a status")

    def _end(self) -> None:
        if self.error is not None and self.stop_status is not None:
            self.error.add_note(f"Its stop_status is {self.stop_status}.")
        try:
            self._on_end(self)
        finally:
            self.ended.set()


class ThreadLaunch(Launch):
    """Runs a function on a thread. It is interrupted with KeyboardInterrupt, as by Ctrl-C."""

    def __init__(self, function: Callable[[], object], on_end: OnEnd) -> None:
        super().__init__(on_end)
        self._lock, self._has_begun = threading.Lock(), threading.Event()
        self._is_interruptible = True
        self._thread_id = 0
        threading.Thread(target=self._run, args=[function], name="klamm-application", daemon=True).start()
        self._has_begun.wait()

    def interrupt(self) -> None:
        if self._is_interruptible and not interrupt_event_loop(self._thread_id):
            with self._lock:
                if self._is_interruptible:
                    self._is_interruptible = False
                    raise_in_thread(self._thread_id, KeyboardInterrupt)

    def insist(self) -> bool:
        """Interrupt the function's event loop again, which cancels all its tasks, as a second Ctrl-C does."""
        if not (self._is_interruptible and interrupt_event_loop(self._thread_id)):
            return False
        self.doubts.append("it has not stopped when its main task was cancelled, so klamm has cancelled all its tasks")
        return True

    def _exception_in_flight(self) -> Exception | None:
        return exception_in_thread(self._thread_id)

    def _run(self, function: Callable[[], object]) -> None:
        self._thread_id = threading.get_ident()
        self._call(function, self._has_begun.set)
        self._end()

    def _call(self, function: Callable[[], object], on_begin: Callable[[], object]) -> None:
        try:
            try:
                on_begin()
                self.result = function()
            finally:
                with self._lock:
                    self._is_interruptible = False
            if inspect.iscoroutine(self.result):
                self.result.close()
                raise TypeError("the function has returned a coroutine: pass the async function itself to run")
            self._check_return()
        except BaseException as error:
            self._fail(error)


class TaskLaunch(Launch):
    """Runs a coroutine as a task of the running event loop, or on its own thread if no loop is running.

    It is interrupted by cancelling the task.
    """

    hint = "it must not suppress asyncio.CancelledError"

    def __init__(self, coroutine: Coroutine[Any, Any, object], on_end: OnEnd) -> None:
        super().__init__(on_end)
        self._coroutine, self._has_own_loop = coroutine, _running_loop() is None
        self._loop = _running_loop() or asyncio.new_event_loop()
        self._task = self._loop.create_task(self._run())
        self._task.add_done_callback(self._done)
        self._stopping: asyncio.Task[None] | None = None
        """The task that awaits an async stop function."""
        self._is_over = asyncio.Event()
        if self._has_own_loop:
            threading.Thread(target=self._run_loop, name="klamm-application", daemon=True).start()

    def interrupt(self) -> None:
        self.call_stop(self._task.cancel)

    def call_stop(self, stop: Callable[[], object]) -> None:
        """Call `stop` in the task's event loop, because functions such as `asyncio.Event.set` are not thread-safe."""
        with contextlib.suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(self._stop_in_loop, stop)

    def _stop_in_loop(self, stop: Callable[[], object]) -> None:
        with self._failing_with_stop():
            if not self._task.done() and inspect.isawaitable(result := stop()):
                self._stopping = self._loop.create_task(self._await_stop(result))

    async def _await_stop(self, stopping: Awaitable[object]) -> None:
        with self._failing_with_stop():
            await stopping

    @contextlib.contextmanager
    def _failing_with_stop(self) -> Iterator[None]:
        """Treat an error of the stop function as a crash, and cancel the task."""
        try:
            yield
        except Exception as error:
            self._fail(error)
            self._task.cancel()

    def can_wait(self) -> bool:
        return self._has_own_loop or (self._loop.is_running() and self._loop is not _running_loop())

    async def _run(self) -> None:
        try:
            self.result = await self._coroutine
            self._check_return()
        except BaseException as error:
            self.is_stopping |= self._task.cancelling() > 0  # for example, the test's event loop is closing
            if isinstance(error, RuntimeError) and _is_from_trio(error):
                error.add_note("An async function runs on asyncio. For trio, use run(trio.run, main), or a command.")
            self._fail(error)

    def _done(self, _: object) -> None:
        self._coroutine.close()  # in case the task was cancelled before it began
        if self._stopping is not None and not self._stopping.done():  # the stop function is still cleaning up
            self._stopping.add_done_callback(self._done)
        elif self._has_own_loop:
            self._is_over.set()
        else:
            self._end()

    def _run_loop(self) -> None:
        with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
            runner.run(self._is_over.wait())
        self._end()


def _is_from_trio(error: BaseException) -> bool:
    frames = traceback.walk_tb(error.__traceback__)
    return any(frame.f_globals.get("__name__", "").startswith("trio.") for frame, _ in frames)


def _running_loop() -> asyncio.AbstractEventLoop | None:
    with contextlib.suppress(RuntimeError):
        return asyncio.get_running_loop()
    return None


class CommandLaunch(Launch):
    """Runs a command, and copies its output to this process's standard output. The constructor raises OSError.

    With `to_file`, the standard output goes there, so that `output` has only the standard error.
    """

    exit_summary = ""
    """How a failed command has exited, without its output."""

    hint = "it has not exited after SIGTERM, and was killed"

    def __init__(
        self,
        command: str | Sequence[str],
        environment: Mapping[str, str],
        directory: str | None,
        on_end: OnEnd,
        *,
        copies_output: bool = True,
        to_file: Path | None = None,
    ) -> None:
        super().__init__(on_end)
        self._copies_output = copies_output
        with contextlib.nullcontext() if to_file is None else to_file.open("wb") as stdout:
            self.processes = ProcessTree(command, environment, directory, stdout)
        self._output = Output()
        self._copying = threading.Thread(target=self._copy_output, name="klamm-application", daemon=True)
        self._is_killed = False
        self._printed = self._printed_before_stop = 0
        """The number of characters that the command has printed, in all and until it was asked to stop."""
        self._copying.start()
        threading.Thread(target=self._watch, name="klamm-application", daemon=True).start()

    @property
    def output(self) -> str:
        return self._output.text

    @property
    def is_output_cut(self) -> bool:
        return self._output.dropped > 0

    @property
    def output_end(self) -> str:
        return self._output.recent[-_COPIED_MAX:]

    def last_lines(self) -> list[str]:
        """Return the end of the output for an error message, with secrets hidden."""
        return redact(self.output_end).strip().splitlines()[-_SHOWN_LINES:]

    def interrupt(self) -> None:
        self._printed_before_stop = self._printed
        self.processes.terminate()

    def kill(self) -> None:
        self._is_killed, self._printed_before_stop = True, self._printed
        self.processes.kill()

    def _copy_output(self) -> None:
        for text in self.processes.read_output():
            is_copied = self._copies_output and self._printed < _COPIED_MAX
            self._printed += len(text)
            self._output.add(text)
            if is_copied:
                with contextlib.suppress(OSError, ValueError):  # pytest has closed its capture, or it is not UTF-8
                    sys.stdout.write(text)
                    if self._printed >= _COPIED_MAX:
                        sys.stdout.write("\n[klamm omits the command's further output]\n")

    def _watch(self) -> None:
        self.result = self.processes.wait()
        was_stopping = self.is_stopping
        # A wrapper script may exit before the application has shut down. The output ends when both have.
        while was_stopping and not self._is_killed and self._copying.is_alive() and self.processes.has_processes():
            real_time.sleep(_POLL_S)
        self.processes.close()
        self._copying.join(_OUTPUT_S)
        if was_stopping or self.result == 0:
            self._judge_shutdown(was_stopping)
        else:
            self.error = ApplicationError(self._exit_text(was_stopping))
        self._end()

    def _judge_shutdown(self, was_stopping: bool) -> None:
        output = self._output.recent
        stopped_at = max(len(output) - (self._printed - self._printed_before_stop), 0)
        was_killed = self._is_killed and self.result in _KILLED_STATUSES
        status = self.result if was_stopping and not was_killed else None
        finding = judge_command(status, self.stop_status, output[:stopped_at], output[stopped_at:], self.left_group)
        if finding is not None and finding.kind.stops:
            self.error = ApplicationError(self._exit_text(was_stopping))
        elif finding is not None:
            self.doubts.append(f"{finding.text}\n{self._exit_text(was_stopping)}")

    def _exit_text(self, was_stopping: bool) -> str:
        lines = self.last_lines()
        how = status_text(self.result)
        if was_stopping:
            how += " while it was stopped"
        self.exit_summary = f"the command has exited with {how}{'' if lines else ', and has printed nothing'}"
        return "\n".join([f"{self.exit_summary}. Its last output:", *lines]) if lines else self.exit_summary
